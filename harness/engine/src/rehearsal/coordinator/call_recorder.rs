//! Records each call and reply in the history before any fault acts on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use rehearsal_checker::history::{Attribution, Event, Transaction};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_core::redact::redactor;
use rehearsal_core::shape::Shape;
use rehearsal_manifest::protocol::Receiving;
use rehearsal_proxy::call::Answers;
use rehearsal_proxy::dependency::stub::Witnessed;
use rehearsal_proxy::tap::{Call, Reply};

use super::message_tracker::MessageTracker;
use super::queue_recorder::QueueRecorder;
use super::shared::Shared;
use super::survey::announcement;

/// Turns calls and replies into history entries.
pub(crate) struct CallRecorder {
    shared: Arc<Shared>,
    messages: MessageTracker,
    queue_events: QueueRecorder,
    witnessed: OnceLock<BTreeMap<DependencyName, Witnessed>>,
}

impl CallRecorder {
    pub(super) fn new(
        shared: Arc<Shared>,
        messages: MessageTracker,
        queue_events: QueueRecorder,
    ) -> Self {
        Self {
            shared,
            messages,
            queue_events,
            witnessed: OnceLock::new(),
        }
    }

    /// Registers the external services that are not stubs. Panics if it is called twice.
    pub(crate) fn set_witnessed(&self, services: BTreeMap<DependencyName, Witnessed>) {
        assert!(
            self.witnessed.set(services).is_ok(),
            "external services are registered only once"
        );
    }

    pub(super) fn record_call(
        &self,
        call: &Call,
        shape: &rehearsal_checker::history::Shared<Shape>,
    ) -> BTreeSet<MessageName> {
        let asks = call.request.asks();
        if redactor().has_digests() {
            asks.register_sensitive(redactor());
        }
        let summary = asks.describe();
        let (messages, attribution) = self.attribute(call);
        self.shared.state().activity.note_readiness(call);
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
        let began = self.shared.history().append_call(called, asks.said());
        let mut state = self.shared.state();
        state.activity.note_call(call, began);

        if let Some(incarnation) = call.author.incarnation() {
            let asked = state.activity.asked_for(call);
            if let Some(at_most) = asked.iter().map(|(_, at_most)| *at_most).max() {
                self.shared.history().append(Event::Receiving {
                    call: call.id,
                    incarnation: incarnation.clone(),
                    at_most,
                    hides: asks.hides(),
                });
            }
            for (queue, _) in asked {
                let protocol = self.shared.manifest().protocol_of(&call.dependency);
                if matches!(
                    protocol.receiving(),
                    Some(Receiving::Polled | Receiving::Pushed)
                ) {
                    state
                        .consumers
                        .note_taker(&incarnation.role, &call.dependency, &queue);
                }
                state.activity.note_receive(incarnation, call, queue, began);
            }
        }
        drop(state);
        self.shared.history().nudge();
        messages
    }

    /// Returns the messages that a call is known to belong to so far, and how they were identified.
    fn attribute(&self, call: &Call) -> (BTreeSet<MessageName>, Attribution) {
        let ids = call.ids(self.shared.manifest());
        let mut state = self.shared.state();
        let messages = match announcement(call) {
            Some(announcement) => state
                .correlator
                .messages_of_values(announcement.job.iter().chain(&announcement.message_id)),
            None => state.correlator.messages_of(&ids),
        };
        state
            .correlator
            .note_recognition(call, &ids, !messages.is_empty());
        state.correlator.note_company(call);
        if !messages.is_empty() {
            (messages, Attribution::Id)
        } else if let Some(message) = state.journal.sole_in_hand(&call.author) {
            (BTreeSet::from([message]), Attribution::InHand)
        } else {
            (messages, Attribution::None)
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
            let mut state = self.shared.state();
            // Do this before recording the reply, or the caller would briefly appear idle.
            state.activity.note_work(call);
            let before = state
                .journal
                .open_calls(|open| open.transaction(call.connection));
            let now = answers.map(|answers| transaction_after(before, answers));
            now.filter(|now| *now != before)
        };
        self.shared.history().append(Event::Replied {
            call: call.id,
            summary: reply.describe().into(),
            status: answers.and_then(Answers::status),
            wrote,
            deliverable,
            ok,
            transaction,
            content: self
                .shared
                .history()
                .content(&answers.map(Answers::content).unwrap_or_default()),
        });
        let mut orphans = Vec::new();
        self.note_performed(call, reply);
        for fact in call.proves(self.shared.manifest(), reply) {
            orphans.extend(
                self.queue_events
                    .apply_queue_effect(call, fact, deliverable),
            );
        }
        if wrote {
            let ids = call.durable_ids(self.shared.manifest(), reply);
            let mut state = self.shared.state();
            if !state.correlator.messages_of(&ids).is_empty() {
                state
                    .activity
                    .note_effect(&call.author, self.shared.history().last());
            }
        }
        self.shared.history().nudge();
        orphans
    }

    /// Records the action of a real (not stubbed) external service, based on its reply.
    fn note_performed(&self, call: &Call, reply: &Reply) {
        let services = self.witnessed.get();
        let service = services.and_then(|services| services.get(&call.dependency));
        let performed = service.and_then(|it| it.performed_in(&call.request, reply));
        if let Some(performed) = performed {
            let request = call.request.asks().describe();
            let subject = performed.job.clone().or_else(|| performed.message.clone());
            self.messages
                .performed(&call.dependency, request, subject, &performed);
        }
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
