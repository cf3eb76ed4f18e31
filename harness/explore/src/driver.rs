//! Runs an exploration: first the control runs, then one rehearsal per test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_run::{Interrupt, Slot};
use rehearsal_verdict::behavior::Behavior;
use rehearsal_verdict::plan::selection;
use rehearsal_verdict::{
    Analysis, Effort, Missing, Outcome, Recording, Request, TestCase, TestPlan, analyze, findings,
};

use crate::error::ExploreError;
use crate::exploration::Exploration;
use crate::observe::recorder::{FirstRuns, Recorder, run_first_controls, run_jobs};
use crate::results::{OutcomeLog, Outcomes, save_recording};
use crate::run::tester::{Tested, Tester, run_concurrent};
use crate::run::trial::{Inspection, Suspicion};
use crate::system::clock::now;

/// A progress event.
#[derive(Debug)]
pub enum Progress<'a> {
    /// The control runs are about to start.
    Controls,
    /// A control run has failed, which forking may have caused. All of them start again without it.
    FreshControls,
    /// The control runs have finished, and the list of tests has been built.
    Planned {
        plan: &'a TestPlan,
        /// The number of tests that this run or shard has to do.
        selected: usize,
        /// The number of results reused from the run that is being resumed.
        done: usize,
        /// The duration of the control runs.
        duration: Duration,
        /// The estimated duration of the tests.
        estimate: Duration,
        /// The time after which no more tests start.
        limit: Option<Duration>,
    },
    /// A test has a wrong state, but is not over yet.
    Suspected(&'a Suspicion),
    /// A test has finished.
    Tested {
        outcome: &'a Outcome,
        /// The number of finished tests.
        done: usize,
        /// The number of tests that are known so far.
        total: usize,
        /// The estimated remaining time.
        remaining: Duration,
    },
    /// A test is over, and its deployment keeps running until the run is interrupted.
    Inspecting(&'a Inspection),
}

/// Runs the controls and then the tests. `environment` must already be running. The tests in
/// `done` are from a run that is being resumed, and do not run again.
///
/// # Errors
/// See [`ExploreError`].
pub fn explore(
    environment: &Arc<Environment>,
    request: &Request,
    done: &Outcomes,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let watched = Arc::clone(environment);
    let interrupt = &interrupt.or_when(move || watched.check_disks().is_err());
    let exploration = run(environment, request, done, interrupt, on_progress);
    environment.check_disks().map_err(RehearsalError::from)?;
    exploration.map_err(|error| error.after_refused_writes(&environment.file_access()))
}

fn run(
    environment: &Arc<Environment>,
    request: &Request,
    done: &Outcomes,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let started = now();
    on_progress(Progress::Controls);
    let mut on_repeat = || on_progress(Progress::FreshControls);
    let (context, first) = run_first_controls(environment, request, interrupt, &mut on_repeat)?;
    let FirstRuns {
        mut recording,
        baseline,
        afterward,
    } = first;
    let behavior =
        baseline.and_then(|baseline| Behavior::new(environment.manifest(), &recording, baseline));
    let exploration = behavior.map_err(ExploreError::from).and_then(|behavior| {
        let recorder = Recorder::new(context, behavior, &recording, &afterward);
        let recorder = add_concurrent_runs(recorder, &mut recording, interrupt)?;
        let control_time = now() - started;
        test(
            &recorder,
            &mut recording,
            control_time,
            done,
            interrupt,
            on_progress,
        )
    });
    // Control runs that allow no test may do so under another `explore.ignore`.
    if matches!(exploration, Ok(_) | Err(ExploreError::Judge(_))) {
        save_recording(&recording)?;
    }
    exploration
}

/// Finds the crash points of the loads with several messages.
fn add_concurrent_runs(
    recorder: Recorder,
    recording: &mut Recording,
    interrupt: &Interrupt,
) -> Result<Arc<Recorder>, ExploreError> {
    let mut recorder = Arc::new(recorder);
    for load in recorder.behavior.concurrent_loads() {
        let (runs, judgments): (Vec<_>, Vec<_>) = run_concurrent(&recorder, &load, interrupt)?
            .into_iter()
            .unzip();
        recording
            .concurrent
            .extend(runs.into_iter().map(|run| (load.clone(), run)));
        let only =
            Arc::get_mut(&mut recorder).expect("both jobs have returned, and dropped their clones");
        let traces = judgments
            .into_iter()
            .map(|judgment| judgment.into_trace(&load));
        only.behavior
            .add_concurrent_runs(&load, traces.collect::<Result<_, _>>()?);
    }
    Ok(recorder)
}

/// Plans the tests, runs them, and judges the recording.
fn test(
    recorder: &Arc<Recorder>,
    recording: &mut Recording,
    control_time: Duration,
    done: &Outcomes,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let Recorder {
        context, behavior, ..
    } = &**recorder;
    let request = &context.request;
    let mut plan = behavior.plan(&context.environment.file_access())?;
    let singles: Vec<TestCase> = plan.for_shard(request.shard).into_iter().cloned().collect();
    let reused = singles
        .iter()
        .filter(|test| done.contains_key(&test.key()))
        .count();
    on_progress(Progress::Planned {
        plan: &plan,
        selected: singles.len(),
        done: reused,
        duration: control_time,
        // A test costs about as much as a control run. There are two of those for each workload, and
        // two without work.
        estimate: control_time.saturating_mul(count(singles.len() - reused))
            / count(2 * behavior.baseline.workloads.len() + 2),
        limit: request.until,
    });
    let (sender, suspicions) = channel();
    let mut run = Run {
        recorder,
        tester: Tester::new(recorder, interrupt, sender),
        recording,
        done,
        log: OutcomeLog::create(&request.directory, &plan, context.manifest(), request.shard)?,
        started: now(),
        outcomes: Vec::new(),
        total: 0,
        tested: 0,
        suspicions,
        on_progress,
    };
    run.test_all(&singles)?;
    run.recording.is_complete = run.recording.tests.len() == singles.len();
    if let Some(max_pairs) = request.pairs {
        let mut pairs = behavior.pairs_after(&run.outcomes);
        // The count includes the pairs that the limit leaves untested.
        plan.pairs = pairs.len();
        pairs.truncate(max_pairs);
        run.test_all(&pairs)?;
    }
    // Source lines cost another run for each kind, so only those with a finding get them.
    let failing = findings(&plan, &run.outcomes).into_iter();
    let failing = failing.map(|finding| finding.tests[0].kind.clone());
    run.recording.sources = recorder.find_sources(failing.collect(), interrupt);
    run.recording.file_access = context.environment.file_access();
    let pairs = plan.pairs;
    plan = run.judge_again(interrupt)?;
    // The recording lacks the tests of a run that this one resumes, and so their pairs.
    plan.pairs = pairs;
    run.log.save_plan(&plan)?;
    Ok(Exploration {
        interrupted: interrupt.is_raised() && run.outcomes.len() < run.total,
        effort: Effort {
            tested: run.tested,
            duration: now() - run.started,
            control_time,
        },
        outcomes: run.outcomes,
        timings: context.timings.clone(),
        plan,
    })
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The tests of an exploration as they finish.
struct Run<'a> {
    recorder: &'a Arc<Recorder>,
    tester: Tester,
    recording: &'a mut Recording,
    done: &'a Outcomes,
    log: OutcomeLog,
    started: Instant,
    outcomes: Vec<Outcome>,
    total: usize,
    tested: usize,
    suspicions: Receiver<Suspicion>,
    on_progress: &'a mut dyn FnMut(Progress<'_>),
}

impl Run<'_> {
    /// Runs `tests` in parallel, and appends their outcomes in the same order.
    fn test_all(&mut self, tests: &[TestCase]) -> Result<(), ExploreError> {
        let request = &self.recorder.context.request;
        self.total += tests.len();
        let mut outcomes = BTreeMap::new();
        let mut pending = Vec::new();
        for (index, test) in tests.iter().enumerate() {
            match self.done.get(&test.key()) {
                Some(outcome) => {
                    outcomes.insert(index, outcome.clone());
                }
                // Only the requested test is inspected. If that is a pair, its first fault runs
                // alone before it, as an ordinary test.
                None if request.inspect && test.then.is_some() == request.pairs.is_some() => {
                    let Tested { recorded, outcome } = self.tester.inspect(test, |inspection| {
                        (self.on_progress)(Progress::Inspecting(inspection));
                    });
                    self.log.append(&outcome)?;
                    self.recording.tests.push(recorded);
                    outcomes.insert(index, outcome);
                }
                None => pending.push((index, test.clone())),
            }
        }
        // Pairs have an order of their own.
        if tests.iter().all(|test| test.then.is_none()) {
            selection::order(&mut pending, |test| {
                self.recorder.behavior.flow_of(test.kind.as_ref())
            });
        }
        let deadline = request.until.map(|until| self.started + until);
        let on_progress = RefCell::new(&mut *self.on_progress);
        let environment = &self.recorder.context.environment;
        let on_tick = || {
            let suspicions = self.suspicions.try_iter();
            for suspicion in suspicions.filter(|_| environment.check_disks().is_ok()) {
                on_progress.borrow_mut()(Progress::Suspected(&suspicion));
            }
        };
        for (index, Tested { recorded, outcome }) in
            self.tester.run_tests(&pending, deadline, None, on_tick)
        {
            // A full disk may have caused this outcome, so it is neither shown nor saved for `--resume`.
            if environment.check_disks().is_err() {
                continue;
            }
            self.recording.tests.push(recorded);
            self.log.append(&outcome)?;
            self.tested += 1;
            let done = self.outcomes.len() + outcomes.len() + 1;
            let average = (now() - self.started) / count(self.tested);
            let remaining = average.saturating_mul(count(self.total.saturating_sub(done)));
            on_progress.borrow_mut()(Progress::Tested {
                outcome: &outcome,
                done,
                total: self.total,
                remaining: deadline.map_or(remaining, |end| remaining.min(end - now())),
            });
            outcomes.insert(index, outcome);
        }
        self.outcomes.extend(outcomes.into_values());
        Ok(())
    }

    /// Replaces the outcomes with those of the whole recording, and returns its plan.
    ///
    /// A control run that came after a test applies to that test too. The results therefore do not
    /// depend on the order of the tests, and equal those of `rehearse analyze`.
    fn judge_again(&mut self, interrupt: &Interrupt) -> Result<TestPlan, ExploreError> {
        let Analysis { plan, outcomes, .. } = loop {
            let mut analysis = analyze(self.recorder.context.manifest(), self.recording)?;
            let mut has_more = false;
            for missing in std::mem::take(&mut analysis.missing) {
                has_more |= self.supply(missing, interrupt)?;
            }
            if !has_more {
                break analysis;
            }
        };
        let judged = outcomes
            .into_iter()
            .map(|outcome| (outcome.test.key(), outcome));
        let mut judged: Outcomes = judged.collect();
        for outcome in &mut self.outcomes {
            if let Some(last) = judged.remove(&outcome.test.key()) {
                // A later line of the log replaces an earlier one.
                if last != *outcome {
                    self.log.append(&last)?;
                }
                *outcome = last;
            }
        }
        Ok(plan)
    }

    /// Adds what is `missing` to the recording, as far as that is possible. Returns whether it is worth
    /// judging again.
    fn supply(&mut self, missing: Missing, interrupt: &Interrupt) -> Result<bool, ExploreError> {
        Ok(match missing {
            Missing::Control(control) if !interrupt.is_raised() => {
                let recorder = Arc::clone(self.recorder);
                let job =
                    move |slot: &Slot| recorder.record(vec![control], &recorder.context, slot);
                match run_jobs(vec![job], interrupt) {
                    Err(ExploreError::Interrupted) => false,
                    result => result.map(|_| true)?,
                }
            }
            Missing::Time(test) => self.recording.set_out_of_time(&test),
            Missing::Control(_) | Missing::Concurrent(_) | Missing::Test(_) => false,
        })
    }
}
