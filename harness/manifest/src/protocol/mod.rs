//! The protocols that a manifest can name: their configuration, their call names and the faults they support.
//!
//! This module only describes protocols. Their proxies and servers are in the protocol crates.

pub mod amqp;
mod config;
pub mod http;
pub mod postgres;
pub mod redis;
mod registry;
#[cfg(test)]
mod shape_tests;
mod spec;
mod spelling;
pub mod sqs;
mod wanted;
mod wording;

pub use self::config::{Config, DeadLetter, Grammar};
pub use self::registry::movement;
pub use self::registry::{KeyTaken, all, named, register};
pub use self::spec::{Ability, Misdeed, Movement, Objection, Protocol, Receiving};
pub use self::wanted::{NotAShape, Wanted};
pub use self::wording::Wording;
