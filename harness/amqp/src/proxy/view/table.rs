//! An indexed table of every message that has been in a queue.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Index;
use std::sync::Arc;

use bytes::Bytes;
use indexmap::IndexMap;
use rustc_hash::FxHashMap;

use super::super::field::get;
use super::super::message::AmqpMessage;

#[derive(Clone, PartialEq)]
pub(super) enum MessageState {
    Fresh,
    Requeued,
    /// The message was delivered and is not acknowledged yet. The string is the harness's ID for
    /// that delivery.
    InFlight(String),
    Gone,
}

#[derive(Clone, Copy)]
enum IndexUpdate {
    Insert,
    Remove,
}

impl MessageState {
    const KINDS: u8 = 4;

    fn kind(&self) -> u8 {
        match self {
            Self::Fresh => 0,
            Self::Requeued => 1,
            Self::InFlight(_) => 2,
            Self::Gone => 3,
        }
    }
}

pub(super) struct QueuedMessage {
    /// The queue's name in the manifest.
    pub(super) queue: String,
    /// The message. To save memory, its body is dropped if the body is valid UTF-8, `state` is
    /// `Gone` and `unconfirmed` is `false`.
    pub(super) message: Arc<AmqpMessage>,
    pub(super) state: MessageState,
    /// Whether the publisher is still waiting for the broker's confirm.
    pub(super) unconfirmed: bool,
    fingerprint: u64,
}

/// The message counts of one queue.
#[derive(Clone, Copy, Default)]
pub(super) struct QueueTotals {
    pub(super) waiting: usize,
    /// The number of waiting messages that have an expiration.
    pub(super) expiring: usize,
    pub(super) in_flight: usize,
}

/// All queue messages. Every update goes through `update`, which keeps the indexes consistent.
#[derive(Default)]
pub(super) struct MessageTable {
    messages: Vec<QueuedMessage>,
    counts: IndexMap<String, QueueTotals>,
    /// An index for `first_per_state`. Each tuple is (fingerprint, queue index in `counts`,
    /// `MessageState::kind`, index in `messages`).
    sorted: BTreeSet<(u64, usize, u8, usize)>,
    /// Maps the hash of a body to the first message that had this body. The body is converted to
    /// text before it is hashed.
    first_with_body: FxHashMap<u64, usize>,
}

impl Index<usize> for MessageTable {
    type Output = QueuedMessage;

    fn index(&self, index: usize) -> &QueuedMessage {
        &self.messages[index]
    }
}

fn hash(body: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    body.hash(&mut hasher);
    hasher.finish()
}

fn replace_body(message: &AmqpMessage, body: Bytes) -> Arc<AmqpMessage> {
    Arc::new(AmqpMessage {
        body,
        fields: message.fields.clone(),
        properties: message.properties.clone(),
    })
}

impl MessageTable {
    pub(super) fn add(&mut self, queue: String, message: &Arc<AmqpMessage>) -> usize {
        let index = self.messages.len();
        let body = hash(&String::from_utf8_lossy(&message.body));
        self.first_with_body.entry(body).or_insert(index);
        self.messages.push(QueuedMessage {
            queue,
            message: Arc::clone(message),
            state: MessageState::Fresh,
            unconfirmed: false,
            fingerprint: message.fingerprint(),
        });
        self.update_indexes(index, IndexUpdate::Insert);
        index
    }

    /// Modifies a message with `apply` and updates the indexes. If `apply` replaces the `message`
    /// field, the new value must have the same fingerprint.
    pub(super) fn update(&mut self, index: usize, apply: impl FnOnce(&mut QueuedMessage)) {
        self.update_indexes(index, IndexUpdate::Remove);
        let queued = &mut self.messages[index];
        apply(queued);
        // Drop the body to save memory. `find_by_body` takes the body as a `&str`, so it can put a
        // text body back. It cannot restore a binary body, so those are kept.
        if queued.state == MessageState::Gone
            && !queued.unconfirmed
            && str::from_utf8(&queued.message.body).is_ok()
        {
            queued.message = replace_body(&queued.message, Bytes::new());
        }
        self.update_indexes(index, IndexUpdate::Insert);
    }

    fn update_indexes(&mut self, index: usize, update: IndexUpdate) {
        let queued = &self.messages[index];
        let entry = self.counts.entry(queued.queue.clone());
        let key = (
            queued.fingerprint,
            entry.index(),
            queued.state.kind(),
            index,
        );
        let totals = entry.or_default();
        let count = |count: &mut usize| match update {
            IndexUpdate::Insert => *count += 1,
            IndexUpdate::Remove => *count -= 1,
        };
        match queued.state {
            MessageState::Fresh | MessageState::Requeued => {
                count(&mut totals.waiting);
                if get(&queued.message.fields, "expiration").is_some() {
                    count(&mut totals.expiring);
                }
            }
            MessageState::InFlight(_) => count(&mut totals.in_flight),
            MessageState::Gone => {}
        }
        match update {
            IndexUpdate::Insert => self.sorted.insert(key),
            IndexUpdate::Remove => self.sorted.remove(&key),
        };
    }

    /// Finds the messages with this fingerprint, groups them by queue and state, and returns the
    /// first of each group.
    pub(super) fn first_per_state(&self, fingerprint: u64) -> impl Iterator<Item = usize> {
        let last = (fingerprint, usize::MAX, MessageState::KINDS, 0);
        let from = move |queue, kind| {
            self.sorted
                .range((fingerprint, queue, kind, 0)..last)
                .next()
        };
        std::iter::successors(from(0, 0), move |(_, queue, kind, _)| {
            from(*queue, kind + 1)
        })
        .map(|(.., index)| *index)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &QueuedMessage> {
        self.messages.iter()
    }

    pub(super) fn totals(&self, queue: &str) -> QueueTotals {
        self.counts.get(queue).copied().unwrap_or_default()
    }

    pub(super) fn waiting(&self) -> usize {
        self.counts.values().map(|totals| totals.waiting).sum()
    }

    pub(super) fn find_by_body(&self, body: &str) -> Option<Arc<AmqpMessage>> {
        let message = &self.messages[*self.first_with_body.get(&hash(body))?].message;
        Some(if message.body.is_empty() {
            replace_body(message, body.to_owned().into())
        } else {
            Arc::clone(message)
        })
    }
}
