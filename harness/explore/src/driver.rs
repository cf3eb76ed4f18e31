//! Runs an exploration: first the control runs, then one rehearsal per test.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_run::{Interrupt, Slot};
use rehearsal_verdict::behavior::Behavior;
use rehearsal_verdict::journal::carry_over;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::{Kind, Reuse};
use rehearsal_verdict::plan::selection;
use rehearsal_verdict::{
    Analysis, Effort, Journal, Mark, Missing, Outcome, Recording, Request, TestCase, TestKey,
    TestPlan, add_concurrent_runs, analyze, findings, judge_tests,
};

use crate::error::ExploreError;
use crate::exploration::Exploration;
use crate::observe::control::loads;
use crate::observe::recorder::{FirstRuns, Recorder, SavedJournal, run_first_controls, run_jobs};
use crate::recheck;
use crate::results::{OutcomeLog, copy_histories};
use crate::run::pool::Pool;
use crate::run::tester::{Tested, Tester, run_concurrent};
use crate::run::trial::{Inspection, Suspicion};
use crate::saved::{self, Earlier, Saved};
use crate::store::Store;
use crate::system::budget::{ControlBudget, test_time};
use crate::system::clock::now;
use crate::system::deployment::Context;

type Outcomes = BTreeMap<TestKey, Outcome>;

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
        /// How many of those have a result in a resumed run, whose inputs were not checked.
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

/// Runs the controls and then the tests. `environment` must already be running. The tests in the saved
/// results do not run again, and neither do those in the journal of a `resumed` run.
///
/// # Errors
/// See [`ExploreError`].
pub fn explore(
    environment: &Arc<Environment>,
    request: &Request,
    resumed: Option<Journal>,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let watched = Arc::clone(environment);
    let interrupt = &interrupt.or_when(move || watched.check_disks().is_err());
    let exploration = run(environment, request, resumed, interrupt, on_progress);
    environment.check_disks().map_err(RehearsalError::from)?;
    exploration.map_err(|error| error.after_refused_writes(&environment.file_access()))
}

/// The results that a run starts from.
#[derive(Default)]
struct Start {
    saved: Option<Saved>,
    earlier: Option<Earlier<SavedJournal>>,
    /// The batches of a resumed run that the saved results lack. Only the user vouches for their inputs.
    resumed: Vec<Recording>,
    /// The directories that have the histories of those results.
    directories: Vec<PathBuf>,
}

impl Start {
    fn find(
        environment: &Arc<Environment>,
        request: &Request,
        resumed: Option<Journal>,
        on_progress: &mut dyn FnMut(Progress<'_>),
    ) -> Self {
        let saved =
            saved::is_allowed(request).then(|| Saved::open(environment, "explore", request));
        let report = |error: &_| on_progress(Progress::NotSaved(error));
        let mut saved = saved.and_then(|saved| saved.inspect_err(report).ok()?);
        let earlier = saved.as_mut().and_then(|saved| {
            let loads = loads(environment.manifest(), request).into_iter();
            let loaded = saved.load(&loads.map(|load| load.kind).collect(), SavedJournal::parse);
            let warn = |error: &_| on_progress(Progress::UnusableCache(error));
            loaded.inspect_err(warn).ok()?
        });
        let is_unsaved = |journal: &Journal| {
            let run = &journal.newest.request.directory;
            journal.batches().any(|batch| !batch.tests.is_empty())
                && !saved.as_ref().is_some_and(|saved| saved.has_run(run))
        };
        let Some(mut journal) = resumed.filter(is_unsaved) else {
            return Self {
                directories: saved
                    .as_ref()
                    .map_or_default(|saved| saved.directories().into()),
                saved,
                earlier,
                resumed: Vec::new(),
            };
        };
        let directories = vec![journal.newest.request.directory.clone()];
        journal.set_directory(&request.directory);
        Self {
            resumed: journal.into_batches(),
            directories,
            ..Self::default()
        }
    }
}

fn run(
    environment: &Arc<Environment>,
    request: &Request,
    resumed: Option<Journal>,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let started = now();
    let Start {
        saved,
        mut earlier,
        mut resumed,
        directories,
    } = Start::find(environment, request, resumed, on_progress);
    if let Some((saved, earlier)) = saved.as_ref().zip(earlier.as_mut())
        && !earlier.reuse.valid_kinds().is_empty()
    {
        on_progress(Progress::Recheck);
        recheck::check_reuse(environment, request, saved, earlier, interrupt)?;
    }
    let tested = resumed.iter().flat_map(|batch| &batch.tests);
    let mut begun: BTreeSet<Kind> = tested.map(|one| one.test.kind.clone()).collect();
    let (mut recording, batches, done, prepared) = loop {
        let reuse = earlier.as_ref().map(|earlier| &earlier.reuse);
        begun.extend(reuse.iter().flat_map(|reuse| reuse.resumed.clone()));
        on_progress(Progress::Controls(
            reuse.filter(|_| request.job_names.is_empty()),
        ));
        let (context, mut first) = run_first_controls(
            environment,
            request,
            saved.as_ref().map(|saved| &saved.logs),
            earlier.as_ref(),
            ControlBudget::new(request, started, begun.clone()),
            interrupt,
        )?;
        let mut batches = std::mem::take(&mut first.batches);
        batches.append(&mut resumed);
        let computation = interrupt.computation();
        let done = carry_over(&mut batches, environment.manifest()).into_iter();
        drop(computation);
        let done: Outcomes = done.map(|outcome| (outcome.test.key(), outcome)).collect();
        let kept = batches.iter().flat_map(|batch| &batch.tests);
        for run in kept.flat_map(|recorded| &recorded.first.run) {
            first.recording.file_access.extend(run.file_access.clone());
        }
        let (recording, prepared) = prepare(context, first, interrupt);
        // Kinds share the tests of common code, so a change to one kind can move tests to another.
        let lacking = prepared
            .iter()
            .flat_map(|(_, plan)| lacking_kinds(plan, &recording, &done));
        let lacking: BTreeSet<Kind> = lacking.collect();
        let Some(earlier) = earlier.as_mut().filter(|_| !lacking.is_empty()) else {
            break (recording, batches, done, prepared);
        };
        for kind in lacking {
            earlier.reuse.kinds.remove(&kind);
            earlier.reuse.resumed.insert(kind);
        }
    };
    let (recorder, plan) = match prepared {
        Ok(prepared) => prepared,
        // Control runs that allow no test may do so under another `explore.ignore`.
        Err(error @ ExploreError::Judge(_)) => {
            Store::create(&batches, &recording, None)?;
            return Err(error);
        }
        Err(error) => return Err(error),
    };
    // A full disk may have spoiled the control runs.
    environment.check_disks().map_err(RehearsalError::from)?;
    for batch in batches.iter().chain([&recording]) {
        for from in &directories {
            // The verdict does not depend on these files, and the report says if one is missing.
            let _ = copy_histories(batch, from, &request.directory);
        }
    }
    let mut store = Store::create(&batches, &recording, saved)?;
    drop((batches, earlier));
    let planned = Planned {
        plan,
        done,
        control_time: now() - started,
    };
    let (kept, progress) = ((&mut recording, &mut store), &mut *on_progress);
    let exploration = test(&recorder, kept, planned, interrupt, progress);
    let is_sound = environment.check_disks().is_ok();
    let ended = store.end(&recording, is_sound);
    let exploration = exploration?;
    ended?;
    if is_sound && let Err(error) = store.save(&recording, &exploration) {
        on_progress(Progress::NotSaved(&error));
    }
    Ok(exploration)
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
        ..
    } = first;
    let prepare = || {
        let computation = interrupt.computation();
        let mut behavior = Behavior::new(context.manifest(), &recording, baseline?)?;
        let concurrent = add_concurrent_runs(&mut behavior, &recording)?;
        let mut recorder = Arc::new(Recorder::new(context, behavior, &recording, &afterward));
        drop(computation);
        for load in concurrent {
            record_concurrent_runs(&mut recorder, &load, &mut recording, interrupt)?;
        }
        let file_access = recorder.context.environment.file_access();
        recording.file_access.extend(file_access);
        let _computation = interrupt.computation();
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
        .extend(runs.into_iter().map(|run| (load.clone(), Arc::new(run))));
    let only = Arc::get_mut(recorder).expect("both jobs have returned, and dropped their clones");
    let traces = judgments
        .into_iter()
        .map(|judgment| judgment.into_trace(load));
    only.behavior
        .add_concurrent_runs(load, traces.collect::<Result<_, _>>()?);
    Ok(())
}

/// Returns whether an earlier batch has a verdict for `test`.
fn is_settled(test: &TestCase, done: &Outcomes) -> bool {
    let outcome = done.get(&test.key());
    outcome.is_some_and(|outcome| outcome.mark != Mark::Inconclusive)
}

/// Returns the tests of this shard that are neither in `recording` nor settled.
fn unrecorded<'p>(plan: &'p TestPlan, recording: &Recording, done: &Outcomes) -> Vec<&'p TestCase> {
    let recorded = recording.tests.iter();
    let recorded: BTreeSet<_> = recorded.map(|recorded| recorded.test.key()).collect();
    let mut tests = plan.for_shard(recording.request.shard);
    tests.retain(|test| !recorded.contains(&test.key()) && !is_settled(test, done));
    tests
}

/// Returns the reused kinds that have a test without a saved result.
fn lacking_kinds(plan: &TestPlan, recording: &Recording, done: &Outcomes) -> Vec<Kind> {
    let tests = unrecorded(plan, recording, done).into_iter();
    let lacking = tests.filter(|test| recording.reuse.covers(&test.load()));
    lacking.map(|test| test.kind.clone()).collect()
}

struct Planned {
    plan: TestPlan,
    /// The outcomes of the earlier batches.
    done: Outcomes,
    control_time: Duration,
}

/// Runs the tests that the journal lacks, and judges it.
fn test(
    recorder: &Arc<Recorder>,
    (recording, store): (&mut Recording, &mut Store),
    planned: Planned,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let Recorder {
        context, behavior, ..
    } = &**recorder;
    let request = &context.request;
    let Planned {
        plan,
        done,
        control_time,
    } = planned;
    let singles = unrecorded(&plan, recording, &done).into_iter();
    let singles: Vec<TestCase> = singles.cloned().collect();
    let loads = behavior.baseline.workloads.keys();
    let controlled = loads.filter(|load| !behavior.reuse.covers(load)).count();
    let selected = plan.for_shard(request.shard);
    let settled = selected.len() - singles.len();
    let limit = request.until.map(|limit| test_time(limit, control_time));
    let is_checked = !behavior.reuse.valid_kinds().is_empty();
    on_progress(Progress::Planned {
        plan: &plan,
        selected: selected.len(),
        reused: if is_checked { settled } else { 0 },
        done: if is_checked { 0 } else { settled },
        duration: control_time,
        // A test costs about as much as a control run. There are two of those for each workload, and
        // two without work.
        estimate: control_time.saturating_mul(count(singles.len())) / count(2 * controlled + 2),
        limit,
    });
    let (sender, suspicions) = channel();
    let mut run = Run {
        recorder,
        tester: Tester::new(recorder, interrupt, sender),
        recording,
        store,
        done: &done,
        log: OutcomeLog::create(&request.directory, &plan, context.manifest(), request.shard)?,
        started: now(),
        limit,
        outcomes: Outcomes::new(),
        total: 0,
        suspicions,
        on_progress,
    };
    run.test_all(&singles, &plan)?;
    run.recording.is_complete = unrecorded(&plan, run.recording, &done).is_empty();
    let mut outcomes = run.outcomes_of(selected);
    if let Some(max_pairs) = request.pairs {
        let mut pairs = behavior.pairs_after(&outcomes);
        pairs.truncate(max_pairs);
        let mut open = pairs.clone();
        open.retain(|pair| !is_settled(pair, &done));
        run.test_all(&open, &plan)?;
        outcomes.extend(run.outcomes_of(&pairs));
    }
    // Source lines cost another run for each kind, so only those with a finding get them.
    let computation = interrupt.computation();
    let failing = findings(&plan, &outcomes).into_iter();
    drop(computation);
    let failing = failing.map(|finding| finding.tests[0].kind.clone());
    let failing = failing.filter(|kind| !behavior.reuse.kinds.contains(kind));
    let sources = recorder.find_sources(failing.collect(), interrupt);
    let known = &mut run.recording.sources;
    known.retain(|(kind, _)| sources.iter().all(|(newer, _)| newer != kind));
    known.extend(sources);
    let file_access = context.environment.file_access();
    run.recording.file_access.extend(file_access);
    let Analysis { plan, outcomes, .. } = run.judge_again(plan, interrupt)?;
    run.log.save_plan(&plan)?;
    Ok(Exploration {
        interrupted: interrupt.is_raised() && run.outcomes.len() < run.total,
        effort: Effort {
            tested: run.outcomes.len(),
            duration: now() - run.started,
            control_time,
        },
        outcomes,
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
    store: &'a mut Store,
    /// See [`Planned::done`].
    done: &'a Outcomes,
    log: OutcomeLog,
    started: Instant,
    /// The time after which no more tests start.
    limit: Option<Duration>,
    /// The outcomes of the tests that have run, according to the control runs at that time.
    outcomes: Outcomes,
    /// The number of tests that were meant to run.
    total: usize,
    suspicions: Receiver<Suspicion>,
    on_progress: &'a mut dyn FnMut(Progress<'_>),
}

impl Run<'_> {
    /// Returns the outcomes that `tests` have so far, in the same order.
    fn outcomes_of<'t>(&self, tests: impl IntoIterator<Item = &'t TestCase>) -> Vec<Outcome> {
        let keys = tests.into_iter().map(TestCase::key);
        let found = keys.filter_map(|key| self.outcomes.get(&key).or(self.done.get(&key)));
        found.cloned().collect()
    }

    /// Runs `tests` in parallel.
    fn test_all(&mut self, tests: &[TestCase], plan: &TestPlan) -> Result<(), ExploreError> {
        let request = &self.recorder.context.request;
        self.total += tests.len();
        let mut pending = Vec::new();
        for (index, test) in tests.iter().enumerate() {
            // Only the requested test is inspected. If that is a pair, its first fault runs
            // alone before it, as an ordinary test.
            if request.inspect && test.then.is_some() == request.pairs.is_some() {
                let Tested { recorded, outcome } = self.tester.inspect(test, |inspection| {
                    (self.on_progress)(Progress::Inspecting(inspection));
                });
                self.recording.tests.push(recorded);
                self.store.add_test(self.recording, &outcome)?;
                self.log.append(&outcome)?;
                self.outcomes.insert(test.key(), outcome);
            } else {
                pending.push((index, test.clone()));
            }
        }
        // A test that is always inconclusive must not use up the time of each `--for`.
        let is_repeat = |(_, test): &(usize, TestCase)| self.done.contains_key(&test.key());
        let (repeats, pending): (Vec<_>, Vec<_>) = pending.into_iter().partition(is_repeat);
        // Pairs have an order of their own.
        let mut rounds = if tests.iter().all(|test| test.then.is_none()) {
            selection::rounds(pending, plan)
        } else {
            vec![pending]
        };
        rounds.push(repeats);
        let pool = Pool::default();
        let deadline = self.limit.map(|limit| self.started + limit);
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
        for (_, Tested { recorded, outcome }) in self
            .tester
            .run_tests(&rounds, deadline, &pool, None, on_tick)
        {
            // A full disk may have caused this outcome, so it is neither shown nor saved.
            if environment.check_disks().is_err() {
                continue;
            }
            self.recording.tests.push(recorded);
            self.store.add_test(self.recording, &outcome)?;
            self.log.append(&outcome)?;
            let done = self.outcomes.len() + 1;
            let average = (now() - self.started) / count(done);
            let remaining = average.saturating_mul(count(self.total.saturating_sub(done)));
            on_progress.borrow_mut()(Progress::Tested {
                outcome: &outcome,
                done,
                total: self.total,
                remaining: deadline.map_or(remaining, |end| remaining.min(end - now())),
            });
            self.outcomes.insert(outcome.test.key(), outcome);
        }
        Ok(())
    }

    /// Returns the results of the whole journal.
    ///
    /// A control run that came after a test applies to that test too. The results therefore do not
    /// depend on the order of the tests, and equal those of `rehearse analyze`.
    fn judge_again(
        &mut self,
        plan: TestPlan,
        interrupt: &Interrupt,
    ) -> Result<Analysis, ExploreError> {
        let Recorder {
            context, behavior, ..
        } = &**self.recorder;
        // If no test has run, the control runs need not be judged a second time.
        let mut unchanged = (self.total == 0).then_some(plan);
        let mut analysis = loop {
            let computation = interrupt.computation();
            let mut analysis = match unchanged.take() {
                Some(plan) => judge_tests(behavior, plan, self.recording),
                None => analyze(context.manifest(), self.recording)?,
            };
            drop(computation);
            let mut has_more = false;
            for missing in std::mem::take(&mut analysis.missing) {
                has_more |= self.supply(missing, interrupt)?;
            }
            if !has_more {
                break analysis;
            }
        };
        // A test that lacks a control run, as after an interrupt, keeps its first outcome.
        let earlier = self.outcomes.values().chain(self.done.values());
        let pairs = analysis.plan.pairs;
        analysis.complete_with(earlier.cloned().collect(), context.request.shard);
        if context.request.point.is_some() {
            analysis.plan.pairs = pairs;
        }
        for outcome in &analysis.outcomes {
            // A later line of the log replaces an earlier one.
            if self.outcomes.get(&outcome.test.key()) != Some(outcome) {
                self.log.append(outcome)?;
            }
        }
        Ok(analysis)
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
            Missing::Time(test) if self.recording.set_out_of_time(&test) => {
                self.store.set_out_of_time(&test)?;
                true
            }
            Missing::Control(_) | Missing::Concurrent(_) | Missing::Test(_) | Missing::Time(_) => {
                false
            }
        })
    }
}
