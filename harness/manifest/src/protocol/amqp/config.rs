//! The configuration of an AMQP dependency.

use indexmap::IndexMap;

use crate::protocol::Config;

/// The AMQP-specific settings of a dependency.
#[derive(Clone, Debug)]
pub struct AmqpConfig {
    /// The queues that the harness monitors, by their names in the manifest.
    pub queues: IndexMap<String, AmqpQueue>,
    /// The management API port of an external broker, if it is not the default.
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
        self.queues
            .get(queue)
            .is_some_and(|config| config.unconsumed)
    }

    fn has_visibility(&self, _: &str) -> bool {
        true
    }
}

/// An AMQP queue declared in the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpQueue {
    /// The queue's name on the broker.
    pub name: String,
    /// The name of this queue's dead-letter queue, as written in the manifest.
    pub dead_letter: Option<String>,
    /// Whether the queue is marked `consumed: false`.
    pub unconsumed: bool,
    /// Whether the harness creates the queue on the broker. If not, the system under test must
    /// create it.
    pub declare: bool,
}
