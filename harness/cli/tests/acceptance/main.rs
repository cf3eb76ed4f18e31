//! Slow end-to-end tests that need Python packages, Docker or a browser. `cargo test` skips this
//! target, and `harness/test-slow` runs it.

#![allow(unreachable_pub)]
#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[allow(dead_code, reason = "shared with the fast tests")]
#[path = "../it/sandbox.rs"]
mod sandbox;

mod amqp_systems;
mod applications;
mod browser;
mod cases;
mod compose;
mod crowd;
mod designs;
mod desk_forms;
mod docs;
mod editor;
mod explore;
mod foreign;
mod foreign_containers;
mod how_to;
mod python;
mod python_system;
mod record;
mod redis_servers;
mod redis_systems;
mod reference_system;
mod reports;
mod rust_guide;
mod security;
mod shards;
mod summary;
mod table_systems;
mod tls;

use test_support::{mentions, needs, wording};

/// The watchdog of the runs that `begin_run` starts.
#[test]
#[ignore = "helper process started by other tests"]
fn watchdog_process() {
    rehearsal_process::testing::act_as_watchdog();
}
