//! Confirmed queue changes, as the engine records them.

use serde_json::Value;

use super::{IdCandidate, Item, QueueEffect};

/// A change to a queue that the server has confirmed. `item` always has the JSON format of an SQS
/// message, whatever the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfirmedEffect {
    Sent(QueueMessage),
    /// The server assigned a sequence number to a message that was sent to a FIFO queue.
    Sequenced {
        queue: String,
        message_id: String,
        group: String,
        sequence: String,
    },
    /// A message was delivered with this receipt.
    Delivered(QueueMessage, String),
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

/// A queue message that was sent or delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueMessage {
    pub queue: String,
    pub message_id: String,
    pub ids: Vec<IdCandidate>,
    pub item: Value,
}

impl ConfirmedEffect {
    /// Converts a [`QueueEffect`]. `ids` extracts the candidate IDs from a queue message.
    pub(super) fn from_effect(
        effect: &QueueEffect,
        ids: impl Fn(&Item) -> Vec<IdCandidate>,
    ) -> Self {
        let message = |item: &Item| QueueMessage {
            queue: item.queue.clone(),
            message_id: item.message_id.clone(),
            ids: ids(item),
            item: item.to_sqs_json(),
        };
        match effect {
            QueueEffect::Sent(item) => Self::Sent(message(item)),
            QueueEffect::Delivered(item, receipt) => {
                Self::Delivered(message(item), receipt.clone())
            }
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
