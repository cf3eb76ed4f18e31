//! Finds the work that keeps the system from being idle, based on the observed calls.
//!
//! Queue lengths and backlogs are not included. The caller queries those.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::model::{Deliveries, Delivery};
use rehearsal_core::ids::{Author, CallId, DependencyName, Incarnation, RoleName};
use rehearsal_manifest::protocol::Receiving;

use super::shared::{Shared, State};
use crate::fault::Times;
use crate::rehearsal::tracking::consumers::QueueOf;
use crate::rehearsal::tracking::lifecycles::Lifecycle;
use crate::rehearsal::unrest::Reason;

/// Reports the work that is still in progress.
pub(crate) struct Quiescence {
    shared: Arc<Shared>,
}

impl Quiescence {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the reasons why the system is not idle.
    pub(crate) fn busy(&self, starting: &[String]) -> Vec<Reason> {
        self.busy_while(starting, false)
    }

    /// Like [`Self::busy`], but does not require consumers to poll, because they are paused.
    pub(crate) fn busy_at_rest(&self, starting: &[String]) -> Vec<Reason> {
        self.busy_while(starting, true)
    }

    fn busy_while(&self, starting: &[String], rests: bool) -> Vec<Reason> {
        let state = self.shared.state();
        let mut reasons: Vec<Reason> = Vec::new();
        reasons.extend(starting.iter().map(|process| Reason::Starting {
            process: process.clone(),
        }));
        let submitting = state.journal.read(|model| model.submitting().clone());
        let submitting = submitting.into_iter();
        reasons.extend(submitting.map(|message| Reason::Submitting { message }));
        let held = state.interventions.held_calls();
        let held = held.filter(|(_, author, _)| !state.journal.is_by_left_standing(author));
        reasons.extend(held.map(|(_, _, what)| Reason::Held {
            what: what.to_owned(),
        }));
        let outages = state.faults.passing().into_iter();
        reasons.extend(outages.map(|outage| Reason::Outage { outage }));
        // A fault that is still waiting for its stage is not pending work. If the stage is never
        // reached, the scenario is inconclusive.
        let pending = state
            .faults_at_hits()
            .filter(|(armed, it)| armed.is_on() && it.at_work > 0);
        reasons.extend(pending.map(|(armed, landings)| Reason::Armed {
            fault: armed.fault.to_string(),
            landed: landings.landed,
        }));
        state.journal.deliveries(|all| {
            let held = all.held();
            let held = held.filter(|delivery| state.lifecycles.contains(&delivery.owner));
            reasons.extend(held.map(|delivery| Reason::InHand {
                owner: delivery.owner.clone(),
                message: delivery.describe(),
                receipt: delivery.receipt.clone(),
            }));
        });
        if !rests {
            self.unasked(&state, &mut reasons);
        }
        let mut writers: Vec<Author> = state
            .journal
            .open_calls(|open| open.writers().cloned().collect());
        writers.retain(|author| !state.journal.is_by_left_standing(author));
        reasons.extend(writers.into_iter().map(|author| Reason::Writing { author }));
        self.unticked(&state, &mut reasons);
        reasons
    }

    /// Returns the invisible deliveries that a reason refers to.
    pub(crate) fn hidden(&self, reason: &Reason) -> Vec<Delivery> {
        let state = self.shared.state();
        match reason {
            Reason::InHand { receipt, .. } => state
                .journal
                .deliveries(|all| all.get(receipt).cloned().into_iter().collect()),
            Reason::Queue {
                dependency, queue, ..
            } => {
                let at = (dependency.clone(), queue.clone());
                let served = self.shared.queues().get(&at).unwrap_or(queue);
                let mut hidden = state.journal.deliveries(Deliveries::touched);
                hidden.retain(|one| one.dependency == *dependency && one.queue == *served);
                hidden
            }
            _ => Vec::new(),
        }
    }

    /// Adds the consumers that have not polled since their last effect.
    fn unasked(&self, state: &State, reasons: &mut Vec<Reason>) {
        let living = state.lifecycles.incarnations();
        for incarnation in living.filter(|one| !state.journal.is_left_standing(one)) {
            let consumes = state.consumers.consumed(&incarnation.role);
            let own = Author::Process(incarnation.clone());
            let effect = state.activity.last_effect_of(&own);
            for ((dependency, queue), said) in &consumes {
                let latest = state
                    .activity
                    .latest_receive(incarnation, dependency, queue);
                // A consumer that waits for a wake-up signal does not poll again on its own.
                if self.is_table(dependency) && Self::rests(state, incarnation, REST) {
                    continue;
                }
                // A broker keeps pushing to a consumer that has subscribed once.
                let is_pushed = self.shared.manifest().protocol_of(dependency).receiving()
                    == Some(Receiving::Pushed);
                if is_pushed && latest.is_some() {
                    continue;
                }
                // An undeclared consumer is not required to poll repeatedly.
                if !said && Self::rests(state, incarnation, LONG_REST) {
                    continue;
                }
                if latest.is_none_or(|receive| !receive.empty_handed || receive.began <= effect) {
                    reasons.push(Reason::NotAsked {
                        consumer: incarnation.clone(),
                        queue: (consumes.len() > 1).then(|| queue.clone()),
                        effect,
                        ever: latest.is_some(),
                    });
                }
            }
        }
    }

    /// Returns whether the queues of a dependency are database tables.
    fn is_table(&self, dependency: &DependencyName) -> bool {
        let known = self.shared.manifest().dependencies.get(dependency);
        known.is_some_and(|known| known.protocol.receiving() == Some(Receiving::Claimed))
    }

    /// Returns each queue with a long poll that began before its consumer's last effect, along with
    /// that effect's sequence number. The consumer does not poll again until that poll times out.
    pub(crate) fn stale_polls(&self) -> BTreeSet<(DependencyName, String, u64)> {
        let state = self.shared.state();
        let mut polls = BTreeSet::new();
        for incarnation in state.lifecycles.incarnations() {
            let process = self.shared.manifest().processes.get(&incarnation.role);
            let effect = state
                .activity
                .last_effect_of(&Author::Process(incarnation.clone()));
            for (dependency, queue) in process.into_iter().flat_map(|process| &process.consumes) {
                let latest = state
                    .activity
                    .latest_receive(incarnation, dependency, queue);
                let waits = latest.is_some_and(|receive| {
                    receive.began <= effect
                        && state.journal.open_calls(|open| open.contains(receive.call))
                });
                if waits {
                    polls.insert((dependency.clone(), queue.clone(), effect));
                }
            }
        }
        polls
    }

    /// Adds the timers that have not completed a tick since the last effect.
    fn unticked(&self, state: &State, reasons: &mut Vec<Reason>) {
        let last = state.activity.last_effect();
        for (index, background) in self.shared.manifest().background.iter().enumerate() {
            let Some(call) = &background.tick else {
                continue;
            };
            let living = state.lifecycles.incarnations();
            let living = living.filter(|one| !state.journal.is_left_standing(one));
            for incarnation in living.filter(|one| one.role == background.role) {
                let tick = state.activity.latest_tick(index, incarnation);
                let over = tick.and_then(|tick| tick.over);
                if over.is_none_or(|over| over < last) {
                    reasons.push(Reason::NotTicked {
                        timer: index,
                        incarnation: incarnation.clone(),
                        call: call.pattern.describe(),
                        ever: state.activity.has_ever_ticked(index, &background.role),
                    });
                }
            }
        }
    }

    /// Returns whether a process has no open transaction and has done nothing but poll for
    /// `duration`.
    pub(crate) fn is_at_rest(&self, incarnation: &Incarnation, so_long: Duration) -> bool {
        Self::rests(&self.shared.state(), incarnation, so_long)
    }

    fn rests(state: &State, incarnation: &Incarnation, so_long: Duration) -> bool {
        let author = Author::Process(incarnation.clone());
        let last = state.activity.last_call_of(&author);
        !Self::works(state, &author) && last.is_none_or(|last| last.elapsed() >= so_long)
    }

    /// Returns whether a caller has an open transaction, or an open call other than a receive.
    fn works(state: &State, author: &Author) -> bool {
        let is_work =
            |(call, by): (CallId, &Author)| by == author && !state.activity.is_latest_receive(call);
        let mut held = state
            .interventions
            .held_calls()
            .map(|(call, by, _)| (call, by));
        held.any(is_work)
            || state
                .journal
                .open_calls(|open| open.has_transaction(author) || open.all().any(is_work))
    }

    /// Returns whether a timer has completed a tick call since the last effect and has no open
    /// work.
    pub(crate) fn has_looked(&self, timer: usize, incarnation: &Incarnation) -> bool {
        let state = self.shared.state();
        let author = Author::Process(incarnation.clone());
        let tick = state.activity.latest_tick(timer, incarnation);
        let looked = tick.is_some_and(|tick| {
            tick.began > state.activity.last_effect()
                && !state.journal.open_calls(|open| open.contains(tick.call))
        });
        looked && !Self::works(&state, &author)
    }

    /// Returns whether a process of a role is held at a stage or suspended.
    pub(crate) fn is_held(&self, role: &RoleName) -> bool {
        let state = self.shared.state();
        let mut stopped = state.lifecycles.in_state(Lifecycle::Stopped);
        state.interventions.holds_role(role) || stopped.any(|by| by.role == *role)
    }

    /// Returns whether a role is connected to a dependency with an outage that only a step can end.
    pub(crate) fn is_kept_from_work(&self, role: &RoleName) -> bool {
        let state = self.shared.state();
        let ill = state.faults.ill_for_good(Some(role));
        state.journal.read(|model| {
            model
                .connected()
                .any(|(by, to)| by.role == *role && ill.contains(&to))
        })
    }

    /// Describes the active holds, suspensions and repeating faults.
    pub(crate) fn standing(&self) -> Vec<String> {
        let state = self.shared.state();
        let held = state.interventions.held_at_stages();
        let held = held.map(|author| format!("{author} is held at a stage"));
        let stopped = state.lifecycles.in_state(Lifecycle::Stopped);
        let stopped = stopped.map(|incarnation| format!("{incarnation} is suspended"));
        let again = state.faults_at_hits().filter(|(armed, landings)| {
            armed.is_on() && landings.landed > 0 && armed.fault.scope.times == Times::Every
        });
        let again = again.map(|(armed, it)| format!("{} ({} so far)", armed.fault, it.landed));
        held.chain(stopped).chain(again).collect()
    }

    /// Returns the sequence number of the latest effect.
    pub(crate) fn last_effect(&self) -> u64 {
        self.shared.state().activity.last_effect()
    }

    /// Returns whether a running process consumes this queue of the manifest.
    pub(crate) fn has_consumer(&self, dependency: &DependencyName, queue: &str) -> bool {
        let state = self.shared.state();
        let mut running = state.lifecycles.in_state(Lifecycle::Running);
        running.any(|incarnation| {
            state
                .consumers
                .consumed(&incarnation.role)
                .iter()
                .any(|((of, name), _)| of == dependency && name == queue)
        })
    }

    /// Returns the queues that need a consumer and have neither a declared nor an observed one.
    pub(crate) fn without_consumer(&self) -> Vec<QueueOf> {
        self.shared.state().consumers.without_consumer()
    }

    /// Records an ambiguous observation wherever the traffic contradicts the manifest. Returns
    /// warnings about the facts that were inferred because the manifest omits them.
    pub(crate) fn note_consumers(&self) -> Vec<String> {
        let state = self.shared.state();
        let (mut inferred, doubts) = state.consumers.compare_with_manifest();
        for doubt in doubts {
            state.journal.doubt_once(&doubt);
        }
        inferred.extend(state.ends.uncertain().cloned());
        inferred
    }
}

/// A timer counts as idle after making no call for this long.
pub(crate) const REST: Duration = Duration::from_secs(1);
/// A consumer counts as idle after doing nothing but poll for this long. The limit is generous
/// because a worker may compute in a child process while its main process keeps polling.
pub(crate) const LONG_REST: Duration = Duration::from_secs(10);
