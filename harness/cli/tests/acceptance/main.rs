//! Slow end-to-end tests that need Python packages, Docker or a browser. `cargo test` skips this
//! target, and `harness/test-slow` runs it.

#![allow(unreachable_pub)]
#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../it/driver_support/mod.rs"]
mod driver_support;
#[path = "../it/mentions.rs"]
mod mentions;
#[allow(dead_code, unused_imports, reason = "shared with the fast tier")]
#[path = "../it/needs.rs"]
mod needs;
#[allow(dead_code, unused_imports, reason = "shared with the fast tier")]
#[path = "../it/proxy_postgres/server.rs"]
mod postgres_server;
#[allow(dead_code, reason = "shared with the fast tests")]
#[path = "../it/sandbox.rs"]
mod sandbox;
#[path = "../it/wording.rs"]
mod wording;

mod amqp_systems;
mod applications;
mod browser;
mod compose;
mod container_dependencies;
mod crowd;
mod designs;
mod desk_forms;
mod docs;
mod driver_containers;
mod explore;
mod foreign;
mod foreign_containers;
mod how_to;
mod python;
mod python_system;
mod record;
mod redis_servers;
mod redis_systems;
mod reports;
mod security;
mod shards;
mod summary;
mod table_systems;
mod tls;
