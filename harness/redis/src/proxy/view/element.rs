//! A tracked queue element and its location.

use std::collections::BTreeSet;

use bytes::Bytes;
use rehearsal_core::ids::{CallId, Caller, ConnectionId};

use super::{Item, QueueEffect};

/// A queue element that is not finished yet.
#[derive(Clone, Debug)]
pub(super) struct TrackedElement {
    pub(super) id: String,
    /// The queue's server-side name.
    pub(super) queue: String,
    pub(super) text: Bytes,
    pub(super) fields: Vec<(Bytes, Bytes)>,
    pub(super) entry: Option<Bytes>,
    pub(super) location: Location,
    /// The call that is pushing the element, and the element's previous location.
    pub(super) pushing: Option<(CallId, Option<Location>)>,
    /// The number of deliveries so far.
    pub(super) deliveries: u32,
    /// The caller that received the element last, or `None` once that caller is gone.
    pub(super) owner: Option<Caller>,
}

/// The location of an element.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Location {
    /// In its queue, or being pushed there.
    Waiting,
    /// Popped by this call on this connection, and not stored in any key.
    Popped(CallId, ConnectionId),
    /// Stored in processing keys, as pairs of Redis key and member name.
    Processing(BTreeSet<(Bytes, Bytes)>),
    /// Still in its sorted set, and claimed with this key.
    Claimed(Bytes),
    /// Read by this consumer of this group, and not yet acknowledged.
    Read {
        stream: Bytes,
        group: Bytes,
        consumer: Bytes,
    },
}

/// The action to take for an element whose owner is gone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OrphanAction {
    /// Do nothing, because the system can recover the element itself.
    Leave,
    /// The element is lost. The call with this ID popped it.
    Lost(CallId),
    /// Run this command to make the element visible, as a timeout eventually would.
    RunCommand(Vec<Bytes>),
}

impl TrackedElement {
    pub(super) fn item(&self) -> Item {
        Item {
            queue: self.queue.clone(),
            message_id: self.id.clone(),
            body: self.text.clone(),
            fields: self.fields.clone(),
            entry_id: self.entry.clone(),
        }
    }

    pub(super) fn receipt(&self) -> String {
        format!("{}~{}", self.id, self.deliveries)
    }

    /// Records a delivery to the caller.
    pub(super) fn deliver(&mut self, caller: &Caller, location: Location) -> QueueEffect {
        self.deliveries += 1;
        self.owner = Some(caller.clone());
        self.location = location;
        QueueEffect::Delivered(self.item(), self.receipt())
    }
}
