//! Runs tests in parallel. Repeats one whose fault did not take effect, or whose result needs to be
//! confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_core::call::ReplyKind;
use rehearsal_engine::rehearsal::{RehearsalError, Stride};
use rehearsal_run::{Interrupt, Keep, Scheduler, Slot};

use crate::compare::DifferenceKind;
use crate::judge::confirm::{Confirmations, Shortcut};
use crate::model::error::ExploreError;
use crate::model::fault_kind::FaultKind;
use crate::model::kinds::kinds;
use crate::model::mark::Mark;
use crate::model::outcome::{MarkReason, Outcome, ReasonId};
use crate::model::point::{Load, Phase, Site, TestCase};
use crate::model::trace::Trace;
use crate::observe::baseline::Workload;
use crate::observe::behavior::{Behavior, run_jobs};
use crate::observe::sweepers;
use crate::plan::race::is_queued_hold;
use crate::plan::{Scope, Traces, second_faults, second_faults_of_race, substitute};
use crate::run::trial::{Inspection, Suspicion, Trial, TrialResult};
use crate::system::clock::now;
use crate::system::deployment::Context;

/// How often a test runs if its fault does not take effect. The second attempt may use an
/// equivalent point, and the third allows for bad luck with a call that depends on timing.
const MAX_ATTEMPTS: u32 = 3;
/// How many more tests can start for each core while the CPU is idle. A race waits in real time for about
/// this multiple of the time in which it computes.
const SPARE_PER_CORE: usize = 4;

/// A reason to run a test again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retry {
    /// The crash point was not reached.
    Missed,
    /// No other job ran during a race. By chance, the held process may have prefetched the second
    /// message or timed out.
    Unopposed,
    /// The test has passed, but the killed process has left a key behind. That can be a lock which
    /// turns later work away, so the next attempt also submits a follow-up message.
    FollowUp,
}

impl Retry {
    fn needed_by(trial: &Trial<'_>, test: &TestCase, result: &TrialResult) -> Option<Self> {
        let mark = result.assessment.mark();
        if mark == Mark::Unreached && !result.is_reached {
            return Some(Self::Missed);
        }
        // A server that takes no second request, such as gunicorn by default, never will.
        let is_server = trial.flow.servers.iter().any(|role| {
            role.as_str() == test.site.owner()
                && trial.context.manifest().processes[role].consumes.is_empty()
        });
        let mut reasons = result.assessment.reasons().iter();
        let is_incomplete = reasons.any(|reason| reason.id == ReasonId::FaultIncomplete);
        if test.fault == FaultKind::Race && is_incomplete && !is_server && !mark.is_failure() {
            return Some(Self::Unopposed);
        }
        let mut notes = result.comparison.notes.iter();
        let has_leftover_key = notes.any(|note| note.kind == DifferenceKind::Unexpected);
        let has_survived_kill = mark == Mark::Survived && test.fault.stops_process() && !test.every;
        (has_survived_kill && has_leftover_key && !trial.forces_follow_up).then_some(Self::FollowUp)
    }

    /// A follow-up is always allowed, because the pass is unproven without it. It is needed at most once.
    fn is_allowed_after(self, attempt: u32) -> bool {
        self == Self::FollowUp || attempt < MAX_ATTEMPTS
    }
}

/// Returns whether every run of `test` must reach its crash point, so that a miss is inconclusive. With
/// one message, all runs make the same calls. But a poll without a timeout never gets its empty reply.
fn must_be_reached(test: &TestCase, context: &Context) -> bool {
    let is_endless_poll = test.site.crash_point().is_some_and(|point| {
        point.phase == Phase::Idle
            && point.reply == Some(ReplyKind::Empty)
            && context
                .routine()
                .is_endless_poll(&point.process, &point.call)
    });
    !is_endless_poll && test.messages == 1 && test.then.is_none()
}

/// Says which equivalent point `attempted` has used in place of that of `test`, if any.
fn substitution_note(test: &TestCase, attempted: &TestCase) -> Option<String> {
    // `merged` has the description of each point in `equivalents`.
    let mut equivalents = test.equivalents.iter().zip(&test.merged);
    let (_, location) =
        equivalents.find(|(point, _)| attempted.site.crash_point() == Some(point))?;
    Some(format!(
        "the call was not made, so the equivalent point {location} was used"
    ))
}

/// Each thread has a clone, and all clones share what they learn.
#[derive(Clone)]
pub(crate) struct Tester {
    behavior: Arc<Behavior>,
    traces: Arc<BTreeMap<Load, Traces>>,
    interrupt: Interrupt,
    confirmations: Arc<Confirmations>,
    /// Set by the first confirmation that needs to know.
    has_no_sweeper: Arc<OnceLock<bool>>,
    suspicions: Sender<Suspicion>,
    /// The kinds of message that have a failed test, until their source lines are looked up.
    failing_kinds: Arc<Mutex<BTreeSet<Option<String>>>>,
}

/// A use of one of the scheduler's slots.
enum Task {
    Test(Box<TestCase>),
    /// Finds the source lines for this kind of message.
    SourceLines(Option<String>),
}

impl Tester {
    pub(crate) fn new(
        behavior: &Arc<Behavior>,
        interrupt: &Interrupt,
        suspicions: Sender<Suspicion>,
    ) -> Result<Self, ExploreError> {
        let mut tester = Self {
            behavior: Arc::clone(behavior),
            traces: Arc::default(),
            interrupt: interrupt.clone(),
            confirmations: Arc::default(),
            has_no_sweeper: Arc::default(),
            suspicions,
            failing_kinds: Arc::default(),
        };
        tester.traces = Arc::new(tester.find_points()?);
        Ok(tester)
    }

    /// Returns the crash points of each workload.
    pub(crate) fn traces(&self) -> &BTreeMap<Load, Traces> {
        &self.traces
    }

    /// Returns the crash points of each workload. Several messages make other calls if they arrive
    /// at once, so they take two more fault-free runs.
    fn find_points(&self) -> Result<BTreeMap<Load, Traces>, ExploreError> {
        let mut all = BTreeMap::new();
        for (load, workload) in &self.behavior.baseline.workloads {
            if self
                .behavior
                .flows
                .iter()
                .all(|flow| flow.kind != load.kind)
            {
                continue;
            }
            let first_message = self.behavior.trace_first_message(workload);
            let all_messages = match load.messages {
                1 => first_message.clone(),
                _ => self.trace_concurrent(load)?,
            };
            let traces = Traces {
                first_message,
                all_messages,
                has_files: workload.writes_files(),
            };
            all.insert(load.clone(), traces);
        }
        Ok(all)
    }

    /// Returns the crash points of the smallest workload of `kind`.
    pub(crate) fn first_traces(&self, kind: Option<&String>) -> &Traces {
        let first = self
            .traces
            .iter()
            .find(|(load, _)| load.kind.as_ref() == kind);
        first.expect("each kind has a workload").1
    }

    fn trace_concurrent(&self, load: &Load) -> Result<Trace, ExploreError> {
        let messages = load.messages;
        let kind = kinds(self.behavior.context.manifest())
            .iter()
            .position(|kind| *kind == load.kind);
        let jobs = [1, 2].map(|number| {
            let tester = self.clone();
            let load = load.clone();
            let name = format!(
                "fault-free-{messages}-at-once-{}",
                2 * kind.unwrap_or_default() + number
            );
            move |slot: &Slot| {
                tester
                    .trial(&tester.behavior.baseline.workloads[&load], None, name)
                    .run(slot)
            }
        });
        let mut traces = Vec::new();
        for result in run_jobs(jobs.into(), &self.interrupt)? {
            let result = result?;
            if result.assessment.mark() != Mark::Survived {
                let mut reasons = vec![format!("{messages} messages were submitted at once")];
                reasons.extend(result.assessment.describe());
                reasons.extend(
                    result
                        .comparison
                        .differences
                        .iter()
                        .map(ToString::to_string),
                );
                return Err(ExploreError::FailsWithoutFaults {
                    mark: result.assessment.mark(),
                    reasons,
                    history: result.history,
                });
            }
            traces.push(result.trace);
        }
        // A point that only one run has depends on timing, so a test could not rely on reaching it.
        Ok(traces.remove(0).intersect(&traces[0]))
    }

    fn trial<'a>(
        &'a self,
        workload: &'a Workload,
        test: Option<&'a TestCase>,
        name: String,
    ) -> Trial<'a> {
        let flow = self.behavior.flow_of(workload.load.kind.as_ref());
        let race = test.and_then(|test| test.site.crash_point().zip(test.against.as_ref()));
        Trial {
            context: &self.behavior.context,
            baseline: &self.behavior.baseline,
            flow,
            is_queued_hold: race.is_some_and(|(point, other)| {
                is_queued_hold(flow, point, self.behavior.flow_of(Some(other)))
            }),

            suspicions: &self.suspicions,
            workload,
            forces_follow_up: false,
            test,
            name,
            inspect: None,
        }
    }

    /// Runs tests in parallel and yields each outcome with its index. No new test starts once
    /// `deadline` has passed. An interrupt also cancels the running tests, because a wait for the
    /// horizon can take minutes.
    pub(crate) fn run_tests(
        &self,
        tests: Vec<(usize, TestCase)>,
        deadline: Option<Instant>,
        inspect: Option<Sender<Inspection>>,
        on_tick: impl Fn(),
    ) -> impl Iterator<Item = (usize, Result<Outcome, RehearsalError>)> {
        // The first interrupt is how the user ends an inspection, whose result is still wanted.
        let is_canceled = match inspect {
            Some(_) => Interrupt::is_urgent,
            None => Interrupt::is_raised,
        };
        let last_index = tests.iter().map(|(index, _)| *index).max();
        let slots = self.behavior.context.request.jobs;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let spare = spare_slots(slots.get(), cores);
        let mut pending = tests.into_iter();
        let mut unused_ids = last_index.unwrap_or_default() + 1..;
        let tasks = std::iter::from_fn(move || {
            let is_over = self.interrupt.is_raised() || deadline.is_some_and(|end| now() >= end);
            // Source lines take longer than a test, so they start before the last tests do.
            if (is_over || pending.len() <= spare)
                && let Some(kind) = self.failing_kinds().pop_first()
            {
                return Some((unused_ids.next()?, Task::SourceLines(kind)));
            }
            if is_over {
                return None;
            }
            pending
                .next()
                .map(|(index, test)| (index, Task::Test(Box::new(test))))
        });
        let jobs = tasks.map(move |(id, task)| {
            let tester = self.clone();
            let inspect = inspect.clone();
            (id, move |slot: &Slot| match task {
                Task::Test(test) => Some(tester.test(&test, inspect.as_ref(), slot)),
                Task::SourceLines(kind) => {
                    tester.behavior.calls_with_stacks(kind.as_ref(), slot);
                    None
                }
            })
        });
        let scheduler = Scheduler::new(slots, spare);
        let results = scheduler.run(jobs, move || {
            on_tick();
            is_canceled(&self.interrupt)
        });
        results
            // The higher IDs belong to the tasks for source lines, which have no outcome.
            .filter(move |(id, _)| Some(*id) <= last_index)
            .filter_map(|(index, result)| match result {
                Ok(outcome) => Some((index, outcome?)),
                Err(error) => Some((index, Err(RehearsalError::Thread(error)))),
            })
    }

    fn failing_kinds(&self) -> MutexGuard<'_, BTreeSet<Option<String>>> {
        self.failing_kinds
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one test, and keeps its deployment running until the run is interrupted.
    pub(crate) fn inspect(
        &self,
        test: &TestCase,
        mut on_inspection: impl FnMut(&Inspection),
    ) -> Outcome {
        let (sender, inspections) = channel();
        let result = std::thread::scope(|scope| {
            let run = || {
                self.run_tests(vec![(0, test.clone())], None, Some(sender), || ())
                    .next()
            };
            // The test ends only at the interrupt, so its inspection must be reported while it
            // runs.
            let thread = scope.spawn(run);
            for inspection in inspections {
                on_inspection(&inspection);
            }
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        let interrupted = || {
            Err(RehearsalError::Thread(
                std::io::ErrorKind::Interrupted.into(),
            ))
        };
        let result = result.map_or_else(interrupted, |(_, result)| result);
        result.unwrap_or_else(|error| Outcome::error(test, &error))
    }

    /// Runs one test, and confirms its result if a shortcut may have caused it.
    ///
    /// The first run is fast: it forks processes and leaps over time. The confirmation starts fresh
    /// processes and steps through time, which is slow only because a sweeper needs its turns. So it
    /// may leap too if the system has no sweeper.
    fn test(
        &self,
        test: &TestCase,
        inspect: Option<&Sender<Inspection>>,
        slot: &Slot,
    ) -> Result<Outcome, RehearsalError> {
        let started = now();
        let (outcome, shortcut) = self.attempt(test, &self.behavior.context, inspect, slot)?;
        // `Decisive` means that the state changed across a leap. Another leap cannot confirm that.
        let could_leap = outcome.awaited_sweeper && shortcut != Shortcut::Decisive;
        let rerun = || {
            // The confirmation takes longer than the test did, so show the damage now, as unconfirmed.
            if outcome.mark.is_failure() && !outcome.differences.is_empty() {
                // The receiver is gone only if the run is over.
                let _ = self.suspicions.send(Suspicion {
                    test: test.clone(),
                    differences: outcome.differences.clone(),
                });
            }
            let may_leap = could_leap && self.has_no_sweeper(slot);
            let began = now();
            let careful = self.rerun(test, may_leap, slot);
            let timings = &self.behavior.context.timings;
            timings.add_confirmation(test.to_string(), now() - began);
            careful.unwrap_or_else(|error| Outcome::error(test, &error))
        };
        let mut outcome = match self.behavior.context.stride {
            Stride::Careful => outcome,
            Stride::Fast => self
                .confirmations
                .confirm(outcome.clone(), shortcut, rerun, || slot.release()),
        };
        outcome.duration = now() - started;
        if outcome.mark.is_failure() {
            self.failing_kinds().insert(test.kind.clone());
        }
        Ok(outcome)
    }

    /// Returns whether the system has no periodic task that could repair a state. The first call
    /// runs a control to find that out, and the others wait for it.
    fn has_no_sweeper(&self, slot: &Slot) -> bool {
        *self.has_no_sweeper.get_or_init(|| {
            let mut workloads = self.behavior.baseline.workloads.values();
            let workload = workloads.find(|workload| !workload.has_late_work());
            workload.is_some_and(|workload| {
                let search =
                    sweepers::rule_out(&self.behavior.context, workload, &self.behavior.flows[0]);
                slot.block_on(search).unwrap_or(false)
            })
        })
    }

    /// Runs a test again, on fresh processes and in careful steps.
    fn rerun(
        &self,
        test: &TestCase,
        may_leap: bool,
        slot: &Slot,
    ) -> Result<Outcome, RehearsalError> {
        let context = Context {
            has_no_sweeper: may_leap,
            ..self.behavior.context.careful()
        };
        match self.attempt(test, &context, None, slot)? {
            (_, Shortcut::Decisive) if may_leap => {
                let may_leap = false;
                self.rerun(test, may_leap, slot)
            }
            (outcome, _) => Ok(outcome),
        }
    }

    /// Runs one test, and repeats it as long as there is a [`Retry`] reason.
    fn attempt(
        &self,
        test: &TestCase,
        context: &Context,
        inspect: Option<&Sender<Inspection>>,
        slot: &Slot,
    ) -> Result<(Outcome, Shortcut), RehearsalError> {
        let request = &context.request;
        let workload = match self.behavior.baseline.workload(&test.load(), context, slot) {
            Ok(workload) => workload,
            Err(error) => return Ok((without_controls(test, error), Shortcut::None)),
        };
        let planned = &self.traces_of(test).all_messages;
        // An inspected test keeps its only deployment. A second fault often lies on a path that
        // recovery does not take, so its absence is normal and not worth another attempt.
        let may_retry = inspect.is_none() && test.then.is_none();
        let mut attempted = test.clone();
        let mut forces_follow_up = false;
        for attempt in 1.. {
            let name = format!("{}-{attempt}", test.id());
            let mut trial = self.trial(workload, Some(&attempted), name.clone());
            trial.context = context;
            trial.forces_follow_up = forces_follow_up;
            trial.inspect = inspect.map(|sender| (sender.clone(), self.interrupt.clone()));
            let result = trial.run(slot);
            let has_forked = context.has_forked();
            let result = match result {
                // Forking may have caused the error. `Shortcut::Forked` gets it a rerun on fresh
                // processes.
                Err(error) if has_forked && !matches!(error, RehearsalError::Refused { .. }) => {
                    return Ok((Outcome::error(test, &error), Shortcut::Forked));
                }
                result => result?,
            };
            // Another run might not try that address again, and would then hide the refusal.
            if result.assessment.has_refusal() {
                return Ok((self.outcome(test, result), Shortcut::None));
            }
            let reason = Retry::needed_by(&trial, test, &result);
            match reason.filter(|reason| may_retry && reason.is_allowed_after(attempt)) {
                None => {
                    let shortcut = match result.shortcut {
                        Shortcut::None if has_forked => Shortcut::Forked,
                        shortcut => shortcut,
                    };
                    let mut outcome = self.outcome(test, result);
                    outcome.attempts = attempt;
                    outcome.notes.extend(substitution_note(test, &attempted));
                    if reason == Some(Retry::Missed) && must_be_reached(test, context) {
                        outcome.mark = Mark::Inconclusive;
                    }
                    return Ok((outcome, shortcut));
                }
                Some(Retry::Missed) => {
                    if let Some(point) = substitute(test, planned, &result.trace) {
                        attempted.site = Site::Call(point.clone());
                    }
                }
                Some(Retry::Unopposed) => {}
                Some(Retry::FollowUp) => forces_follow_up = true,
            }
            if request.keep != Keep::All {
                let _ = fs::remove_dir_all(request.directory.join(name));
            }
        }
        unreachable!("the last attempt returns")
    }

    fn traces_of(&self, test: &TestCase) -> &Traces {
        // A race is planned from the calls of its first message.
        self.traces
            .get(&test.load())
            .unwrap_or_else(|| self.first_traces(test.kind.as_ref()))
    }

    fn outcome(&self, test: &TestCase, result: TrialResult) -> Outcome {
        let mark = result.assessment.mark();
        let has_pairs = self.behavior.context.request.pairs.is_some()
            && mark == Mark::Survived
            && test.then.is_none()
            && !test.races_its_repeat()
            && !test.fault.dooms_job()
            && test
                .site
                .crash_point()
                .is_some_and(|point| point.phase == Phase::Work);
        let traces = self.traces_of(test);
        Outcome {
            test: test.clone(),
            mark,
            reasons: result.assessment.reasons().to_vec(),
            differences: result.comparison.differences,
            notes: result.notes,
            follow_up: result.follow_up,
            recovery: result.recovery.filter(|_| mark == Mark::Survived),
            attempts: 1,
            duration: Duration::ZERO,
            history: Some(result.history),
            excerpt: result.excerpt,
            is_cut_short: result.is_cut_short,
            awaited_sweeper: result.awaited_sweeper,
            sequence: result.sequence,
            second_faults: if has_pairs {
                let scope = Scope {
                    manifest: self.behavior.context.manifest(),
                    request: &self.behavior.context.request,
                    routine: &self.behavior.context.routine(),
                };
                if test.fault == FaultKind::Race {
                    let other = test.against.as_ref().or(test.kind.as_ref());
                    let flows = [test.kind.as_ref(), other].map(|kind| self.behavior.flow_of(kind));
                    second_faults_of_race(scope, test, &result.trace, flows)
                } else {
                    second_faults(scope, test, &result.trace, traces)
                }
            } else {
                Vec::new()
            },
        }
    }
}

/// Returns how many tests can start besides the `jobs` that the user has allowed.
fn spare_slots(jobs: usize, cores: usize) -> usize {
    // `--jobs 1` means that two deployments must not run at once.
    if jobs == 1 {
        0
    } else {
        SPARE_PER_CORE * jobs.min(cores)
    }
}

/// Returns the outcome of a race test whose serial runs ended with `error`.
fn without_controls(test: &TestCase, error: &ExploreError) -> Outcome {
    let outcome = Outcome::error(test, error);
    if error.is_harness_error() {
        return outcome;
    }
    let reason = format!("a control run with a second message did not pass: {error}");
    Outcome {
        mark: Mark::Inconclusive,
        reasons: vec![MarkReason::new(ReasonId::NotReached, reason)],
        ..outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_slots_are_limited_by_both_jobs_and_cores() {
        assert_eq!(spare_slots(1, 16), 0);
        assert_eq!(spare_slots(2, 16), 8);
        assert_eq!(spare_slots(16, 2), 8);
    }

    #[test]
    fn a_follow_up_does_not_count_against_the_attempts() {
        assert!(Retry::Missed.is_allowed_after(MAX_ATTEMPTS - 1));
        assert!(!Retry::Missed.is_allowed_after(MAX_ATTEMPTS));
        assert!(Retry::FollowUp.is_allowed_after(MAX_ATTEMPTS));
    }
}
