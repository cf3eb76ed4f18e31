//! One element of a queue, and where it is.

use std::collections::BTreeSet;

use bytes::Bytes;
use rehearsal_core::ids::{Author, CallId, ConnectionId};

use super::{Item, QueueEffect};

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
