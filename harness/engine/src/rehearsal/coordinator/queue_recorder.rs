//! Records the sends, deliveries, deletions and visibility changes that queue replies confirm.

use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_checker::model::{DeliveredCopy, Delivery};
use rehearsal_manifest::lookup;
use rehearsal_proxy::call::{IdCandidate, ProvenEffect};
use rehearsal_proxy::tap::Call;

use super::message_tracker::MessageTracker;
use super::shared::{Shared, State};
use crate::rehearsal::correlation::deferred::About;
use crate::rehearsal::correlation::delivered_message::DeliveredMessage;
use crate::rehearsal::correlation::unattributed::Sighting;

/// Turns the effects of queue calls into history entries.
#[derive(Clone)]
pub(crate) struct QueueRecorder {
    shared: Arc<Shared>,
    messages: MessageTracker,
}

impl QueueRecorder {
    pub(super) fn new(shared: Arc<Shared>, messages: MessageTracker) -> Self {
        Self { shared, messages }
    }

    /// Records the effect of a queue call and learns its IDs. Returns the delivery if no live
    /// process received it.
    pub(super) fn apply_queue_effect(
        &self,
        call: &Call,
        effect: ProvenEffect,
        deliverable: bool,
    ) -> Option<Delivery> {
        let state = &mut *self.shared.state();
        let (event, unnamed) = match effect {
            ProvenEffect::Sent {
                queue,
                message_id,
                ids,
                item,
            } => Self::sent(
                state,
                call,
                QueuedCopy {
                    queue,
                    message_id,
                    ids,
                    item,
                },
            ),
            ProvenEffect::Placed {
                queue,
                message_id,
                group,
                sequence,
            } => {
                let call = call.id;
                (
                    Event::Placed {
                        call,
                        queue: queue.into(),
                        message_id,
                        group,
                        sequence,
                    },
                    None,
                )
            }
            ProvenEffect::Delivered {
                queue,
                message_id,
                receipt,
                ids,
                item,
            } => {
                let copy = QueuedCopy {
                    queue,
                    message_id,
                    ids,
                    item,
                };
                self.delivered(state, call, copy, &receipt, deliverable)
            }
            ProvenEffect::Unseen { queue, command } => {
                state.journal.doubt_once(&format!(
                    "cannot tell which messages {command} by {} added to or removed from the \
                     queue `{queue}`, because the reply does not show them",
                    call.author
                ));
                return None;
            }
            ProvenEffect::Deleted {
                receipt,
                message_id,
                kept,
            } => deleted(state, call, receipt, message_id, kept),
            ProvenEffect::VisibilityChanged { receipt, seconds } => {
                visibility_changed(state, call, receipt, seconds)
            }
        };
        let orphan = Delivery::of(&event).and_then(|(delivery, deliverable)| {
            let is_lost = state
                .journal
                .deliveries(|all| all.is_lost(&delivery.owner, deliverable));
            is_lost.then_some(delivery)
        });
        let seq = self.shared.history().append(event);
        state.activity.note_effect(&call.author, seq);
        if let Some((ids, about)) = unnamed {
            state.correlator.defer_entry(seq, &ids, about);
        }
        self.messages.resolve(state);
        orphan
    }

    fn sent(state: &mut State, call: &Call, copy: QueuedCopy) -> (Event, Unnamed) {
        let QueuedCopy {
            queue,
            message_id,
            ids,
            item,
        } = copy;
        let kind = Sighting::Sent {
            queue: queue.clone(),
        };
        let mut all = ids.clone();
        all.push(IdCandidate::Exact(message_id.clone()));
        let message = state.correlator.name_or_note(call, kind, &all, &item);
        let mut ids = IdCandidate::exact_values(ids);
        if message.is_some() && ids.len() < 2 {
            ids.clear();
        }
        let unnamed = if let Some(message) = &message {
            state.correlator.learn(&message_id, message);
            None
        } else {
            let about = About::Copy {
                message_id: message_id.clone(),
                receipt: None,
                body: None,
            };
            Some((all, about))
        };
        let event = Event::Sent {
            call: call.id,
            queue: queue.into(),
            message_id: message_id.into(),
            ids,
            message,
        };
        (event, unnamed)
    }

    fn delivered(
        &self,
        state: &mut State,
        call: &Call,
        copy: QueuedCopy,
        receipt: &str,
        deliverable: bool,
    ) -> (Event, Unnamed) {
        let QueuedCopy {
            queue,
            message_id,
            mut ids,
            item,
        } = copy;
        state.activity.note_delivery(call, &queue);
        let body = lookup::message_body(&item).unwrap_or_default();
        ids.push(IdCandidate::Exact(message_id.clone()));
        if state.correlator.messages_of(&ids).is_empty()
            && let Some(message) = state.correlator.take_foreign(body)
        {
            state.correlator.learn(&message_id, &message);
        }
        let kind = Sighting::Delivered {
            queue: queue.clone(),
        };
        let message = state.correlator.name_or_note(call, kind, &ids, &item);
        let unnamed = if let Some(message) = &message {
            state.correlator.learn(&message_id, message);
            state.correlator.learn(receipt, message);
            state
                .correlator
                .note_first_delivery(message, || DeliveredMessage::of(body, &item));
            None
        } else {
            let about = About::Copy {
                message_id: message_id.clone(),
                receipt: Some(receipt.to_owned()),
                body: Some(DeliveredMessage::of(body, &item)),
            };
            Some((ids, about))
        };

        let event = Event::Delivered {
            call: call.id,
            via: (call.connection, call.dependency.clone()),
            author: call.author.clone(),
            queue: queue.into(),
            message_id: message_id.into(),
            receipt: receipt.into(),
            message,
            deliverable,
            body: self.shared.history().content(body.as_bytes()),
        };
        (event, unnamed)
    }
}

/// A queue message that was sent or delivered.
struct QueuedCopy {
    queue: String,
    message_id: String,
    ids: Vec<IdCandidate>,
    item: serde_json::Value,
}

/// The IDs that may correlate an entry later, if its message is not known yet.
type Unnamed = Option<(Vec<IdCandidate>, About)>;

fn deleted(
    state: &State,
    call: &Call,
    receipt: String,
    message_id: Option<String>,
    kept: Option<bool>,
) -> (Event, Unnamed) {
    let known = state
        .journal
        .deliveries(|all| all.known(&receipt))
        .or_else(|| {
            let message_id = message_id?;
            let message = state.correlator.message_of(&message_id).cloned();
            Some(DeliveredCopy {
                message_id: message_id.into(),
                message,
            })
        });
    let unnamed = of_copy(known.as_ref());
    let event = Event::Deleted {
        call: call.id,
        author: call.author.clone(),
        message_id: known.as_ref().map(|known| known.message_id.clone()),
        message: known.and_then(|known| known.message),
        receipt: receipt.into(),
        kept,
    };
    (event, unnamed)
}

fn visibility_changed(
    state: &State,
    call: &Call,
    receipt: String,
    seconds: i64,
) -> (Event, Unnamed) {
    let known = state.journal.deliveries(|all| all.known(&receipt));
    let unnamed = of_copy(known.as_ref());
    let event = Event::VisibilityChanged {
        call: call.id,
        receipt: receipt.into(),
        message: known.and_then(|known| known.message),
        seconds,
    };
    (event, unnamed)
}

/// Returns the IDs to wait for if a queue message has not been correlated yet.
fn of_copy(known: Option<&DeliveredCopy>) -> Unnamed {
    let known = known.filter(|known| known.message.is_none())?;
    Some((
        vec![IdCandidate::Exact(known.message_id.to_string())],
        About::Entry,
    ))
}
