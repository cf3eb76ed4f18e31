//! The configuration of an AMQP dependency.

use indexmap::IndexMap;

use crate::protocol::Config;

/// What a manifest says of a broker.
#[derive(Clone, Debug)]
pub struct AmqpConfig {
    /// The queues that are judged.
    pub queues: IndexMap<String, AmqpQueue>,
    /// Where an external broker has its management API, if not at the usual port.
    pub management_port: Option<u16>,
}

impl Config for AmqpConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        let mut others = self.queues.values();
        others.any(|other| other.dead_letter.as_deref() == Some(queue))
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues.get(queue).is_some_and(|own| own.unconsumed)
    }

    fn has_visibility(&self, _: &str) -> bool {
        true
    }
}

/// A queue of the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpQueue {
    /// Its name at the broker.
    pub name: String,
    /// The queue of the manifest that takes its dead letters.
    pub dead_letter: Option<String>,
    /// Whether the manifest says that no process takes messages from it.
    pub unconsumed: bool,
    /// Whether the harness declares it, and not the system.
    pub declare: bool,
}
