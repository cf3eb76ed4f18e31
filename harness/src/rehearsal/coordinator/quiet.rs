//! What still goes on, by what the coordinator knows itself.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::quiet::{LONG_REST, REST};
use super::super::unrest::Reason;
use super::state::{Receive, State};
use super::{Coordinator, Lifecycle};
use crate::fault::Times;
use crate::model::{Deliveries, Delivery};

use crate::ids::{Author, CallId, DependencyName, Incarnation, RoleName};
use crate::protocol::Receiving;

impl Coordinator {
    /// What still goes on, by what the coordinator knows itself: the queues' own counts are
    /// for the caller.
    pub(in crate::rehearsal) fn busy(&self, starting: &[String]) -> Vec<Reason> {
        self.busy_while(starting, false)
    }

    /// The same while consumers rest: they need not ask for more.
    pub(in crate::rehearsal) fn busy_at_rest(&self, starting: &[String]) -> Vec<Reason> {
        self.busy_while(starting, true)
    }

    fn busy_while(&self, starting: &[String], rests: bool) -> Vec<Reason> {
        let state = self.state();
        let mut reasons: Vec<Reason> = Vec::new();
        reasons.extend(starting.iter().map(|process| Reason::Starting {
            process: process.clone(),
        }));
        let submitting = state.model.read(|model| model.submitting().clone());
        let submitting = submitting.into_iter();
        reasons.extend(submitting.map(|message| Reason::Submitting { message }));
        let held = state.treated.held.values();
        let held = held.filter(|(author, _)| !state.is_by_left_standing(author));
        reasons.extend(held.map(|(_, what)| Reason::Held { what: what.clone() }));
        let outages = state.faults.passing().into_iter();
        reasons.extend(outages.map(|outage| Reason::Outage { outage }));
        // One that merely waits for its stage keeps nothing from being quiet: if the stage is
        // never passed, the scenario is unproven.
        let pending = state
            .faults_at_hits()
            .filter(|(armed, it)| armed.is_on() && it.at_work > 0);
        reasons.extend(pending.map(|(armed, landings)| Reason::Armed {
            fault: armed.fault.to_string(),
            landed: landings.landed,
        }));
        state.deliveries(|all| {
            let held = all.held();
            let held = held.filter(|delivery| state.living.contains_key(&delivery.owner));
            reasons.extend(held.map(|delivery| Reason::InHand {
                owner: delivery.owner.clone(),
                message: delivery.describe(),
                receipt: delivery.receipt.clone(),
            }));
        });
        if !rests {
            self.unasked(&state, &mut reasons);
        }
        let mut writers: Vec<Author> = state.open_calls(|open| open.writers().cloned().collect());
        writers.retain(|author| !state.is_by_left_standing(author));
        reasons.extend(writers.into_iter().map(|author| Reason::Writing { author }));
        self.unticked(&state, &mut reasons);
        reasons
    }

    /// The deliveries that hide what a reason is about.
    pub(in crate::rehearsal) fn hidden(&self, reason: &Reason) -> Vec<Delivery> {
        let state = self.state();
        match reason {
            Reason::InHand { receipt, .. } => {
                state.deliveries(|all| all.get(receipt).cloned().into_iter().collect())
            }
            Reason::Queue {
                dependency, queue, ..
            } => {
                let at = (dependency.clone(), queue.clone());
                let served = self.0.queues.get(&at).unwrap_or(queue);
                let mut hidden = state.deliveries(Deliveries::touched);
                hidden.retain(|one| one.dependency == *dependency && one.queue == *served);
                hidden
            }
            _ => Vec::new(),
        }
    }

    /// Consumers that did not ask for more since their last effect.
    fn unasked(&self, state: &State, reasons: &mut Vec<Reason>) {
        let living = state.living.keys();
        for incarnation in living.filter(|one| !state.is_left_standing(one)) {
            let consumes = self.consumed(state, &incarnation.role);
            let own = Author::Process(incarnation.clone());
            let effect = state.activity.effects.of(&own);
            for ((dependency, queue), said) in &consumes {
                let latest = self.latest_receive(state, incarnation, dependency, queue);
                // Who waits for a notice does not look again by itself.
                if self.is_table(dependency) && Self::rests(state, incarnation, REST) {
                    continue;
                }
                // A broker pushes to whoever has subscribed once.
                let is_pushed =
                    self.0.manifest.protocol_of(dependency).receiving() == Some(Receiving::Pushed);
                if is_pushed && latest.is_some() {
                    continue;
                }
                // What nobody says need not be asked again and again.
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

    /// Whether the queues of a dependency are tables.
    fn is_table(&self, dependency: &DependencyName) -> bool {
        let known = self.0.manifest.dependencies.get(dependency);
        known.is_some_and(|known| known.protocol.receiving() == Some(Receiving::Claimed))
    }

    /// Queues on which a receive waits that began before the last effect of its consumer,
    /// with where that stands: only the end of its time makes that consumer ask anew.
    pub(in crate::rehearsal) fn stale_polls(&self) -> BTreeSet<(DependencyName, String, u64)> {
        let state = self.state();
        let mut polls = BTreeSet::new();
        for incarnation in state.living.keys() {
            let process = self.0.manifest.processes.get(&incarnation.role);
            let effect = state
                .activity
                .effects
                .of(&Author::Process(incarnation.clone()));
            for (dependency, queue) in process.into_iter().flat_map(|process| &process.consumes) {
                let latest = self.latest_receive(&state, incarnation, dependency, queue);
                let waits = latest.is_some_and(|receive| {
                    receive.began <= effect && state.open_calls(|open| open.contains(receive.call))
                });
                if waits {
                    polls.insert((dependency.clone(), queue.clone(), effect));
                }
            }
        }
        polls
    }

    /// A consumer's latest receive at a queue of the manifest.
    fn latest_receive(
        &self,
        state: &State,
        by: &Incarnation,
        dependency: &DependencyName,
        queue: &str,
    ) -> Option<Receive> {
        let at = (dependency.clone(), queue.to_owned());
        let served = self.0.queues.get(&at).cloned().unwrap_or(at.1);
        state
            .activity
            .receives
            .get(&(by.clone(), at.0, served))
            .copied()
    }

    /// Timers that did not tick once since the last effect of anybody.
    fn unticked(&self, state: &State, reasons: &mut Vec<Reason>) {
        let last = state.activity.effects.last();
        for (index, background) in self.0.manifest.background.iter().enumerate() {
            let Some(call) = &background.tick else {
                continue;
            };
            let living = state.living.keys();
            let living = living.filter(|one| !state.is_left_standing(one));
            for incarnation in living.filter(|one| one.role == background.role) {
                let tick = state.activity.ticks.get(&(index, incarnation.clone()));
                let over = tick.and_then(|tick| tick.over);
                if over.is_none_or(|over| over < last) {
                    reasons.push(Reason::NotTicked {
                        timer: index,
                        incarnation: incarnation.clone(),
                        call: call.pattern.describe(),
                        ever: state
                            .activity
                            .ticks
                            .keys()
                            .any(|(timer, of)| *timer == index && of.role == background.role),
                    });
                }
            }
        }
    }

    /// Whether a process has come to rest: it has no call and no transaction open but a
    /// receive that waits, and it has done nothing but receive for so long.
    pub(in crate::rehearsal) fn is_at_rest(
        &self,
        incarnation: &Incarnation,
        so_long: Duration,
    ) -> bool {
        Self::rests(&self.state(), incarnation, so_long)
    }

    fn rests(state: &State, incarnation: &Incarnation, so_long: Duration) -> bool {
        let author = Author::Process(incarnation.clone());
        let last = state.activity.last_calls.get(&author);
        !Self::works(state, &author) && last.is_none_or(|last| last.elapsed() >= so_long)
    }

    /// Whether an author has a transaction open, or a call that is no receive.
    fn works(state: &State, author: &Author) -> bool {
        let receives = |call| {
            state
                .activity
                .receives
                .values()
                .any(|receive| receive.call == call)
        };
        let is_work = |(call, by): (CallId, &Author)| by == author && !receives(call);
        let mut held = state.treated.held.iter().map(|(call, (by, _))| (*call, by));
        held.any(is_work)
            || state.open_calls(|open| open.has_transaction(author) || open.all().any(is_work))
    }

    /// Whether a timer has looked since the last effect of anybody, was answered, and does
    /// nothing now: it found nothing, if nothing waits for it.
    pub(in crate::rehearsal) fn has_looked(&self, timer: usize, incarnation: &Incarnation) -> bool {
        let state = self.state();
        let author = Author::Process(incarnation.clone());
        let tick = state.activity.ticks.get(&(timer, incarnation.clone()));
        let looked = tick.is_some_and(|tick| {
            tick.began > state.activity.effects.last()
                && !state.open_calls(|open| open.contains(tick.call))
        });
        looked && !Self::works(&state, &author)
    }

    /// Whether a process of a role is held at a stage, or stopped.
    pub(in crate::rehearsal) fn is_held(&self, role: &RoleName) -> bool {
        let state = self.state();
        let mut holds = state.treated.holds.values();
        let mut living = state.living.iter();
        holds.any(|author| author.incarnation().is_some_and(|by| by.role == *role))
            || living.any(|(by, life)| by.role == *role && *life == Lifecycle::Stopped)
    }

    /// Whether the scenario keeps a role from its work for good: something that it talks
    /// to is ill until a step says otherwise.
    pub(in crate::rehearsal) fn is_kept_from_work(&self, role: &RoleName) -> bool {
        let state = self.state();
        let ill = state.faults.ill_for_good(Some(role));
        state.model.read(|model| {
            model
                .connected()
                .any(|(by, to)| by.role == *role && ill.contains(&to))
        })
    }

    /// Holds and stops that the scenario ordered and that are not over, and faults that
    /// land again and again.
    pub(in crate::rehearsal) fn standing(&self) -> Vec<String> {
        let state = self.state();
        let held = state.treated.holds.values();
        let held = held.map(|author| format!("{author} is held at a stage"));
        let stopped = state
            .living
            .iter()
            .filter(|(_, life)| **life == Lifecycle::Stopped);
        let stopped = stopped.map(|(incarnation, _)| format!("{incarnation} is stopped"));
        let again = state.faults_at_hits().filter(|(armed, landings)| {
            armed.is_on() && landings.landed > 0 && armed.fault.scope.times == Times::Every
        });
        let again = again.map(|(armed, it)| format!("{}, {} so far", armed.fault, it.landed));
        held.chain(stopped).chain(again).collect()
    }

    /// Where the last effect of anybody stands.
    pub(in crate::rehearsal) fn last_effect(&self) -> u64 {
        self.state().activity.effects.last()
    }

    /// Whether anybody alive consumes this queue of the manifest.
    pub(in crate::rehearsal) fn has_consumer(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> bool {
        let state = self.state();
        state.living.iter().any(|(incarnation, life)| {
            *life == Lifecycle::Running
                && self
                    .consumed(&state, &incarnation.role)
                    .iter()
                    .any(|((of, name), _)| of == dependency && name == queue)
        })
    }
}
