//! Slow end-to-end tests that need Python packages, Docker or a browser. `cargo test` skips this
//! target, and `harness/test-slow` runs it.

#![allow(unreachable_pub)]
#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[allow(dead_code, reason = "shared with the fast tests")]
#[path = "../it/sandbox.rs"]
mod sandbox;

mod browser;
mod case;
mod compose;
mod crowd;
mod desk_forms;
mod docs;
mod editor;
mod explore;
mod foreign_containers;
mod python;
mod python_system;
mod record;
mod reference_system;
mod reports;
mod rust_guide;
mod saved_results;
mod security;
mod shards;
mod summary;
mod tls;

use test_support::{mentions, needs, wording};

/// The watchdog of the runs that `begin_run` starts.
#[test]
#[ignore = "helper process started by other tests"]
fn watchdog_process() {
    rehearsal_process::testing::act_as_watchdog();
}
