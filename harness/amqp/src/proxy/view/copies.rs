//! Every copy that the queues have had, found and counted without looking through them.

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
    /// By this receipt.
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
    /// As the manifest names it.
    pub(super) queue: String,
    /// Once the copy is gone and confirmed, without its body if that is text.
    pub(super) message: Arc<AmqpMessage>,
    pub(super) state: CopyState,
    /// Whether its publisher still waits for the broker's confirm.
    pub(super) unconfirmed: bool,
    fingerprint: u64,
}

/// How many copies a queue has.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) waiting: usize,
    /// Those of the waiting that have an expiration.
    pub(super) expiring: usize,
    pub(super) held: usize,
}

/// Only [`Self::change`] lends a copy for writing, so the indexes follow every change.
#[derive(Default)]
pub(super) struct Copies {
    all: Vec<BrokerCopy>,
    tallies: IndexMap<String, Tally>,
    /// Fingerprint, place of the queue in `tallies`, kind of state, and copy.
    sorted: BTreeSet<(u64, usize, u8, usize)>,
    /// By the hash of the body as text.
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

    /// Another message for the copy must have the same fingerprint.
    pub(super) fn change(&mut self, copy: usize, how: impl FnOnce(&mut BrokerCopy)) {
        self.file(copy, false);
        let one = &mut self.all[copy];
        how(one);
        // Who asks for it by its body brings the body, but cannot spell one that is no text.
        if one.state == CopyState::Gone
            && !one.unconfirmed
            && str::from_utf8(&one.message.body).is_ok()
        {
            one.message = with_other_body(&one.message, Bytes::new());
        }
        self.file(copy, true);
    }

    /// Enters a copy in the indexes as it is, or takes it out.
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

    /// Of the copies with this fingerprint, the first in each queue and kind of state.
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
