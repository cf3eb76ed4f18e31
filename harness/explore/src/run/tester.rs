//! Runs tests in parallel. Repeats one whose fault did not take effect, or whose result needs to be
//! confirmed.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{RehearsalError, Stride};
use rehearsal_run::{Interrupt, Keep, Scheduler, Slot};
use rehearsal_verdict::Mark;
use rehearsal_verdict::judge::confirm::{Confirmations, Shortcut, with_earlier_damage};
use rehearsal_verdict::judge::outcome;
use rehearsal_verdict::judge::retry::{Retry, substitute_for};
use rehearsal_verdict::judge::test::{Judge, Judgment};
use rehearsal_verdict::model::kinds::kinds;
use rehearsal_verdict::model::outcome::Outcome;
use rehearsal_verdict::model::point::{Load, Phase, TestCase};
use rehearsal_verdict::recording::test::{Attempt, RecordedTest, TestRun};

use crate::error::ExploreError;
use crate::inject::Persistence;
use crate::observe::recorder::{Recorder, run_jobs};
use crate::observe::sweepers;
use crate::run::pool::{Need, Pool, Ticket};
use crate::run::trial::{self, Inspection, Suspicion, Trial, Tried};
use crate::system::clock::now;
use crate::system::deployment::Context;
use crate::system::file_logs::Subject;

/// How many more tests can start for each core while the CPU is idle. A race waits in real time for about
/// this multiple of the time in which it computes.
const SPARE_PER_CORE: usize = 4;

/// Damage that depends on timing gets this many runs to show again. Four miss a bug that shows in every second
/// run only once in 16 times, and each costs a start of all processes.
const MAX_CONFIRMATIONS: usize = 4;

/// A test that has finished.
pub(crate) struct Tested {
    pub(crate) recorded: RecordedTest,
    /// The outcome according to the control runs so far.
    pub(crate) outcome: Outcome,
}

impl Tested {
    fn error(test: &TestCase, error: &RehearsalError) -> Self {
        let Attempted {
            attempt, outcome, ..
        } = Attempted::error(test, error, Shortcut::None);
        let recorded = RecordedTest {
            test: test.clone(),
            first: attempt,
            confirmation: None,
            duration: Duration::ZERO,
            is_reused: false,
        };
        Self { recorded, outcome }
    }
}

/// The end of a series of attempts.
struct Attempted {
    attempt: Attempt,
    outcome: Outcome,
    shortcut: Shortcut,
    /// See the same field of [`Tried`].
    was_warm: bool,
}

impl Attempted {
    fn error(test: &TestCase, error: &impl ToString, shortcut: Shortcut) -> Self {
        let reason = error.to_string();
        Self {
            outcome: Outcome::error(test, &reason),
            attempt: Attempt {
                number: 1,
                substitute: None,
                run: Err(reason),
                damaged: None,
            },
            shortcut,
            was_warm: false,
        }
    }
}

/// Each thread has a clone, and all clones share what they learn.
#[derive(Clone)]
pub(crate) struct Tester {
    recorder: Arc<Recorder>,
    interrupt: Interrupt,
    confirmations: Arc<Confirmations>,
    /// Set by the first confirmation that needs to know.
    longest_sleep: Arc<OnceLock<Option<Duration>>>,
    suspicions: Sender<Suspicion>,
    /// The kinds of message that have a failed test, until their source lines are looked up.
    failing_kinds: Arc<Mutex<BTreeSet<Option<String>>>>,
}

/// A test that has not started, with its index.
struct Waiting<'a> {
    index: usize,
    test: &'a TestCase,
    /// `None` if it must have fresh processes.
    need: Option<Need>,
}

/// A use of one of the scheduler's slots.
enum Task {
    Test(Box<TestCase>, Option<Ticket>),
    /// Finds the source lines for these kinds of message.
    SourceLines(BTreeSet<Option<String>>),
}

impl Tester {
    pub(crate) fn new(
        recorder: &Arc<Recorder>,
        interrupt: &Interrupt,
        suspicions: Sender<Suspicion>,
    ) -> Self {
        Self {
            recorder: Arc::clone(recorder),
            interrupt: interrupt.clone(),
            confirmations: Arc::default(),
            longest_sleep: Arc::default(),
            suspicions,
            failing_kinds: Arc::default(),
        }
    }

    /// Runs tests in parallel and yields each outcome with its index. A test can come early if it fits a
    /// deployment in `pool`, but with a `deadline` only within its round. No second test starts once
    /// that has passed. An interrupt also cancels the running tests, because a wait for the
    /// horizon can take minutes.
    pub(crate) fn run_tests<'a>(
        &'a self,
        rounds: &'a [Vec<(usize, TestCase)>],
        deadline: Option<Instant>,
        pool: &'a Pool,
        inspect: Option<Sender<Inspection>>,
        on_tick: impl Fn(),
    ) -> impl Iterator<Item = (usize, Tested)> {
        // The first interrupt is how the user ends an inspection, whose result is still wanted.
        let is_canceled = match inspect {
            Some(_) => Interrupt::is_urgent,
            None => Interrupt::is_raised,
        };
        let tests = move || rounds.iter().flatten();
        let last_index = tests().map(|(index, _)| *index).max();
        let slots = self.recorder.context.request.jobs;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let spare = spare_slots(slots.get(), cores);
        let may_reuse = inspect.is_none();
        let wait = |(index, test): &'a (usize, TestCase)| Waiting {
            index: *index,
            test,
            need: self.need_of(test).filter(|_| may_reuse),
        };
        let mut pending: Vec<Vec<_>> = match deadline {
            Some(_) => rounds
                .iter()
                .map(|round| round.iter().map(wait).collect())
                .collect(),
            None => vec![tests().map(wait).collect()],
        };
        let mut unused_ids = last_index.unwrap_or_default() + 1..;
        // Otherwise a short limit would keep each further run from getting anywhere.
        let mut has_begun = false;
        let tasks = std::iter::from_fn(move || {
            let is_late = has_begun && deadline.is_some_and(|end| now() >= end);
            let is_over = self.interrupt.is_raised() || is_late;
            // Source lines take longer than a test, so they start before the last tests do.
            if (is_over || pending.iter().map(Vec::len).sum::<usize>() <= spare)
                && let kinds = std::mem::take(&mut *self.failing_kinds())
                && !kinds.is_empty()
            {
                return Some((unused_ids.next()?, Task::SourceLines(kinds)));
            }
            let round = pending
                .iter_mut()
                .find(|round| !round.is_empty() && !is_over);
            let waiting = round.iter().flat_map(|round| round.iter());
            let needs: Vec<_> = waiting.map(|waiting| waiting.need.as_ref()).collect();
            let (position, ticket) = pool.admit(&needs, slots.get().min(cores))?;
            let Waiting { index, test, .. } = round?.remove(position);
            has_begun = true;
            Some((index, Task::Test(Box::new(test.clone()), ticket)))
        });
        let jobs = tasks.map(move |(id, task)| {
            let tester = self.clone();
            let inspect = inspect.clone();
            (id, move |slot: &Slot| match task {
                Task::Test(test, ticket) => {
                    Some(tester.test(&test, inspect.as_ref(), ticket, slot))
                }
                Task::SourceLines(kinds) => {
                    tester.recorder.record_stacks(&kinds, slot);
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
            .filter_map(move |(index, result)| match result {
                Ok(tested) => Some((index, tested?)),
                Err(error) => {
                    let (_, test) = tests().find(|(own, _)| *own == index)?;
                    Some((index, Tested::error(test, &RehearsalError::Thread(error))))
                }
            })
    }

    /// Returns what `test` needs from a deployment that has run other tests, if it can use one.
    fn need_of(&self, test: &TestCase) -> Option<Need> {
        let context = &self.recorder.context;
        let load = test.load();
        let plan = trial::plan(context, &load, Some(test));
        // Only a failure is confirmed on fresh processes, and only in a run that takes shortcuts.
        let can_reuse = context.request.reuse
            && context.stride == Stride::Fast
            && !test.fault.is_system_wide()
            && test
                .site
                .crash_point()
                .is_some_and(|point| point.phase == Phase::Work)
            && !plan.needs_fresh_start();
        can_reuse.then(|| Need {
            subject: Subject::of(&load),
            instances: plan.all_instances(context.manifest()),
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
    ) -> Tested {
        let (sender, inspections) = channel();
        let result = std::thread::scope(|scope| {
            let run = || {
                self.run_tests(
                    &[vec![(0, test.clone())]],
                    None,
                    &Pool::default(),
                    Some(sender),
                    || (),
                )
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
            let error = RehearsalError::Thread(std::io::ErrorKind::Interrupted.into());
            Tested::error(test, &error)
        };
        result.map_or_else(interrupted, |(_, tested)| tested)
    }

    /// Runs one test, and confirms its result if a shortcut may have caused it.
    ///
    /// The first run is fast: it reuses processes, and leaps over time. The confirmation starts fresh
    /// processes and steps through time, which is slow only because a sweeper needs its turns. So it
    /// may leap too if the system has no sweeper.
    fn test(
        &self,
        test: &TestCase,
        inspect: Option<&Sender<Inspection>>,
        ticket: Option<Ticket>,
        slot: &Slot,
    ) -> Tested {
        let started = now();
        let context = &self.recorder.context;
        let Attempted {
            attempt,
            outcome,
            shortcut,
            was_warm,
        } = self.attempt(test, context, inspect, ticket.as_ref(), slot);
        let pool = ticket.map(|ticket| ticket.pool());
        let confirmation = RefCell::new(None);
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
            let longest_sleep = could_leap.then(|| self.longest_sleep(slot)).flatten();
            let began = now();
            let mut careful = self.rerun(test, longest_sleep, slot);
            for _ in 1..MAX_CONFIRMATIONS {
                if !may_be_rare(&outcome, shortcut, &careful) {
                    break;
                }
                careful = self.rerun(test, longest_sleep, slot);
            }
            context
                .timings
                .add_confirmation(test.to_string(), now() - began);
            if let Some(pool) = pool
                .as_ref()
                .filter(|_| was_warm && shortcut != Shortcut::Decisive)
                && careful.outcome.mark == Mark::Survived
            {
                let reason = "a test has failed only on reused processes".to_owned();
                pool.record_failure(&test.kind, reason);
            }
            confirmation.replace(Some(careful.attempt));
            careful.outcome
        };
        let mut outcome = match context.stride {
            Stride::Careful => outcome,
            Stride::Fast => self
                .confirmations
                .confirm(outcome.clone(), shortcut, rerun, || slot.release()),
        };
        outcome.duration = now() - started;
        let confirmation = confirmation.into_inner();
        for series in confirmation.iter().chain([&attempt]) {
            self.discard_unused(series, &outcome);
        }
        if outcome.mark.is_failure() {
            self.failing_kinds().insert(test.kind.clone());
        }
        let recorded = RecordedTest {
            test: test.clone(),
            first: attempt,
            confirmation,
            duration: outcome.duration,
            is_reused: false,
        };
        Tested { recorded, outcome }
    }

    /// Removes the files of the runs in `attempt` that `outcome` does not refer to.
    fn discard_unused(&self, attempt: &Attempt, outcome: &Outcome) {
        let request = &self.recorder.context.request;
        let earlier = attempt.damaged.iter().flat_map(|earlier| &earlier.run);
        for run in earlier.chain(&attempt.run) {
            let history = request.directory.join(&run.history);
            if request.keep != Keep::All
                && outcome.history.as_ref() != Some(&history)
                && let Some(directory) = history.parent()
            {
                let _ = fs::remove_dir_all(directory);
            }
        }
    }

    /// Returns how far the idle system may leap without missing a periodic task that could repair a state. The
    /// first call runs a control to find that out, and the others wait for it.
    fn longest_sleep(&self, slot: &Slot) -> Option<Duration> {
        *self.longest_sleep.get_or_init(|| {
            let mut workloads = self.recorder.behavior.baseline.workloads.values();
            let workload = workloads.find(|workload| !workload.has_late_work());
            workload.and_then(|workload| {
                let search = sweepers::rule_out(
                    &self.recorder.context,
                    workload,
                    &self.recorder.behavior.flows[0],
                );
                slot.block_on(search).ok()?
            })
        })
    }

    /// Runs a test again, on fresh processes and in careful steps.
    fn rerun(&self, test: &TestCase, longest_sleep: Option<Duration>, slot: &Slot) -> Attempted {
        let context = Context {
            longest_sleep,
            ..self.recorder.context.careful()
        };
        let attempted = self.attempt(test, &context, None, None, slot);
        if longest_sleep.is_some() && attempted.shortcut == Shortcut::Decisive {
            return self.rerun(test, None, slot);
        }
        attempted
    }

    /// Runs one test, and repeats it as long as there is a [`Retry`] reason.
    fn attempt(
        &self,
        test: &TestCase,
        context: &Context,
        inspect: Option<&Sender<Inspection>>,
        ticket: Option<&Ticket>,
        slot: &Slot,
    ) -> Attempted {
        let request = &context.request;
        let behavior = &self.recorder.behavior;
        let judge = match self
            .recorder
            .with_controls(context, slot, || Judge::new(behavior, test))
        {
            Ok(judge) => judge,
            Err(error) => {
                return Attempted {
                    outcome: outcome::without_controls(test, &error),
                    ..Attempted::error(test, &error, Shortcut::None)
                };
            }
        };
        // An inspected test keeps its only deployment.
        let may_retry = inspect.is_none();
        let mut persistence = Persistence::default();
        let mut damaged: Option<(Attempt, Outcome)> = None;
        // A confirmation must not replace the history of the damage that it fails to confirm.
        let is_confirmation = context.stride != self.recorder.context.stride;
        let series = if is_confirmation { "-careful" } else { "" };
        let mut substitute = None;
        let mut forces_follow_up = false;
        for number in 1.. {
            let attempted = outcome::attempted(test, substitute.as_ref());
            let trial = Trial {
                recorder: &self.recorder,
                context,
                judge: judge.with_test(&attempted),
                forces_follow_up,
                persistence,
                suspicions: &self.suspicions,
                name: format!("{}{series}-{number}", test.id()),
                inspect: inspect.map(|sender| (sender.clone(), self.interrupt.clone())),
                // Only fresh processes can show that a call is never made.
                ticket: ticket.filter(|_| number == 1 || forces_follow_up),
            };
            let result = trial.run(slot);
            let was_warm = result.as_ref().is_ok_and(|tried| tried.was_warm);
            let least_shortcut = if was_warm {
                Shortcut::Reused
            } else {
                Shortcut::None
            };
            let Tried { run, judgment, .. } = match result {
                Ok(result) => result,
                Err(error) => return Attempted::error(test, &error, Shortcut::None),
            };
            // Another run might not try that address again, and would then hide the refusal.
            let has_refusal = judgment.assessment.has_refusal();
            let reason = Retry::needed_by(test, &run, &judgment);
            let reason = reason
                .filter(|reason| may_retry && !has_refusal && reason.is_allowed_after(number));
            let shortcut = match judgment.shortcut {
                _ if has_refusal => Shortcut::None,
                Shortcut::None => least_shortcut,
                shortcut => shortcut,
            };
            let mut attempt = Attempt {
                number,
                substitute: substitute.clone(),
                run: Ok(run),
                damaged: None,
            };
            match reason {
                None => {}
                Some(Retry::Missed) => {
                    substitute = substitute_for(behavior, test, &judgment).or(substitute);
                }
                Some(Retry::Incomplete) => persistence.shortfalls += 1,
                Some(Retry::TimedOut) => persistence.shortens_hold = true,
                Some(Retry::FollowUp) => forces_follow_up = true,
            }
            let mut outcome = outcome::of_judgment(behavior, test, &attempt, judgment);
            if reason.is_none() {
                if let Some((earlier, its_outcome)) = damaged {
                    attempt.damaged = Some(Box::new(earlier));
                    outcome = with_earlier_damage(outcome, &its_outcome);
                }
                return Attempted {
                    attempt,
                    outcome,
                    shortcut,
                    was_warm,
                };
            }
            if reason == Some(Retry::TimedOut) && !outcome.differences.is_empty() {
                damaged = Some((attempt, outcome));
            } else if request.keep != Keep::All {
                let _ = fs::remove_dir_all(request.directory.join(trial.name));
            }
        }
        unreachable!("the last attempt returns")
    }
}

/// Returns whether the damage of a `fast` run may have come by chance. A `careful` run that was right without any long
/// wait shows that no leap has caused it.
fn may_be_rare(fast: &Outcome, shortcut: Shortcut, careful: &Attempted) -> bool {
    let run = careful.attempt.run.as_ref().ok();
    let observed = run.and_then(|run| run.observed.as_ref().ok());
    fast.mark.is_failure()
        && shortcut != Shortcut::Decisive
        && careful.outcome.mark == Mark::Survived
        && observed.is_some_and(|observed| observed.was_right_at_first)
}

/// Makes the two fault-free runs that submit all messages of `load` at once.
pub(crate) fn run_concurrent(
    recorder: &Arc<Recorder>,
    load: &Load,
    interrupt: &Interrupt,
) -> Result<Vec<(TestRun, Judgment)>, ExploreError> {
    let kinds = kinds(recorder.context.manifest());
    let kind = kinds
        .iter()
        .position(|kind| *kind == load.kind)
        .unwrap_or_default();
    let jobs = [1, 2].map(|number| {
        let recorder = Arc::clone(recorder);
        let load = load.clone();
        move |slot: &Slot| {
            let trial = Trial {
                recorder: &recorder,
                context: &recorder.context,
                judge: Judge::without_faults(&recorder.behavior, &load),
                forces_follow_up: false,
                persistence: Persistence::default(),
                // Only a test has suspicions.
                suspicions: &channel().0,
                name: format!("fault-free-{}-at-once-{}", load.messages, 2 * kind + number),
                inspect: None,
                ticket: None,
            };
            trial.run(slot).map(|tried| (tried.run, tried.judgment))
        }
    });
    let runs = run_jobs(jobs.into(), interrupt)?.into_iter();
    Ok(runs.collect::<Result<_, _>>()?)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_slots_are_limited_by_both_jobs_and_cores() {
        assert_eq!(spare_slots(1, 16), 0);
        assert_eq!(spare_slots(2, 16), 8);
        assert_eq!(spare_slots(16, 2), 8);
    }
}
