//! The protocols that a manifest can use, with their configuration, call names and supported
//! faults.
//!
//! This module only describes protocols. Each protocol's proxy and server are implemented in a
//! separate crate.

pub mod amqp;
mod call_pattern;
#[cfg(test)]
mod call_pattern_tests;
mod config;
pub mod http;
pub mod kafka;
pub mod mysql;
pub mod postgres;
pub mod redis;
mod registry;
pub mod s3;
pub mod smtp;
mod spec;
mod spelling;
pub mod sql;
pub mod sqs;
mod wording;

pub use self::call_pattern::{CallPattern, CallPatternError};
pub use self::config::{Config, DeadLetter, ManifestSyntax};
pub use self::registry::queue_operation;
pub use self::registry::{DuplicateProtocol, all, find, is_built_in, register};
pub use self::spec::{Capability, Protocol, QueueOperation, ReceiveMode, Unsupported};
pub use self::wording::ProtocolTerms;

/// Returns whether dependencies with these two protocols can have the same address. Each request to AWS
/// names its service, and `http` stands for all services but SQS and S3.
pub fn can_share_address(one: &str, other: &str) -> bool {
    one != other
        && [one, other]
            .iter()
            .all(|key| ["sqs", "s3", "http"].contains(key))
}
