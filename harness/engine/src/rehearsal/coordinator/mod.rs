//! Decides what happens to each call. The proxies consult the coordinator through [`Interceptor`].
//!
//! The coordinator itself only passes each call to its components. Each component has its own file,
//! and the state that they have in common is in [`shared`]. A call goes through the components in
//! this order:
//!
//! ```text
//! proxy ─▶ call_recorder ─▶ triggers ─▶ stage_recorder ─▶ fault_effects ─▶ outage_filter ─▶ proxy
//!               │                                              │
//!         history ─▶ model                              Injector (signals)
//! ```
//!
//! Start reading at `before` and `after`, which record a request and its reply. `decide_before` and
//! `decide_after` then choose the action. Both begin at the *delivery gate* in `delivery_order`,
//! which delays polls and deliveries to control the order in which jobs run.

mod call_recorder;
mod child_kill;
mod delivery_order;
mod examiner;
mod fault_effects;
mod fault_log;
mod fault_schedule;
mod message_tracker;
mod ongoing;
mod outage_filter;
mod outages;
mod payloads;
mod pending_kill;
mod pending_work;
mod process_tracker;
mod queue_recorder;
mod recording;
mod redelivery;
mod shared;
mod stage_recorder;
mod survey;
mod triggers;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use futures::future::BoxFuture;
use rehearsal_checker::history::{Event, Handling, History, HistoryError};
use rehearsal_clock::{Hold, Time};
use rehearsal_core::call::{Extent, Payload, Side};
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName, Incarnation, MessageName};
use rehearsal_core::text::hex;
use rehearsal_manifest::Manifest;
use rehearsal_proxy::call::{ConfirmedEffect, IdCandidate, ProtocolResponse, QueueEffect};
use rehearsal_proxy::checkpoint::unknown_stage;
use rehearsal_proxy::intercept::{
    Call, CloseMode, Interceptor, ProxyEvent, Reply, ReplyAction, RequestAction,
};

use self::call_recorder::CallRecorder;
use self::delivery_order::{DeliveryGate, Target};
use self::fault_effects::{Disposition, FaultEffects};
use self::fault_log::FaultLog;
use self::fault_schedule::FaultSchedule;
use self::message_tracker::MessageTracker;
use self::outage_filter::OutageFilter;
use self::outages::Outages;
use self::pending_work::PendingWorkTracker;
use self::process_tracker::ProcessTracker;
use self::queue_recorder::QueueRecorder;
use self::recording::Recording;
use self::redelivery::Redelivery;
use self::shared::{HeldGuard, Shared};
use self::stage_recorder::StageRecorder;
use self::survey::Survey;
use self::triggers::{HitPoint, Matched, Triggers};
use crate::fault::inject;
use crate::rehearsal::tracking::QueueNames;
use crate::stage;

pub use self::delivery_order::DeliveryOrder;
pub use self::fault_schedule::LooseEnds;
pub use self::payloads::{ErrorReply, Payloads, ServiceRequest};
pub(crate) use self::pending_work::{CONSUMER_IDLE_AFTER, TIMER_IDLE_AFTER};
pub use self::recording::RecordedCall;
pub use self::redelivery::ExpireError;
pub(crate) use self::shared::Injector;

/// A handle to the components that process the calls of one rehearsal.
#[derive(Clone)]
pub(crate) struct Coordinator(Arc<CoordinatorInner>);

struct CoordinatorInner {
    shared: Arc<Shared>,
    log: FaultLog,
    call_survey: Survey,
    call_recording: Recording,
    outages: Outages,
    faults: Arc<FaultSchedule>,
    outage_filter: OutageFilter,
    redelivery: Redelivery,
    processes: ProcessTracker,
    effects: FaultEffects,
    messages: MessageTracker,
    stages: StageRecorder,
    triggers: Triggers,
    queue_events: QueueRecorder,
    calls: CallRecorder,
    pending_work: PendingWorkTracker,
    deliveries: DeliveryGate,
    /// The refusals and warnings that are in the history already.
    reported: Mutex<BTreeSet<String>>,
}

impl Coordinator {
    pub(crate) fn new(
        manifest: Arc<Manifest>,
        history: Arc<History>,
        queues: QueueNames,
        time: Time,
    ) -> Self {
        let shared = Arc::new(Shared::new(manifest, history, queues, time));
        let call_survey = Survey::new(&shared);
        let faults = FaultSchedule::new(&shared, call_survey.clone());
        let messages = MessageTracker::new(&shared, Arc::clone(&faults));
        Self(Arc::new(CoordinatorInner {
            log: FaultLog::new(&shared),
            call_recording: Recording::new(),
            outages: Outages::new(&shared),
            outage_filter: OutageFilter::new(&shared, Arc::clone(&faults)),
            redelivery: Redelivery::new(&shared),
            processes: ProcessTracker::new(&shared),
            effects: FaultEffects::new(&shared),
            stages: StageRecorder::new(&shared, Arc::clone(&faults), messages.clone()),
            triggers: Triggers::new(&shared, messages.clone(), call_survey.clone()),
            queue_events: QueueRecorder::new(&shared, messages.clone()),
            calls: CallRecorder::new(&shared, messages.clone()),
            pending_work: PendingWorkTracker::new(&shared),
            deliveries: DeliveryGate::default(),
            reported: Mutex::default(),
            call_survey,
            faults,
            messages,
            shared,
        }))
    }

    /// Sets the [`Injector`], which sends signals and requeues messages. The coordinator keeps only
    /// a weak reference, so the caller must keep `injector` alive for as long as faults are needed.
    pub(crate) fn set_injector(&self, injector: &Arc<dyn Injector>) {
        self.0.shared.set_injector(injector);
    }

    /// Begins another test on the same processes. Its history is in `directory`, and opens with `began`.
    pub(crate) fn start_over(&self, directory: &Path, began: Event) -> Result<(), HistoryError> {
        let history = self.history();
        let open = self.0.shared.state().journal.open_calls(Clone::clone);
        self.0.call_survey.start_over();
        self.call_recording().start_over();
        let earlier = history.start_over(directory)?;
        self.0.shared.start_over();
        self.0.deliveries.start_over();
        self.reported().clear();
        history.append(began);
        for event in ongoing::ongoing(earlier, |call| open.contains(call)) {
            match event {
                Event::Called { .. } => history.append_call(event, Payload::default()),
                _ => history.append(event),
            };
        }
        Ok(())
    }

    /// Returns whether `process` has a message that it has not deleted or released.
    pub(crate) fn holds_message(&self, process: &Incarnation) -> bool {
        let state = self.0.shared.state();
        !state.journal.in_flight(Some(process)).is_empty()
    }

    pub(crate) fn history(&self) -> &Arc<History> {
        self.0.shared.history()
    }

    pub(crate) fn manifest(&self) -> &Arc<Manifest> {
        self.0.shared.manifest()
    }

    /// Waits until `f` returns `Some`. Calls `f` again after each new history entry.
    pub(crate) async fn wait_until<T>(&self, f: impl FnMut() -> Option<T>) -> T {
        self.0.shared.wait_until(f).await
    }

    /// Records that the harness saw something that it cannot interpret without guessing. The
    /// verdict then becomes `error`.
    pub(crate) fn record_ambiguous(&self, reason: String) {
        self.0.shared.record_ambiguous(reason);
    }

    /// Like [`Self::record_ambiguous`], but does nothing if the same reason was already recorded.
    pub(crate) fn record_ambiguous_once(&self, reason: &str) {
        self.0.shared.record_ambiguous_once(reason);
    }

    /// Records a warning, unless the history has it already.
    pub(crate) fn warn_once(&self, warning: String) {
        if self.is_new(&warning) {
            self.history().append(Event::Warned { warning });
        }
    }

    /// Remembers `text`, and returns whether this is its first report.
    fn is_new(&self, text: &str) -> bool {
        self.reported().insert(text.to_owned())
    }

    fn reported(&self) -> MutexGuard<'_, BTreeSet<String>> {
        let reported = self.0.reported.lock();
        reported.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether `caller` is a process that is being killed or has exited.
    pub(crate) fn is_exiting(&self, caller: &Caller) -> bool {
        self.0.shared.is_exiting(caller)
    }

    pub(crate) fn deliveries(&self) -> &DeliveryGate {
        &self.0.deliveries
    }

    /// Waits if `call` is a poll or a call of a job that has to wait for its turn.
    async fn enter_delivery_gate(&self, call: &Call) {
        let gate = &self.0.deliveries;
        let Some(process) = call.caller.incarnation().filter(|_| gate.is_active()) else {
            return;
        };
        let delays_claims = gate.delays_claims(process, call.connection);
        let is_poll = {
            let activity = &self.0.shared.state().activity;
            !activity.polled_queues(call).is_empty() || delays_claims && activity.is_claim(call)
        };
        let dependency = self.manifest().dependencies.get(&call.dependency);
        // Partitions keep the jobs apart already. A delay could keep a second group in the same process
        // from its record until the race is over (`kafka-shop`).
        if is_poll && call.request.inner().partition().is_some() {
            return;
        }
        if is_poll {
            return gate
                .wait_to_poll(process, call, self.manifest().is_concurrent(&process.role))
                .await;
        }
        let target = match dependency.map(|dependency| dependency.protocol) {
            Some(protocol) if protocol.is_database() => Target::Database,
            Some(protocol) if !protocol.is_service() => Target::Other,
            _ => Target::Service,
        };
        gate.wait_for_turn(process, call, target).await;
    }

    /// Waits if `reply` delivers a message that has to wait for its turn. For any other reply,
    /// tells the gate whether the call did any work.
    async fn pass_delivery_gate(&self, call: &Call, reply: &Reply) {
        let gate = &self.0.deliveries;
        let Some(process) = call.caller.incarnation().filter(|_| gate.is_active()) else {
            return;
        };
        let effects = call.confirmed_effects(self.manifest(), reply);
        if let Some(is_open) = reply
            .response()
            .and_then(ProtocolResponse::is_in_transaction)
        {
            gate.record_transaction(call.connection, is_open);
        }
        let is_delivery =
            |effect: &&ConfirmedEffect| matches!(effect, ConfirmedEffect::Delivered(..));
        let delivered = effects.iter().filter(is_delivery).count();
        if delivered > 0 {
            // The message may have left its queue, so nothing else shows that work is pending.
            let _held = HeldGuard::new(&self.0.shared, call, Side::After);
            // A Kafka client commits on a timer, long after its job has ended.
            let owner = call
                .request
                .inner()
                .partition()
                .is_none()
                .then_some(process);
            let in_flight = || {
                let deliveries = self.0.shared.state().journal.in_flight(owner);
                deliveries.iter().map(|delivery| delivery.call).collect()
            };
            gate.wait_to_deliver(process, call, in_flight).await;
            if delivered > 1 {
                gate.record_batch(process, &call.dependency);
            }
            return;
        }
        let is_uncommitted = reply
            .response()
            .and_then(ProtocolResponse::has_uncommitted_writes);
        let is_work = !effects.is_empty() || call.wrote(reply);
        gate.record_reply(call.connection, is_work, is_uncommitted == Some(true));
    }

    pub(crate) fn log(&self) -> &FaultLog {
        &self.0.log
    }

    pub(crate) fn call_survey(&self) -> &Survey {
        &self.0.call_survey
    }

    pub(crate) fn call_recording(&self) -> &Recording {
        &self.0.call_recording
    }

    pub(crate) fn payloads(&self) -> &Payloads {
        self.0.shared.payloads()
    }

    pub(crate) fn outages(&self) -> &Outages {
        &self.0.outages
    }

    pub(crate) fn faults(&self) -> &FaultSchedule {
        &self.0.faults
    }

    pub(crate) fn redelivery(&self) -> &Redelivery {
        &self.0.redelivery
    }

    pub(crate) fn processes(&self) -> &ProcessTracker {
        &self.0.processes
    }

    pub(crate) fn effects(&self) -> &FaultEffects {
        &self.0.effects
    }

    pub(crate) fn has_shown_delivery_count(&self) -> bool {
        self.0
            .shared
            .has_shown_count
            .load(std::sync::atomic::Ordering::Relaxed)
    }

    pub(crate) fn messages(&self) -> &MessageTracker {
        &self.0.messages
    }

    pub(crate) fn calls(&self) -> &CallRecorder {
        &self.0.calls
    }

    pub(crate) fn pending_work(&self) -> &PendingWorkTracker {
        &self.0.pending_work
    }

    /// Returns whether a fault holds `call`.
    pub(crate) fn is_held(&self, call: CallId) -> bool {
        self.0.shared.state().interventions.holds_call(call)
    }

    /// Decides what happens to a request. The faults that the request triggers are applied first.
    /// If those faults leave the request unchanged, the active outages are applied next.
    async fn decide_before(&self, call: &Call, messages: &BTreeSet<MessageName>) -> RequestAction {
        self.enter_delivery_gate(call).await;
        if self.0.call_survey.lacks_origin(call) {
            let is_child = self.0.effects.is_from_child(call).await;
            self.0.call_survey.record_origin(call, is_child);
        }
        // This comes after the waits above, during which the caller may have been killed.
        if self.0.shared.is_exiting(&call.caller) {
            let description = "dropped because the caller is exiting";
            self.0.shared.record_injection(
                call,
                Side::Before,
                Handling::Dropped,
                description,
                None,
            );
            return RequestAction::Disconnect(CloseMode::Close);
        }
        // A worker can ask for a job's content before the API has returned the job ID. The stub
        // would not know yet which message to serve.
        if let Some(job) = self.0.messages.requested_job(call) {
            self.0.messages.wait_for_job(&job).await;
        }
        let mut matched = self.0.triggers.match_call(call, None);
        match self.0.stages.checkpoint(call) {
            Ok(announced) => matched.hits.extend(announced),
            Err(reason) => {
                self.0.shared.record_ambiguous_once(&reason);
                self.0.shared.record_injection(
                    call,
                    Side::Before,
                    Handling::Answered,
                    "answered 404",
                    None,
                );
                return RequestAction::Respond(unknown_stage(&reason));
            }
        }
        if let Some(disposition) = self
            .hold_and_apply_faults(call, Side::Before, matched)
            .await
        {
            let decision = disposition.injection.decision;
            let description = inject::describe(&decision);
            let handling = match decision {
                RequestAction::Respond(_) => Handling::Answered,
                RequestAction::Disconnect(_) => Handling::Dropped,
                _ => Handling::Pending,
            };
            self.0.shared.record_injection(
                call,
                Side::Before,
                handling,
                &description,
                Some(disposition.fault),
            );
            return decision;
        }
        self.0.outage_filter.filter_request(call, messages).await
    }

    fn record_disconnect(&self, connection: ConnectionId, reason: &str) {
        self.0.shared.state().connections.close(connection);
        self.0.deliveries.record_close(connection);
        self.0.call_survey.end_login(connection);
        self.0.shared.history().append(Event::Disconnected {
            connection,
            reason: reason.to_owned(),
        });
    }

    fn record_push(
        &self,
        caller: &Caller,
        dependency: &DependencyName,
        channel: &str,
        payload: &str,
    ) {
        let ids = [IdCandidate::TextWithoutSmallNumbers(payload.to_owned())];
        let messages = self.0.shared.state().correlator.messages_of(&ids);
        self.0.shared.history().append(Event::Notified {
            caller: caller.clone(),
            dependency: dependency.clone(),
            channel: channel.to_owned(),
            payload: payload.to_owned(),
            messages: messages.into_iter().collect(),
        });
    }

    fn record_invalid_announcement(&self, caller: &Caller, reason: &str) {
        let sender = caller.incarnation().map_or_else(
            || "an unknown process".to_owned(),
            |incarnation| format!("the {}", incarnation.role),
        );
        self.0.shared.record_ambiguous_once(&format!(
            "{sender} sent an invalid checkpoint request: {reason}"
        ));
    }

    fn record_queue_effects(&self, call: &Call, effects: &[QueueEffect]) {
        let mut orphans = Vec::new();
        for effect in effects {
            let confirmed = call.confirm_effect(self.0.shared.manifest(), effect);
            orphans.extend(
                self.0
                    .queue_events
                    .apply_queue_effect(call, confirmed, true),
            );
        }
        self.0.redelivery.requeue(orphans);
        self.0.shared.history().wake_watchers();
    }

    /// Decides what happens to a reply. The faults that the reply triggers are applied first, and
    /// the active outages second. `deliverable` is false if the caller cannot receive the reply.
    async fn decide_after(&self, call: &Call, reply: &Reply, deliverable: bool) -> ReplyAction {
        self.pass_delivery_gate(call, reply).await;
        {
            let state = &mut *self.0.shared.state();
            state.terminal_stages.check_do_blocks(call, reply);
            state
                .terminal_stages
                .check_unverified_writes(reply, |ids| state.correlator.messages_of_values(ids));
        }
        let matched = self.0.triggers.match_call(call, Some(reply));
        if !deliverable || self.0.shared.is_exiting(&call.caller) {
            // The calling process cannot receive the reply. The call still took effect, so record
            // the stages that it reached.
            self.0.stages.record_hits(call, matched.hits).await;
            return ReplyAction::Disconnect(CloseMode::Close);
        }
        let disposition = self.hold_and_apply_faults(call, Side::After, matched).await;
        let fault = disposition.as_ref().map(|disposition| disposition.fault);
        let mut decision = disposition.map_or(ReplyAction::Deliver, |disposition| {
            inject::for_reply(disposition.injection.decision)
        });
        match &decision {
            ReplyAction::Disconnect(_) => {
                self.0.shared.record_injection(
                    call,
                    Side::After,
                    Handling::Dropped,
                    "reply dropped",
                    fault,
                );
            }
            ReplyAction::Replace(replacement) => {
                let description = format!("replaced by {}", replacement.describe());
                self.0.shared.record_injection(
                    call,
                    Side::After,
                    Handling::Answered,
                    &description,
                    fault,
                );
            }
            ReplyAction::Deliver => match self.0.effects.with_rejected_entries(call, reply) {
                Some(merged) => return ReplyAction::Replace(merged),
                None => decision = self.0.outage_filter.filter_reply(call, reply).await,
            },
        }
        if !matches!(decision, ReplyAction::Deliver) {
            // The consumer never sees the messages in a lost reply, so return them to the queue.
            self.0
                .redelivery
                .requeue(self.0.redelivery.orphan_lost_deliveries(call, reply));
        }
        decision
    }

    /// Records a call's stages and applies its faults. Meanwhile the call is marked as held, so the
    /// system does not count as idle. Returns `None` if no fault has decided the call's outcome.
    async fn hold_and_apply_faults(
        &self,
        call: &Call,
        side: Side,
        matched: Matched,
    ) -> Option<Disposition> {
        if matched.hits.is_empty() && matched.targets.is_empty() {
            return None;
        }
        let _held = HeldGuard::new(&self.0.shared, call, side);
        let mut triggered = Vec::new();
        for (stage, attribution) in self.0.stages.record_hits(call, matched.hits).await {
            triggered.extend(self.0.triggers.trigger_for(
                call,
                HitPoint::Stage(&stage),
                None,
                attribution,
            ));
        }
        for target in matched.targets {
            triggered.extend(self.0.triggers.trigger_at(call, side, target));
        }
        self.0.effects.apply(call, triggered).await
    }
}

impl Interceptor for Coordinator {
    fn next_call_id(&self) -> CallId {
        self.0.shared.state().connections.next_call()
    }

    fn on_connect(&self, caller: &Caller, dependency: &DependencyName) -> ConnectionId {
        let connection =
            (self.0.shared.state().connections).connect(caller.incarnation(), dependency);
        self.0.call_survey.record_connect(connection);
        self.0.shared.history().append(Event::Connected {
            connection,
            caller: caller.clone(),
            dependency: dependency.clone(),
        });
        connection
    }

    fn needs_request_bodies(&self, dependency: &DependencyName) -> bool {
        stage::reads_bodies(self.0.shared.manifest(), dependency)
    }

    fn needs_reply_bodies(&self, dependency: &DependencyName) -> bool {
        self.manifest()
            .messages
            .are_submitted_to(dependency.as_str())
            || stage::reads_columns(self.0.shared.manifest(), dependency)
    }

    fn on_event(&self, event: ProxyEvent<'_>) {
        let shared = &self.0.shared;
        match event {
            ProxyEvent::Accepted {
                connection,
                endpoints,
                gate,
            } => {
                shared
                    .state()
                    .connections
                    .open(connection, endpoints, Arc::clone(gate));
            }
            ProxyEvent::UpstreamConnected(dependency, local) => {
                shared
                    .state()
                    .connections
                    .add_proxy_port(dependency, local.port());
            }
            ProxyEvent::Disconnected(connection, reason) => {
                self.record_disconnect(connection, reason);
            }
            ProxyEvent::LoggedIn(connection) => self.0.call_survey.end_login(connection),
            ProxyEvent::Evicted {
                caller,
                reason,
                receipts,
            } => {
                let caller = caller.clone();
                self.history().append(Event::Evicted {
                    caller,
                    reason,
                    receipts,
                });
            }
            ProxyEvent::ConnectionError(reason) => {
                // A client usually retries, and would fill the history with the same reason.
                if self.is_new(reason) {
                    let reason = reason.to_owned();
                    self.history().append(Event::Refused { reason });
                }
            }
            ProxyEvent::Position(call, position) => {
                self.0.call_recording.record_position(call, position);
            }
            ProxyEvent::Forwarded(_, Extent::Full) => {}
            ProxyEvent::Forwarded(call, extent) => {
                self.history().append(Event::NotForwarded {
                    call: call.id,
                    extent,
                });
            }
            ProxyEvent::BodyStreamed {
                call,
                side,
                len,
                sha256,
                is_complete,
            } => {
                self.history().append(Event::Streamed {
                    call: call.id,
                    side,
                    len,
                    sha256: hex(sha256),
                    complete: is_complete,
                });
            }
            ProxyEvent::Abandoned(call, side) => {
                // The proxy drops the future that would have ended the delay.
                shared.state().interventions.end_delay(call.id);
                self.history().append(Event::Abandoned {
                    call: call.id,
                    side,
                });
            }
            ProxyEvent::QueueEffects(call, effects) => self.record_queue_effects(call, effects),
            ProxyEvent::Subscribed(caller, dependency) => {
                if let Some(process) = caller.incarnation() {
                    shared
                        .state()
                        .activity
                        .record_subscription(process, dependency);
                    self.history().wake_watchers();
                }
            }
            ProxyEvent::Pushed {
                caller,
                dependency,
                channel,
                payload,
            } => self.record_push(caller, dependency, channel, payload),
            ProxyEvent::InvalidAnnouncement(caller, reason) => {
                self.record_invalid_announcement(caller, reason);
            }
            ProxyEvent::UnrelatedId(id) => shared.state().correlator.add_unrelated(id),
        }
    }

    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, RequestAction> {
        let normalized = rehearsal_checker::history::Shared::from(
            call.normalize(self.0.shared.manifest(), self.0.shared.queues()),
        );
        let (messages, has_id) = self.0.calls.record_call(&call, &normalized);
        self.0.call_survey.record_call(&call, &normalized, has_id);
        self.0.call_recording.record_call(&call, &normalized);
        let coordinator = self.clone();
        // The caller sleeps while the harness decides, so the clock would skip to its timeout.
        let hold = self.hold_clock();
        Box::pin(async move {
            let _hold = hold;
            let action = coordinator.decide_before(&call, &messages).await;
            if let RequestAction::Respond(reply) = &action {
                coordinator.0.calls.record_error(&call, reply);
            }
            action
        })
    }

    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, ReplyAction> {
        self.0.log.record_duplicate_reply(&call, &reply);
        self.0.call_survey.record_reply(&call, &reply);
        self.0.call_recording.record_reply(&call, &reply);
        // The ID is read before the faults apply, because one may keep the reply from the client.
        self.0.messages.learn_job_id(&call, &reply);
        let orphans = self.0.calls.record_reply(&call, &reply, deliverable);
        self.0.redelivery.requeue(orphans);
        let coordinator = self.clone();
        let hold = self.hold_clock();
        Box::pin(async move {
            let _hold = hold;
            let action = coordinator.decide_after(&call, &reply, deliverable).await;
            if let ReplyAction::Replace(reply) = &action {
                coordinator.0.calls.record_error(&call, reply);
            }
            action
        })
    }

    fn accepts_any_login(&self, dependency: &DependencyName) -> bool {
        let declared = self.manifest().dependencies.get(dependency);
        declared.is_some_and(|declared| !declared.addresses.is_empty())
    }

    fn awaits_recipient(&self, dependency: &DependencyName) -> bool {
        self.0.shared.state().faults.refuses_recipients(dependency)
    }

    fn is_delayed(&self, call: &Call) -> bool {
        self.0.shared.state().interventions.is_delayed(call.id)
    }

    fn hold_clock(&self) -> Option<Hold> {
        self.0.shared.time().hold()
    }

    fn is_black_holed(&self, call: CallId) -> bool {
        self.0.shared.state().interventions.is_black_holed(call)
    }

    fn hold_traffic(
        &self,
        caller: &Caller,
        dependency: &DependencyName,
    ) -> Option<BoxFuture<'static, ()>> {
        self.0.outage_filter.hold_traffic(caller, dependency)
    }

    fn confirm_exit(&self, caller: &Caller) -> BoxFuture<'static, bool> {
        Box::pin(self.0.processes.clone().wait_for_exit(caller.clone()))
    }
}

/// A handle to the coordinator that starts empty and is filled in later. Stub services need this
/// handle because they start before the coordinator exists. The handle is a weak reference, so that
/// the stubs do not keep the coordinator alive.
#[derive(Clone, Default)]
pub(crate) struct CoordinatorSlot(Arc<OnceLock<Weak<CoordinatorInner>>>);

impl CoordinatorSlot {
    /// Sets the coordinator. Panics if a coordinator was already set.
    pub(crate) fn set(&self, coordinator: &Coordinator) {
        let set = self.0.set(Arc::downgrade(&coordinator.0));
        assert!(set.is_ok(), "the coordinator is set only once");
    }

    /// Returns the coordinator if it has been set and the rehearsal still exists.
    pub(crate) fn get(&self) -> Option<Coordinator> {
        self.0.get()?.upgrade().map(Coordinator)
    }
}

#[cfg(test)]
mod tests;
