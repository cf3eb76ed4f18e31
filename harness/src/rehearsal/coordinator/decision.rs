//! What is done when faults of a passage were triggered. All of one passage decide together,
//! and act in one order, whichever was armed first:
//!
//! ```text
//! recorded ─▶ visibility ends ─▶ signals (SIGKILL last) ─▶ delay ─▶ hold ─▶ the call's own fate
//! ```
//!
//! Each acts on this passage or on none: what it no longer finds is missed.

use std::collections::BTreeMap;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::Lifecycle;
use super::doom::Doom;
use super::fate::Fate;
use super::{Coordinator, Delivery};
use crate::fault::armed::Armed;
use crate::fault::{Effect, Until, Whose};
use crate::history::Tally;
use crate::ids::{Author, CallId, FaultId, MessageName, RoleName};
use crate::tap::Call;

/// A fault whose moment has come.
pub(super) struct Triggered {
    pub(super) fault: FaultId,
    pub(super) effect: Effect,
    pub(super) message: Option<MessageName>,
    /// The fault in words, if it waits for particular messages.
    pub(super) aimed: Option<String>,
    /// The deliveries of the message that somebody had in hand at this moment.
    in_flight: Vec<Delivery>,
    /// Of a kill.
    pub(super) doom: Option<Doom>,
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
            doom: None,
        }
    }
}

/// The triggered faults of a passage, by what they ask for.
#[derive(Default)]
struct Orders {
    visibility: Vec<Triggered>,
    signals: BTreeMap<Signal, Vec<FaultId>>,
    dooms: Vec<Doom>,
    child_kills: Vec<FaultId>,
    delays: Vec<(FaultId, Duration)>,
    pauses: Vec<(FaultId, Duration)>,
    holds: Vec<(FaultId, Option<Until>)>,
    /// What becomes of the call itself.
    fates: Vec<Triggered>,
}

impl Orders {
    fn of(triggered: Vec<Triggered>) -> Self {
        let mut orders = Self::default();
        for mut one in triggered {
            orders.dooms.extend(one.doom.take());
            match &one.effect {
                Effect::Reappear => orders.visibility.push(one),
                // A call with several messages may be waited for by several faults: a
                // process is signalled once for all of them, and dies once.
                Effect::Signal(signal) => {
                    orders.signals.entry(*signal).or_default().push(one.fault);
                }
                Effect::KillChild => orders.child_kills.push(one.fault),
                Effect::Delay(delay) => orders.delays.push((one.fault, *delay)),
                Effect::Pause(pause) => orders.pauses.push((one.fault, *pause)),
                Effect::Hold(until) => orders.holds.push((one.fault, until.clone())),
                // It is no fate of a call, but a call of its own.
                Effect::AskOn => {}
                _ => orders.fates.push(one),
            }
        }
        orders
    }
}

impl Coordinator {
    /// Carries the effects of triggered faults out; says what becomes of the call.
    pub(super) async fn carry_out(&self, call: &Call, triggered: Vec<Triggered>) -> Option<Fate> {
        let decided = self.0.history.last();
        let orders = Orders::of(triggered);
        for one in orders.visibility {
            self.reappear(one).await;
        }
        self.pause(call, &orders.pauses).await;
        let mut left = Left::new(self);
        left.expect(orders.delays.iter().map(|(fault, _)| *fault));
        left.expect(orders.holds.iter().map(|(fault, _)| *fault));
        left.expect(orders.fates.iter().map(|one| one.fault));
        left.expect(orders.child_kills.iter().copied());
        let mut killer = self.signal_all(call, orders.signals, orders.dooms).await;
        if killer.is_none() {
            for fault in &orders.child_kills {
                left.done(*fault);
            }
            killer = self.kill_child(call, orders.child_kills).await;
        }
        if let Some(killer) = killer {
            for one in orders.fates {
                // What dies at a call loses it, or its reply.
                if matches!(one.effect, Effect::LoseRequest | Effect::LoseReply) {
                    left.done(one.fault);
                    self.land(
                        one.fault,
                        format!("went down with its process ({})", call.id),
                    );
                }
            }
            return Some(Fate::of_the_killed(killer));
        }
        self.delay(call, &orders.delays, &mut left).await;
        self.wait_at_stage(call, &orders.holds, decided, &mut left)
            .await;
        if self.is_ending(&call.author) {
            return None;
        }
        let mut fate = None;
        for one in orders.fates {
            left.done(one.fault);
            self.decide(call, one, &mut fate);
        }
        fate
    }

    /// Sends every signal that is asked for, SIGKILL last. Gives back who ordered that.
    async fn signal_all(
        &self,
        call: &Call,
        mut signals: BTreeMap<Signal, Vec<FaultId>>,
        dooms: Vec<Doom>,
    ) -> Option<FaultId> {
        let kills = signals.remove(&Signal::SIGKILL);
        let stops = signals.remove(&Signal::SIGSTOP);
        for (signal, faults) in signals {
            self.send_signal(call, faults, signal).await;
        }
        if let Some(faults) = stops {
            self.send_signal(call, faults, Signal::SIGSTOP).await;
            if kills.is_none() {
                self.while_stopped(call).await;
            }
        }
        let kills = kills?;
        let killer = kills.first().copied();
        dooms.into_iter().for_each(Doom::comes_to_pass);
        self.send_signal(call, kills, Signal::SIGKILL).await;
        killer
    }

    /// Resolves once some process of a role is held at a stage.
    pub(in crate::rehearsal) async fn somebody_held(&self, role: &RoleName) {
        self.until(|| {
            let state = self.state();
            let held = state
                .treated
                .holds
                .values()
                .any(|author| is_of(author, role));
            held.then_some(())
        })
        .await;
    }

    /// Lets every held process of a role go on.
    pub(in crate::rehearsal) fn let_go(&self, role: &RoleName) {
        self.state()
            .treated
            .holds
            .retain(|_, author| !is_of(author, role));
        self.0.history.nudge();
    }

    /// Sends a signal on behalf of faults and returns once it was seen to arrive.
    async fn send_signal(&self, call: &Call, faults: Vec<FaultId>, signal: Signal) {
        let Some(incarnation) = call.author.incarnation() else {
            let reason = "it was no process that made the call".to_owned();
            return self.witness_all(faults, &Err(reason));
        };
        // A task of its own: the dying client's end of connection makes the tap drop the
        // held future, and the kill must go on.
        let _ = tokio::spawn(self.strike(incarnation, faults, signal)).await;
    }

    /// Resolves once a stopped author goes on, or is gone.
    async fn while_stopped(&self, call: &Call) {
        let Some(incarnation) = call.author.incarnation() else {
            return;
        };
        self.until(|| {
            let lifecycle = self.state().living.get(incarnation).copied();
            (lifecycle != Some(Lifecycle::Stopped)).then_some(())
        })
        .await;
    }

    /// Stops the process that makes a call, and lets it go on once the longest of its pauses
    /// is over.
    async fn pause(&self, call: &Call, pauses: &[(FaultId, Duration)]) {
        let Some(longest) = pauses.iter().map(|(_, pause)| *pause).max() else {
            return;
        };
        let faults = pauses.iter().map(|(fault, _)| *fault).collect();
        self.send_signal(call, faults, Signal::SIGSTOP).await;
        let (Some(injector), Some(incarnation)) =
            (self.injector(), call.author.incarnation().cloned())
        else {
            return;
        };
        // A task of its own: whatever becomes of the call, its author goes on.
        let awake = tokio::spawn(async move {
            tokio::time::sleep(longest).await;
            injector.signal(incarnation, Signal::SIGCONT, None).await
        });
        let _ = awake.await;
        self.while_stopped(call).await;
    }

    /// Of several delays the longest counts: each asks for so much at least.
    async fn delay(&self, call: &Call, delays: &[(FaultId, Duration)], left: &mut Left<'_>) {
        for (fault, delay) in delays {
            // What is late at its dependency gets there; a reply goes with its caller.
            left.done(*fault);
            self.land(*fault, format!("is held back for {delay:?} ({})", call.id));
        }
        if let Some(longest) = delays.iter().map(|(_, delay)| *delay).max() {
            self.state().treated.late.insert(call.id);
            tokio::time::sleep(longest).await;
            self.state().treated.late.remove(&call.id);
        }
    }

    /// Resolves once the process may go on: when all that it waits for came true, or it was
    /// let go. Its author may die while it is held, which ends this too.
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
            self.land(*fault, format!("is held ({})", call.id));
        }
        let hold = Hold::begin(self, call);
        self.until(|| {
            let all = holds.iter().all(|(fault, until)| {
                let since = |until: &Until| if until.ever { 0 } else { decided };
                hold.is_taken_back(*fault)
                    || until
                        .as_ref()
                        .is_some_and(|until| self.passed_since(since(until), until))
            });
            (all || hold.is_let_go() || self.is_ending(&call.author)).then_some(())
        })
        .await;
    }

    fn passed_since(&self, start: u64, until: &Until) -> bool {
        let last = |tally: &Tally| tally.last_passage(&until.message, &until.stage);
        self.0.history.tally(last) > start
    }

    /// Ends the visibility of what was in hand when the fault was triggered.
    async fn reappear(&self, one: Triggered) {
        let Triggered {
            fault,
            message,
            in_flight,
            ..
        } = one;
        let Some(message) = message else {
            return self.miss(fault, "it cannot be told whose stage it was".to_owned());
        };
        let count = in_flight.len();
        match self.expire_now(in_flight).await {
            Ok(()) => self.land(
                fault,
                format!("{count} deliveries of {message} became visible"),
            ),
            Err(why) => self.miss(fault, why.of(&message)),
        }
    }
}

/// Faults of a passage that did not act yet. Where the passage ends before they could (its
/// caller died or went away), they miss.
struct Left<'b> {
    coordinator: &'b Coordinator,
    faults: Vec<FaultId>,
}

impl<'b> Left<'b> {
    fn new(coordinator: &'b Coordinator) -> Self {
        let faults = Vec::new();
        Self {
            coordinator,
            faults,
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
            let reason = "its passage ended before it could act: the process died or went away";
            self.coordinator.miss(fault, reason.to_owned());
        }
    }
}

/// A process that a fault holds at a stage, for as long as this lives.
struct Hold<'b> {
    coordinator: &'b Coordinator,
    call: CallId,
}

impl<'b> Hold<'b> {
    fn begin(coordinator: &'b Coordinator, call: &Call) -> Self {
        coordinator
            .state()
            .treated
            .holds
            .insert(call.id, call.author.clone());
        coordinator.0.history.nudge();
        Self {
            coordinator,
            call: call.id,
        }
    }

    fn is_let_go(&self) -> bool {
        !self
            .coordinator
            .state()
            .treated
            .holds
            .contains_key(&self.call)
    }

    fn is_taken_back(&self, fault: FaultId) -> bool {
        self.coordinator.state().faults.get(fault).is_over()
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.coordinator.state().treated.holds.remove(&self.call);
    }
}

fn is_of(author: &Author, role: &RoleName) -> bool {
    author
        .incarnation()
        .is_some_and(|incarnation| incarnation.role == *role)
}
