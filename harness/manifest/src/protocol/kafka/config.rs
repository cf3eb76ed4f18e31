//! The configuration of a Kafka dependency.

use indexmap::IndexMap;

use crate::protocol::Config;

#[derive(Clone, Debug)]
pub struct KafkaConfig {
    /// The queues, by their names in the manifest.
    pub queues: IndexMap<String, KafkaQueue>,
}

/// A topic as one consumer group sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaQueue {
    pub topic: String,
    /// `None` if the consumers commit no offsets, or there are no consumers.
    pub group: Option<String>,
    /// `None` if each test may choose the number.
    pub partitions: Option<i32>,
    pub dead_letter: Option<String>,
    pub unconsumed: bool,
    /// Whether the group starts without a committed offset.
    pub is_new_group: bool,
    /// Whether the records of aborted transactions count.
    pub reads_uncommitted: bool,
}

impl KafkaConfig {
    /// Returns the name of the queue with this topic and group.
    pub fn queue_for(&self, topic: &str, group: Option<&str>) -> Option<&String> {
        let (name, _) = self
            .queues
            .iter()
            .find(|(_, queue)| queue.topic == topic && queue.group.as_deref() == group)?;
        Some(name)
    }

    /// Returns whether `topic` is declared, and each of its queues has a group.
    pub fn has_only_groups(&self, topic: &str) -> bool {
        self.queues.values().any(|queue| queue.topic == topic)
            && self.queue_for(topic, None).is_none()
    }
}

impl Config for KafkaConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        self.queues
            .values()
            .any(|other| other.dead_letter.as_deref() == Some(queue))
    }

    fn counts_deliveries(&self, _: &str) -> bool {
        false
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues.get(queue).is_some_and(|queue| queue.unconsumed)
    }

    fn has_visibility(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|queue| queue.group.is_some())
    }

    fn is_ordered(&self, _: &str) -> bool {
        true
    }
}
