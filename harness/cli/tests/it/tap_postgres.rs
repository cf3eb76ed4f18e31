//! The PostgreSQL proxy, tested with real clients and a real server.

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    reason = "test helpers may panic"
)]

mod boundaries;
mod copy;
mod durable;
mod endings;
mod injection;
mod misbehaving;
mod protocol;
mod raw;
mod recorder;
pub(crate) mod server;
mod stage;
mod transactions;
