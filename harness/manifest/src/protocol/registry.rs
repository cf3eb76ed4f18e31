//! The protocols that manifests can name.

use std::sync::OnceLock;

use super::{Movement, Protocol, amqp, http, postgres, redis, sqs};

/// In the order in which messages list them. The first takes any text for one of its calls.
const BUILT_IN: &[&dyn Protocol] = &[
    postgres::POSTGRES,
    sqs::SQS,
    http::HTTP,
    redis::REDIS,
    amqp::AMQP,
];

/// A list that only grows, so that calls read it without a lock.
struct Registered {
    protocol: &'static dyn Protocol,
    next: OnceLock<Box<Registered>>,
}

static REGISTERED: OnceLock<Box<Registered>> = OnceLock::new();

/// Another protocol has this key.
#[derive(Debug, thiserror::Error)]
#[error("there is a protocol `{0}` already")]
pub struct KeyTaken(&'static str);

/// Adds a protocol for this process. Call it before a manifest is read.
///
/// # Errors
/// When another protocol has its key.
pub fn register(protocol: &'static dyn Protocol) -> Result<(), KeyTaken> {
    if BUILT_IN.contains(&protocol) {
        return Err(KeyTaken(protocol.key()));
    }
    let mut last = &REGISTERED;
    loop {
        let next = OnceLock::new();
        if last.set(Box::new(Registered { protocol, next })).is_ok() {
            return Ok(());
        }
        let there = last.wait();
        if there.protocol == protocol {
            return Err(KeyTaken(protocol.key()));
        }
        last = &there.next;
    }
}

/// Those that are built in, then those that were registered.
pub fn all() -> impl Iterator<Item = &'static dyn Protocol> {
    let registered = std::iter::successors(REGISTERED.get(), |entry| entry.next.get());
    let registered = registered.map(|entry| entry.protocol);
    BUILT_IN.iter().copied().chain(registered)
}

/// The protocol that a manifest writes so.
pub fn named(key: &str) -> Option<&'static dyn Protocol> {
    all().find(|protocol| protocol.key() == key)
}

/// What an action does to a message of a queue, in whichever protocol has it.
pub fn movement(action: &str) -> Option<Movement> {
    all().find_map(|protocol| protocol.movement(action))
}
