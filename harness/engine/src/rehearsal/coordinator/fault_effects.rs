//! Applies the faults that a call has triggered.
//!
//! All faults that trigger at one point act in a fixed order, regardless of the order of arming:
//!
//! ```text
//! redelivery ─▶ pause ─▶ signals (SIGKILL last) ─▶ delay ─▶ hold ─▶ disposition of the call
//! ```
//!
//! A call has only one *disposition*: it is dropped, answered by the harness, duplicated or
//! modified. The fault that was armed first decides it. A later fault is unconfirmed unless it asks
//! for the same disposition. A fault is also unconfirmed if the call ends before its turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Event, Tally};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{CallId, FaultId, MessageName, RoleName};
use rehearsal_core::whose::Whose;
use rehearsal_proxy::call::{RefusedEntry, Repeater};
use rehearsal_proxy::tap::{Before, Call, Discard, Reply};

use super::child_kill::ChildKiller;
use super::fault_log::FaultLog;
use super::pending_kill::{PendingKill, Signals};
use super::redelivery::Redelivery;
use super::shared::Shared;
use crate::fault::armed::Armed;
use crate::fault::inject::{Injection, Landing};
use crate::fault::{Effect, Until, inject};

/// Applies triggered faults to a call and its process.
pub(crate) struct FaultEffects {
    shared: Arc<Shared>,
    log: FaultLog,
    redelivery: Redelivery,
    signals: Signals,
    children: ChildKiller,
}

impl FaultEffects {
    pub(super) fn new(
        shared: Arc<Shared>,
        log: FaultLog,
        redelivery: Redelivery,
        signals: Signals,
        children: ChildKiller,
    ) -> Self {
        Self {
            shared,
            log,
            redelivery,
            signals,
            children,
        }
    }

    /// Applies the triggered faults and returns the disposition of the call.
    pub(super) async fn carry_out(&self, call: &Call, triggered: Vec<Triggered>) -> Option<Fate> {
        let decided = self.shared.history().last();
        let orders = Orders::of(triggered);
        for one in orders.visibility {
            self.reappear(one).await;
        }
        self.signals.pause(call, &orders.pauses).await;
        let mut left = Left::new(&self.log);
        left.expect(orders.delays.iter().map(|(fault, _)| *fault));
        left.expect(orders.holds.iter().map(|(fault, _)| *fault));
        left.expect(orders.fates.iter().map(|one| one.fault));
        left.expect(orders.child_kills.iter().copied());
        let mut killer = self
            .signals
            .signal_all(call, orders.signals, orders.pending_kills)
            .await;
        if killer.is_none() {
            for fault in &orders.child_kills {
                left.done(*fault);
            }
            killer = self.children.kill_child(call, orders.child_kills).await;
        }
        if let Some(killer) = killer {
            for one in orders.fates {
                // A killed process loses the call or its reply anyway.
                if matches!(one.effect, Effect::LoseRequest | Effect::LoseReply) {
                    left.done(one.fault);
                    self.log.land(
                        one.fault,
                        format!("the call was lost when its process was killed ({})", call.id),
                    );
                }
            }
            return Some(Fate::of_the_killed(killer));
        }
        self.delay(call, &orders.delays, &mut left).await;
        self.wait_at_stage(call, &orders.holds, decided, &mut left)
            .await;
        if self.shared.is_ending(&call.author) {
            return None;
        }
        let mut fate = None;
        for one in orders.fates {
            left.done(one.fault);
            self.decide(call, one, &mut fate);
        }
        fate
    }

    /// Waits until a process of a role is held at a stage.
    pub(crate) async fn somebody_held(&self, role: &RoleName) {
        self.shared
            .until(|| {
                self.shared
                    .state()
                    .interventions
                    .holds_role(role)
                    .then_some(())
            })
            .await;
    }

    /// Releases every held process of a role.
    pub(crate) fn let_go(&self, role: &RoleName) {
        self.shared.state().interventions.release_role(role);
        self.shared.history().nudge();
    }

    /// Delays a call by the longest of the delays, because each delay is a minimum.
    async fn delay(&self, call: &Call, delays: &[(FaultId, Duration)], left: &mut Left<'_>) {
        for (fault, delay) in delays {
            // Confirm before sleeping: the request still arrives if the caller disconnects.
            left.done(*fault);
            self.log
                .land(*fault, format!("delayed the call by {delay:?} ({})", call.id));
        }
        if let Some(longest) = delays.iter().map(|(_, delay)| *delay).max() {
            self.shared.state().interventions.begin_delay(call.id);
            tokio::time::sleep(longest).await;
            self.shared.state().interventions.end_delay(call.id);
        }
    }

    /// Waits until every hold condition is met, or the process is released or exits.
    async fn wait_at_stage(
        &self,
        call: &Call,
        holds: &[(FaultId, Option<Until>)],
        decided: u64,
        left: &mut Left<'_>,
    ) {
        if holds.is_empty() {
            return;
        }
        for (fault, _) in holds {
            left.done(*fault);
            self.log.land(*fault, format!("held the call ({})", call.id));
        }
        let hold = Hold::begin(&self.shared, call);
        self.shared
            .until(|| {
                let all = holds.iter().all(|(fault, until)| {
                    let since = |until: &Until| if until.ever { 0 } else { decided };
                    hold.is_taken_back(*fault)
                        || until
                            .as_ref()
                            .is_some_and(|until| self.passed_since(since(until), until))
                });
                (all || hold.is_let_go() || self.shared.is_ending(&call.author)).then_some(())
            })
            .await;
    }

    fn passed_since(&self, start: u64, until: &Until) -> bool {
        let last = |tally: &Tally| tally.last_passage(&until.message, &until.stage);
        self.shared.history().tally(last) > start
    }

    /// Redelivers the queue messages that were in flight when the fault triggered.
    async fn reappear(&self, one: Triggered) {
        let Triggered {
            fault,
            message,
            in_flight,
            ..
        } = one;
        let Some(message) = message else {
            return self
                .log
                .miss(fault, "cannot determine which message reached the stage".to_owned());
        };
        let count = in_flight.len();
        match self.redelivery.expire_now(in_flight).await {
            Ok(()) => self.log.land(
                fault,
                format!("made {message} visible again (deliveries: {count})"),
            ),
            Err(why) => self.log.miss(fault, why.of(&message)),
        }
    }

    /// Applies one fault to a call. `disposition` holds the decision of any earlier fault.
    fn decide(&self, call: &Call, one: Triggered, fate: &mut Option<Fate>) {
        let Triggered { fault, effect, .. } = &one;
        let verdict = fate.as_ref().map(|fate| &fate.injection.verdict);
        let injected = match (effect, verdict) {
            // The harness makes this call itself, regardless of the fate of the original.
            (Effect::Again(later), _)
                if call.request.asks().repeater() == Some(Repeater::Engine) =>
            {
                if let Some(injector) = self.shared.injector() {
                    tokio::spawn(injector.make_again(Arc::new(call.clone()), *later));
                }
                let landing = Landing::Now("scheduled a replay of the request".to_owned());
                return self.log.await_landing(call, *fault, &landing);
            }
            (Effect::LoseRequest | Effect::LoseReply, Some(Before::Discard(_))) => {
                let landing = Landing::Now("another fault dropped the call".to_owned());
                return self.log.await_landing(call, *fault, &landing);
            }
            (Effect::RefuseEntry(code), None | Some(Before::ForwardInstead(_))) => {
                let verdict = self.refuse_entry(call, code, one.message.as_ref());
                verdict.map(|it| Injection::now(it, format!("rejected the batch entry with {code}")))
            }
            (_, None) => inject::into_call(effect, call),
            (_, Some(_)) => {
                let is_shared = !matches!(effect, Effect::RefuseEntry(_));
                if let Some(same) = fate.as_ref().filter(|it| is_shared && it.effect == *effect) {
                    return self
                        .log
                        .await_landing(call, *fault, &same.injection.landing);
                }
                let id = call.id;
                Err(format!(
                    "cannot apply `{effect}`: another fault already acted on {id}"
                ))
            }
        };
        match injected {
            Ok(injection) => {
                if *effect == Effect::Lengthen {
                    let (call, seconds) = (call.id, inject::MAX_VISIBILITY_SECONDS);
                    self.shared
                        .history()
                        .append(Event::Lengthened { call, seconds });
                }
                self.log.await_landing(call, *fault, &injection.landing);
                *fate = Some(Fate {
                    fault: *fault,
                    effect: one.effect,
                    injection,
                });
            }
            Err(reason) => self.log.miss(*fault, reason),
        }
    }

    fn refuse_entry(
        &self,
        call: &Call,
        code: &str,
        message: Option<&MessageName>,
    ) -> Result<Before, String> {
        let Some(batch) = call.request.asks().batch() else {
            return Err("only queue calls have batch entries".to_owned());
        };
        let Some(entries) = batch.entries(self.shared.manifest(), &call.dependency) else {
            return call.request.asks().refusal(code).map(Before::Answer);
        };
        let mut state = self.shared.state();
        let mut refused = state.interventions.refused_entries(call.id);
        let mut keeps_any = false;
        for entry in entries {
            if refused.iter().any(|known| known.id == entry.id) {
                continue;
            }
            if state.correlator.messages_of(&entry.candidates).first() == message {
                let (id, code) = (entry.id, code.to_owned());
                refused.push(RefusedEntry { id, code });
            } else {
                keeps_any = true;
            }
        }
        if !keeps_any {
            return Ok(Before::Answer(batch.all_failed(&refused)));
        }
        let body = batch.body_without(&refused);
        state.interventions.set_refused_entries(call.id, refused);
        Ok(Before::ForwardInstead(body))
    }

    /// Adds the rejected batch entries to a reply as failures.
    pub(super) fn with_refused_entries(&self, call: &Call, reply: &Reply) -> Option<Reply> {
        let refused = self
            .shared
            .state()
            .interventions
            .take_refused_entries(call.id)?;
        call.request.asks().batch()?.add_failures(reply, &refused)
    }
}

/// A fault that has triggered but not acted yet.
pub(super) struct Triggered {
    pub(super) fault: FaultId,
    pub(super) effect: Effect,
    pub(super) message: Option<MessageName>,
    /// The description of the fault, if it targets specific messages.
    pub(super) aimed: Option<String>,
    /// The deliveries of the message that were in flight when the fault triggered.
    in_flight: Vec<Delivery>,
    /// Set if the fault is a kill.
    pub(super) pending_kill: Option<PendingKill>,
}

impl Triggered {
    pub(super) fn of(
        armed: &Armed,
        message: Option<&MessageName>,
        in_flight: Vec<Delivery>,
    ) -> Self {
        let is_aimed = armed.fault.scope.whose != Whose::Any;
        Self {
            fault: armed.id,
            effect: armed.fault.effect.clone(),
            message: message.cloned(),
            aimed: is_aimed.then(|| armed.fault.to_string()),
            in_flight,
            pending_kill: None,
        }
    }
}

/// A fault's decision to drop, answer, duplicate or modify a call.
pub(super) struct Fate {
    pub(super) fault: FaultId,
    effect: Effect,
    pub(super) injection: Injection,
}

impl Fate {
    /// Returns the disposition for a call whose process was killed.
    fn of_the_killed(fault: FaultId) -> Self {
        Self {
            fault,
            effect: Effect::LoseRequest,
            injection: Injection::now(Before::Discard(Discard::Close), "dropped the call"),
        }
    }
}

/// The triggered faults of a call, grouped by effect.
#[derive(Default)]
struct Orders {
    visibility: Vec<Triggered>,
    signals: BTreeMap<Signal, Vec<FaultId>>,
    pending_kills: Vec<PendingKill>,
    child_kills: Vec<FaultId>,
    delays: Vec<(FaultId, Duration)>,
    pauses: Vec<(FaultId, Duration)>,
    holds: Vec<(FaultId, Option<Until>)>,
    /// The faults that compete for the disposition of the call.
    fates: Vec<Triggered>,
}

impl Orders {
    pub(super) fn of(triggered: Vec<Triggered>) -> Self {
        let mut orders = Self::default();
        for mut one in triggered {
            orders.pending_kills.extend(one.pending_kill.take());
            match &one.effect {
                Effect::Reappear => orders.visibility.push(one),
                // A call with several messages can trigger several faults. Send each signal once.
                Effect::Signal(signal) => {
                    orders.signals.entry(*signal).or_default().push(one.fault);
                }
                Effect::KillChild => orders.child_kills.push(one.fault),
                Effect::Delay(delay) => orders.delays.push((one.fault, *delay)),
                Effect::Pause(pause) => orders.pauses.push((one.fault, *pause)),
                Effect::Hold(until) => orders.holds.push((one.fault, until.clone())),
                // This makes a new call instead of affecting this one.
                Effect::AskOn => {}
                _ => orders.fates.push(one),
            }
        }
        orders
    }
}

/// The triggered faults that have not acted yet. Dropping this marks them as unconfirmed, which
/// happens when the caller exits or disconnects.
struct Left<'b> {
    log: &'b FaultLog,
    faults: Vec<FaultId>,
}

impl<'b> Left<'b> {
    pub(super) fn new(log: &'b FaultLog) -> Self {
        Self {
            log,
            faults: Vec::new(),
        }
    }

    fn expect(&mut self, faults: impl Iterator<Item = FaultId>) {
        self.faults.extend(faults);
    }

    fn done(&mut self, fault: FaultId) {
        if let Some(position) = self.faults.iter().position(|left| *left == fault) {
            self.faults.remove(position);
        }
    }
}

impl Drop for Left<'_> {
    fn drop(&mut self) {
        for fault in self.faults.drain(..) {
            let reason = "the process exited or disconnected before the fault could act";
            self.log.miss(fault, reason.to_owned());
        }
    }
}

/// Marks a process as held at a stage until this is dropped.
struct Hold<'b> {
    shared: &'b Shared,
    call: CallId,
}

impl<'b> Hold<'b> {
    pub(super) fn begin(shared: &'b Shared, call: &Call) -> Self {
        shared.state().interventions.hold_at_stage(call);
        shared.history().nudge();
        Self {
            shared,
            call: call.id,
        }
    }

    fn is_let_go(&self) -> bool {
        !self.shared.state().interventions.holds_call(self.call)
    }

    fn is_taken_back(&self, fault: FaultId) -> bool {
        self.shared.state().faults.get(fault).is_over()
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.shared.state().interventions.release(self.call);
    }
}
