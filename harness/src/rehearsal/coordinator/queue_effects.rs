//! What a queue's answers prove: deliveries, aliases, effects.

use super::super::unattributed::Sighting;
use super::Coordinator;
use super::deferred::About;
use super::state::{DeliveredMessage, State};
use crate::call::{ProvenEffect, WITHIN};
use crate::history::Event;
use crate::model::{DeliveredCopy, Delivery};
use crate::place;
use crate::tap::Call;

/// A copy that a queue took or handed over.
struct QueuedCopy {
    queue: String,
    message_id: String,
    ids: Vec<String>,
    item: serde_json::Value,
}

/// The ids by which an entry may be named later, where its message is not known yet.
type Unnamed = Option<(Vec<String>, About)>;

impl Coordinator {
    /// Takes in what a queue did: history, deliveries, aliases. Gives back what nobody got.
    pub(super) fn apply_queue_effect(
        &self,
        call: &Call,
        effect: ProvenEffect,
        deliverable: bool,
    ) -> Option<Delivery> {
        let state = &mut *self.state();
        let (event, unnamed) = match effect {
            ProvenEffect::Sent {
                queue,
                message_id,
                ids,
                item,
            } => self.sent(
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
                self.doubt_unseen(state, call, &queue, &command);
                return None;
            }
            ProvenEffect::Deleted {
                receipt,
                message_id,
                kept,
            } => state.deleted(call, receipt, message_id, kept),
            ProvenEffect::VisibilityChanged { receipt, seconds } => {
                state.visibility_changed(call, receipt, seconds)
            }
        };
        let orphan = Delivery::of(&event).and_then(|(delivery, deliverable)| {
            let is_lost = state.deliveries(|all| all.is_lost(&delivery.owner, deliverable));
            is_lost.then_some(delivery)
        });
        let seq = self.0.history.append(event);
        state.activity.effects.note(&call.author, seq);
        if let Some((ids, about)) = unnamed {
            Self::defer_entry(state, seq, &ids, about);
        }
        self.resolve(state);
        orphan
    }

    fn doubt_unseen(&self, state: &State, call: &Call, queue: &str, command: &str) {
        let reason = format!(
            "{command} of {} did to the queue `{queue}` what no wire tells: nobody knows \
             what was taken or put there",
            call.author
        );
        if !state.model.read(|model| model.has_doubted(&reason)) {
            self.0.history.append(Event::Doubt { reason });
        }
    }

    fn sent(&self, state: &mut State, call: &Call, copy: QueuedCopy) -> (Event, Unnamed) {
        let QueuedCopy {
            queue,
            message_id,
            mut ids,
            item,
        } = copy;
        let kind = Sighting::Sent {
            queue: queue.clone(),
        };
        let mut all = ids.clone();
        all.push(message_id.clone());
        let message = self.name_or_note(state, call, kind, &all, &item);
        ids.retain(|id| !id.starts_with(WITHIN));
        if message.is_some() && ids.len() < 2 {
            ids.clear();
        }
        let unnamed = if let Some(message) = &message {
            state.learn(&message_id, message);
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
        Self::note_claim(state, call);
        let body = place::message_body(&item).unwrap_or_default();
        ids.push(message_id.clone());
        if state.aliases.messages(&ids).is_empty()
            && let Some(message) = state.take_foreign(body)
        {
            state.learn(&message_id, &message);
        }
        let kind = Sighting::Delivered {
            queue: queue.clone(),
        };
        let message = self.name_or_note(state, call, kind, &ids, &item);
        let unnamed = if let Some(message) = &message {
            state.learn(&message_id, message);
            state.learn(receipt, message);
            let first = state.bodies.entry(message.clone());
            first.or_insert_with(|| DeliveredMessage::of(body, &item));
            None
        } else {
            let about = About::Copy {
                message_id: message_id.clone(),
                receipt: Some(receipt.to_owned()),
                body: Some(DeliveredMessage::of(body, &item)),
            };
            Some((ids, about))
        };
        let mut receives = state.activity.receives.iter_mut();
        let receive =
            receives.find(|((_, _, at), receive)| receive.call == call.id && *at == queue);
        if let Some((_, receive)) = receive {
            receive.empty_handed = false;
        }
        let event = Event::Delivered {
            call: call.id,
            via: (call.connection, call.dependency.clone()),
            author: call.author.clone(),
            queue: queue.into(),
            message_id: message_id.into(),
            receipt: receipt.into(),
            message,
            deliverable,
            body: self.0.history.content(body.as_bytes()),
        };
        (event, unnamed)
    }

    pub(super) fn give_back(&self, orphans: Vec<Delivery>) {
        if let (false, Some(injector)) = (orphans.is_empty(), self.injector()) {
            tokio::spawn(injector.expire(orphans));
        }
    }
}

impl State {
    fn deleted(
        &self,
        call: &Call,
        receipt: String,
        message_id: Option<String>,
        kept: Option<bool>,
    ) -> (Event, Unnamed) {
        let known = self.deliveries(|all| all.known(&receipt)).or_else(|| {
            let message_id = message_id?;
            let message = self.aliases.get(&message_id).cloned();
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

    fn visibility_changed(&self, call: &Call, receipt: String, seconds: i64) -> (Event, Unnamed) {
        let known = self.deliveries(|all| all.known(&receipt));
        let unnamed = of_copy(known.as_ref());
        let event = Event::VisibilityChanged {
            call: call.id,
            receipt: receipt.into(),
            message: known.and_then(|known| known.message),
            seconds,
        };
        (event, unnamed)
    }
}

/// What is told of a copy whose message nobody knows yet.
fn of_copy(known: Option<&DeliveredCopy>) -> Unnamed {
    let known = known.filter(|known| known.message.is_none())?;
    Some((vec![known.message_id.to_string()], About::Entry))
}
