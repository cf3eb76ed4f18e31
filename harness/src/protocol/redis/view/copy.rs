//! One element of a queue, and where it is.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::super::queue::{KeyKind, RedisQueue};
use super::super::subject::entry_id;
use super::{Item, QueueEffect, ViewState};
use crate::ids::{Author, CallId};

/// Shorter texts stand in others by chance.
const SHORTEST_WITHIN: usize = 4;

/// One element that is not done.
#[derive(Clone, Debug)]
pub(super) struct ElementCopy {
    pub(super) id: String,
    /// The queue's name at its dependency.
    pub(super) queue: String,
    pub(super) text: Bytes,
    pub(super) fields: Vec<(Bytes, Bytes)>,
    pub(super) entry: Option<Bytes>,
    pub(super) at: ElementAt,
    /// The push that is under way, and where it was before.
    pub(super) pushing: Option<(CallId, Option<ElementAt>)>,
    /// How often it was delivered.
    pub(super) deliveries: u32,
    /// Who got it last; none once that one is gone.
    pub(super) owner: Option<Author>,
}

/// Where an element is.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ElementAt {
    /// In its queue, or on its way there.
    Waiting,
    /// Popped by this call, and in no key.
    Hand(CallId),
    /// At these keys, by these names.
    Processing(BTreeSet<(Bytes, Bytes)>),
    /// In its sorted set, with a claim at this key.
    Claimed(Bytes),
    /// Read by this consumer of this group, and not acknowledged.
    Read {
        stream: Bytes,
        group: Bytes,
        consumer: Bytes,
    },
}

/// What is to be done about an element whose owner is gone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Orphan {
    /// Nothing: it is where the system itself will find it.
    Stays,
    /// It is gone, since this call took it.
    Lost(CallId),
    /// What makes it visible, as time would.
    Ask(Vec<Bytes>),
}

impl ElementCopy {
    pub(super) fn item(&self) -> Item {
        Item {
            queue: self.queue.clone(),
            copy: self.id.clone(),
            text: self.text.clone(),
            fields: self.fields.clone(),
            entry: self.entry.clone(),
        }
    }

    pub(super) fn receipt(&self) -> String {
        format!("{}~{}", self.id, self.deliveries)
    }

    /// It is handed over.
    pub(super) fn deliver(&mut self, author: &Author, at: ElementAt) -> QueueEffect {
        self.deliveries += 1;
        self.owner = Some(author.clone());
        self.at = at;
        QueueEffect::Delivered(self.item(), self.receipt())
    }

    /// Whether a name or a content that stands somewhere else means this element.
    pub(super) fn is_meant_by(&self, other: &[u8]) -> bool {
        is_meant(&self.text, other)
    }
}

/// Whether two texts are the same, or one holds the other.
pub(super) fn is_meant(text: &[u8], other: &[u8]) -> bool {
    text == other || stands_in(text, other) || stands_in(other, text)
}

/// Whether a text stands in a longer one, by itself.
pub(super) fn stands_in(short: &[u8], long: &[u8]) -> bool {
    if short.len() < SHORTEST_WITHIN || short.len() >= long.len() {
        return false;
    }
    let word = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    (0..=long.len() - short.len()).any(|at| {
        long[at..].starts_with(short)
            && !word(at.checked_sub(1).and_then(|before| long.get(before)))
            && !word(long.get(at + short.len()))
    })
}

impl ViewState {
    pub(super) fn new_copy(&mut self, queue: &RedisQueue, text: Bytes) -> ElementCopy {
        self.named += 1;
        ElementCopy {
            id: format!("{}-{}", queue.name(), self.named),
            queue: queue.name(),
            text,
            fields: Vec::new(),
            entry: None,
            at: ElementAt::Waiting,
            pushing: None,
            deliveries: 0,
            owner: None,
        }
    }

    /// An element is about to be pushed: back, if it is in the hands of whoever pushes, or of
    /// nobody alive, or if the same call takes it from where it is; else a new one.
    pub(super) fn push(
        &mut self,
        queue: &RedisQueue,
        text: Bytes,
        (author, call): (&Author, CallId),
        removed: &[(Bytes, Bytes)],
    ) {
        let name = queue.name();
        let is_set = matches!(queue.kind, KeyKind::Sorted { .. });
        // It may come back with a mark in it, and still bear the name that it was kept by.
        let rewritten = |copy: &ElementCopy| match &copy.at {
            ElementAt::Processing(places) if copy.queue == name => removed
                .iter()
                .any(|at| places.contains(at) && at.1 != copy.text && stands_in(&at.1, &text)),
            _ => false,
        };
        let free = |copy: &&mut ElementCopy| {
            copy.pushing.is_none() && (copy.text == text || rewritten(copy))
        };
        let there = |copy: &ElementCopy| copy.queue == name && copy.at == ElementAt::Waiting;
        let known = |copy: &ElementCopy| there(copy) || matches!(copy.at, ElementAt::Claimed(_));
        if is_set
            && self
                .copies
                .iter()
                .any(|copy| copy.text == text && known(copy))
        {
            return;
        }
        let back = self
            .copies
            .iter_mut()
            .filter(free)
            .find(|copy| match &copy.at {
                ElementAt::Hand(_) => copy.owner.as_ref().is_none_or(|owner| owner == author),
                ElementAt::Processing(places) => {
                    copy.owner.as_ref().is_none_or(|owner| owner == author)
                        || removed.iter().any(|removed| places.contains(removed))
                }
                ElementAt::Waiting => {
                    copy.queue != name && removed.iter().any(|(_, handle)| *handle == text)
                }
                ElementAt::Claimed(_) | ElementAt::Read { .. } => false,
            });
        if let Some(copy) = back {
            copy.pushing = Some((call, Some(copy.at.clone())));
            copy.at = ElementAt::Waiting;
            copy.text = text;
            return;
        }
        let mut copy = self.new_copy(queue, text);
        copy.pushing = Some((call, None));
        self.copies.push(copy);
    }

    /// Takes back what a call was about to push and did not.
    pub(super) fn undo(&mut self, call: CallId) {
        self.moves_no_more(call);
        self.copies.retain_mut(|copy| {
            let Some((_, before)) = copy.pushing.take_if(|(by, _)| *by == call) else {
                return true;
            };
            match before {
                Some(at) => copy.at = at,
                // Somebody has it already: it must have been pushed.
                None => return copy.deliveries > 0,
            }
            true
        });
    }

    /// The entry of a stream, made known if it is not.
    pub(super) fn entry(
        &mut self,
        queue: &RedisQueue,
        entry: &Bytes,
        fields: Vec<(Bytes, Bytes)>,
    ) -> &mut ElementCopy {
        let name = queue.name();
        let is = |copy: &ElementCopy| copy.queue == name && copy.entry.as_ref() == Some(entry);
        let place = self.copies.iter().position(is).unwrap_or_else(|| {
            let mut copy = self.new_copy(queue, Bytes::new());
            copy.id = entry_id(queue.key().as_bytes(), entry);
            copy.entry = Some(entry.clone());
            self.copies.push(copy);
            self.copies.len() - 1
        });
        let copy = &mut self.copies[place];
        if copy.fields.is_empty() {
            copy.fields = fields;
        }
        copy
    }

    pub(super) fn orphan(&mut self, receipt: &str) -> Orphan {
        let is = |copy: &ElementCopy| copy.deliveries > 0 && copy.receipt() == receipt;
        let Some(place) = self.copies.iter().position(is) else {
            return Orphan::Stays;
        };
        let copy = &mut self.copies[place];
        copy.owner = None;
        match copy.at.clone() {
            ElementAt::Waiting | ElementAt::Processing(_) => Orphan::Stays,
            ElementAt::Hand(call) => {
                self.copies.remove(place);
                Orphan::Lost(call)
            }
            ElementAt::Claimed(key) => {
                copy.at = ElementAt::Waiting;
                Orphan::Ask(vec![Bytes::from_static(b"DEL"), key])
            }
            ElementAt::Read {
                stream,
                group,
                consumer,
            } => {
                let entry = copy.entry.clone().unwrap_or_default();
                let words: [&'static [u8]; 5] = [b"XCLAIM", b"0", b"IDLE", LONG_IDLE, b"JUSTID"];
                let [claim, none, idle, long, ids] = words.map(Bytes::from_static);
                Orphan::Ask(vec![
                    claim, stream, group, consumer, none, entry, idle, long, ids,
                ])
            }
        }
    }
}

/// As if it had been read so many milliseconds ago.
const LONG_IDLE: &[u8] = b"10000000000";
