//! Finds the work that keeps the system from being idle, based on the observed calls.
//!
//! This module does not check whether the queues are empty. `IdleWaiter` does that.
//!
//! An *effect* is an event that changes the state of a message: a queue operation, a write or a
//! stage hit. A *timer* is a periodic task that the manifest lists under `background`, and a *tick*
//! is one run of that task.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::model::{Deliveries, Delivery};
use rehearsal_core::ids::{CallId, Caller, DependencyName, Incarnation, RoleName};
use rehearsal_manifest::protocol::ReceiveMode;

use super::shared::{Shared, State};
use crate::fault::Times;
use crate::rehearsal::tracking::consumers::QueueRef;
use crate::rehearsal::tracking::lifecycles::Lifecycle;
use rehearsal_core::evidence::Reason;

/// Reports the work that is still in progress.
pub(crate) struct PendingWorkTracker {
    shared: Arc<Shared>,
}

impl PendingWorkTracker {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
        }
    }

    /// Returns the reasons why the system is not idle. `starting` names the processes that are not
    /// ready yet.
    pub(crate) fn reasons(&self, starting: &[String]) -> Vec<Reason> {
        let is_paused = false;
        self.collect_reasons(starting, is_paused)
    }

    /// Like [`Self::reasons`], but for a system whose consumers are paused. These consumers are not
    /// expected to poll.
    pub(crate) fn reasons_while_paused(&self, starting: &[String]) -> Vec<Reason> {
        let is_paused = true;
        self.collect_reasons(starting, is_paused)
    }

    fn collect_reasons(&self, starting: &[String], is_paused: bool) -> Vec<Reason> {
        let state = self.shared.state();
        let mut reasons: Vec<Reason> = Vec::new();
        reasons.extend(starting.iter().map(|process| Reason::Starting {
            process: process.clone(),
        }));
        let submitting = state.journal.read(|model| model.submitting().clone());
        let submitting = submitting.into_iter();
        reasons.extend(submitting.map(|message| Reason::Submitting { message }));
        // A process that is left suspended cannot finish its work, so its held calls and its
        // uncommitted writes are ignored.
        let held = state.interventions.held_calls();
        let held = held.filter(|(_, caller, _)| !state.journal.is_caller_left_suspended(caller));
        reasons.extend(held.map(|(_, _, description)| Reason::Held {
            description: description.to_owned(),
        }));
        let outages = state.faults.temporary_outages().into_iter();
        reasons.extend(outages.map(|outage| Reason::Outage { outage }));
        // A fault that is still waiting for its stage is not pending work. If the stage is never
        // reached, the scenario is inconclusive.
        let pending = state
            .per_hit_faults()
            .filter(|(armed, progress)| armed.is_active() && progress.pending > 0);
        reasons.extend(pending.map(|(armed, progress)| Reason::FaultInProgress {
            fault: armed.fault.to_string(),
            confirmed: progress.confirmed,
        }));
        state.journal.deliveries(|all| {
            let held = all.held();
            let held = held.filter(|delivery| state.lifecycles.contains(&delivery.owner));
            reasons.extend(held.map(|delivery| Reason::InFlight {
                owner: delivery.owner.clone(),
                message: delivery.describe(),
                receipt: delivery.receipt.clone(),
            }));
        });
        if !is_paused {
            self.add_consumers_not_polling(&state, &mut reasons);
        }
        let mut writers: Vec<(Caller, _)> = state.journal.open_calls(|open| {
            open.writers()
                .map(|(caller, write)| (caller.clone(), write))
                .collect()
        });
        writers.retain(|(caller, _)| !state.journal.is_caller_left_suspended(caller));
        reasons.extend(
            writers
                .into_iter()
                .map(|(caller, first_write)| Reason::Writing {
                    caller,
                    first_write,
                }),
        );
        self.add_timers_not_ticked(&state, &mut reasons);
        reasons
    }

    /// Returns the deliveries behind `reason` that a visibility timeout hides from other consumers.
    pub(crate) fn invisible_deliveries(&self, reason: &Reason) -> Vec<Delivery> {
        let state = self.shared.state();
        match reason {
            Reason::InFlight { receipt, .. } => state
                .journal
                .deliveries(|all| all.get(receipt).cloned().into_iter().collect()),
            Reason::Queue {
                dependency, queue, ..
            } => {
                let queue_ref = (dependency.clone(), queue.clone());
                let server_name = self.shared.queues().get(&queue_ref).unwrap_or(queue);
                let mut deliveries = state.journal.deliveries(Deliveries::visibility_changed);
                deliveries.retain(|one| one.dependency == *dependency && one.queue == *server_name);
                deliveries
            }
            _ => Vec::new(),
        }
    }

    /// Adds a reason for each consumer that has not polled since its last effect.
    fn add_consumers_not_polling(&self, state: &State, reasons: &mut Vec<Reason>) {
        let live = state.lifecycles.incarnations();
        for incarnation in live.filter(|one| !state.journal.is_left_suspended(one)) {
            let consumes = state.consumers.consumed(&incarnation.role);
            let caller = Caller::Process(incarnation.clone());
            let effect = state.activity.last_effect_of(&caller);
            for ((dependency, queue), is_declared) in &consumes {
                let latest = state
                    .activity
                    .latest_receive(incarnation, dependency, queue);
                // A consumer may wait to be woken up by `NOTIFY` or a pub/sub message,
                // instead of polling. Do not require a poll once it has been idle for a while.
                if (self.is_table(dependency) || state.activity.waits_for_notice(incarnation))
                    && Self::has_been_idle(state, incarnation, TIMER_IDLE_AFTER)
                {
                    continue;
                }
                // A consumer that has subscribed never needs to poll again.
                let is_subscription = self
                    .shared
                    .manifest()
                    .protocol_of(dependency)
                    .receive_mode()
                    .is_some_and(ReceiveMode::is_subscription);
                if is_subscription && latest.is_some() {
                    continue;
                }
                // An undeclared consumer might poll only once, so stop waiting when it is idle.
                if !is_declared && Self::has_been_idle(state, incarnation, CONSUMER_IDLE_AFTER) {
                    continue;
                }
                // Only an empty poll that began after the last effect shows that the consumer has
                // finished its work and found no more.
                if latest.is_none_or(|receive| !receive.is_empty || receive.began <= effect) {
                    reasons.push(Reason::NotPolled {
                        consumer: incarnation.clone(),
                        queue: (consumes.len() > 1).then(|| queue.clone()),
                        effect,
                        observed_before: latest.is_some(),
                    });
                }
            }
        }
    }

    /// Returns whether the queues of a dependency are database tables.
    fn is_table(&self, dependency: &DependencyName) -> bool {
        let known = self.shared.manifest().dependencies.get(dependency);
        known.is_some_and(|known| known.protocol.receive_mode() == Some(ReceiveMode::Claimed))
    }

    /// Finds open long polls that began before their consumer's last effect. Such a poll delays the
    /// next one until it times out.
    /// Each item holds the dependency, the queue and the effect's history entry number.
    pub(crate) fn stale_polls(&self) -> BTreeSet<(DependencyName, String, u64)> {
        let state = self.shared.state();
        let mut polls = BTreeSet::new();
        for incarnation in state.lifecycles.incarnations() {
            let process = self.shared.manifest().processes.get(&incarnation.role);
            let effect = state
                .activity
                .last_effect_of(&Caller::Process(incarnation.clone()));
            for (dependency, queue) in process.into_iter().flat_map(|process| &process.consumes) {
                let latest = state
                    .activity
                    .latest_receive(incarnation, dependency, queue);
                let is_stale = latest.is_some_and(|receive| {
                    receive.began <= effect
                        && state.journal.open_calls(|open| open.contains(receive.call))
                });
                if is_stale {
                    polls.insert((dependency.clone(), queue.clone(), effect));
                }
            }
        }
        polls
    }

    /// Adds a reason for each timer that has not completed a tick since the last effect.
    fn add_timers_not_ticked(&self, state: &State, reasons: &mut Vec<Reason>) {
        let last = state.activity.last_effect();
        for (index, background) in self.shared.manifest().background.iter().enumerate() {
            let Some(call) = &background.call else {
                continue;
            };
            let live = state.lifecycles.incarnations();
            let live = live.filter(|one| !state.journal.is_left_suspended(one));
            for incarnation in live.filter(|one| one.role == background.role) {
                let tick = state.activity.latest_tick(index, incarnation);
                // A tick is known to be complete only once the next one has begun.
                let completed = tick.and_then(|tick| tick.previous);
                if completed.is_none_or(|completed| completed < last) {
                    reasons.push(Reason::NotTicked {
                        timer: index,
                        incarnation: incarnation.clone(),
                        call: call.pattern.describe(),
                        observed_before: state.activity.has_ever_ticked(index, &background.role),
                    });
                }
            }
        }
    }

    /// Returns the process in `reason` if it appears to be still starting. That is the case if:
    ///
    /// - A consumer has never polled, and has made no other call either.
    /// - A timer's process has never ticked, and either has made no call at all or has a role in
    ///   which another process has ticked. That other tick shows that the manifest's call is right.
    pub(crate) fn starting_process<'r>(&self, reason: &'r Reason) -> Option<&'r Incarnation> {
        let activity = &self.shared.state().activity;
        match reason {
            Reason::NotPolled {
                consumer,
                observed_before: false,
                ..
            } => activity.is_silent(consumer).then_some(consumer),
            Reason::NotTicked {
                timer,
                incarnation,
                observed_before,
                ..
            } => (activity.latest_tick(*timer, incarnation).is_none()
                && (*observed_before || activity.is_silent(incarnation)))
            .then_some(incarnation),
            _ => None,
        }
    }

    /// Returns whether a process has done nothing except poll for at least `duration`, and has no
    /// open transaction.
    pub(crate) fn is_idle_for(&self, incarnation: &Incarnation, duration: Duration) -> bool {
        Self::has_been_idle(&self.shared.state(), incarnation, duration)
    }

    /// Returns whether a process has made only routine calls, such as heartbeats, for at least
    /// `duration`. Each of its timers must also have completed a tick in that time.
    pub(crate) fn is_routine_for(&self, process: &Incarnation, duration: Duration) -> bool {
        let state = self.shared.state();
        let mut timers = 0..self.shared.manifest().background.len();
        !Self::has_open_work(&state, &Caller::Process(process.clone()))
            && state.work.latest_work(process).is_none_or(|work| {
                work.at.elapsed() >= duration
                    && timers.all(|timer| {
                        let tick = state.activity.latest_tick(timer, process);
                        tick.is_none_or(|tick| tick.previous > Some(work.seq))
                    })
            })
    }

    /// Returns whether any running process may still be working, judging by its calls alone. That
    /// includes a process that has made no call yet, unless it only waits for requests.
    pub(crate) fn has_working_process(&self, idle_after: Duration) -> bool {
        let state = self.shared.state();
        let running: Vec<_> = state
            .lifecycles
            .in_state(Lifecycle::Running)
            .cloned()
            .collect();
        let is_starting = |process: &Incarnation| {
            let declared = self.shared.manifest().processes.get(&process.role);
            state.activity.is_silent(process) && declared.is_some_and(|declared| !declared.listens)
        };
        if running.iter().any(is_starting) {
            return true;
        }
        // `is_routine_for` takes the same lock.
        drop(state);
        running
            .iter()
            .any(|process| !self.is_routine_for(process, idle_after))
    }

    fn has_been_idle(state: &State, incarnation: &Incarnation, duration: Duration) -> bool {
        let caller = Caller::Process(incarnation.clone());
        let last = state.activity.last_call_of(&caller);
        !Self::has_open_work(state, &caller) && last.is_none_or(|last| last.elapsed() >= duration)
    }

    /// Returns whether `caller` has an open transaction or is waiting for a reply. Waiting to
    /// receive messages from a queue does not count.
    fn has_open_work(state: &State, caller: &Caller) -> bool {
        let is_work = |(call, owner): (CallId, &Caller)| {
            owner == caller && !state.activity.is_idle_wait(call)
        };
        let mut held = state
            .interventions
            .held_calls()
            .map(|(call, owner, _)| (call, owner));
        held.any(is_work)
            || state
                .journal
                .open_calls(|open| open.has_transaction(caller) || open.all().any(is_work))
    }

    /// Returns whether a timer has ticked since the last effect. Also requires that the timer's
    /// process has no unfinished call or transaction.
    pub(crate) fn has_ticked(&self, timer: usize, incarnation: &Incarnation) -> bool {
        let state = self.shared.state();
        let caller = Caller::Process(incarnation.clone());
        let tick = state.activity.latest_tick(timer, incarnation);
        let ticked = tick.is_some_and(|tick| {
            tick.began > state.activity.last_effect()
                && !state.journal.open_calls(|open| open.contains(tick.call))
        });
        ticked && !Self::has_open_work(&state, &caller)
    }

    /// Returns whether any process with the given role is held at a stage or suspended.
    pub(crate) fn is_held(&self, role: &RoleName) -> bool {
        let state = self.shared.state();
        let mut stopped = state.lifecycles.in_state(Lifecycle::Suspended);
        state.interventions.holds_role(role) || stopped.any(|owner| owner.role == *role)
    }

    /// Returns whether `role` uses a dependency that is down until a scenario step restores it.
    pub(crate) fn is_blocked_by_outage(&self, role: &RoleName) -> bool {
        let state = self.shared.state();
        let down = state.faults.indefinite_outages(Some(role));
        state.journal.read(|model| {
            model
                .connected()
                .any(|(owner, to)| owner.role == *role && down.contains(&to))
        })
    }

    /// Describes held or suspended processes, and faults that repeat on every hit.
    pub(crate) fn active_interventions(&self) -> Vec<String> {
        let state = self.shared.state();
        let held = state.interventions.held_at_stages();
        let held = held.map(|caller| format!("{caller} is held at a stage"));
        let stopped = state.lifecycles.in_state(Lifecycle::Suspended);
        let stopped = stopped.map(|incarnation| format!("{incarnation} is suspended"));
        let repeating = state.per_hit_faults().filter(|(armed, progress)| {
            armed.is_active() && progress.confirmed > 0 && armed.fault.scope.times == Times::Every
        });
        let repeating = repeating
            .map(|(armed, progress)| format!("{} ({} so far)", armed.fault, progress.confirmed));
        held.chain(stopped).chain(repeating).collect()
    }

    /// Returns the number of the history entry for the latest effect.
    pub(crate) fn last_effect(&self) -> u64 {
        self.shared.state().activity.last_effect()
    }

    /// Returns whether a running process consumes `queue`, which is a name from the manifest.
    pub(crate) fn has_consumer(&self, dependency: &DependencyName, queue: &str) -> bool {
        let state = self.shared.state();
        let mut running = state.lifecycles.in_state(Lifecycle::Running);
        running.any(|incarnation| {
            state.consumers.consumed(&incarnation.role).iter().any(
                |((owner_dependency, name), _)| owner_dependency == dependency && name == queue,
            )
        })
    }

    /// Returns the queues that need a consumer but have none, either declared or observed.
    pub(crate) fn queues_without_consumer(&self) -> Vec<QueueRef> {
        self.shared.state().consumers.without_consumer()
    }

    /// Records an `Ambiguous` event wherever the traffic contradicts the consumers that the
    /// manifest declares. Returns a warning for each setting that the harness had to infer from the
    /// traffic.
    pub(crate) fn check_consumers(&self) -> Vec<String> {
        let state = self.shared.state();
        let (mut inferred, ambiguities) = state.consumers.compare_with_manifest();
        for ambiguity in ambiguities {
            state.journal.record_ambiguous_once(&ambiguity);
        }
        inferred.extend(state.terminal_stages.warnings().cloned());
        inferred
    }
}

/// A timer's process counts as idle once it has made no call for this long.
pub(crate) const TIMER_IDLE_AFTER: Duration = Duration::from_secs(1);
/// A consumer counts as idle once it has done nothing except poll for this long. The limit is high
/// because a worker may process a job in a child process while its main process keeps polling.
pub(crate) const CONSUMER_IDLE_AFTER: Duration = Duration::from_secs(10);
