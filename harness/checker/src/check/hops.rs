//! Tracks jobs that are forwarded from one queue message to another.
//!
//! A consumer *forwards* a job by sending a new queue message before it deletes the old one. The
//! job is then not lost, provided that the send goes through a proxy. Pipelines forward a job to
//! pass it to the next queue, and some libraries forward a job to retry it. Operators do the same
//! to move a job out of a dead-letter queue.

use rehearsal_core::ids::{CallId, Caller, MessageName, RoleName};
use rustc_hash::FxHashMap;

use super::account::{Account, Deletion};
use super::{Evidence, Ledger, SubscriberAccount};
use crate::history::{Event, Text};
use crate::model::{Deliveries, DeliveryRecord};

/// The sends and receives of every queue message.
pub(super) struct Hops<'e> {
    sends: FxHashMap<&'e MessageName, Vec<SendRecord<'e>>>,
    deliveries: &'e Deliveries,
}

pub(super) struct SendRecord<'e> {
    pub(super) call: CallId,
    pub(super) at: u64,
    pub(super) message_id: &'e str,
    pub(super) queue: &'e str,
    /// The sender, or `None` if the call was not observed or the harness sent the message directly.
    pub(super) sender: Option<&'e Caller>,
}

impl<'e> Hops<'e> {
    pub(super) fn new(evidence: Evidence<'e>, ledger: &'e Ledger) -> Self {
        let mut owners: FxHashMap<&str, Vec<&MessageName>> = FxHashMap::default();
        for (message, account) in &ledger.accounts {
            for id in account.sent.keys() {
                owners.entry(id).or_default().push(message);
            }
        }
        let mut callers: FxHashMap<CallId, &Caller> = FxHashMap::default();
        let mut hops = Self {
            sends: FxHashMap::default(),
            deliveries: ledger.deliveries(),
        };
        for entry in evidence.entries {
            match &entry.event {
                Event::Called { call, caller, .. } => {
                    callers.insert(*call, caller);
                }
                Event::Sent {
                    call,
                    queue,
                    message_id,
                    ..
                } => {
                    for message in owners.get(message_id.as_str()).into_iter().flatten() {
                        hops.sends.entry(message).or_default().push(SendRecord {
                            call: *call,
                            at: entry.seq,
                            message_id,
                            queue,
                            sender: callers.get(call).copied(),
                        });
                    }
                }
                _ => {}
            }
        }
        hops
    }

    pub(super) fn sends(&self, message: &MessageName) -> &[SendRecord<'e>] {
        self.sends.get(message).map_or(&[], Vec::as_slice)
    }

    pub(super) fn has_several_queues(&self, message: &MessageName) -> bool {
        let sends = self.sends(message);
        sends.iter().any(|send| send.queue != sends[0].queue)
    }

    pub(super) fn receives(&self, id: &str) -> impl Iterator<Item = &'e DeliveryRecord> + use<'e> {
        self.deliveries.by_message_id(id)
    }

    /// Returns whether the job was forwarded before `deletion` started, or in the same transaction
    /// as `deletion`.
    pub(super) fn is_forwarded(
        &self,
        message: &MessageName,
        account: &Account,
        deletion: &Deletion,
    ) -> bool {
        self.forwards(message, account, deletion)
            .any(|send| send.at < deletion.started_at || send.call == deletion.call)
    }

    /// Returns whether the job was forwarded after the deletion started. A crash between the
    /// deletion and the send would have lost the job.
    pub(super) fn is_forwarded_late(
        &self,
        message: &MessageName,
        account: &Account,
        deletion: &Deletion,
    ) -> bool {
        self.forwards(message, account, deletion)
            .any(|send| send.at > deletion.started_at)
    }

    /// Returns whether a role deleted its queue message before it first sent the job to
    /// `subscriber`. A crash between these two calls would have lost the job.
    ///
    /// Returns `false` if the role still held another copy of the job, which would have survived
    /// the crash.
    pub(super) fn is_fanned_out_late(
        &self,
        subscriber: SubscriberAccount<'_>,
        job: &Account,
        deletion: &Deletion,
    ) -> bool {
        let mut sends = self.sends(subscriber.message).iter();
        let first = sends.find(|send| subscriber.account.sent.get(send.message_id).is_some());
        let (Some(first), Some(deleter)) = (first, &deletion.deleter) else {
            return false;
        };
        // Another copy is held if the deleter's role received it before the first send to the
        // subscriber, and it was not yet deleted when `deletion` started.
        let is_held = |id: &Text| {
            let mut receives = self.receives(id);
            Some(id) != deletion.message_id.as_ref()
                && job
                    .deleted
                    .get(id)
                    .is_none_or(|at| *at > deletion.started_at)
                && receives.any(|receive| {
                    receive.at < first.at && role(Some(&receive.receiver)) == Some(&deleter.role)
                })
        };
        first.at > deletion.started_at
            && first.call != deletion.call
            && role(first.sender) == Some(&deleter.role)
            && !job.sent.keys().any(is_held)
    }

    /// Returns the sends that forward the job after the deleted queue message was first delivered.
    ///
    /// A send to the same queue counts only if the sender's role had received the deleted message.
    /// Otherwise the original publisher has just sent the job twice. A send also counts if no
    /// process is known to have made it.
    fn forwards(
        &self,
        message: &MessageName,
        account: &Account,
        deletion: &Deletion,
    ) -> impl Iterator<Item = &SendRecord<'e>> {
        let id = deletion.message_id.as_deref().unwrap_or_default();
        let received: Vec<_> = self.receives(id).collect();
        let first = received.first().map_or(u64::MAX, |receive| receive.at);
        self.sends(message).iter().filter(move |send| {
            let other_queue = received.iter().all(|receive| receive.queue != *send.queue);
            let by_receiver = || {
                let sender = role(send.sender);
                sender.is_none()
                    || received
                        .iter()
                        .any(|record| role(Some(&record.receiver)) == sender)
            };
            send.message_id != id
                && send.at > first
                && (other_queue || by_receiver())
                && account.sent.get(send.message_id).is_some()
        })
    }
}

fn role(caller: Option<&Caller>) -> Option<&RoleName> {
    Some(&caller?.incarnation()?.role)
}
