//! The state in which one kind and number of messages must end.
//!
//! Two control runs give a first answer. Further controls are costly, so each is asked for only when
//! a test needs it. Its result then applies to all tests.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Manifest;

use crate::compare::{
    Comparison, Difference, DifferenceKind, Direction, Expectation, Expected, Filter, State,
};
use crate::model::error::JudgeError;
use crate::model::health::{Overrun, Symptoms};
use crate::model::point::Load;
use crate::model::routine::Routine;
use crate::recording::control::{
    Control, ControlId, FaultFree, FurtherControls, Purpose, Serial, Unavailable, Variant,
};
use crate::timing::finish::Pace;
use crate::timing::horizon::{Age, Drift};

/// With more messages than this, only some of their orders are run.
const MAX_PERMUTED: u32 = 3;
/// The number of orders of [`MAX_PERMUTED`] messages. Each order costs a deployment, so a larger
/// workload gets no more than that.
const MAX_ORDERS: usize = 6;

/// The things that all workloads are derived from.
#[derive(Clone)]
pub(super) struct Inputs {
    pub(super) manifest: Arc<Manifest>,
    pub(super) routine: Arc<Routine>,
    /// See the same field of [`FirstControls`](crate::recording::control::FirstControls).
    pub(super) timer_calls: Arc<BTreeSet<NormalizedCall>>,
    /// The number of explorations in the recording that are newer than that of the runs.
    pub(super) age: usize,
    pub(super) further: FurtherControls,
}

/// A value that is derived from further controls, once they have run.
pub(super) struct Derived<T>(OnceLock<Result<T, JudgeError>>);

impl<T> Default for Derived<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T> Derived<T> {
    fn get(&self) -> Option<&T> {
        self.0.get()?.as_ref().ok()
    }

    /// Calls `derive`, unless an earlier call has had all the controls that it needs.
    pub(super) fn get_or_derive(
        &self,
        derive: impl FnOnce() -> Result<T, Unavailable>,
    ) -> Result<&T, Unavailable> {
        let result = if let Some(result) = self.0.get() {
            result
        } else {
            let result = derive().map(Ok).or_else(Unavailable::into_failure)?;
            self.0.get_or_init(|| result)
        };
        result.as_ref().map_err(|error| error.clone().into())
    }
}

/// The fault-free behavior for one kind and number of messages.
pub struct Workload {
    pub load: Load,
    /// The orders in which the messages can be processed, starting with the natural one.
    orders: Vec<Vec<u32>>,
    pub runs: Vec<FaultFree>,
    pub pace: Pace,
    /// The state according to the runs before the first test.
    pub(super) expected: Expected,
    /// A sample has its own, because a filter knows the rows from before the work.
    filter: Arc<Filter>,
    inputs: Inputs,
    /// The states that are correct according to further control runs.
    refined: Derived<Vec<Expected>>,
    with_follow_up: Derived<Box<Self>>,
    /// The state after the message has been submitted twice.
    twice: Derived<Expected>,
    /// The state after the next scheduled run of a periodic job.
    next_run: Derived<Expected>,
    /// In a race: the state if the jobs run only after both requests.
    queued_jobs: Derived<Expected>,
    /// For each [`Age`], what changes in that time even without a fault.
    drift: [Derived<Drift>; 2],
    /// Whether the last message is a follow-up message.
    has_follow_up: bool,
    /// With a [victim](Load::victim): the state after only the other messages.
    possible: Option<Expected>,
    /// For a [backlog](Self::with_backlog): the values that depend on the order of its messages.
    order_effects: Option<Derived<Drift>>,
    /// What the job has shown beside a second instance, if its lease needed that run.
    beside_rival: Option<Symptoms>,
}

impl Workload {
    pub(super) fn new(
        inputs: &Inputs,
        filter: &Arc<Filter>,
        load: Load,
        runs: Vec<FaultFree>,
    ) -> Result<Self, JudgeError> {
        Ok(Self {
            orders: orders(load.messages),
            load,
            pace: Pace {
                observe: inputs.manifest.limits.observe,
                longest_pause: runs[0].longest_pause(&inputs.manifest, &inputs.routine),
            },
            expected: expected(filter, &runs.iter().collect::<Vec<_>>())?,
            runs,
            filter: Arc::clone(filter),
            inputs: inputs.clone(),
            refined: Derived::default(),
            with_follow_up: Derived::default(),
            twice: Derived::default(),
            next_run: Derived::default(),
            queued_jobs: Derived::default(),
            drift: Default::default(),
            has_follow_up: false,
            possible: None,
            order_effects: None,
            beside_rival: None,
        })
    }

    /// Returns the workload in which the messages of `load` wait at once. A victim comes last in its control
    /// runs, so that they also show the state without it.
    pub(super) fn with_backlog(&self, load: &Load) -> Result<Self, Unavailable> {
        let others = (1..=load.messages).filter(|number| Some(*number) != load.victim);
        let order: Vec<u32> = others.chain(load.victim).collect();
        let runs = Variant::pair(Purpose::First).map(|variant| Serial {
            load: load.clone(),
            // This is the follow-up message.
            extra: u32::from(load.victim.is_none()),
            ..self.serial(&order, variant)
        });
        let id = ControlId {
            load: load.clone(),
            has_follow_up: false,
            order: order.clone(),
            purpose: Purpose::First,
        };
        let runs = self.inputs.further.get(Control {
            id,
            runs: runs.into(),
        })?;
        let earlier: Option<Vec<&State>> = runs.iter().map(|run| run.earlier.as_ref()).collect();
        let possible =
            earlier.map(|states| Expected::new(&self.filter, &states, Some(&runs[0].state)));
        Ok(Self {
            orders: vec![order],
            possible: possible.transpose().map_err(JudgeError::Unstable)?,
            order_effects: Some(Derived::default()),
            pace: self.pace,
            ..Self::new(&self.inputs, &self.filter, load.clone(), runs)?
        })
    }

    /// Returns the work in `state` that the messages other than the victim still owe. A value that fits the state
    /// after all messages is not among it, because the victim may have got that far.
    pub(crate) fn owed(&self, state: &State) -> Vec<Difference> {
        let Some(possible) = &self.possible else {
            return Vec::new();
        };
        let of_all = self.compare(state).differences;
        let mut owed = possible.compare(state).differences;
        self.excuse_order(&mut owed);
        owed.retain_mut(|difference| {
            let versions = of_all.iter().filter(|other| {
                other.address == difference.address && other.record == difference.record
            });
            let paths: Vec<&String> = versions
                .flat_map(|other| &other.changes)
                .map(|change| &change.path)
                .collect();
            // Only the error path sets a value that the fault-free runs lack, or leave at zero.
            difference.changes.retain(|change| {
                paths.contains(&&change.path)
                    && change.direction != Direction::TooMuch
                    && change.expected != Expectation::Absent
            });
            difference.kind == DifferenceKind::Missing || !difference.changes.is_empty()
        });
        owed
    }

    fn excuse_order(&self, differences: &mut Vec<Difference>) {
        if let Some(effects) = self.order_effects.as_ref().and_then(Derived::get) {
            effects.excuse_order(differences);
        }
    }

    /// Learns which values change if the messages come in the opposite order.
    fn learn_order_effects(&self, effects: &Derived<Drift>) -> Result<(), Unavailable> {
        let derive = || {
            let reversed: Vec<u32> = self.orders[0].iter().rev().copied().collect();
            let [_, variant] = Variant::pair(Purpose::Refining);
            let other = match self.inputs.further.get(self.control(&[variant], &reversed)) {
                // The system accepts only one order, so the differences are reported.
                Err(Unavailable::Failed(error)) if !error.is_harness_error() => Vec::new(),
                runs => runs?,
            };
            let other = other.iter().map(|run| self.expected.compare(&run.state));
            Ok(Drift::new(&Comparison::default(), other))
        };
        effects.get_or_derive(derive).map(drop)
    }

    /// See [`Filter::outline`].
    pub fn outline(&self, state: &State) -> Vec<String> {
        self.filter.outline(state)
    }

    pub(super) fn manifest(&self) -> &Manifest {
        &self.inputs.manifest
    }

    /// Returns the routine of the exploration in which this workload has run.
    pub(crate) fn routine(&self) -> &Routine {
        &self.inputs.routine
    }

    pub(super) fn is_timer_call(&self, call: &NormalizedCall) -> bool {
        self.inputs.timer_calls.contains(call)
    }

    /// See [`Inputs::age`].
    pub(super) fn age(&self) -> usize {
        self.inputs.age
    }

    /// Returns the workload of a race, which has the filter and the routine of this one.
    pub(super) fn for_race(
        &self,
        load: &Load,
        pace: Pace,
        runs: Vec<FaultFree>,
    ) -> Result<Self, JudgeError> {
        Ok(Self {
            pace,
            ..Self::new(&self.inputs, &self.filter, load.clone(), runs)?
        })
    }

    /// Returns whether the work may write files between its calls.
    pub(crate) fn writes_files(&self) -> bool {
        // A lock is gone by the end. A temporary file with a random name cannot affect a second attempt.
        let mut written = self.runs[0]
            .state
            .written
            .intersection(&self.runs[1].state.written);
        self.has_files(&self.runs[0].state)
            || written.any(|address| self.filter.compares_file(address))
    }

    /// See [`Filter::has_files`].
    pub fn has_files(&self, state: &State) -> bool {
        self.filter.has_files(state)
    }

    /// Returns this workload with a follow-up message.
    pub fn with_follow_up(&self) -> Result<&Self, Unavailable> {
        let derive = || {
            let load = Load {
                messages: self.load.messages + 1,
                ..self.load.clone()
            };
            let orders = self.orders.iter();
            let orders = orders.map(|order| [order, &[load.messages][..]].concat());
            let orders: Vec<Vec<u32>> = orders.collect();
            let known: Option<Vec<FaultFree>> =
                self.runs.iter().map(FaultFree::with_next_message).collect();
            let runs = if let Some(runs) = known {
                runs
            } else {
                let mut control = self.pair(Purpose::First, &orders[0]);
                control.runs[0].extra = 1;
                self.inputs.further.get(control)?
            };
            Ok(Box::new(Self {
                orders,
                has_follow_up: true,
                order_effects: self.order_effects.as_ref().map(|_| Derived::default()),
                ..Self::new(&self.inputs, &self.filter, load, runs)?
            }))
        };
        self.with_follow_up.get_or_derive(derive).map(Box::as_ref)
    }

    /// Returns the state after two whole submissions of the only message. If its controls do not pass,
    /// the system does not allow such a repeat.
    pub(crate) fn submitted_twice(&self) -> Result<&Expected, Unavailable> {
        self.twice.get_or_derive(|| {
            let mut control = self.pair(Purpose::SubmittedTwice, &[1, 1]);
            for run in &mut control.runs {
                // A client repeats its request at once, and not after the next periodic run.
                run.defers_late_work = true;
            }
            self.expected_of(control)
        })
    }

    /// Returns the state after the only message has been submitted again, `interval` later, or after a message of
    /// the kind `sweeper`. A workload always has the same interval and the same sweeper.
    pub(crate) fn after_next_run(
        &self,
        sweeper: Option<&String>,
        interval: Duration,
    ) -> Result<&Expected, Unavailable> {
        let derive = || {
            let second = 1 + u32::from(sweeper.is_some());
            let mut control = self.pair(Purpose::NextRun(interval), &[1, second]);
            for run in &mut control.runs {
                run.load.against = sweeper.cloned();
            }
            self.expected_of(control)
        };
        self.next_run.get_or_derive(derive)
    }

    /// Returns the state of a race whose two requests are both answered before any job runs.
    pub(crate) fn with_queued_jobs(&self) -> Result<&Expected, Unavailable> {
        let derive = || self.expected_of(self.pair(Purpose::QueuedJobs, &self.orders[0]));
        self.queued_jobs.get_or_derive(derive)
    }

    /// Returns what time alone changes, as far as [`Self::learn_drift`] has found out.
    pub(crate) fn drift(&self, age: Age) -> Option<&Drift> {
        self.drift[age as usize].get()
    }

    /// Learns what changes in a fault-free run that gets as old as `age`.
    pub(crate) fn learn_drift(&self, age: Age) -> Result<(), Unavailable> {
        let derive = || {
            let [variant, _] = Variant::pair(Purpose::Aged(age));
            let mut control = self.control(&[variant], &self.orders[0]);
            control.runs[0].age = Some((age, self.pace));
            let run = self.inputs.further.get(control)?.remove(0);
            let aged = run.aged.iter().map(|state| self.compare(state));
            Ok(Drift::new(&self.compare(&run.state), aged))
        };
        self.drift[age as usize].get_or_derive(derive).map(drop)
    }

    /// Returns the states that are known to be correct.
    pub(crate) fn expected(&self) -> &[Expected] {
        let refined = self.refined.get().map(Vec::as_slice);
        refined.unwrap_or(std::slice::from_ref(&self.expected))
    }

    /// Compares `state` with the closest correct state.
    pub(crate) fn compare(&self, state: &State) -> Comparison {
        let comparisons = self
            .expected()
            .iter()
            .map(|expected| expected.compare(state));
        let closest = comparisons.min_by_key(|comparison| comparison.differences.len());
        let mut closest = closest.expect("there is an expected state");
        self.excuse_order(&mut closest.differences);
        closest
    }

    /// Returns whether further control runs could explain the differences in `comparison`. Two runs
    /// can agree on a varying value by chance, and they cover only one order of the messages.
    pub(crate) fn could_explain(&self, comparison: &Comparison) -> bool {
        let has = |kind| {
            comparison
                .differences
                .iter()
                .any(|difference| difference.kind == kind)
        };
        let is_certain = self.orders.len() == 1 && comparison.is_plainly_wrong();
        let order_effects = self.order_effects.as_ref();
        let is_refined =
            self.refined.get().is_some() || order_effects.and_then(Derived::get).is_some();
        if comparison.differences.is_empty() || comparison.is_untouched || is_refined || is_certain
        {
            return false;
        }
        // A record with a varying value can appear as one that is missing and one that is unexpected.
        let is_replaced = has(DifferenceKind::Missing) && has(DifferenceKind::Unexpected);
        self.load.messages > 1 && order_effects.is_none()
            || has(DifferenceKind::Changed)
            || is_replaced
    }

    /// Replaces the expected state with all states that further controls show to be correct.
    pub(crate) fn refine(&self) -> Result<(), Unavailable> {
        if let Some(effects) = &self.order_effects {
            return self.learn_order_effects(effects);
        }
        let derive = || match self.correct_states() {
            // The system is not even reliable without faults, so the differences are reported.
            Err(Unavailable::Failed(error)) if !error.is_harness_error() => {
                Ok(vec![self.expected.clone()])
            }
            states => states,
        };
        self.refined.get_or_derive(derive).map(drop)
    }

    pub fn has_late_work(&self) -> bool {
        !self.runs[0].late.is_empty()
    }

    /// Describes a fault-free run that submits the messages in `order`.
    pub fn serial(&self, order: &[u32], variant: Variant) -> Serial {
        let is_refining = matches!(variant.purpose, Purpose::Refining | Purpose::OtherOrder);
        Serial {
            order: order.to_vec(),
            // The first of the further runs shows which values belong to a process.
            extra: u32::from(is_refining && !variant.is_second && !self.load.is_race),
            late: self.runs[0].late.clone(),
            ..Serial::new(&self.load, variant, self.pace.control_observe())
        }
    }

    /// Describes a control with one run for each of `variants`, which have the same purpose.
    fn control(&self, variants: &[Variant], order: &[u32]) -> Control {
        Control {
            id: ControlId {
                load: self.load.clone(),
                has_follow_up: self.has_follow_up,
                order: order.to_vec(),
                purpose: variants[0].purpose,
            },
            runs: variants
                .iter()
                .map(|variant| self.serial(order, *variant))
                .collect(),
        }
    }

    fn pair(&self, purpose: Purpose, order: &[u32]) -> Control {
        self.control(&Variant::pair(purpose), order)
    }

    fn expected_of(&self, control: Control) -> Result<Expected, Unavailable> {
        let runs = self.inputs.further.get(control)?;
        Ok(expected(&self.filter, &runs.iter().collect::<Vec<_>>())?)
    }

    /// Runs a slow job beside a second instance, if only that can show when its lease ends.
    pub(super) fn measure_lease(&mut self) -> Result<(), Unavailable> {
        let mut processes = self.inputs.manifest.processes.values();
        let forbids_rival =
            processes.any(|process| process.is_singleton && !process.consumes.is_empty());
        if forbids_rival || !self.has_unknown_lease() {
            return Ok(());
        }
        let [variant, _] = Variant::pair(Purpose::Rival);
        match self
            .inputs
            .further
            .get(self.control(&[variant], &self.orders[0]))
        {
            Err(Unavailable::Failed(error)) if !error.is_harness_error() => {}
            runs => self.beside_rival = Some(runs?.remove(0).symptoms),
        }
        Ok(())
    }

    /// Returns whether the job runs for seconds, and no run has shown whether its lease lasts that long.
    pub(super) fn has_unknown_lease(&self) -> bool {
        self.beside_rival.is_none() && self.runs.iter().all(|run| run.symptoms.has_unknown_lease)
    }

    pub(super) fn overrun_beside_rival(&self) -> Option<&Overrun> {
        self.beside_rival.as_ref()?.overrun.as_ref()
    }

    /// Derives the expected state from as many more runs as it takes to remove any doubt.
    pub(super) fn sample_more(&mut self) -> Result<(), Unavailable> {
        let mut more = Vec::new();
        for is_last in [false, true] {
            if self.expected.is_in_doubt() {
                let control = self.pair(Purpose::Resampled { is_last }, &self.orders[0]);
                more.extend(self.inputs.further.get(control)?);
                let runs: Vec<&FaultFree> = self.runs.iter().chain(&more).collect();
                self.expected = expected(&self.filter, &runs)?;
            }
        }
        Ok(())
    }

    /// Returns all states that are correct. The first is that of the natural order, derived from
    /// two more runs. The others come from other orders of the messages, from a race whose late
    /// work is not deferred, and from a new instance that processes the follow-up message.
    fn correct_states(&self) -> Result<Vec<Expected>, Unavailable> {
        let further = &self.inputs.further;
        let more = further.get(self.pair(Purpose::Refining, &self.orders[0]))?;
        // The new runs come first, because `expected` takes the state after the extra message from
        // the first run.
        let runs: Vec<&FaultFree> = more.iter().chain(&self.runs).collect();
        let mut all = vec![expected(&self.filter, &runs)?];
        let [once, _] = Variant::pair(Purpose::OtherOrder);
        let [_, again] = Variant::pair(Purpose::OtherOrderAgain);
        for order in &self.orders[1..] {
            let run = further.get(self.control(&[once], order))?.remove(0);
            // An order that ends in another state needs a second run to show what varies.
            if !all[0].compare(&run.state).differences.is_empty() {
                let again = further.get(self.control(&[again], order))?.remove(0);
                all.push(expected(&self.filter, &[&run, &again])?);
            }
        }
        if self.load.is_race && self.has_late_work() {
            // If a late call is held, the first message is nearly finished when the second comes.
            for order in &self.orders {
                let mut control = self.pair(Purpose::PromptLateWork, order);
                for run in &mut control.runs {
                    run.defers_late_work = false;
                }
                all.push(self.expected_of(control)?);
            }
        }
        if self.has_follow_up {
            all.extend(self.with_new_instance(&all[0])?);
        }
        Ok(all)
    }

    /// Returns the state after another instance has processed the last message, if that adds
    /// records to the `usual` state. An example is a running total for each instance.
    fn with_new_instance(&self, usual: &Expected) -> Result<Option<Expected>, Unavailable> {
        let control = self.pair(Purpose::AfterRestart, &self.orders[0]);
        let runs = match self.inputs.further.get(control) {
            Err(Unavailable::Failed(error)) if !error.is_harness_error() => return Ok(None),
            runs => runs?,
        };
        let differences = usual.compare(&runs[0].state).differences;
        let has = |kind| differences.iter().any(|difference| difference.kind == kind);
        let adds_records = (has(DifferenceKind::Unexpected) || has(DifferenceKind::Duplicate))
            && !has(DifferenceKind::Missing);
        let expected = expected(&self.filter, &[&runs[0], &runs[1]]).ok();
        Ok(expected.filter(|_| adds_records))
    }
}

pub(super) fn expected(filter: &Arc<Filter>, runs: &[&FaultFree]) -> Result<Expected, JudgeError> {
    let states: Vec<&State> = runs.iter().map(|run| &run.state).collect();
    let expected = Expected::new(filter, &states, runs[0].later.first());
    let mut expected = expected.map_err(JudgeError::Unstable)?;
    // A race has two instances, so a worker's ID differs between its messages (`two-workers`).
    if let Some(earlier) = &runs[0].earlier {
        expected.allow_other_instance(earlier, &runs[0].state);
    }
    Ok(expected)
}

/// Returns orders in which `count` messages can be processed, starting with the natural one.
fn orders(count: u32) -> Vec<Vec<u32>> {
    let rotations =
        |order: Vec<u32>| (0..order.len()).map(move |by| [&order[by..], &order[..by]].concat());
    let mut orders: Vec<Vec<u32>> = rotations((1..=count).collect()).collect();
    // For three messages, the rotations in both directions are all six orders. For fewer, the
    // second direction would only repeat the first.
    if count == MAX_PERMUTED {
        orders.extend(rotations((1..=count).rev().collect()));
    }
    orders.truncate(MAX_ORDERS);
    orders
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn lists_every_order_of_few_messages() {
        let distinct = |count| orders(count).into_iter().collect::<BTreeSet<_>>().len();
        assert_eq!([1, 2, 3, 10].map(distinct), [1, 2, 6, 6]);
        assert_eq!(orders(3)[0], [1, 2, 3]);
    }
}
