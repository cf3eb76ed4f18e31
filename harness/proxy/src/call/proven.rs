//! What a reply proves of a queue: a message was sent, delivered, deleted, or hidden for another
//! time.

use serde_json::Value;

use super::{IdCandidate, Item, QueueEffect};

/// See the module. An `item` is the message as SQS writes it, whatever the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProvenEffect {
    Sent {
        queue: String,
        message_id: String,
        ids: Vec<IdCandidate>,
        item: Value,
    },
    /// What was sent has this place in a group of its FIFO queue.
    Placed {
        queue: String,
        message_id: String,
        group: String,
        sequence: String,
    },
    Delivered {
        queue: String,
        message_id: String,
        receipt: String,
        ids: Vec<IdCandidate>,
        item: Value,
    },
    Deleted {
        receipt: String,
        /// The copy, where the reply tells it.
        message_id: Option<String>,
        /// Whether the queue kept it all the same, where it tells.
        kept: Option<bool>,
    },
    /// Something was done to a queue that no wire tells.
    Unseen {
        queue: String,
        command: String,
    },
    VisibilityChanged {
        receipt: String,
        seconds: i64,
    },
}

impl ProvenEffect {
    /// `ids` tells the ids in an element.
    pub(super) fn of(effect: &QueueEffect, ids: impl Fn(&Item) -> Vec<IdCandidate>) -> Self {
        match effect {
            QueueEffect::Sent(item) => Self::Sent {
                queue: item.queue.clone(),
                message_id: item.copy.clone(),
                ids: ids(item),
                item: item.as_message(),
            },
            QueueEffect::Delivered(item, receipt) => Self::Delivered {
                queue: item.queue.clone(),
                message_id: item.copy.clone(),
                receipt: receipt.clone(),
                ids: ids(item),
                item: item.as_message(),
            },
            QueueEffect::Deleted(item, receipt) => Self::Deleted {
                receipt: receipt.clone(),
                message_id: Some(item.copy.clone()),
                kept: Some(false),
            },
            QueueEffect::Released(receipt) => Self::VisibilityChanged {
                receipt: receipt.clone(),
                seconds: 0,
            },
            QueueEffect::Unseen { queue, command } => Self::Unseen {
                queue: queue.clone(),
                command: command.clone(),
            },
        }
    }
}
