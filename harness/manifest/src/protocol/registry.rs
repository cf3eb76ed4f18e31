//! The registry of built-in and custom protocols.

use std::sync::OnceLock;

use super::{Protocol, QueueOperation, amqp, http, kafka, mysql, postgres, redis, s3, smtp, sqs};

/// The built-in protocols, in the order that error messages list them.
///
/// PostgreSQL must be first. `CallPattern::parse` goes through this list in reverse, and must try
/// PostgreSQL last because PostgreSQL accepts any text as a pattern.
const BUILT_IN: &[&dyn Protocol] = &[
    postgres::POSTGRES,
    sqs::SQS,
    http::HTTP,
    redis::REDIS,
    amqp::AMQP,
    smtp::SMTP,
    mysql::MYSQL,
    s3::S3,
    kafka::KAFKA,
];

/// A node of an append-only linked list, which can be read without a lock.
struct Registered {
    protocol: &'static dyn Protocol,
    next: OnceLock<Box<Registered>>,
}

static REGISTERED: OnceLock<Box<Registered>> = OnceLock::new();

/// The error returned when two protocols are registered with the same `Protocol::key`.
#[derive(Debug, thiserror::Error)]
#[error("protocol `{0}` is already registered")]
pub struct DuplicateProtocol(&'static str);

/// Registers a protocol for the current process. Call this before loading a manifest.
///
/// # Errors
/// Fails if another protocol has the same key.
pub fn register(protocol: &'static dyn Protocol) -> Result<(), DuplicateProtocol> {
    if BUILT_IN.contains(&protocol) {
        return Err(DuplicateProtocol(protocol.key()));
    }
    let mut last = &REGISTERED;
    loop {
        let next = OnceLock::new();
        if last.set(Box::new(Registered { protocol, next })).is_ok() {
            return Ok(());
        }
        let existing = last.wait();
        if existing.protocol == protocol {
            return Err(DuplicateProtocol(protocol.key()));
        }
        last = &existing.next;
    }
}

/// Returns the built-in protocols, followed by the registered ones.
pub fn all() -> impl Iterator<Item = &'static dyn Protocol> {
    let registered = std::iter::successors(REGISTERED.get(), |entry| entry.next.get());
    let registered = registered.map(|entry| entry.protocol);
    BUILT_IN.iter().copied().chain(registered)
}

/// Returns whether `protocol` comes with the harness.
pub fn is_built_in(protocol: &'static dyn Protocol) -> bool {
    BUILT_IN.contains(&protocol)
}

/// Finds a protocol by the name that manifests use for it, such as `sqs`.
pub fn find(key: &str) -> Option<&'static dyn Protocol> {
    all().find(|protocol| protocol.key() == key)
}

/// Returns the queue operation that `action` performs. If several protocols have an action with
/// this name, the first one is used.
pub fn queue_operation(action: &str) -> Option<QueueOperation> {
    all().find_map(|protocol| protocol.queue_operation(action))
}
