//! Integration tests of the drivers and of cleanup.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod driver_conformance;
#[cfg(feature = "containers")]
mod driver_containers;
mod driver_leftovers;
mod driver_processes;
mod driver_support;

/// The watchdog of the runs that `begin_run` starts.
#[test]
#[ignore = "helper process started by other tests"]
fn watchdog_process() {
    rehearsal_process::testing::act_as_watchdog();
}
