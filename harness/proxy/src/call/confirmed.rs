//! The model of a queue that the engine, the checker and the explorer share.
//!
//! A message is *sent*, and then *delivered* any number of times. Each delivery has a *receipt*, which is
//! any text that the protocol's proxy chooses for it. The consumer ends a delivery by *deleting* the
//! message, which most brokers call an acknowledgment, or by *releasing* it to the queue.

use super::{IdCandidate, Item, QueueEffect};

/// A change to a queue that the server has confirmed. One call can have many.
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
    Released {
        receipt: String,
    },
    /// The delivery now ends after this many seconds, which are more than zero.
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
    pub content: MessageContent,
}

/// What the sender has put into a queue message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageContent {
    /// Bytes that are not UTF-8 are replaced.
    pub body: String,
    pub attributes: Vec<Attribute>,
}

/// A named value beside the body, such as a header or the field of a stream entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    pub name: String,
    pub value: Vec<u8>,
    /// The protocol's name for the type of the value, if a copy of the message needs it.
    pub data_type: Option<String>,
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
            content: content_of(item),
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
            QueueEffect::Released(receipt) => Self::Released {
                receipt: receipt.clone(),
            },
            QueueEffect::Unobservable { queue, command } => Self::Unobservable {
                queue: queue.clone(),
                command: command.clone(),
            },
        }
    }
}

fn content_of(item: &Item) -> MessageContent {
    let attributes = item.fields.iter().map(|(name, value)| Attribute {
        name: String::from_utf8_lossy(name).into_owned(),
        value: value.to_vec(),
        data_type: None,
    });
    MessageContent {
        body: String::from_utf8_lossy(&item.body).into_owned(),
        attributes: attributes.collect(),
    }
}
