//! Integration tests of the library, and of the engine with real servers.
//!
//! The engine starts the embedded SQS server by running the current executable again. Only this
//! crate lets a test executable act as that server (`src/helper.rs`), so these tests are not in
//! the engine's crate.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod check_bypass;
mod environment;
mod libtest;
mod restart_and_expiry;
mod state;
#[path = "../../../gherkin/tests/it/toy.rs"]
mod toy;

/// The watchdog of the runs that `begin_run` starts.
#[test]
#[ignore = "helper process started by other tests"]
fn watchdog_process() {
    rehearsal_process::testing::act_as_watchdog();
}
