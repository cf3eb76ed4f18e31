//! Records the sends, deliveries, deletions and visibility changes that a queue has confirmed.

use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_checker::model::{Delivery, KnownDelivery};
use rehearsal_proxy::call::{ConfirmedEffect, IdCandidate, QueueMessage};
use rehearsal_proxy::intercept::Call;

use super::message_tracker::MessageTracker;
use super::shared::{Shared, State};
use crate::rehearsal::correlation::deferred::RecordKind;
use crate::rehearsal::correlation::unattributed::TrafficKind;

/// Records in the history what each call did to a queue.
#[derive(Clone)]
pub(crate) struct QueueRecorder {
    shared: Arc<Shared>,
    messages: MessageTracker,
}

impl QueueRecorder {
    pub(super) fn new(shared: &Arc<Shared>, messages: MessageTracker) -> Self {
        Self {
            shared: Arc::clone(shared),
            messages,
        }
    }

    /// Records what `call` did to a queue, and passes the IDs to the correlator. Returns the
    /// delivery if no live process received it. `deliverable` is whether the caller was still
    /// connected and could receive the reply.
    pub(super) fn apply_queue_effect(
        &self,
        call: &Call,
        effect: ConfirmedEffect,
        deliverable: bool,
    ) -> Option<Delivery> {
        let state = &mut *self.shared.state();
        let (event, pending) = match effect {
            ConfirmedEffect::Sent(queued) => {
                let payloads = self.shared.payloads();
                payloads.record_sent(&queued.message_id, &queued.content);
                Self::sent_event(state, call, queued)
            }
            ConfirmedEffect::Sequenced {
                queue,
                message_id,
                group,
                sequence,
            } => {
                let call = call.id;
                (
                    Event::Sequenced {
                        call,
                        queue: queue.into(),
                        message_id,
                        group,
                        sequence,
                    },
                    None,
                )
            }
            ConfirmedEffect::Delivered(queued, receipt) => {
                // No proxy has seen the send if the harness has enqueued the message.
                let payloads = self.shared.payloads();
                payloads.record_sent(&queued.message_id, &queued.content);
                self.delivered_event(state, call, queued, &receipt, deliverable)
            }
            ConfirmedEffect::Unobservable { queue, command } => {
                state.journal.record_ambiguous_once(&format!(
                    "cannot tell how {command} from {} changed the queue `{queue}`, because the \
                     reply does not list the affected messages",
                    call.caller
                ));
                return None;
            }
            ConfirmedEffect::Deleted {
                receipt,
                message_id,
                kept,
            } => deleted_event(state, call, receipt, message_id, kept),
            ConfirmedEffect::Released { receipt } => released_event(state, call, receipt),
            ConfirmedEffect::VisibilityChanged { receipt, seconds } => {
                visibility_event(state, call, receipt, seconds)
            }
        };
        let orphan = Delivery::from_event(&event).and_then(|(delivery, deliverable)| {
            let is_lost = state
                .journal
                .deliveries(|all| all.is_lost(&delivery.owner, deliverable));
            is_lost.then_some(delivery)
        });
        let seq = self.shared.history().append(event);
        state.activity.record_effect(&call.caller, seq);
        if let Some((ids, deferred_kind)) = pending {
            state.correlator.defer_entry(seq, &ids, deferred_kind);
        }
        self.messages.resolve(state);
        orphan
    }

    fn sent_event(state: &mut State, call: &Call, queued: QueueMessage) -> (Event, PendingIds) {
        let QueueMessage {
            queue,
            message_id,
            ids,
            content,
        } = queued;
        let kind = TrafficKind::Sent {
            queue: queue.clone(),
        };
        let mut all = ids.clone();
        all.push(IdCandidate::Exact(message_id.clone()));
        let message = state
            .correlator
            .correlate_queue_message(call, kind, &all, &content);
        let mut ids = IdCandidate::exact_values(ids);
        // A single ID adds nothing to the history if its message is already known.
        if message.is_some() && ids.len() < 2 {
            ids.clear();
        }
        let pending = if let Some(message) = &message {
            state.correlator.learn(&message_id, message);
            None
        } else {
            let deferred_kind = RecordKind::QueueMessage {
                message_id: message_id.clone(),
                receipt: None,
                body: None,
            };
            Some((all, deferred_kind))
        };
        let event = Event::Sent {
            call: call.id,
            queue: queue.into(),
            message_id: message_id.into(),
            ids,
            message,
        };
        (event, pending)
    }

    /// Builds the `Delivered` event. If its message is known, the queue message ID and the receipt
    /// become IDs of that message. Otherwise the event is returned with the IDs to wait for.
    fn delivered_event(
        &self,
        state: &mut State,
        call: &Call,
        queued: QueueMessage,
        receipt: &str,
        deliverable: bool,
    ) -> (Event, PendingIds) {
        let QueueMessage {
            queue,
            message_id,
            mut ids,
            content,
        } = queued;
        state.activity.record_delivery(call, &queue);
        if let Some(process) = call.caller.incarnation() {
            state
                .work
                .record_delivery(process, self.shared.history().last());
        }
        let body = &content.body;
        ids.push(IdCandidate::Exact(message_id.clone()));
        // The queue can deliver a message that the harness enqueues before the harness learns its
        // ID. That message is recognized by its body.
        if state.correlator.messages_of(&ids).is_empty()
            && let Some(message) = state.correlator.take_pending_put(body)
        {
            state.correlator.learn(&message_id, &message);
        }
        let kind = TrafficKind::Delivered {
            queue: queue.clone(),
        };
        let message = state
            .correlator
            .correlate_queue_message(call, kind, &ids, &content);
        let pending = if let Some(message) = &message {
            state.correlator.learn(&message_id, message);
            state.correlator.learn(receipt, message);
            state
                .correlator
                .record_first_delivery(message, || content.clone());
            None
        } else {
            let deferred_kind = RecordKind::QueueMessage {
                message_id: message_id.clone(),
                receipt: Some(receipt.to_owned()),
                body: Some(content.clone()),
            };
            Some((ids, deferred_kind))
        };

        let event = Event::Delivered {
            call: call.id,
            via: (call.connection, call.dependency.clone()),
            caller: call.caller.clone(),
            queue: queue.into(),
            message_id: message_id.into(),
            receipt: receipt.into(),
            message,
            deliverable,
            body: self.shared.history().content(body.as_bytes()),
        };
        (event, pending)
    }
}

/// The IDs that may later show which message a history entry belongs to. `None` if the message is
/// already known.
type PendingIds = Option<(Vec<IdCandidate>, RecordKind)>;

fn deleted_event(
    state: &State,
    call: &Call,
    receipt: String,
    message_id: Option<String>,
    kept: Option<bool>,
) -> (Event, PendingIds) {
    let known = state
        .journal
        .deliveries(|all| all.lookup(&receipt))
        .or_else(|| {
            let message_id = message_id?;
            let message = state.correlator.message_of(&message_id).cloned();
            Some(KnownDelivery {
                message_id: message_id.into(),
                message,
            })
        });
    let pending = pending_ids(known.as_ref());
    let event = Event::Deleted {
        call: call.id,
        caller: call.caller.clone(),
        message_id: known.as_ref().map(|known| known.message_id.clone()),
        message: known.and_then(|known| known.message),
        receipt: receipt.into(),
        kept,
    };
    (event, pending)
}

fn released_event(state: &State, call: &Call, receipt: String) -> (Event, PendingIds) {
    let known = state.journal.deliveries(|all| all.lookup(&receipt));
    let pending = pending_ids(known.as_ref());
    let event = Event::Released {
        call: call.id,
        receipt: receipt.into(),
        message: known.and_then(|known| known.message),
    };
    (event, pending)
}

fn visibility_event(
    state: &State,
    call: &Call,
    receipt: String,
    seconds: i64,
) -> (Event, PendingIds) {
    let known = state.journal.deliveries(|all| all.lookup(&receipt));
    let pending = pending_ids(known.as_ref());
    let event = Event::VisibilityChanged {
        call: call.id,
        receipt: receipt.into(),
        message: known.and_then(|known| known.message),
        seconds,
    };
    (event, pending)
}

/// Returns the ID to wait for, if the delivery has not been matched to a message yet.
fn pending_ids(known: Option<&KnownDelivery>) -> PendingIds {
    let known = known.filter(|known| known.message.is_none())?;
    Some((
        vec![IdCandidate::Exact(known.message_id.to_string())],
        RecordKind::Entry,
    ))
}
