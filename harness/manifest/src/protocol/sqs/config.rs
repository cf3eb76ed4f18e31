//! The configuration of an SQS dependency.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use crate::protocol::{Config, DeadLetter};
use crate::values::template::Template;

/// The SQS-specific settings of a dependency.
#[derive(Clone, Debug)]
pub struct SqsConfig {
    /// The queues to create for each rehearsal.
    pub queues: IndexMap<String, Queue>,
}

impl Config for SqsConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        let mut others = self.queues.values();
        others.any(|other| {
            other
                .dead_letter
                .as_ref()
                .is_some_and(|policy| policy.queue == queue)
        })
    }

    fn redrive_policy(&self, queue: &str) -> Option<&DeadLetter> {
        self.queues.get(queue)?.dead_letter.as_ref()
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|config| config.unconsumed)
    }

    fn has_visibility(&self, _: &str) -> bool {
        true
    }

    fn is_ordered(&self, name: &str) -> bool {
        self.queues
            .get(name)
            .is_some_and(|queue| queue.is_fifo(name))
    }
}

/// An SQS queue that is created for each rehearsal.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    /// The queue's SQS attributes, keyed by their AWS names. Values may contain `${setting.…}`
    /// placeholders. The redrive policy is stored separately, in `dead_letter`.
    pub attributes: BTreeMap<String, Template>,
    pub dead_letter: Option<DeadLetter>,
    /// Whether the queue is marked `consumed: false`.
    pub unconsumed: bool,
}

/// The attribute that makes a queue a FIFO queue.
pub const FIFO_QUEUE: &str = "FifoQueue";

/// The required suffix of a FIFO queue's name.
pub const FIFO_SUFFIX: &str = ".fifo";

impl Queue {
    /// Returns whether this is a FIFO queue. `name` is the queue's name in the manifest.
    pub fn is_fifo(&self, name: &str) -> bool {
        let attribute = self.attributes.get(FIFO_QUEUE);
        name.ends_with(FIFO_SUFFIX) || attribute == Some(&Template::literal("true"))
    }

    /// Returns the queue's name on the server. `name` is its name in the manifest.
    pub fn name(&self, name: &str) -> String {
        let needs_suffix = self.is_fifo(name) && !name.ends_with(FIFO_SUFFIX);
        format!("{name}{}", if needs_suffix { FIFO_SUFFIX } else { "" })
    }
}

/// The queue attributes that can be set through the SQS API.
pub const QUEUE_ATTRIBUTES: &[&str] = &[
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "DelaySeconds",
    "FifoQueue",
    "FifoThroughputLimit",
    "KmsDataKeyReusePeriodSeconds",
    "KmsMasterKeyId",
    "MaximumMessageSize",
    "MessageRetentionPeriod",
    "Policy",
    "ReceiveMessageWaitTimeSeconds",
    "SqsManagedSseEnabled",
    "VisibilityTimeout",
];
