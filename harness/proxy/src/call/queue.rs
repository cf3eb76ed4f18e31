//! The changes to queues that a proxy attaches to a reply. The engine gets each as a
//! [`ConfirmedEffect`](super::ConfirmedEffect), which adds the IDs that the manifest finds in the message.

use bytes::Bytes;

/// A change that a call made to a queue.
#[derive(Clone, Debug, PartialEq)]
pub enum QueueEffect {
    /// The item was enqueued.
    Sent(Item),
    /// The item was delivered. The string is the receipt for this delivery.
    Delivered(Item, String),
    /// The item was deleted. If the item was ever delivered, the string is the receipt for its
    /// latest delivery.
    Deleted(Item, String),
    /// A delivered item was returned to the queue. The string is the receipt for that delivery.
    Released(String),
    /// A command changed the queue in a way that the proxy cannot observe.
    Unobservable {
        /// The queue's name in the manifest.
        queue: String,
        command: String,
    },
}

/// An element of a queue.
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    /// The queue's name on the server.
    pub queue: String,
    /// The ID of the queue message.
    pub message_id: String,
    pub body: Bytes,
    /// The fields of a stream entry.
    pub fields: Vec<(Bytes, Bytes)>,
    /// The ID of a stream entry.
    pub entry_id: Option<Bytes>,
}
