//! Tracks jobs that are forwarded from one queue message to another.
//!
//! A job is not lost if the receiver sends a new message to a proxied queue before it deletes the
//! old one. Relays, retries that send a new message, and manual redrives all work this way.

use rehearsal_core::ids::{Author, CallId, MessageName, RoleName};
use rustc_hash::FxHashMap;

use super::account::{Account, Deletion};
use super::{Evidence, Ledger, Share};
use crate::history::{Event, Text};
use crate::model::{Deliveries, DeliveryRecord};

/// The sends and receives of every queue message.
pub(super) struct Hops<'e> {
    sends: FxHashMap<&'e MessageName, Vec<Send<'e>>>,
    deliveries: &'e Deliveries,
}

pub(super) struct Send<'e> {
    pub(super) call: CallId,
    pub(super) at: u64,
    pub(super) copy: &'e str,
    pub(super) queue: &'e str,
    /// The sender, or `None` if the call was not observed or the harness sent the message directly.
    pub(super) by: Option<&'e Author>,
}

impl<'e> Hops<'e> {
    pub(super) fn of(evidence: Evidence<'e>, ledger: &'e Ledger) -> Self {
        let mut whose: FxHashMap<&str, Vec<&MessageName>> = FxHashMap::default();
        for (message, account) in &ledger.accounts {
            for copy in account.sent.keys() {
                whose.entry(copy).or_default().push(message);
            }
        }
        let mut callers: FxHashMap<CallId, &Author> = FxHashMap::default();
        let mut hops = Self {
            sends: FxHashMap::default(),
            deliveries: ledger.deliveries(),
        };
        for entry in evidence.entries {
            match &entry.event {
                Event::Called { call, author, .. } => {
                    callers.insert(*call, author);
                }
                Event::Sent {
                    call,
                    queue,
                    message_id,
                    ..
                } => {
                    for message in whose.get(message_id.as_str()).into_iter().flatten() {
                        hops.sends.entry(message).or_default().push(Send {
                            call: *call,
                            at: entry.seq,
                            copy: message_id,
                            queue,
                            by: callers.get(call).copied(),
                        });
                    }
                }
                _ => {}
            }
        }
        hops
    }

    pub(super) fn sends(&self, message: &MessageName) -> &[Send<'e>] {
        self.sends.get(message).map_or(&[], Vec::as_slice)
    }

    pub(super) fn has_several_queues(&self, message: &MessageName) -> bool {
        let sends = self.sends(message);
        sends.iter().any(|send| send.queue != sends[0].queue)
    }

    pub(super) fn receives(
        &self,
        copy: &str,
    ) -> impl Iterator<Item = &'e DeliveryRecord> + use<'e> {
        self.deliveries.of_copy(copy)
    }

    /// Returns whether the job was forwarded before the deletion started, or in the same
    /// transaction.
    pub(super) fn carried_on(
        &self,
        message: &MessageName,
        by: &Account,
        deletion: &Deletion,
    ) -> bool {
        self.onward(message, by, deletion)
            .any(|send| send.at < deletion.began || send.call == deletion.call)
    }

    /// Returns whether the job was forwarded after the deletion started. A crash between the two
    /// would have lost it.
    pub(super) fn carried_on_late(
        &self,
        message: &MessageName,
        by: &Account,
        deletion: &Deletion,
    ) -> bool {
        self.onward(message, by, deletion)
            .any(|send| send.at > deletion.began)
    }

    /// Returns whether the deleting role first sent the job to `subscriber` after the deletion,
    /// while it held no other queue message of the job.
    pub(super) fn served_late(
        &self,
        subscriber: Share<'_>,
        whole: &Account,
        deletion: &Deletion,
    ) -> bool {
        let mut sends = self.sends(subscriber.message).iter();
        let first = sends.find(|send| subscriber.account.sent.get(send.copy).is_some());
        let (Some(first), Some(by)) = (first, &deletion.by) else {
            return false;
        };
        let is_held = |copy: &Text| {
            let mut receives = self.receives(copy);
            Some(copy) != deletion.copy.as_ref()
                && whole
                    .deleted
                    .get(copy)
                    .is_none_or(|at| *at > deletion.began)
                && receives.any(|it| it.at < first.at && role(Some(&it.receiver)) == Some(&by.role))
        };
        first.at > deletion.began
            && first.call != deletion.call
            && role(first.by) == Some(&by.role)
            && !whole.sent.keys().any(is_held)
    }

    /// Returns the sends that forward the job, from the first receive of the deleted message
    /// onward.
    ///
    /// A send to the same queue counts only if its role received the deleted message. Otherwise it
    /// is just a duplicate from the publisher.
    fn onward(
        &self,
        message: &MessageName,
        by: &Account,
        deletion: &Deletion,
    ) -> impl Iterator<Item = &Send<'e>> {
        let copy = deletion.copy.as_deref().unwrap_or_default();
        let received: Vec<_> = self.receives(copy).collect();
        let first = received.first().map_or(u64::MAX, |receive| receive.at);
        self.sends(message).iter().filter(move |send| {
            let other_queue = received.iter().all(|receive| receive.queue != *send.queue);
            let by_receiver = || {
                let sender = role(send.by);
                sender.is_none()
                    || received
                        .iter()
                        .any(|one| role(Some(&one.receiver)) == sender)
            };
            send.copy != copy
                && send.at > first
                && (other_queue || by_receiver())
                && by.sent.get(send.copy).is_some()
        })
    }
}

fn role(author: Option<&Author>) -> Option<&RoleName> {
    Some(&author?.incarnation()?.role)
}
