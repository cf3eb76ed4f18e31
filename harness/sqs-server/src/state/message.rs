//! A message in a queue and its delivery state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::super::content::{self, Content};
use super::super::time::Timestamp;
use super::fifo::Sent;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) id: Uuid,
    #[serde(with = "content::shared")]
    pub(crate) content: Arc<Content>,
    pub(crate) sent: Timestamp,
    pub(crate) first_received: Option<Timestamp>,
    /// The total number of receives, including those before a move to a dead-letter queue.
    pub(crate) receives: u32,
    /// The number of receives before the message entered this queue.
    pub(super) receives_before: u32,
    /// The time of the last receive.
    #[serde(rename = "taken")]
    pub(super) last_received: Timestamp,
    #[serde(rename = "standing")]
    pub(super) state: MessageState,
    /// The ARN of the source queue, if the message was dead-lettered.
    pub(crate) source: Option<String>,
    /// `MessageDeduplicationId`, either explicit or derived from the body. FIFO queues only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deduplication: Option<String>,
    /// `SequenceNumber`. FIFO queues only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sequence: Option<String>,
}

/// The delivery state of a message. `Queue` keeps one index for visible messages and another for
/// invisible ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MessageState {
    /// Cannot be received before this time.
    Delayed(Timestamp),
    /// Can be received. The number is its position in the delivery order.
    Visible(u64),
    /// Received, and invisible until this time.
    InFlight(Timestamp),
}

impl Message {
    pub(super) fn new(id: Uuid, content: Arc<Content>, sent: Timestamp) -> Self {
        Self {
            id,
            content,
            sent,
            first_received: None,
            receives: 0,
            receives_before: 0,
            last_received: sent,
            state: MessageState::Visible(0),
            source: None,
            deduplication: None,
            sequence: None,
        }
    }

    /// Returns the identifiers to include in the response to the sender.
    pub(super) fn as_sent(&self) -> Sent {
        Sent {
            id: self.id,
            sequence: self.sequence.clone(),
        }
    }

    /// Returns the message group. Every message in a FIFO queue has one.
    pub(super) fn group(&self) -> &str {
        self.content.group.as_deref().unwrap_or_default()
    }

    pub(super) fn receives_here(&self) -> u32 {
        self.receives - self.receives_before
    }
}
