//! Arms, activates and ends faults.
//!
//! *Arming* a fault registers it. The fault becomes active when its trigger fires. The fault ends
//! when one of its `until` conditions is met, when a scenario step ends it, or when the rehearsal
//! ends.
//!
//! An outage also acts on its server, which takes time. So each step has two methods:
//!
//! | Step | Returns at once | Also waits for the server |
//! |---|---|---|
//! | Register | `arm` | `inject`, which activates a fault without a trigger |
//! | Activate | `activate` | `activate_and_wait` |
//! | End | `deactivate` | `deactivate_and_wait` |
//!
//! The timer for a time-based trigger normally starts once the system is ready. However, an outage
//! can prevent the system from becoming ready, and would then never end. To avoid this deadlock,
//! the timer starts early if the outage affects a call before the system is ready.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use rehearsal_checker::check::{Evidence, RunningTotal};
use rehearsal_checker::history::Event;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_manifest::StageTrigger;
use rehearsal_manifest::protocol::CallPattern;

use super::fault_log::FaultLog;
use super::outages::Outages;
use super::shared::Shared;
use super::survey::Survey;
use crate::fault::armed::{DueTrigger, Phase, Timing};
use crate::fault::{CallFilter, Effect, Fault, Point, Times, Trigger};
use crate::rehearsal::tracking::lifecycles::Lifecycle;

/// The faults of a scenario that have not happened yet, or that it has left in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LooseEnds {
    /// The required faults that never took effect, each with the messages that it waits for.
    pub unfired: Vec<(FaultId, Vec<MessageName>)>,
    /// Descriptions of the outages that have not ended.
    pub outages: Vec<String>,
    /// Descriptions of the processes that are held or suspended, except permanently.
    pub stopped: Vec<String>,
}

/// Moves each fault through its phases.
pub(crate) struct FaultSchedule {
    shared: Arc<Shared>,
    log: FaultLog,
    call_survey: Survey,
    outages: Outages,
    counts: Mutex<BTreeMap<String, RunningTotal>>,
    this: Weak<Self>,
}

impl FaultSchedule {
    pub(super) fn new(shared: &Arc<Shared>, call_survey: Survey) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
            call_survey,
            outages: Outages::new(shared),
            counts: Mutex::default(),
            this: Weak::clone(this),
        })
    }

    /// Registers a fault. Unlike [`Self::inject`], this method does not start an outage or a
    /// partition.
    pub(crate) fn arm(&self, fault: Fault) -> FaultId {
        if matches!(fault.scope.point, Point::Call { .. }) {
            self.call_survey.start();
        }
        let side = self.side_of(&fault);
        let mut state = self.shared.state();
        let text = fault.to_string();
        let expected = fault.required_confirmations(state.correlator.declared().len());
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

    /// Records a hit of `stage` after each successful call that matches `pattern`.
    pub(crate) fn watch(&self, stage: StageName, pattern: CallPattern) {
        self.shared.state().faults.watched.push((stage, pattern));
    }

    /// Returns the faults that have not taken effect although they must, and the outages, holds and
    /// suspensions that are still in effect.
    pub(crate) fn loose_ends(&self) -> LooseEnds {
        let state = self.shared.state();
        let mut ends = LooseEnds::default();
        for armed in state.faults.all() {
            let fault = &armed.fault;
            let named = armed.fault.scope.messages.named();
            let fails_every_call =
                named.is_empty() && fault.outage().is_some_and(|outage| outage.one_in.is_none());
            // A fault must end if it is an outage for all messages, or if it declares an end. An
            // error for only some messages may last, because a system must cope with that.
            let must_end = fails_every_call || !fault.until.is_empty();
            let is_unconfirmed = state.journal.fault_counts(armed.id).confirmed == 0;
            // An outage that refuses connections is confirmed only at its end, so it does not count
            // as unfired while it is active.
            if is_unconfirmed && !fault.optional && !armed.refuses_connections() {
                let mut messages = named.to_vec();
                if let Some(Trigger::StageReached { message, .. }) = &fault.trigger {
                    messages.extend(message.clone());
                }
                ends.unfired.push((armed.id, messages));
            } else if armed.is_active() && must_end {
                ends.outages.push(fault.to_string());
            }
        }
        let held = state.interventions.held_at_stages();
        ends.stopped
            .extend(held.map(|caller| format!("{caller} is still held")));
        let suspended = state.lifecycles.in_state(Lifecycle::Suspended);
        let suspended = suspended.filter(|process| !state.journal.is_left_suspended(process));
        ends.stopped
            .extend(suspended.map(|process| format!("{process} is still suspended")));
        ends
    }

    /// Returns whether a fault is injected before or after its call. `None` means that the stage's
    /// definition decides.
    fn side_of(&self, fault: &Fault) -> Option<Side> {
        let stage = match &fault.scope.point {
            Point::Call { side, .. } => return Some(*side),
            Point::Exact { reply, .. } => return Some(reply.map_or(Side::Before, |_| Side::After)),
            // A name that the manifest lacks is a call pattern, which has no side to choose.
            Point::Stage { stage, .. } => self.shared.manifest().stages.get(stage)?,
            _ => return fault.effect.side(),
        };
        let is_checkpoint = matches!(stage.trigger, StageTrigger::Checkpoint(_));
        match fault.effect {
            // Only the reply shows which messages were received, so inject the fault after the
            // reply arrives.
            Effect::Delay(_) | Effect::Redeliver if stage.is_at_receive(Side::After) => {
                Some(Side::After)
            }
            Effect::Redeliver => (!is_checkpoint).then_some(Side::Before),
            _ => fault.effect.side(),
        }
    }

    /// Arms a fault, and activates it immediately unless it has a trigger.
    pub(crate) async fn inject(&self, fault: Fault) -> FaultId {
        let is_immediate = fault.trigger.is_none();
        let id = self.arm(fault);
        if is_immediate {
            self.activate_and_wait(id).await;
        }
        // A fault that is still waiting may have a time as its trigger.
        if self.shared.state().faults.timers_running() {
            self.start_timer(id);
        }
        id
    }

    /// Activates a fault and returns it. Returns `None` if the fault is already active or has
    /// ended.
    fn activate(&self, id: FaultId) -> Option<Fault> {
        let mut state = self.shared.state();
        let armed = state.faults.get(id);
        let fault = armed.activate().then(|| armed.fault.clone())?;
        if fault.is_continuous() {
            self.log.record_trigger(id, None, None);
        }
        Some(fault)
    }

    async fn activate_and_wait(&self, id: FaultId) {
        let Some(fault) = self.activate(id) else {
            return;
        };
        self.outages.start_outage(id, &fault).await;
        if self.shared.state().faults.timers_running() {
            self.start_timer(id);
        }
    }

    /// Ends a fault and returns it, without waiting for the dependency to recover. Returns `None`
    /// if the fault had already ended.
    pub(crate) fn deactivate(&self, id: FaultId) -> Option<Fault> {
        // This takes the state lock itself, and needs the fault to be still active.
        self.outages.confirm_refusal(id);
        let mut state = self.shared.state();
        let armed = state.faults.get(id);
        if armed.has_ended() {
            return None;
        }
        let fault = armed.fault.clone();
        // The server that this fault may have killed or frozen.
        let affected = if armed.is_active()
            && let Some(calls) = fault.outage()
            && let Some(server) = state.connections.server(&calls.dependency)
        {
            Some((calls.dependency.clone(), server))
        } else {
            None
        };
        let restarts = affected.is_some() && fault.effect == Effect::Crash;
        state.faults.get(id).phase = if restarts {
            Phase::Restarting
        } else {
            Phase::Ended
        };
        state.update_listeners();
        self.shared.history().append(Event::Disarmed { fault: id });
        drop(state);
        if let Some((name, server)) = affected {
            match fault.effect {
                Effect::Crash => drop(tokio::spawn(self.outages.clone().restart(id, name, server))),
                Effect::Freeze => server.resume(),
                _ => {}
            }
        }
        Some(fault)
    }

    /// Ends a fault and waits until its dependency can be reached again.
    async fn deactivate_and_wait(&self, id: FaultId) {
        if let Some(calls) = self.deactivate(id).as_ref().and_then(Fault::outage) {
            self.outages.sync_listeners().await;
            self.outages.wait_until_usable(&calls.dependency).await;
        }
    }

    /// Kills the server of a dependency, restarts it, and waits until it answers again.
    pub(crate) async fn restart_server(&self, name: &DependencyName) -> Result<(), String> {
        if self.shared.state().connections.server(name).is_none() {
            return Err("it has no dedicated server".to_owned());
        }
        let point = Point::Dependency(CallFilter::to(name.clone()));
        let crash = Fault::new(Effect::Crash, point, MessageFilter::Any, Times::Every);
        let id = self.inject(crash).await;
        self.deactivate_and_wait(id).await;
        let error = self.shared.state().faults.get(id).restart_error.take();
        error.map_or(Ok(()), Err)
    }

    fn unended_faults(&self, predicate: impl Fn(&Fault) -> bool) -> Vec<FaultId> {
        let state = self.shared.state();
        let all = state.faults.all();
        all.filter(|armed| !armed.has_ended() && predicate(&armed.fault))
            .map(|armed| armed.id)
            .collect()
    }

    pub(crate) fn deactivate_all(&self, predicate: impl Fn(&Fault) -> bool) {
        for id in self.unended_faults(predicate) {
            self.deactivate(id);
        }
    }

    /// Ends every fault except outages and partitions.
    pub(crate) fn end_call_faults(&self) {
        self.deactivate_all(|fault| !fault.is_continuous());
    }

    /// Ends the outages of `dependency`, or all outages if `dependency` is `None`. Returns the
    /// number of outages that were ended.
    pub(crate) async fn end_outages(&self, dependency: Option<&DependencyName>) -> usize {
        let ids = self.unended_faults(|fault| {
            let target = fault.outage().map(|calls| &calls.dependency);
            target.is_some() && dependency.is_none_or(|name| target == Some(name))
        });
        for id in &ids {
            self.deactivate_and_wait(*id).await;
        }
        // An outage that has ended by itself may still be restarting its server.
        match dependency {
            Some(name) => self.outages.wait_until_usable(name).await,
            None => self.outages.wait_until_all_usable().await,
        }
        ids.len()
    }

    /// Activates the fault if `phase` is `Phase::Waiting`, and ends the fault otherwise.
    async fn advance(&self, id: FaultId, phase: Phase) {
        match phase {
            Phase::Waiting => self.activate_and_wait(id).await,
            _ => self.deactivate_and_wait(id).await,
        }
    }

    /// Starts or ends the faults that are waiting for `stage` to be reached.
    pub(super) async fn advance_by_stage(
        &self,
        stage: &StageName,
        message: Option<&MessageName>,
        process: &Incarnation,
        timing: Timing,
    ) {
        let due = self
            .shared
            .state()
            .faults
            .count_stage(stage, message, process, timing);
        for DueTrigger {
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
                } => self.observed_total(&total, label.as_deref(), stage) >= Some(value),
                _ => true,
            };
            if is_met {
                self.advance(fault, phase).await;
            }
        }
    }

    /// Returns the observed value of `total`, or `None` if `stage` does not add to that total.
    fn observed_total(&self, total: &str, label: Option<&str>, stage: &StageName) -> Option<i64> {
        let manifest = &**self.shared.manifest();
        let observed = manifest.totals.get(total)?.observed.as_ref();
        let observed = observed.filter(|observed| observed.add.contains(stage))?;
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(total.to_owned()).or_default();
        let history = self.shared.history();
        let values =
            history.read(|entries| count.catch_up(Evidence { manifest, entries }, observed));
        Some(match label {
            Some(label) => values.get(label).copied().unwrap_or_default(),
            None => values.values().sum(),
        })
    }

    /// Starts the timers of all faults. Call this when the system is ready.
    pub(crate) fn start_timers(&self) {
        self.shared.state().faults.start_timers();
        for id in self.unended_faults(|_| true) {
            self.start_timer(id);
        }
    }

    /// Starts the timer for a fault's current phase, unless that timer is already running.
    pub(super) fn start_timer(&self, id: FaultId) {
        let mut state = self.shared.state();
        let armed = state.faults.get(id);
        let phase = armed.phase;
        if armed.timer_phase.replace(phase) == Some(phase) {
            return;
        }
        let first: Option<Duration> = armed.next_triggers().iter().filter_map(Trigger::time).min();
        let Some(length) = first else { return };
        // Use a weak reference, so that the timer does not keep a finished rehearsal in memory.
        let schedule = Weak::clone(&self.this);
        let time = self.shared.time().clone();
        let deadline = time.now() + length;
        tokio::spawn(async move {
            time.sleep_exactly_until(deadline).await;
            // A listener takes real time to change, and a skip would lengthen the phase.
            let _hold = time.hold();
            if let Some(schedule) = schedule.upgrade() {
                schedule.advance(id, phase).await;
            }
        });
    }

    /// Arms and activates a partition fault for a process that is about to be disconnected from the
    /// network.
    pub(crate) fn begin_partition(&self, incarnation: &Incarnation) -> FaultId {
        let point = Point::Network(incarnation.clone());
        let fault = self.arm(Fault::new(
            Effect::Partition,
            point,
            MessageFilter::Any,
            Times::Every,
        ));
        self.activate(fault);
        fault
    }

    /// Records that a process has been partitioned.
    pub(crate) fn confirm_partition(&self, fault: FaultId, incarnation: &Incarnation) {
        self.shared.history().append(Event::Partitioned {
            incarnation: incarnation.clone(),
        });
        self.log.confirm(
            fault,
            format!("{incarnation} is disconnected from all networks"),
        );
    }

    /// Records that a partition has healed.
    pub(crate) fn heal_partition(&self, role: &RoleName, instance: u32) {
        self.shared.history().append(Event::PartitionHealed {
            role: role.clone(),
            instance,
        });
        self.deactivate_all(|fault| {
            matches!(&fault.scope.point, Point::Network(process) if process.role == *role && process.instance == instance)
        });
    }
}
