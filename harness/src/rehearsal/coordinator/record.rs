//! What goes to the history of each call and reply, before anything is decided.

use std::collections::BTreeSet;
use std::time::Instant;

use super::Coordinator;
use super::state::{Receive, State, Tick};
use crate::call::Answers;
use crate::checkpoint::{self, Announcement};
use crate::history::{Attribution, Event, Handling, Shared, Transaction};
use crate::ids::{FaultId, MessageName};
use crate::manifest::Ready;
use crate::model::Delivery;
use crate::protocol::Receiving;
use crate::protocol::http::{HttpReply, HttpRequest};
use crate::redact::redactor;
use crate::shape::Shape;
use crate::tap::{Call, Reply, Side};

impl Coordinator {
    pub(super) fn record_call(&self, call: &Call, shape: &Shared<Shape>) -> BTreeSet<MessageName> {
        let asks = call.request.asks();
        if redactor().has_digests() {
            asks.register_sensitive(redactor());
        }
        let summary = asks.describe();
        let (messages, attribution) = self.attribute(call);
        self.note_readiness(call);
        let called = Event::Called {
            call: call.id,
            connection: call.connection,
            author: call.author.clone(),
            dependency: call.dependency.clone(),
            kind: None,
            summary: summary.into(),
            actions: asks.actions().into(),
            shape: Some(shape.clone()),
            messages: messages.iter().cloned().collect(),
            attribution,
            receipts: asks.receipts().into(),
            content: None,
        };
        let began = self.0.history.append_call(called, asks.said());
        let mut state = self.state();
        self.note_rounds(&mut state, call, began);
        if !self.is_receive(&state, call) {
            state
                .activity
                .last_calls
                .insert(call.author.clone(), Instant::now());
        }
        self.note_ticks(&mut state, call, began);

        if let Some(incarnation) = call.author.incarnation() {
            let asked = self.asked_for(call);
            if let Some(at_most) = asked.iter().map(|(_, at_most)| *at_most).max() {
                self.0.history.append(Event::Receiving {
                    call: call.id,
                    incarnation: incarnation.clone(),
                    at_most,
                    hides: asks.hides(),
                });
            }
            for (queue, _) in asked {
                let protocol = self.0.manifest.protocol_of(&call.dependency);
                if matches!(
                    protocol.receiving(),
                    Some(Receiving::Polled | Receiving::Pushed)
                ) {
                    self.note_taker(&mut state, &incarnation.role, &call.dependency, &queue);
                }
                let at = (incarnation.clone(), call.dependency.clone(), queue);
                let receive = Receive {
                    call: call.id,
                    began,
                    empty_handed: true,
                };
                state.activity.receives.insert(at, receive);
            }
        }
        drop(state);
        self.0.history.nudge();
        messages
    }

    /// The queues that a call wants messages of, and how many.
    fn asked_for(&self, call: &Call) -> Vec<(String, u32)> {
        call.request
            .asks()
            .wants(&self.0.manifest, &call.dependency)
    }

    /// The messages that a call is about, as far as can be told now, and how they were found.
    fn attribute(&self, call: &Call) -> (BTreeSet<MessageName>, Attribution) {
        let ids = call.ids(&self.0.manifest);
        let mut state = self.state();
        let messages = match call.request.get::<HttpRequest>() {
            Some(request) if call.dependency.as_str() == checkpoint::DEPENDENCY => {
                let announcement = Announcement::read(request);
                state
                    .aliases
                    .messages(announcement.job.iter().chain(&announcement.message_id))
            }
            _ => state.aliases.messages(&ids),
        };
        self.note_recognition(&mut state, call, &ids, !messages.is_empty());
        self.note_company(&mut state, call);
        if !messages.is_empty() {
            (messages, Attribution::Id)
        } else if let Some(message) = state.sole_in_hand(&call.author) {
            (BTreeSet::from([message]), Attribution::InHand)
        } else {
            (messages, Attribution::None)
        }
    }

    /// A call may be the one that shows its author to be ready.
    fn note_readiness(&self, call: &Call) {
        let shows_ready = call.author.incarnation().filter(|incarnation| {
            let process = self.0.manifest.processes.get(&incarnation.role);
            process.is_some_and(|process| match &process.ready {
                Ready::Call {
                    dependency,
                    pattern,
                } => {
                    *dependency == call.dependency
                        && call.is_meant(pattern, &self.0.manifest, &self.0.queues)
                }
                _ => false,
            })
        });
        if let Some(incarnation) = shows_ready {
            self.state().activity.called.insert(incarnation.clone());
        }
    }

    fn note_ticks(&self, state: &mut State, call: &Call, began: u64) {
        let Some(incarnation) = call.author.incarnation() else {
            return;
        };
        for (index, background) in self.0.manifest.background.iter().enumerate() {
            let ticks = background.tick.as_ref().is_some_and(|tick| {
                tick.dependency == call.dependency
                    && call.is_meant(&tick.pattern, &self.0.manifest, &self.0.queues)
            });
            if incarnation.role == background.role && ticks {
                let timer = (index, incarnation.clone());
                let over = state.activity.ticks.get(&timer).map(|tick| tick.began);
                let call = call.id;
                state
                    .activity
                    .ticks
                    .insert(timer, Tick { call, began, over });
            }
        }
    }

    pub(super) fn record_reply(
        &self,
        call: &Call,
        reply: &Reply,
        deliverable: bool,
    ) -> Vec<Delivery> {
        let answers = reply.answers();
        let (ok, wrote) = (reply.is_success(), call.wrote(reply));
        let transaction = {
            let mut state = self.state();
            // Before its call is over: between the two its author would seem to rest.
            if !self.is_receive(&state, call) {
                state
                    .activity
                    .last_calls
                    .insert(call.author.clone(), Instant::now());
            }
            let before = state.open_calls(|open| open.transaction(call.connection));
            let now = answers.map(|answers| transaction_after(before, answers));
            now.filter(|now| *now != before)
        };
        self.0.history.append(Event::Replied {
            call: call.id,
            summary: reply.describe().into(),
            status: answers.and_then(Answers::status),
            wrote,
            deliverable,
            ok,
            transaction,
            content: self
                .0
                .history
                .content(&answers.map(Answers::content).unwrap_or_default()),
        });
        let mut orphans = Vec::new();
        self.note_performed(call, reply);
        for fact in call.proves(&self.0.manifest, reply) {
            orphans.extend(self.apply_queue_effect(call, fact, deliverable));
        }
        if wrote {
            let ids = call.durable_ids(&self.0.manifest, reply);
            let mut state = self.state();
            if !state.aliases.messages(&ids).is_empty() {
                state
                    .activity
                    .effects
                    .note(&call.author, self.0.history.last());
            }
        }
        self.0.history.nudge();
        orphans
    }

    /// What a service that the harness does not play performed, as its answer tells.
    fn note_performed(&self, call: &Call, reply: &Reply) {
        let (Some(request), Some(answer)) =
            (call.request.get::<HttpRequest>(), reply.get::<HttpReply>())
        else {
            return;
        };
        let services = self.0.witnessed.get();
        let service = services.and_then(|services| services.get(&call.dependency));
        let performed = service.and_then(|it| it.performed(request, answer.status));
        if let Some(performed) = performed {
            let request = format!("{} {}", request.method, request.path);
            let subject = performed.job.clone().or_else(|| performed.message.clone());
            self.performed(&call.dependency, request, subject, &performed);
        }
    }

    /// Whether a call asks for messages: whoever waits for work makes such calls for ever.
    pub(super) fn is_receive(&self, state: &State, call: &Call) -> bool {
        if self.0.manifest.protocol_of(&call.dependency).receiving() == Some(Receiving::Claimed) {
            let mut receives = state.activity.receives.values();
            return receives.any(|receive| receive.call == call.id);
        }
        !self.asked_for(call).is_empty()
    }

    /// Records what was done to a call, or to its reply.
    pub(super) fn note_injection(
        &self,
        call: &Call,
        side: Side,
        handling: Handling,
        what: &str,
        fault: Option<FaultId>,
    ) {
        self.0.history.append(Event::Injected {
            call: call.id,
            side,
            what: what.to_owned(),
            handling,
            fault,
        });
    }
}

fn transaction_after(before: Transaction, answers: &dyn Answers) -> Transaction {
    match (answers.is_in_transaction(), answers.writes_on()) {
        (None, _) => before,
        (Some(false), _) => Transaction::Over,
        (Some(true), Some(true)) => Transaction::Writing,
        (Some(true), None) if before == Transaction::Writing => before,
        (Some(true), _) => Transaction::Open,
    }
}
