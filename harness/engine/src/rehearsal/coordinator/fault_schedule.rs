//! Arms, activates and ends faults.
//!
//! A fault is activated by its trigger. It is ended by its `until` condition, by a step, or by the
//! end of the rehearsal.
//!
//! If a fault is armed during startup, its timer starts when the system is ready or when the fault
//! first acts. The second case matters because the system may not become ready until the fault
//! ends.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use rehearsal_checker::history::Event;
use rehearsal_checker::judge::{Count, Evidence};
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::whose::Whose;
use rehearsal_manifest::Binding;

use super::fault_log::FaultLog;
use super::outages::Outages;
use super::shared::Shared;
use super::survey::Survey;
use crate::fault::armed::{Due, Phase};
use crate::fault::{Effect, Fault, Point, Times, Trigger};

/// Moves each fault through its phases.
pub(crate) struct FaultSchedule {
    shared: Arc<Shared>,
    log: FaultLog,
    call_survey: Survey,
    outages: Outages,
    counts: Mutex<BTreeMap<String, Count>>,
    this: Weak<Self>,
}

impl FaultSchedule {
    pub(super) fn new(
        shared: Arc<Shared>,
        log: FaultLog,
        call_survey: Survey,
        outages: Outages,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            shared,
            log,
            call_survey,
            outages,
            counts: Mutex::default(),
            this: Weak::clone(this),
        })
    }

    /// Arms a fault without starting an outage or partition. See [`Self::inject`].
    pub(crate) fn arm(&self, fault: Fault) -> FaultId {
        if matches!(fault.scope.point, Point::Call { .. }) {
            self.call_survey.begin_survey();
        }
        let side = self.side_of(&fault);
        let mut state = self.shared.state();
        let (text, expected) = (
            fault.to_string(),
            fault.expected(state.correlator.declared().len()),
        );
        let outage = fault.outage().map(|calls| calls.dependency.clone());
        let fault = state.faults.arm(fault, side);
        tracing::debug!(%fault, "fault armed");
        self.shared.history().append(Event::Armed {
            fault,
            text,
            expected,
            outage,
        });
        fault
    }

    /// Returns the side of a call that a fault acts on. A checkpoint has no call, so it has no
    /// side.
    fn side_of(&self, fault: &Fault) -> Option<Side> {
        let stage = match &fault.scope.point {
            _ if fault.effect == Effect::AskOn => return None,
            Point::Call { side, .. } => return Some(*side),
            Point::Stage { stage, .. } => &self.shared.manifest().stages[stage],
            _ => return fault.effect.side(),
        };
        let announced = matches!(stage.binding, Binding::Checkpoint(_));
        match fault.effect {
            // The received messages are known only from the reply, so the fault acts there.
            Effect::Delay(_) | Effect::Reappear if stage.is_at_receive(Side::After) => {
                Some(Side::After)
            }
            Effect::Reappear => (!announced).then_some(Side::Before),
            _ => fault.effect.side(),
        }
    }

    /// Arms a fault. It is active on return unless it waits for a trigger.
    pub(crate) async fn inject(&self, fault: Fault) -> FaultId {
        let at_once = fault.trigger.is_none();
        let id = self.arm(fault);
        if at_once {
            self.begin(id).await;
        }
        if self.shared.state().faults.clocks_run() {
            self.start_clock(id);
        }
        id
    }

    /// Activates a fault and returns it, unless it is already active or has ended.
    fn switch_on(&self, id: FaultId) -> Option<Fault> {
        let mut state = self.shared.state();
        let armed = state.faults.get(id);
        let fault = armed.begin().then(|| armed.fault.clone())?;
        if fault.lasts() {
            self.log.record_trigger(id, None, None);
        }
        Some(fault)
    }

    async fn begin(&self, id: FaultId) {
        let Some(fault) = self.switch_on(id) else {
            return;
        };
        self.outages.break_dependency(id, &fault).await;
        if self.shared.state().faults.clocks_run() {
            self.start_clock(id);
        }
    }

    /// Ends a fault without waiting for its dependency. Returns the fault unless it had already
    /// ended.
    pub(super) fn switch_off(&self, id: FaultId) -> Option<Fault> {
        let mut state = self.shared.state();
        let armed = state.faults.get(id);
        if armed.is_over() {
            return None;
        }
        let (fault, was_on) = (armed.fault.clone(), armed.is_on());
        let server = fault.outage().filter(|_| was_on);
        let server = server.and_then(|calls| state.connections.server(&calls.dependency));
        let restarts = server.is_some() && fault.effect == Effect::Die;
        state.faults.get(id).phase = if restarts {
            Phase::Restarting
        } else {
            Phase::Over
        };
        state.want_lines();
        self.shared.history().append(Event::Disarmed { fault: id });
        drop(state);
        match server {
            Some(server) if restarts => {
                drop(tokio::spawn(self.outages.clone().restart(id, server)));
            }
            Some(server) if fault.effect == Effect::Freeze => server.thaw(),
            _ => {}
        }
        Some(fault)
    }

    /// Ends a fault and waits until its dependency can be reached again.
    async fn end(&self, id: FaultId) {
        if let Some(calls) = self.switch_off(id).as_ref().and_then(Fault::outage) {
            self.outages.settle_lines().await;
            self.outages.usable(&calls.dependency).await;
        }
    }

    fn not_over(&self, such: impl Fn(&Fault) -> bool) -> Vec<FaultId> {
        let state = self.shared.state();
        let all = state.faults.all();
        all.filter(|armed| !armed.is_over() && such(&armed.fault))
            .map(|armed| armed.id)
            .collect()
    }

    pub(crate) fn switch_off_all(&self, such: impl Fn(&Fault) -> bool) {
        for id in self.not_over(such) {
            self.switch_off(id);
        }
    }

    /// Disarms every fault except outages and partitions.
    pub(crate) fn disarm_all(&self) {
        self.switch_off_all(|fault| !fault.lasts());
    }

    /// Ends the outages of one dependency, or of all if `None`. Returns the number of outages.
    pub(crate) async fn heal(&self, dependency: Option<&DependencyName>) -> usize {
        let ids = self.not_over(|fault| {
            let of = fault.outage().map(|calls| &calls.dependency);
            of.is_some() && dependency.is_none_or(|wanted| of == Some(wanted))
        });
        for id in &ids {
            self.end(*id).await;
        }
        ids.len()
    }

    /// Moves a fault out of the given phase.
    async fn advance(&self, id: FaultId, phase: Phase) {
        match phase {
            Phase::Waiting => self.begin(id).await,
            _ => self.end(id).await,
        }
    }

    /// Starts or ends the faults that wait for a stage hit, before the call continues. `late` means
    /// that the hit was recorded earlier and has only now been correlated.
    pub(super) async fn advance_by_stage(
        &self,
        stage: &StageName,
        message: Option<&MessageName>,
        passer: &Incarnation,
        late: bool,
    ) {
        let due = self
            .shared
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

    /// Returns the observed value of a total, or `None` if this stage does not change it.
    fn figure(&self, total: &str, label: Option<&str>, stage: &StageName) -> Option<i64> {
        let manifest = &**self.shared.manifest();
        let witness = manifest.totals.get(total)?.witness.as_ref();
        let witness = witness.filter(|witness| witness.add.contains(stage))?;
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(total.to_owned()).or_default();
        let history = self.shared.history();
        let figure =
            history.read(|entries| count.catch_up(Evidence { manifest, entries }, witness));
        Some(match label {
            Some(label) => figure.get(label).copied().unwrap_or_default(),
            None => figure.values().sum(),
        })
    }

    /// Starts the timers of all faults. Call this when the system is ready.
    pub(crate) fn start_clocks(&self) {
        self.shared.state().faults.start_clocks();
        for id in self.not_over(|_| true) {
            self.start_clock(id);
        }
    }

    /// Starts the timer for a fault's current phase, unless it is already running.
    pub(super) fn start_clock(&self, id: FaultId) {
        let mut state = self.shared.state();
        let armed = state.faults.get(id);
        let phase = armed.phase;
        if armed.clock.replace(phase) == Some(phase) {
            return;
        }
        let first: Option<Duration> = armed.next().iter().filter_map(Trigger::time).min();
        let Some(time) = first else { return };
        // A timer must not keep a finished rehearsal alive.
        let schedule = Weak::clone(&self.this);
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            if let Some(schedule) = schedule.upgrade() {
                schedule.advance(id, phase).await;
            }
        });
    }

    /// Arms the fault for a process that is about to be partitioned.
    pub(crate) fn begin_cut(&self, incarnation: &Incarnation) -> FaultId {
        let point = Point::Network(incarnation.clone());
        let fault = self.arm(Fault::new(Effect::CutOff, point, Whose::Any, Times::Every));
        self.switch_on(fault);
        fault
    }

    /// Records that a process has been partitioned.
    pub(crate) fn cut(&self, fault: FaultId, incarnation: &Incarnation) {
        self.shared.history().append(Event::CutOff {
            incarnation: incarnation.clone(),
        });
        self.log
            .land(fault, format!("{incarnation} is disconnected from all networks"));
    }

    /// Records that a partition has healed.
    pub(crate) fn reached(&self, role: &RoleName, instance: u32) {
        self.shared.history().append(Event::Reached {
            role: role.clone(),
            instance,
        });
        self.switch_off_all(|fault| {
            matches!(&fault.scope.point, Point::Network(of) if of.role == *role && of.instance == instance)
        });
    }
}
