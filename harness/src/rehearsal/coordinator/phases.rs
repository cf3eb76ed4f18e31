//! Faults are switched on by their trigger and off by their `until`, by a step, or by the end
//! of the rehearsal.
//!
//! While the system starts, time proves nothing: the clock of a fault that was ordered before
//! runs from the moment at which the system is ready, or from its own first strike, as a
//! system may wait for its end to become ready.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::Coordinator;
use crate::fault::armed::{Due, Phase};
use crate::fault::{Effect, Fault, Trigger};
use crate::history::Event;
use crate::ids::{DependencyName, FaultId, Incarnation, MessageName, StageName};
use crate::judge::Evidence;

impl Coordinator {
    /// Arms a fault. Unless it waits for a trigger, it is in force on return.
    pub(in crate::rehearsal) async fn inject(&self, fault: Fault) -> FaultId {
        let at_once = fault.trigger.is_none();
        let id = self.arm(fault);
        if at_once {
            self.begin(id).await;
        }
        if self.state().clocks_run {
            self.start_clock(id);
        }
        id
    }

    /// Gives back the fault, unless it was on or over already.
    pub(super) fn switch_on(&self, id: FaultId) -> Option<Fault> {
        let mut state = self.state();
        let armed = state.faults.get(id);
        let fault = armed.begin().then(|| armed.fault.clone())?;
        if fault.lasts() {
            self.record_trigger(id, None, None);
        }
        Some(fault)
    }

    async fn begin(&self, id: FaultId) {
        let Some(fault) = self.switch_on(id) else {
            return;
        };
        self.break_dependency(id, &fault).await;
        if self.state().clocks_run {
            self.start_clock(id);
        }
    }

    /// Ends a fault without waiting for its dependency. Gives it back unless it was over.
    pub(super) fn switch_off(&self, id: FaultId) -> Option<Fault> {
        let mut state = self.state();
        let armed = state.faults.get(id);
        if armed.is_over() {
            return None;
        }
        let (fault, was_on) = (armed.fault.clone(), armed.is_on());
        let server = fault.outage().filter(|_| was_on);
        let server = server.and_then(|calls| state.wires.servers.get(&calls.dependency).cloned());
        let restarts = server.is_some() && fault.effect == Effect::Die;
        state.faults.get(id).phase = if restarts {
            Phase::Restarting
        } else {
            Phase::Over
        };
        state.want_lines();
        self.0.history.append(Event::Disarmed { fault: id });
        drop(state);
        match server {
            Some(server) if restarts => drop(tokio::spawn(self.clone().restart(id, server))),
            Some(server) if fault.effect == Effect::Freeze => server.thaw(),
            _ => {}
        }
        Some(fault)
    }

    /// Ends a fault and waits until its dependency can be reached again.
    pub(super) async fn end(&self, id: FaultId) {
        if let Some(calls) = self.switch_off(id).as_ref().and_then(Fault::outage) {
            self.settle_lines().await;
            self.usable(&calls.dependency).await;
        }
    }

    fn not_over(&self, such: impl Fn(&Fault) -> bool) -> Vec<FaultId> {
        let state = self.state();
        let all = state.faults.all();
        all.filter(|armed| !armed.is_over() && such(&armed.fault))
            .map(|armed| armed.id)
            .collect()
    }

    pub(in crate::rehearsal) fn switch_off_all(&self, such: impl Fn(&Fault) -> bool) {
        for id in self.not_over(such) {
            self.switch_off(id);
        }
    }

    /// Takes back every fault that hits trigger.
    pub(in crate::rehearsal) fn disarm_all(&self) {
        self.switch_off_all(|fault| !fault.lasts());
    }

    /// Ends the outages of a dependency, or of all; says how many there were.
    pub(in crate::rehearsal) async fn heal(&self, dependency: Option<&DependencyName>) -> usize {
        let ids = self.not_over(|fault| {
            let of = fault.outage().map(|calls| &calls.dependency);
            of.is_some() && dependency.is_none_or(|wanted| of == Some(wanted))
        });
        for id in &ids {
            self.end(*id).await;
        }
        ids.len()
    }

    /// Ends this phase of a fault.
    async fn advance(&self, id: FaultId, phase: Phase) {
        match phase {
            Phase::Waiting => self.begin(id).await,
            _ => self.end(id).await,
        }
    }

    /// A stage was passed: faults begin and end by that, before the call goes on. `late`:
    /// whose hit it was became known only now.
    pub(super) async fn advance_by_stage(
        &self,
        stage: &StageName,
        message: Option<&MessageName>,
        passer: &Incarnation,
        late: bool,
    ) {
        let due = self
            .state()
            .faults
            .count_stage(stage, message, passer, late);
        for Due {
            fault,
            phase,
            trigger,
        } in due
        {
            let is_met = match trigger {
                Trigger::Total {
                    total,
                    label,
                    value,
                } => self.figure(&total, label.as_deref(), stage) >= Some(value),
                _ => true,
            };
            if is_met {
                self.advance(fault, phase).await;
            }
        }
    }

    /// A total by its witness; none if this stage does not change it.
    fn figure(&self, total: &str, label: Option<&str>, stage: &StageName) -> Option<i64> {
        let manifest = &*self.0.manifest;
        let witness = manifest.totals.get(total)?.witness.as_ref();
        let witness = witness.filter(|witness| witness.add.contains(stage))?;
        let mut counts = self.0.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(total.to_owned()).or_default();
        let history = &self.0.history;
        let figure =
            history.read(|entries| count.catch_up(Evidence { manifest, entries }, witness));
        Some(match label {
            Some(label) => figure.get(label).copied().unwrap_or_default(),
            None => figure.values().sum(),
        })
    }

    /// The system is ready: time counts from now on.
    pub(in crate::rehearsal) fn start_clocks(&self) {
        self.state().clocks_run = true;
        for id in self.not_over(|_| true) {
            self.start_clock(id);
        }
    }

    /// Counts the time to the end of a fault's present phase, unless that is done already.
    pub(super) fn start_clock(&self, id: FaultId) {
        let mut state = self.state();
        let armed = state.faults.get(id);
        let phase = armed.phase;
        if armed.clock.replace(phase) == Some(phase) {
            return;
        }
        let first: Option<Duration> = armed.next().iter().filter_map(Trigger::time).min();
        let Some(time) = first else { return };
        // A clock keeps no finished rehearsal alive.
        let coordinator = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            if let Some(coordinator) = coordinator.upgrade().map(Self) {
                coordinator.advance(id, phase).await;
            }
        });
    }
}
