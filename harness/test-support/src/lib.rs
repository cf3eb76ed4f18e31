//! Helpers that the tests and benchmarks of several crates share.
//!
//! This crate is only a dev-dependency. It depends on no other crate of the workspace, so every
//! crate can use it without a dependency cycle.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

pub mod mentions;
pub mod needs;
pub mod postgres;
pub mod socket;
#[cfg(feature = "sqs")]
pub mod sqs;
pub mod wait;
pub mod wording;
