//! Confirmed queue changes, as the engine records them.

use serde_json::Value;

use super::{IdCandidate, Item, QueueEffect};

/// A change to a queue that the server has confirmed. `item` always has the JSON format of an SQS
/// message, whatever the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfirmedEffect {
    Sent {
        queue: String,
        message_id: String,
        ids: Vec<IdCandidate>,
        item: Value,
    },
    /// The server assigned a sequence number to a message that was sent to a FIFO queue.
    Sequenced {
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
        /// The ID of the queue message, if the reply includes it.
        message_id: Option<String>,
        /// Whether the message stayed in the queue even though the delete succeeded. `None` if the
        /// server does not report this.
        kept: Option<bool>,
    },
    /// A command changed the queue in a way that the proxy cannot observe.
    Unobservable {
        queue: String,
        command: String,
    },
    VisibilityChanged {
        receipt: String,
        seconds: i64,
    },
}

impl ConfirmedEffect {
    /// Converts a [`QueueEffect`]. `ids` extracts the candidate IDs from a queue message.
    pub(super) fn from_effect(
        effect: &QueueEffect,
        ids: impl Fn(&Item) -> Vec<IdCandidate>,
    ) -> Self {
        match effect {
            QueueEffect::Sent(item) => Self::Sent {
                queue: item.queue.clone(),
                message_id: item.message_id.clone(),
                ids: ids(item),
                item: item.to_sqs_json(),
            },
            QueueEffect::Delivered(item, receipt) => Self::Delivered {
                queue: item.queue.clone(),
                message_id: item.message_id.clone(),
                receipt: receipt.clone(),
                ids: ids(item),
                item: item.to_sqs_json(),
            },
            QueueEffect::Deleted(item, receipt) => Self::Deleted {
                receipt: receipt.clone(),
                message_id: Some(item.message_id.clone()),
                kept: Some(false),
            },
            QueueEffect::Released(receipt) => Self::VisibilityChanged {
                receipt: receipt.clone(),
                seconds: 0,
            },
            QueueEffect::Unobservable { queue, command } => Self::Unobservable {
                queue: queue.clone(),
                command: command.clone(),
            },
        }
    }
}
