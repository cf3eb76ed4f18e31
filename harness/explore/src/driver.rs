//! Runs an exploration: first the control runs, then one rehearsal per test.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_run::{Interrupt, Slot};
use rehearsal_verdict::behavior::Behavior;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::{Kind, Reuse};
use rehearsal_verdict::plan::selection;
use rehearsal_verdict::{
    Analysis, Effort, Missing, Outcome, Recording, Request, TestCase, TestPlan,
    add_concurrent_runs, analyze, findings,
};

use crate::error::ExploreError;
use crate::exploration::Exploration;
use crate::observe::control::loads;
use crate::observe::recorder::{FirstRuns, Recorder, SavedRecording, run_first_controls, run_jobs};
use crate::recheck;
use crate::results::{OutcomeLog, Outcomes, save_recording};
use crate::run::pool::Pool;
use crate::run::tester::{Tested, Tester, run_concurrent};
use crate::run::trial::{Inspection, Suspicion};
use crate::saved::{self, Results, Saved};
use crate::system::clock::now;
use crate::system::deployment::Context;

/// A progress event.
#[derive(Debug)]
pub enum Progress<'a> {
    /// The saved results cannot be read, so everything runs.
    UnusableCache(&'a io::Error),
    /// The results cannot be saved for a later run.
    NotSaved(&'a io::Error),
    /// Each kind of message whose saved results seem valid is about to get one control run.
    Recheck,
    /// The control runs are about to start. If there are saved results, this says which are used. With
    /// `--job`, only the plan knows that.
    Controls(Option<&'a Reuse>),
    /// The control runs have finished, and the list of tests has been built.
    Planned {
        plan: &'a TestPlan,
        /// The number of tests that this run or shard has to do.
        selected: usize,
        /// How many of those have a saved result.
        reused: usize,
        /// How many of those have a result in the run that is being resumed.
        done: usize,
        /// The duration of the control runs.
        duration: Duration,
        /// The estimated duration of the tests.
        estimate: Duration,
        /// The time after which no more tests start.
        limit: Option<Duration>,
    },
    /// The tests of a kind of message no longer run on the processes of earlier tests.
    NoReuse {
        kind: Option<&'a str>,
        reason: &'a str,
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
    // A resumed run lacks the recordings of its earlier tests.
    let may_save = saved::is_allowed(request) && done.is_empty();
    let saved = may_save.then(|| Saved::open(environment, "explore", request));
    let report = |error: &_| on_progress(Progress::NotSaved(error));
    let mut saved = saved.and_then(|saved| saved.inspect_err(report).ok()?);
    let mut earlier = saved.as_mut().and_then(|saved| {
        let loads = loads(environment.manifest(), request).into_iter();
        let loaded = saved.load(
            &loads.map(|load| load.kind).collect(),
            SavedRecording::parse,
        );
        let warn = |error: &_| on_progress(Progress::UnusableCache(error));
        loaded.inspect_err(warn).ok()?
    });
    if let Some((saved, earlier)) = saved.as_ref().zip(earlier.as_mut())
        && !earlier.reuse.kinds.is_empty()
    {
        on_progress(Progress::Recheck);
        recheck::check_reuse(environment, request, saved, earlier, interrupt)?;
    }
    let (mut recording, prepared) = loop {
        let reuse = earlier.as_ref().map(|earlier| &earlier.reuse);
        on_progress(Progress::Controls(
            reuse.filter(|_| request.job_names.is_empty()),
        ));
        let (context, first) = run_first_controls(
            environment,
            request,
            saved.as_ref().map(|saved| &saved.logs),
            earlier.as_ref(),
            interrupt,
        )?;
        let (recording, prepared) = prepare(context, first, interrupt);
        // Kinds share the tests of common code, so a change to one kind can move tests to another.
        let lacking = prepared
            .iter()
            .flat_map(|(_, plan)| lacking_kinds(plan, &recording));
        let lacking: BTreeSet<Kind> = lacking.collect();
        let Some(earlier) = earlier.as_mut().filter(|_| !lacking.is_empty()) else {
            break (recording, prepared);
        };
        for kind in lacking {
            let cause = "the plan now has further tests for them".to_owned();
            earlier.reuse.rerun(&kind, cause);
        }
    };
    let exploration = prepared.and_then(|(recorder, plan)| {
        let planned = Planned {
            plan,
            control_time: now() - started,
        };
        test(
            &recorder,
            &mut recording,
            planned,
            done,
            interrupt,
            on_progress,
        )
    });
    // Control runs that allow no test may do so under another `explore.ignore`.
    if matches!(exploration, Ok(_) | Err(ExploreError::Judge(_))) {
        save_recording(&recording)?;
    }
    if let (Some(saved), Ok(Exploration { plan, outcomes, .. })) = (saved, &exploration) {
        saved.restore_files(outcomes, &request.directory);
        let failed = outcomes.iter().filter(|outcome| outcome.mark.is_failure());
        let results = Results {
            json: recording.to_json(),
            reused: &recording.reuse.kinds,
            incomplete: saved::incomplete_kinds(plan, outcomes, request),
            histories: failed
                .filter_map(|outcome| outcome.history.as_deref())
                .collect(),
        };
        if !interrupt.is_raised()
            && environment.check_disks().is_ok()
            && let Err(error) = saved.save(&results)
        {
            on_progress(Progress::NotSaved(&error));
        }
    }
    exploration
}

/// Plans the tests. The recording is worth saving even if the control runs allow none.
fn prepare(
    context: Context,
    first: FirstRuns,
    interrupt: &Interrupt,
) -> (Recording, Result<(Arc<Recorder>, TestPlan), ExploreError>) {
    let FirstRuns {
        mut recording,
        baseline,
        afterward,
    } = first;
    let prepare = || {
        let mut behavior = Behavior::new(context.manifest(), &recording, baseline?)?;
        let concurrent = add_concurrent_runs(&mut behavior, &recording)?;
        let mut recorder = Arc::new(Recorder::new(context, behavior, &recording, &afterward));
        for load in concurrent {
            record_concurrent_runs(&mut recorder, &load, &mut recording, interrupt)?;
        }
        let file_access = recorder.context.environment.file_access();
        recording.file_access.extend(file_access);
        let plan = recorder.behavior.plan(&recording.file_access)?;
        Ok((recorder, plan))
    };
    let prepared = prepare();
    (recording, prepared)
}

/// Finds the crash points of a load with several messages.
fn record_concurrent_runs(
    recorder: &mut Arc<Recorder>,
    load: &Load,
    recording: &mut Recording,
    interrupt: &Interrupt,
) -> Result<(), ExploreError> {
    let (runs, judgments): (Vec<_>, Vec<_>) = run_concurrent(recorder, load, interrupt)?
        .into_iter()
        .unzip();
    recording
        .concurrent
        .extend(runs.into_iter().map(|run| (load.clone(), run)));
    let only = Arc::get_mut(recorder).expect("both jobs have returned, and dropped their clones");
    let traces = judgments
        .into_iter()
        .map(|judgment| judgment.into_trace(load));
    only.behavior
        .add_concurrent_runs(load, traces.collect::<Result<_, _>>()?);
    Ok(())
}

/// Returns the tests of this shard that `recording` lacks.
fn unrecorded<'p>(plan: &'p TestPlan, recording: &Recording) -> Vec<&'p TestCase> {
    let recorded = recording.tests.iter();
    let recorded: BTreeSet<_> = recorded.map(|recorded| recorded.test.key()).collect();
    let mut tests = plan.for_shard(recording.request.shard);
    tests.retain(|test| !recorded.contains(&test.key()));
    tests
}

/// Returns the reused kinds that have a test without a saved result.
fn lacking_kinds(plan: &TestPlan, recording: &Recording) -> Vec<Kind> {
    let tests = unrecorded(plan, recording).into_iter();
    let lacking = tests.filter(|test| recording.reuse.covers(&test.load()));
    lacking.map(|test| test.kind.clone()).collect()
}

struct Planned {
    plan: TestPlan,
    control_time: Duration,
}

/// Runs the tests that the recording lacks, and judges the recording.
fn test(
    recorder: &Arc<Recorder>,
    recording: &mut Recording,
    planned: Planned,
    done: &Outcomes,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let Recorder {
        context, behavior, ..
    } = &**recorder;
    let request = &context.request;
    let Planned {
        mut plan,
        control_time,
    } = planned;
    let singles: Vec<TestCase> = unrecorded(&plan, recording).into_iter().cloned().collect();
    let loads = behavior.baseline.workloads.keys();
    let controlled = loads.filter(|load| !behavior.reuse.covers(load)).count();
    let resumed = singles
        .iter()
        .filter(|test| done.contains_key(&test.key()))
        .count();
    on_progress(Progress::Planned {
        plan: &plan,
        selected: plan.for_shard(request.shard).len(),
        reused: plan.for_shard(request.shard).len() - singles.len(),
        done: resumed,
        duration: control_time,
        // A test costs about as much as a control run. There are two of those for each workload, and
        // two without work.
        estimate: control_time.saturating_mul(count(singles.len() - resumed))
            / count(2 * controlled + 2),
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
    run.test_all(&singles, &plan)?;
    run.recording.is_complete = unrecorded(&plan, run.recording).is_empty();
    if let Some(max_pairs) = request.pairs {
        let mut pairs = behavior.pairs_after(&run.outcomes);
        // The count includes the pairs that the limit leaves untested.
        plan.pairs = pairs.len();
        pairs.truncate(max_pairs);
        run.test_all(&pairs, &plan)?;
    }
    // Source lines cost another run for each kind, so only those with a finding get them.
    let failing = findings(&plan, &run.outcomes).into_iter();
    let failing = failing.map(|finding| finding.tests[0].kind.clone());
    let failing = failing.filter(|kind| !behavior.reuse.kinds.contains(kind));
    let sources = recorder.find_sources(failing.collect(), interrupt);
    let known = &mut run.recording.sources;
    known.retain(|(kind, _)| sources.iter().all(|(newer, _)| newer != kind));
    known.extend(sources);
    let file_access = context.environment.file_access();
    run.recording.file_access.extend(file_access);
    let interrupted = interrupt.is_raised() && run.outcomes.len() < run.total;
    let pairs = plan.pairs;
    plan = run.judge_again(interrupt)?;
    // The recording lacks the tests of a run that this one resumes, and so their pairs.
    plan.pairs = pairs;
    run.log.save_plan(&plan)?;
    Ok(Exploration {
        interrupted,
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
    fn test_all(&mut self, tests: &[TestCase], plan: &TestPlan) -> Result<(), ExploreError> {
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
        let rounds = if tests.iter().all(|test| test.then.is_none()) {
            selection::rounds(pending, plan)
        } else {
            vec![pending]
        };
        let pool = Pool::default();
        let deadline = request.until.map(|until| self.started + until);
        let on_progress = RefCell::new(&mut *self.on_progress);
        let environment = &self.recorder.context.environment;
        let on_tick = || {
            for (kind, reason) in pool.take_stops() {
                on_progress.borrow_mut()(Progress::NoReuse {
                    kind: kind.as_deref(),
                    reason: &reason,
                });
            }
            let suspicions = self.suspicions.try_iter();
            for suspicion in suspicions.filter(|_| environment.check_disks().is_ok()) {
                on_progress.borrow_mut()(Progress::Suspected(&suspicion));
            }
        };
        for (index, Tested { recorded, outcome }) in self
            .tester
            .run_tests(&rounds, deadline, &pool, None, on_tick)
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
        for reused in judged.into_values().filter(|outcome| outcome.is_reused) {
            self.log.append(&reused)?;
            self.outcomes.push(reused);
        }
        if !self.recording.reuse.kinds.is_empty() {
            let places: BTreeMap<_, _> = plan.tests.iter().map(TestCase::key).zip(0..).collect();
            self.outcomes
                .sort_by_cached_key(|outcome| places.get(&outcome.test.key()).copied());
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
