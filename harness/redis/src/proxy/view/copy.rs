//! One element of a queue, and where it is.

use std::collections::BTreeSet;

use bytes::Bytes;
use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};

use super::super::subject::entry_id;
use super::copies::Mark;
use super::removed::Removed;
use super::{Item, QueueEffect, ViewState};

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
    /// Popped by this call on this connection, and in no key.
    Hand(CallId, ConnectionId),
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
        removed: &mut Removed,
    ) {
        let name = queue.name();
        let is_set = matches!(queue.kind, KeyKind::Sorted { .. });
        let known = [
            Mark::Waiting(name.clone(), text.clone()),
            Mark::ClaimedAs(text.clone()),
        ];
        if is_set && self.copies.first(known).is_some() {
            return;
        }
        let held = [None, Some(author.clone())].map(|owner| Mark::HeldAs(owner, text.clone()));
        let taken = removed.pushed(&self.copies, &name, &text);
        if let Some(back) = self.copies.first(held).into_iter().chain(taken).min() {
            self.copies.change(back, |copy| {
                copy.pushing = Some((call, Some(copy.at.clone())));
                copy.at = ElementAt::Waiting;
                copy.text = text;
            });
            return;
        }
        let mut copy = self.new_copy(queue, text);
        copy.pushing = Some((call, None));
        self.copies.add(copy);
    }

    /// Takes back what a call was about to push and did not.
    pub(super) fn undo(&mut self, call: CallId) {
        self.moves_no_more(call);
        for number in self.copies.with(&Mark::PushedBy(call)).clone() {
            let stays = self.copies.change(number, |copy| {
                let Some((_, Some(before))) = copy.pushing.take() else {
                    // Somebody has it already: it must have been pushed.
                    return copy.deliveries > 0;
                };
                copy.at = before;
                true
            });
            if !stays {
                self.copies.remove(number);
            }
        }
    }

    /// The entry of a stream, made known if it is not.
    pub(super) fn entry(
        &mut self,
        queue: &RedisQueue,
        entry: &Bytes,
        fields: Vec<(Bytes, Bytes)>,
    ) -> u64 {
        let Some(number) = self
            .copies
            .first([Mark::Entry(queue.name(), entry.clone())])
        else {
            let mut copy = self.new_copy(queue, Bytes::new());
            copy.id = entry_id(&copy.queue, entry);
            copy.entry = Some(entry.clone());
            copy.fields = fields;
            return self.copies.add(copy);
        };
        if self.copies[number].fields.is_empty() {
            self.copies.change(number, |copy| copy.fields = fields);
        }
        number
    }

    pub(super) fn orphan(&mut self, receipt: &str) -> Orphan {
        let is = |copy: &ElementCopy| copy.deliveries > 0 && copy.receipt() == receipt;
        let id = receipt
            .rsplit_once('~')
            .map(|(id, _)| Mark::Id(id.to_owned()));
        let Some(number) = id.and_then(|id| self.copies.find(&id, is)) else {
            return Orphan::Stays;
        };
        self.copies.change(number, |copy| copy.owner = None);
        match self.copies[number].at.clone() {
            ElementAt::Waiting | ElementAt::Processing(_) => Orphan::Stays,
            ElementAt::Hand(call, _) => {
                self.copies.remove(number);
                Orphan::Lost(call)
            }
            ElementAt::Claimed(key) => {
                self.copies
                    .change(number, |copy| copy.at = ElementAt::Waiting);
                Orphan::Ask(vec![Bytes::from_static(b"DEL"), key])
            }
            ElementAt::Read {
                stream,
                group,
                consumer,
            } => {
                let entry = self.copies[number].entry.clone().unwrap_or_default();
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
