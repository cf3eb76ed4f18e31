//! Applies the faults that a call has triggered.
//!
//! If one call triggers several faults at the same moment, they are always applied in this order:
//!
//! ```text
//! redelivery ─▶ pause ─▶ signals (SIGKILL last) ─▶ delay ─▶ hold ─▶ kill of the caller ─▶ disposition
//! ```
//!
//! The *disposition* is what finally happens to the call: it is dropped, answered by the harness,
//! duplicated or modified. A call can have only one disposition. If several faults request one, the
//! fault that the scenario added first decides. The other faults are confirmed only if they request
//! the same disposition. A fault also stays unconfirmed if the caller exits or disconnects before
//! the fault is applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rehearsal_checker::history::Tally;
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{CallId, FaultId, MessageName, RoleName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_proxy::call::RefusedEntry;
use rehearsal_proxy::intercept::{Call, CloseMode, Reply, RequestAction};

use super::child_kill::ChildKiller;
use super::fault_log::FaultLog;
use super::pending_kill::{PendingKill, Signals};
use super::redelivery::Redelivery;
use super::shared::Shared;
use crate::fault::armed::ArmedFault;
use crate::fault::inject::{Confirmation, Injection};
use crate::fault::{Effect, HoldCondition, Point, inject, shutdown_hold};

/// A heartbeat can wait for a lock while the awaited job is still running, so a lock wait counts
/// only after this long without any work.
const LOCK_SILENCE: Duration = Duration::from_millis(250);
/// The shortest silence that means that a job has ended or is blocked. `limits.observe` can be zero.
const MIN_SILENCE: Duration = Duration::from_secs(1);

/// The job that an [`Effect::HoldForJob`] waits for.
struct AwaitedJob {
    message: MessageName,
    /// Whether it is the held message, so that only a second delivery starts the job.
    is_own: bool,
}

/// The entries of a batch that a fault rejects.
#[derive(Clone, Copy)]
enum Entries<'m> {
    /// Those of this message, or those of no known message.
    Of(Option<&'m MessageName>),
    Last,
}

/// Applies triggered faults to a call and its process.
pub(crate) struct FaultEffects {
    shared: Arc<Shared>,
    log: FaultLog,
    redelivery: Redelivery,
    signals: Signals,
    children: ChildKiller,
}

impl FaultEffects {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
            redelivery: Redelivery::new(shared),
            signals: Signals::new(shared),
            children: ChildKiller::new(shared),
        }
    }

    /// Applies the triggered faults and returns the disposition of the call.
    pub(super) async fn apply(
        &self,
        call: &Call,
        triggered: Vec<TriggeredFault>,
    ) -> Option<Disposition> {
        // This is read before any wait, so that a stage that is reached during a pause or a delay
        // still ends a hold.
        let triggered_at = self.shared.history().last();
        let grouped = GroupedFaults::new(triggered);
        for entry in grouped.redeliveries {
            self.redeliver(entry).await;
        }
        self.signals.pause(call, &grouped.pauses).await;
        // The proxy can drop this future at any `await`. The faults that are still in `pending`
        // then, or at a return, are recorded as unconfirmed.
        let mut pending = PendingFaults::new(&self.log);
        pending.add(grouped.delays.iter().map(|(fault, _)| *fault));
        pending.add(grouped.holds.iter().map(|(fault, _)| *fault));
        pending.add(grouped.dispositions.iter().map(|entry| entry.fault));
        pending.add(grouped.child_kills.iter().copied());
        pending.add(grouped.caller_kills.iter().copied());
        let mut kill_fault = self
            .signals
            .signal_all(call, grouped.signals, grouped.pending_kills)
            .await;
        if kill_fault.is_none() {
            // `kill_child` records their outcome, even if the kill makes the proxy drop this
            // future.
            for fault in &grouped.child_kills {
                pending.remove(*fault);
            }
            kill_fault = self.children.kill_child(call, grouped.child_kills).await;
        }
        if let Some(kill_fault) = kill_fault {
            for entry in grouped.dispositions {
                // Killing the process also drops the request or its reply, so `LoseRequest` and
                // `LoseReply` count as confirmed.
                if matches!(entry.effect, Effect::LoseRequest | Effect::LoseReply) {
                    pending.remove(entry.fault);
                    self.log.confirm(
                        entry.fault,
                        format!(
                            "the call was lost when its process was killed ({})",
                            call.id
                        ),
                    );
                }
            }
            return Some(Disposition::killed(kill_fault));
        }
        // After SIGTERM, keep the call in flight while the signal handler of the process runs.
        if let Some(process) = call.caller.incarnation()
            && grouped.waits_for_handler
            && call.request.inner().is_awaited()
        {
            tokio::time::sleep(shutdown_hold(self.shared.manifest(), &process.role)).await;
        }
        self.delay(call, &grouped.delays, &mut pending).await;
        let held = self.wait_at_stage(call, &grouped.holds, triggered_at, &mut pending);
        tokio::select! {
            biased;
            () = held => {}
            () = self.wait_for_jobs(&grouped.awaited_jobs), if !grouped.awaited_jobs.is_empty() => {}
        }
        if self.shared.is_exiting(&call.caller) {
            return None;
        }
        for fault in &grouped.caller_kills {
            pending.remove(*fault);
        }
        if let Some(fault) = self.kill_caller(call, grouped.caller_kills).await {
            return Some(Disposition::killed(fault));
        }
        let mut disposition = None;
        for entry in grouped.dispositions {
            pending.remove(entry.fault);
            self.decide(call, entry, &mut disposition);
        }
        disposition
    }

    /// Applies [`Effect::KillCaller`]. Returns the first of `faults` if a process was killed.
    async fn kill_caller(&self, call: &Call, faults: Vec<FaultId>) -> Option<FaultId> {
        let first = *faults.first()?;
        let process = call.caller.incarnation()?;
        if self.is_from_child(call).await {
            return self.children.kill_child(call, faults).await;
        }
        let guard = self
            .signals
            .prepare_kill(&mut self.shared.state(), process, first);
        let signals = [(Signal::SIGKILL, faults)].into();
        self.signals.signal_all(call, signals, vec![guard]).await
    }

    pub(super) async fn is_from_child(&self, call: &Call) -> bool {
        self.children.find(call).await.is_ok()
    }

    /// Waits until a process with the given role is held at a stage.
    pub(crate) async fn wait_until_held(&self, role: &RoleName) {
        self.shared
            .wait_until(|| {
                self.shared
                    .state()
                    .interventions
                    .holds_role(role)
                    .then_some(())
            })
            .await;
    }

    /// Releases every process with the given role that is held at a stage.
    pub(crate) fn release(&self, role: &RoleName) {
        self.shared.state().interventions.release_role(role);
        self.shared.history().wake_watchers();
    }

    /// Delays a call by the longest of `delays`. Each fault asks only for a minimum delay, so the
    /// delays are not added up.
    async fn delay(
        &self,
        call: &Call,
        delays: &[(FaultId, Duration)],
        pending: &mut PendingFaults<'_>,
    ) {
        for (fault, delay) in delays {
            // Confirm the fault before sleeping. Even if the caller disconnects during the delay,
            // the request still reaches the dependency.
            pending.remove(*fault);
            self.log.confirm(
                *fault,
                format!("delayed the call by {delay:?} ({})", call.id),
            );
        }
        if let Some(longest) = delays.iter().map(|(_, delay)| *delay).max() {
            self.shared.state().interventions.begin_delay(call.id);
            tokio::time::sleep(longest).await;
            self.shared.state().interventions.end_delay(call.id);
        }
    }

    /// Holds `call` until the conditions of all `holds` are met. Returns earlier if the calling
    /// process exits or a scenario step releases it.
    async fn wait_at_stage(
        &self,
        call: &Call,
        holds: &[(FaultId, Option<HoldCondition>)],
        triggered_at: u64,
        pending: &mut PendingFaults<'_>,
    ) {
        if holds.is_empty() {
            return;
        }
        for (fault, _) in holds {
            pending.remove(*fault);
            self.log
                .confirm(*fault, format!("held the call ({})", call.id));
        }
        let hold = StageHold::begin(&self.shared, call);
        self.shared
            .wait_until(|| {
                let all = holds.iter().all(|(fault, until)| {
                    let since =
                        |until: &HoldCondition| if until.include_past { 0 } else { triggered_at };
                    hold.is_disarmed(*fault)
                        || until
                            .as_ref()
                            .is_some_and(|until| self.reached_since(since(until), until))
                });
                (all || hold.is_released() || self.shared.is_exiting(&call.caller)).then_some(())
            })
            .await;
    }

    /// Waits until each of `jobs` has reached a terminal state, or has started and come to a halt.
    ///
    /// A job has come to a halt if the whole system has had no effect for a while. A short silence
    /// is enough if a database reports a lock wait.
    async fn wait_for_jobs(&self, jobs: &[AwaitedJob]) {
        let manifest = self.shared.manifest();
        for AwaitedJob { message, is_own } in jobs {
            let mut effect = 0;
            let mut since = Instant::now();
            loop {
                let is_finished = self.shared.history().tally(|tally| {
                    let mut terminal = manifest.terminal.values();
                    terminal.any(|state| tally.last_hit(message, &state.stage) > 0)
                });
                let (latest, deliveries) = {
                    let state = self.shared.state();
                    let deliveries = state.journal.deliveries(|all| all.count_of(message));
                    (state.activity.last_effect(), deliveries)
                };
                // The silence is measured from the latest effect, and only once the job has
                // started.
                let has_started = deliveries > usize::from(*is_own);
                if latest != effect || !has_started {
                    effect = latest;
                    since = Instant::now();
                }
                let waits_for_lock = async || match self.shared.injector() {
                    Some(injector) => injector.has_lock_waits().await,
                    None => false,
                };
                // Only a database says that it blocks a job. Any other lock shows as silence.
                if is_finished
                    || since.elapsed() > LOCK_SILENCE
                        && (since.elapsed() > manifest.limits.observe.max(MIN_SILENCE)
                            || waits_for_lock().await)
                {
                    break;
                }
                tokio::time::sleep(LOCK_SILENCE / 10).await;
            }
        }
    }

    fn reached_since(&self, start: u64, until: &HoldCondition) -> bool {
        let last = |tally: &Tally| tally.last_hit(&until.message, &until.stage);
        self.shared.history().tally(last) > start
    }

    /// Redelivers the queue messages that were in flight when the fault triggered.
    async fn redeliver(&self, entry: TriggeredFault) {
        let TriggeredFault {
            fault,
            message,
            in_flight,
            ..
        } = entry;
        let Some(message) = message else {
            return self.log.record_unconfirmed(
                fault,
                "cannot determine which message reached the stage".to_owned(),
            );
        };
        let count = in_flight.len();
        match self.redelivery.expire_now(in_flight).await {
            Ok(()) => self.log.confirm(
                fault,
                format!("made {message} visible again (deliveries: {count})"),
            ),
            Err(error) => self.log.record_unconfirmed(fault, error.describe(&message)),
        }
    }

    /// Applies one fault to `call` and updates `disposition`, which may hold an earlier fault's
    /// choice.
    fn decide(&self, call: &Call, entry: TriggeredFault, disposition: &mut Option<Disposition>) {
        let TriggeredFault { fault, effect, .. } = &entry;
        let decision = disposition
            .as_ref()
            .map(|disposition| &disposition.injection.decision);
        // The first fault decides. A later one can only share that outcome, or remove more entries
        // from the same batch.
        let injected = match (effect, decision) {
            (Effect::LoseRequest | Effect::LoseReply, Some(RequestAction::Disconnect(_))) => {
                let confirmation =
                    Confirmation::Immediate("another fault dropped the call".to_owned());
                return self.log.expect_confirmation(call, *fault, &confirmation);
            }
            (
                Effect::RejectEntry(code) | Effect::RejectLastEntry(code),
                None | Some(RequestAction::ForwardWithBody(_)),
            ) => {
                let selection = match effect {
                    Effect::RejectLastEntry(_) => Entries::Last,
                    _ => Entries::Of(entry.message.as_ref()),
                };
                let decision = self.reject_entry(call, code, selection);
                decision.map(|decision| {
                    Injection::confirmed(decision, format!("rejected the batch entry with {code}"))
                })
            }
            (_, None) => inject::for_request(effect, call),
            (_, Some(_)) => {
                // Each of these faults rejects the entry of its own message, so one cannot confirm
                // another.
                let is_shared = !matches!(effect, Effect::RejectEntry(_));
                if let Some(same) = disposition
                    .as_ref()
                    .filter(|earlier| is_shared && earlier.effect == *effect)
                {
                    return self.log.expect_confirmation(
                        call,
                        *fault,
                        &same.injection.confirmation,
                    );
                }
                let id = call.id;
                Err(format!(
                    "cannot apply `{effect}`: another fault was already injected into {id}"
                ))
            }
        };
        match injected {
            Ok(injection) => {
                self.log
                    .expect_confirmation(call, *fault, &injection.confirmation);
                *disposition = Some(Disposition {
                    fault: *fault,
                    effect: entry.effect,
                    injection,
                });
            }
            Err(reason) => self.log.record_unconfirmed(*fault, reason),
        }
    }

    /// Returns the action that fails the selected entries of a batch request with `code`. They
    /// are removed from the request, in addition to those that earlier faults have removed.
    /// `with_rejected_entries` later adds them to the reply. A queue call that is not a batch fails
    /// as a whole.
    fn reject_entry(
        &self,
        call: &Call,
        code: &str,
        selection: Entries<'_>,
    ) -> Result<RequestAction, String> {
        let Some(batch) = call.request.inner().batch() else {
            return Err("only queue calls have batch entries".to_owned());
        };
        let Some(entries) = batch.entries(self.shared.manifest(), &call.dependency) else {
            return call
                .request
                .inner()
                .error_reply(code)
                .map(RequestAction::Respond);
        };
        let mut state = self.shared.state();
        let mut rejected = state.interventions.rejected_entries(call.id);
        let mut keeps_any = false;
        let count = entries.len();
        for (index, entry) in entries.into_iter().enumerate() {
            if rejected.iter().any(|known| known.id == entry.id) {
                continue;
            }
            let is_selected = match selection {
                Entries::Of(message) => {
                    state.correlator.messages_of(&entry.candidates).first() == message
                }
                Entries::Last => index + 1 == count,
            };
            if is_selected {
                let id = entry.id;
                let code = code.to_owned();
                rejected.push(RefusedEntry { id, code });
            } else {
                keeps_any = true;
            }
        }
        // No entry is left to forward, so the harness answers for the queue.
        if !keeps_any {
            return Ok(RequestAction::Respond(batch.all_failed(&rejected)));
        }
        let body = batch.body_without(&rejected);
        state.interventions.set_rejected_entries(call.id, rejected);
        Ok(RequestAction::ForwardWithBody(body))
    }

    /// Returns a copy of `reply` that reports the entries removed by [`Effect::RejectEntry`] as
    /// failed. Returns `None` if no entries were removed.
    pub(super) fn with_rejected_entries(&self, call: &Call, reply: &Reply) -> Option<Reply> {
        let rejected = self
            .shared
            .state()
            .interventions
            .take_rejected_entries(call.id)?;
        call.request.inner().batch()?.add_failures(reply, &rejected)
    }
}

/// A fault that has been triggered but not applied yet.
pub(super) struct TriggeredFault {
    pub(super) fault: FaultId,
    pub(super) effect: Effect,
    pub(super) message: Option<MessageName>,
    /// The description of the fault, if it targets specific messages.
    pub(super) targeted: Option<String>,
    /// The deliveries of the message that were in flight when the fault triggered.
    in_flight: Vec<Delivery>,
    /// Whether the call is held while the process handles the fault's signal.
    waits_for_handler: bool,
    /// The kill to carry out, if the fault kills the process.
    pub(super) pending_kill: Option<PendingKill>,
}

impl TriggeredFault {
    pub(super) fn new(
        armed: &ArmedFault,
        message: Option<&MessageName>,
        in_flight: Vec<Delivery>,
    ) -> Self {
        let is_targeted = armed.fault.scope.messages != MessageFilter::Any;
        Self {
            fault: armed.id,
            effect: armed.fault.effect.clone(),
            message: message.cloned(),
            targeted: is_targeted.then(|| armed.fault.to_string()),
            in_flight,
            waits_for_handler: armed.fault.effect == Effect::Signal(Signal::SIGTERM)
                && matches!(armed.fault.scope.point, Point::Exact { .. }),
            pending_kill: None,
        }
    }
}

/// The way in which a fault drops, answers, duplicates or modifies a call.
pub(super) struct Disposition {
    pub(super) fault: FaultId,
    effect: Effect,
    pub(super) injection: Injection,
}

impl Disposition {
    /// Returns the disposition for a call whose process was killed.
    fn killed(fault: FaultId) -> Self {
        Self {
            fault,
            effect: Effect::LoseRequest,
            injection: Injection::confirmed(
                RequestAction::Disconnect(CloseMode::Close),
                "dropped the call",
            ),
        }
    }
}

/// The faults that one call has triggered, grouped by effect.
#[derive(Default)]
struct GroupedFaults {
    redeliveries: Vec<TriggeredFault>,
    signals: BTreeMap<Signal, Vec<FaultId>>,
    waits_for_handler: bool,
    pending_kills: Vec<PendingKill>,
    child_kills: Vec<FaultId>,
    caller_kills: Vec<FaultId>,
    delays: Vec<(FaultId, Duration)>,
    pauses: Vec<(FaultId, Duration)>,
    holds: Vec<(FaultId, Option<HoldCondition>)>,
    awaited_jobs: Vec<AwaitedJob>,
    /// The faults that drop, answer, duplicate or modify the call. Only one disposition can be
    /// applied.
    dispositions: Vec<TriggeredFault>,
}

impl GroupedFaults {
    pub(super) fn new(triggered: Vec<TriggeredFault>) -> Self {
        let mut grouped = Self::default();
        for mut entry in triggered {
            grouped.waits_for_handler |= entry.waits_for_handler;
            grouped.pending_kills.extend(entry.pending_kill.take());
            match &entry.effect {
                Effect::Redeliver => grouped.redeliveries.push(entry),
                // A call that belongs to several messages can trigger several faults with the same
                // signal. Group them, so that each signal is sent once.
                Effect::Signal(signal) => {
                    grouped
                        .signals
                        .entry(*signal)
                        .or_default()
                        .push(entry.fault);
                }
                Effect::KillChild => grouped.child_kills.push(entry.fault),
                Effect::KillCaller => grouped.caller_kills.push(entry.fault),
                Effect::Delay(delay) => grouped.delays.push((entry.fault, *delay)),
                Effect::Pause(pause) => grouped.pauses.push((entry.fault, *pause)),
                Effect::Hold(until) => grouped.holds.push((entry.fault, until.clone())),
                Effect::HoldForJob(message) => {
                    // The hold needs no condition, because `apply` races it against
                    // `wait_for_jobs`.
                    grouped.holds.push((entry.fault, None));
                    grouped.awaited_jobs.push(AwaitedJob {
                        is_own: entry.message.as_ref() == Some(message),
                        message: message.clone(),
                    });
                }
                _ => grouped.dispositions.push(entry),
            }
        }
        grouped
    }
}

/// A guard for the faults that have been triggered but not applied yet. If the calling process
/// exits or disconnects, the guard is dropped and records the remaining faults as unconfirmed.
struct PendingFaults<'b> {
    log: &'b FaultLog,
    faults: Vec<FaultId>,
}

impl<'b> PendingFaults<'b> {
    pub(super) fn new(log: &'b FaultLog) -> Self {
        Self {
            log,
            faults: Vec::new(),
        }
    }

    fn add(&mut self, faults: impl Iterator<Item = FaultId>) {
        self.faults.extend(faults);
    }

    fn remove(&mut self, fault: FaultId) {
        if let Some(position) = self.faults.iter().position(|pending| *pending == fault) {
            self.faults.remove(position);
        }
    }
}

impl Drop for PendingFaults<'_> {
    fn drop(&mut self) {
        for fault in self.faults.drain(..) {
            let reason = "the process exited or disconnected before the fault could act";
            self.log.record_unconfirmed(fault, reason.to_owned());
        }
    }
}

/// Marks a process as held at a stage until the guard is dropped.
struct StageHold<'b> {
    shared: &'b Shared,
    call: CallId,
}

impl<'b> StageHold<'b> {
    pub(super) fn begin(shared: &'b Shared, call: &Call) -> Self {
        shared.state().interventions.hold_at_stage(call);
        shared.history().wake_watchers();
        Self {
            shared,
            call: call.id,
        }
    }

    fn is_released(&self) -> bool {
        !self.shared.state().interventions.holds_call(self.call)
    }

    fn is_disarmed(&self, fault: FaultId) -> bool {
        self.shared.state().faults.get(fault).has_ended()
    }
}

impl Drop for StageHold<'_> {
    fn drop(&mut self) {
        self.shared.state().interventions.release(self.call);
    }
}
