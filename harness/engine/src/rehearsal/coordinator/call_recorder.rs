//! Records each call and reply in the history, before any fault is applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use rehearsal_checker::history::{Attribution, Event, Transaction};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_proxy::call::ProtocolResponse;
use rehearsal_proxy::dependency::stub::ObservedService;
use rehearsal_proxy::intercept::{Call, Reply};

use super::message_tracker::MessageTracker;
use super::queue_recorder::QueueRecorder;
use super::shared::Shared;
use super::survey::announcement;

/// Turns calls and replies into history entries.
pub(crate) struct CallRecorder {
    shared: Arc<Shared>,
    messages: MessageTracker,
    queue_events: QueueRecorder,
    ignores_events: AtomicBool,
    observed_services: OnceLock<BTreeMap<DependencyName, ObservedService>>,
}

impl CallRecorder {
    pub(super) fn new(shared: &Arc<Shared>, messages: MessageTracker) -> Self {
        Self {
            shared: Arc::clone(shared),
            queue_events: QueueRecorder::new(shared, messages.clone()),
            messages,
            ignores_events: AtomicBool::new(false),
            observed_services: OnceLock::new(),
        }
    }

    /// Stops searching a worker library's broadcasts for IDs. A long wait has thousands, and only a
    /// scenario could ask for their messages.
    pub(crate) fn ignore_events(&self) {
        self.ignores_events.store(true, Ordering::Relaxed);
    }

    /// Registers the external services that are not stubs. Panics if this method is called twice.
    pub(crate) fn set_observed_services(
        &self,
        services: BTreeMap<DependencyName, ObservedService>,
    ) {
        assert!(
            self.observed_services.set(services).is_ok(),
            "external services are registered only once"
        );
    }

    /// Records a request, and returns the messages that it is known to belong to, with whether it has
    /// their IDs. If the request polls a queue, the poll is recorded too.
    pub(super) fn record_call(
        &self,
        call: &Arc<Call>,
        normalized: &rehearsal_checker::history::Shared<NormalizedCall>,
    ) -> (BTreeSet<MessageName>, bool) {
        let request = call.request.inner();
        request.register_sensitive(redactor());
        let summary = request.describe();
        let is_event = self.ignores_events.load(Ordering::Relaxed)
            && normalized.is_broadcast()
            && self.shared.manifest().dependencies[&call.dependency]
                .preset
                .is_some();
        let (messages, attribution) = if is_event {
            (BTreeSet::new(), Attribution::None)
        } else {
            self.correlate(call)
        };
        let has_id = attribution == Attribution::Id;
        self.shared.state().activity.record_readiness(call);
        let called = Event::Called {
            call: call.id,
            connection: call.connection,
            caller: call.caller.clone(),
            dependency: call.dependency.clone(),
            kind: None,
            summary: summary.into(),
            actions: request.actions().into(),
            normalized: Some(normalized.clone()),
            messages: messages.iter().cloned().collect(),
            attribution,
            receipts: request.receipts().into(),
            content: None,
        };
        let seq = self.shared.history().append_call(called, request.payload());
        self.shared.payloads().record_request(call, seq, &messages);
        let mut state = self.shared.state();
        state.activity.record_call(call, seq);

        if let Some(incarnation) = call.caller.incarnation() {
            if self.shared.manifest().terminal.is_empty() && !state.activity.is_receive(call) {
                state
                    .work
                    .record_call(incarnation, call.id, normalized, has_id, seq);
            }
            let requested = state.activity.polled_queues(call);
            if let Some(max) = requested.iter().map(|(_, max)| *max).max() {
                self.shared
                    .has_shown_count
                    .fetch_or(request.may_show_delivery_count(), Ordering::Relaxed);
                self.shared.history().append(Event::Receiving {
                    call: call.id,
                    incarnation: incarnation.clone(),
                    max_messages: max,
                    visibility_timeout: request.visibility_timeout(),
                });
            }
            for (queue, _) in requested {
                let protocol = self.shared.manifest().protocol_of(&call.dependency);
                if protocol
                    .receive_mode()
                    .is_some_and(ReceiveMode::reveals_consumers)
                {
                    state
                        .consumers
                        .record_poll(&incarnation.role, &call.dependency, &queue);
                }
                state.activity.record_receive(incarnation, call, queue, seq);
            }
        }
        drop(state);
        self.shared.history().wake_watchers();
        (messages, has_id)
    }

    /// Returns the known messages of `call`, and how they were identified.
    ///
    /// A known ID in the call comes first. Next is the only message that the caller has in flight.
    /// Last is a generated ID that an earlier call has linked to a message.
    fn correlate(&self, call: &Call) -> (BTreeSet<MessageName>, Attribution) {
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
            .record_service_call(call, &ids, !messages.is_empty());
        state.correlator.record_co_occurrences(call);
        // The one message that the call names, directly or through a linked ID. Finding it decodes
        // every value of the call, so it is kept for both `link_request` and the last fallback.
        let sole = match messages.len() {
            0 => state.correlator.message_of_links(&ids),
            1 => messages.first().cloned(),
            _ => None,
        };
        state.correlator.link_request(call, sole.as_ref());
        if !messages.is_empty() {
            (messages, Attribution::Id)
        } else if let Some(message) = state.journal.sole_in_flight(&call.caller) {
            (BTreeSet::from([message]), Attribution::InFlight)
        } else if let Some(message) = sole
            && self
                .shared
                .manifest()
                .correlates_automatically(&call.dependency)
        {
            (BTreeSet::from([message]), Attribution::Id)
        } else {
            (messages, Attribution::None)
        }
    }

    /// Records a reply and its effects on queues and external services. `deliverable` is whether
    /// the caller is still connected. Returns the deliveries that no live process has received,
    /// which must be requeued.
    pub(super) fn record_reply(
        &self,
        call: &Call,
        reply: &Reply,
        deliverable: bool,
    ) -> Vec<Delivery> {
        let response = reply.response();
        let ok = reply.is_success();
        let wrote = call.wrote(reply);
        // The new state of the connection's transaction, or `None` if it has not changed.
        let transaction = {
            let mut state = self.shared.state();
            // Mark the calling process as working before recording the reply. Otherwise the process
            // would briefly appear idle.
            state.activity.record_work(call);
            if let Some(process) = call.caller.incarnation() {
                let seq = self.shared.history().last();
                state.work.record_reply(process, call.id, seq);
            }
            let before = state
                .journal
                .open_calls(|open| open.transaction(call.connection));
            let now = response.map(|response| transaction_after(before, response));
            now.filter(|now| *now != before)
        };
        self.shared.history().append(Event::Replied {
            call: call.id,
            summary: reply.describe().into(),
            status: response.and_then(ProtocolResponse::status),
            wrote,
            deliverable,
            ok,
            transaction,
            content: self
                .shared
                .history()
                .content(&response.map_or_default(ProtocolResponse::content)),
        });
        self.record_error(call, reply);
        let mut orphans = Vec::new();
        self.record_external_action(call, reply);
        let written = wrote.then(|| call.durable_ids(self.shared.manifest(), reply));
        if let Some(ids) = &written {
            let state = &mut *self.shared.state();
            state.correlator.link_reply(call, reply, ids);
            self.messages.resolve(state);
        }
        for effect in call.confirmed_effects(self.shared.manifest(), reply) {
            orphans.extend(
                self.queue_events
                    .apply_queue_effect(call, effect, deliverable),
            );
        }
        // A write counts as an effect only if the stored data belongs to a message.
        if let Some(ids) = written {
            let mut state = self.shared.state();
            let is_linked = || {
                state
                    .correlator
                    .linked_message(&call.dependency, &ids)
                    .is_some()
            };
            if !state.correlator.messages_of(&ids).is_empty() || is_linked() {
                state
                    .activity
                    .record_effect(&call.caller, self.shared.history().last());
            }
        }
        self.shared.history().wake_watchers();
        orphans
    }

    /// Keeps `reply` for the report of a failure, if it is an error.
    pub(super) fn record_error(&self, call: &Call, reply: &Reply) {
        if !reply.is_success() {
            let entry = self.shared.history().last();
            self.shared.payloads().record_error(call, entry, reply);
        }
    }

    /// Records that a real external service has handled a request. Unlike a stub, a real service
    /// does not report what it did, so the outcome is inferred from the request and the reply's
    /// status.
    fn record_external_action(&self, call: &Call, reply: &Reply) {
        let services = self.observed_services.get();
        let service = services.and_then(|services| services.get(&call.dependency));
        let performed = service.and_then(|service| service.observe_call(&call.request, reply));
        if let Some(performed) = performed {
            let request = call.request.inner().describe();
            let subject = performed.job.clone().or_else(|| performed.message.clone());
            self.messages
                .record_external_request(&call.dependency, request, subject, &performed);
        }
    }
}

/// Returns the state of a connection's transaction after `response`. If the response does not say
/// whether a transaction is open or has written, that part stays as it was `before`.
fn transaction_after(before: Transaction, response: &dyn ProtocolResponse) -> Transaction {
    match (
        response.is_in_transaction(),
        response.has_uncommitted_writes(),
    ) {
        (None, _) => before,
        (Some(false), _) => Transaction::Closed,
        (Some(true), Some(true)) => Transaction::Writing,
        (Some(true), None) if before == Transaction::Writing => before,
        (Some(true), _) => Transaction::Open,
    }
}
