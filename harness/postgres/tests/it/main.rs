//! Integration tests of the PostgreSQL proxy and the embedded server.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod database_server;
mod proxy_postgres;

/// The watchdog of the runs that `begin_run` starts.
#[test]
#[ignore = "helper process started by other tests"]
fn watchdog_process() {
    rehearsal_process::testing::act_as_watchdog();
}
