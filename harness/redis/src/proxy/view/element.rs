//! A queue element that the proxy tracks, and its current location. An element's *owner* is the
//! caller that received it last.

use std::collections::BTreeSet;

use bytes::Bytes;
use rehearsal_core::ids::{CallId, Caller, ConnectionId};

use super::{Item, QueueEffect};

/// A queue element that is still waiting or being processed.
#[derive(Clone, Debug)]
pub(super) struct TrackedElement {
    pub(super) id: String,
    /// The queue's server-side name.
    pub(super) queue: String,
    pub(super) text: Bytes,
    pub(super) fields: Vec<(Bytes, Bytes)>,
    pub(super) entry: Option<Bytes>,
    pub(super) location: Location,
    /// Set while a call that pushes this element is waiting for its reply. The value is the call's
    /// ID and the element's previous location, which is `None` for a new element.
    pub(super) pushing: Option<(CallId, Option<Location>)>,
    /// The number of deliveries so far.
    pub(super) deliveries: u32,
    /// The caller that received the element last. This is `None` if that caller has died or the
    /// element was returned to the queue.
    pub(super) owner: Option<Caller>,
}

/// The location of an element.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Location {
    /// The element is in its queue, or is being pushed there.
    Waiting,
    /// The element was popped and is not stored in any key. The fields identify the call that
    /// popped the element and that call's connection.
    Popped(CallId, ConnectionId),
    /// The element is stored in `processing` keys. Each pair is a Redis key and a member name, such
    /// as a hash field.
    Processing(BTreeSet<(Bytes, Bytes)>),
    /// The element is still in its sorted set. A worker has claimed the element by setting this
    /// Redis key, which acts as a lock.
    Claimed(Bytes),
    /// A consumer has read the stream entry but has not acknowledged it yet.
    Read {
        stream: Bytes,
        group: Bytes,
        consumer: Bytes,
    },
}

/// The action to take for an element whose owner has died.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OrphanAction {
    /// Do nothing, because the system can recover the element itself.
    Leave,
    /// The element is lost. The call with this ID popped it.
    Lost(CallId),
    /// Run this command to make the element available to other workers now, instead of after a
    /// timeout.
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
