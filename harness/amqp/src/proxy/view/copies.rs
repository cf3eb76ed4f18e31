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
pub(super) enum CopyState {
    Fresh,
    Requeued,
    /// Delivered with this receipt and not yet acknowledged.
    Held(String),
    Gone,
}

impl CopyState {
    const KINDS: u8 = 4;

    fn kind(&self) -> u8 {
        match self {
            Self::Fresh => 0,
            Self::Requeued => 1,
            Self::Held(_) => 2,
            Self::Gone => 3,
        }
    }
}

pub(super) struct BrokerCopy {
    /// The queue's name in the manifest.
    pub(super) queue: String,
    /// The message. A UTF-8 body is dropped once the message is gone and confirmed.
    pub(super) message: Arc<AmqpMessage>,
    pub(super) state: CopyState,
    /// Whether the publisher is still waiting for the broker's confirm.
    pub(super) unconfirmed: bool,
    fingerprint: u64,
}

/// The message counts of one queue.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) waiting: usize,
    /// The number of waiting messages that have an expiration.
    pub(super) expiring: usize,
    pub(super) held: usize,
}

/// All queue messages. Every update goes through `update`, which keeps the indexes consistent.
#[derive(Default)]
pub(super) struct Copies {
    all: Vec<BrokerCopy>,
    tallies: IndexMap<String, Tally>,
    /// Tuples of fingerprint, queue position in `counts`, state kind and message index.
    sorted: BTreeSet<(u64, usize, u8, usize)>,
    /// The first message with each body, keyed by the hash of the body as text.
    first_with_body: FxHashMap<u64, usize>,
}

impl Index<usize> for Copies {
    type Output = BrokerCopy;

    fn index(&self, copy: usize) -> &BrokerCopy {
        &self.all[copy]
    }
}

fn hash(body: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    body.hash(&mut hasher);
    hasher.finish()
}

fn with_other_body(message: &AmqpMessage, body: Bytes) -> Arc<AmqpMessage> {
    Arc::new(AmqpMessage {
        body,
        fields: message.fields.clone(),
        properties: message.properties.clone(),
    })
}

impl Copies {
    pub(super) fn add(&mut self, queue: String, message: &Arc<AmqpMessage>) -> usize {
        let copy = self.all.len();
        let body = hash(&String::from_utf8_lossy(&message.body));
        self.first_with_body.entry(body).or_insert(copy);
        self.all.push(BrokerCopy {
            queue,
            message: Arc::clone(message),
            state: CopyState::Fresh,
            unconfirmed: false,
            fingerprint: message.fingerprint(),
        });
        self.file(copy, true);
        copy
    }

    /// Updates a message and its index entries. A replacement message must have the same
    /// fingerprint.
    pub(super) fn change(&mut self, copy: usize, how: impl FnOnce(&mut BrokerCopy)) {
        self.file(copy, false);
        let one = &mut self.all[copy];
        how(one);
        // Drop the body to save memory, because a lookup by body supplies it again. A binary body
        // is kept, because lookups use text.
        if one.state == CopyState::Gone
            && !one.unconfirmed
            && str::from_utf8(&one.message.body).is_ok()
        {
            one.message = with_other_body(&one.message, Bytes::new());
        }
        self.file(copy, true);
    }

    /// Adds a message to the indexes, or removes it if `insert` is `false`.
    fn file(&mut self, copy: usize, enters: bool) {
        let one = &self.all[copy];
        let entry = self.tallies.entry(one.queue.clone());
        let key = (one.fingerprint, entry.index(), one.state.kind(), copy);
        let tally = entry.or_default();
        let count = |count: &mut usize| *count = if enters { *count + 1 } else { *count - 1 };
        match one.state {
            CopyState::Fresh | CopyState::Requeued => {
                count(&mut tally.waiting);
                if get(&one.message.fields, "expiration").is_some() {
                    count(&mut tally.expiring);
                }
            }
            CopyState::Held(_) => count(&mut tally.held),
            CopyState::Gone => {}
        }
        if enters {
            self.sorted.insert(key);
        } else {
            self.sorted.remove(&key);
        }
    }

    /// Returns the first message with this fingerprint for each combination of queue and state.
    pub(super) fn firsts(&self, fingerprint: u64) -> impl Iterator<Item = usize> {
        let last = (fingerprint, usize::MAX, CopyState::KINDS, 0);
        let from = move |queue, kind| {
            self.sorted
                .range((fingerprint, queue, kind, 0)..last)
                .next()
        };
        std::iter::successors(from(0, 0), move |found| from(found.1, found.2 + 1))
            .map(|found| found.3)
    }

    pub(super) fn tally(&self, queue: &str) -> Tally {
        self.tallies.get(queue).copied().unwrap_or_default()
    }

    pub(super) fn waiting(&self) -> usize {
        self.tallies.values().map(|tally| tally.waiting).sum()
    }

    pub(super) fn with_body(&self, body: &str) -> Option<Arc<AmqpMessage>> {
        let message = &self.all[*self.first_with_body.get(&hash(body))?].message;
        Some(if message.body.is_empty() {
            with_other_body(message, body.to_owned().into())
        } else {
            Arc::clone(message)
        })
    }
}
