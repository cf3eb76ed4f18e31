//! Runs an exploration: first the control runs, then one rehearsal per test.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{Environment, RehearsalError, Stride};
use rehearsal_run::{Interrupt, Keep, Scheduler, Slot};
use tokio::sync::watch;

use crate::baseline::{Baseline, Workload};
use crate::clock::now;
use crate::compare::DifferenceKind;
use crate::confirm::{Confirmations, Shortcut};
use crate::control::run_controls;
use crate::coverage::Gap;
use crate::deployment::Context;
use crate::error::ExploreError;
use crate::fault_kind::FaultKind;
use crate::finding::findings;
use crate::flow::Flow;
use crate::health::are_workers_idle;
use crate::mark::Mark;
use crate::outcome::{MarkReason, Outcome, ReasonId};
use crate::plan::{
    Scope, TestPlan, Traces, combine, kinds, merge_kinds, order_pairs, second_faults,
    second_faults_of_race, substitute, trace_coverage,
};
use crate::point::{Load, Phase, Site, TestCase, select};
use crate::project_files::ProjectFiles;
use crate::race::is_queued_hold;
use crate::request::Request;
use crate::results::{OutcomeLog, Outcomes};
use crate::selection;
use crate::serial::run_with_stacks;
use crate::source::{self, Files};
use crate::sweepers::{self, housekeeping};
use crate::timings::Timings;
use crate::trace::Trace;
use crate::trial::{Inspection, Suspicion, Trial, TrialResult};

/// How often a test runs if its fault does not take effect. The second attempt may use an
/// equivalent point, and the third allows for bad luck with a call that depends on timing.
const MAX_ATTEMPTS: u32 = 3;

/// A progress event.
#[derive(Debug)]
pub enum Progress<'a> {
    /// The control runs are about to start.
    Controls,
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
    },
    /// A test has a wrong state, and now waits to see whether the system repairs it.
    Suspected(&'a Suspicion),
    /// The system has left these paths in the project's directory, which all tests share.
    LeftFiles(&'a BTreeSet<String>),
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

/// The results of an exploration.
#[derive(Debug)]
pub struct Exploration {
    pub plan: TestPlan,
    /// The outcomes of the finished tests, in plan order and with the pairs last.
    pub outcomes: Vec<Outcome>,
    /// The time taken to run the tests, excluding the control runs.
    pub duration: Duration,
    /// The duration of the control runs.
    pub control_time: Duration,
    /// The number of tests that ran, excluding results reused from an earlier run.
    pub tested: usize,
    pub interrupted: bool,
    pub timings: Timings,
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
    let files = ProjectFiles::list(&environment.manifest().root, &request.directory);
    let exploration = run(environment, request, done, interrupt, on_progress);
    // Such a file can also be the reason for an error.
    let added = files.added();
    if !added.is_empty() {
        on_progress(Progress::LeftFiles(&added));
    }
    exploration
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
    let (sender, suspicions) = channel();
    let (explorer, mut plan) = Explorer::new(environment, request, interrupt, sender)?;
    if let Some(id) = &request.point {
        let first = id.split('-').next().unwrap_or_default();
        let test = select(std::mem::take(&mut plan.tests), first);
        plan.tests = vec![test.ok_or_else(|| ExploreError::UnknownPoint(id.clone()))?];
    }
    let singles: Vec<TestCase> = plan.for_shard(request.shard).into_iter().cloned().collect();
    let control_time = now() - started;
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
            / count(2 * explorer.baseline.workloads.len() + 2),
    });
    let mut run = Run {
        explorer: &explorer,
        done,
        log: OutcomeLog::create(
            &request.directory,
            &plan,
            environment.manifest(),
            request.shard,
        )?,
        started: now(),
        outcomes: Vec::new(),
        total: 0,
        tested: 0,
        suspicions,
        on_progress,
    };
    run.test_all(&singles)?;
    if let Some(max_pairs) = request.pairs {
        let mut pairs = order_pairs(
            run.outcomes.iter().flat_map(Outcome::pairs).collect(),
            request.seed,
        );
        if let Some(id) = &request.point {
            pairs = Vec::from_iter(select(pairs, id));
        }
        plan.pairs = pairs.len();
        pairs.truncate(max_pairs);
        run.test_all(&pairs)?;
    }
    explorer
        .baseline
        .record_comparison(environment.manifest(), &mut plan.coverage);
    explorer.find_sources(&mut plan, &run.outcomes);
    run.log.save_plan(&plan)?;
    Ok(Exploration {
        interrupted: interrupt.is_raised() && run.outcomes.len() < run.total,
        tested: run.tested,
        duration: now() - run.started,
        outcomes: run.outcomes,
        timings: explorer.context.timings.clone(),
        control_time,
        plan,
    })
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The tests of an exploration as they finish.
struct Run<'a> {
    explorer: &'a Explorer,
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
        let explorer = self.explorer;
        let request = &self.explorer.context.request;
        self.total += tests.len();
        let mut outcomes = BTreeMap::new();
        let mut pending = Vec::new();
        for (index, test) in tests.iter().enumerate() {
            match self.done.get(&test.key()) {
                Some(outcome) => {
                    outcomes.insert(index, outcome.clone());
                }
                // To inspect a pair, its first fault is tested alone before.
                None if request.inspect && test.then.is_some() == request.pairs.is_some() => {
                    let outcome = explorer.inspect(test, self.on_progress);
                    self.log.append(&outcome)?;
                    outcomes.insert(index, outcome);
                }
                None => pending.push((index, test.clone())),
            }
        }
        // Pairs have an order of their own.
        if tests.iter().all(|test| test.then.is_none()) {
            selection::order(&mut pending, |test| explorer.flow_of(test.kind.as_ref()));
        }
        let deadline = request.until.map(|until| self.started + until);
        let on_progress = RefCell::new(&mut *self.on_progress);
        let on_tick = || {
            for suspicion in self.suspicions.try_iter() {
                on_progress.borrow_mut()(Progress::Suspected(&suspicion));
            }
        };
        for (index, outcome) in explorer.run_tests(pending, deadline, None, on_tick) {
            let outcome = outcome.unwrap_or_else(|error| Outcome::error(&tests[index], &error));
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
}

#[derive(Clone)]
struct Explorer {
    context: Context,
    baseline: Arc<Baseline>,
    traces: Arc<BTreeMap<Load, Traces>>,
    flows: Arc<Vec<Flow>>,
    interrupt: Interrupt,
    confirmations: Arc<Confirmations>,
    /// Set by the first confirmation that needs to know.
    has_no_sweeper: Arc<OnceLock<bool>>,
    suspicions: Sender<Suspicion>,
}

impl Explorer {
    /// Runs the controls, and derives the plan from them.
    fn new(
        environment: &Arc<Environment>,
        request: &Request,
        interrupt: &Interrupt,
        suspicions: Sender<Suspicion>,
    ) -> Result<(Self, TestPlan), ExploreError> {
        let (context, baseline) = find_baseline(environment, request, request.fork, interrupt)?;
        let mut explorer = Self {
            baseline: Arc::new(baseline),
            confirmations: Arc::default(),
            has_no_sweeper: Arc::default(),
            suspicions,
            context,
            traces: Arc::default(),
            flows: Arc::default(),
            interrupt: interrupt.clone(),
        };
        let mut flows = explorer.find_flows();
        explorer.context.housekeeping =
            Arc::new(housekeeping(&explorer.baseline.afterward, &flows[0]));
        let equivalent_kinds = merge_kinds(environment.manifest(), &mut flows);
        explorer.flows = Arc::new(flows.clone());
        explorer.traces = Arc::new(explorer.find_points()?);
        let routine = explorer.context.routine();
        let baseline = &explorer.baseline;
        let scope = Scope {
            manifest: environment.manifest(),
            request,
            routine: &routine,
        };
        let coverages = flows.iter().map(|flow| {
            trace_coverage(
                scope,
                explorer.first_traces(flow.kind.as_ref()),
                |dependency| baseline.has_keys_in(dependency),
                |dependency| environment.has_stable_address(dependency),
            )
        });
        let mut coverage = coverages
            .reduce(combine)
            .expect("there is a kind of message");
        coverage.equivalent_kinds = equivalent_kinds;
        baseline.record_comparison(scope.manifest, &mut coverage);
        let uncompared = crate::uncompared::find(scope.manifest, &flows, &coverage);
        coverage.gaps.extend(uncompared);
        coverage
            .gaps
            .extend(baseline.has_unawaited_job.then_some(Gap::NotAwaited));
        if are_workers_idle(scope.manifest, &flows) {
            coverage.gaps.push(Gap::NoWork);
        }
        let mut plan = TestPlan::new(scope, &explorer.traces, flows, coverage);
        plan.add_startup_races(scope, &baseline.startup);
        if request.takes_shortcuts() && !request.each_call {
            selection::reduce(&mut plan);
        }
        if plan.tests.is_empty() {
            return Err(ExploreError::NoPoints(plan.coverage.gaps));
        }
        Ok((explorer, plan))
    }

    /// Returns the crash points of each workload. Several messages make other calls if they arrive
    /// at once, so they take two more fault-free runs.
    fn find_points(&self) -> Result<BTreeMap<Load, Traces>, ExploreError> {
        let mut all = BTreeMap::new();
        for (load, workload) in &self.baseline.workloads {
            if self.flows.iter().all(|flow| flow.kind != load.kind) {
                continue;
            }
            let first_message = self.trace_first_message(workload);
            let all_messages = match load.messages {
                1 => first_message.clone(),
                _ => self.trace_concurrent(load)?,
            };
            let traces = Traces {
                first_message,
                all_messages,
                has_files: workload.runs[0].state.has_files(),
            };
            all.insert(load.clone(), traces);
        }
        Ok(all)
    }

    fn trace_first_message(&self, workload: &Workload) -> Trace {
        let routine = self.context.routine();
        let generated = &self.baseline.generated_names;
        let trace = |run: usize| {
            Trace::new(
                &workload.runs[run].calls,
                &routine,
                generated,
                (Phase::Work, None),
                1,
            )
        };
        trace(0).intersect(&trace(1))
    }

    /// Returns the crash points of the smallest workload of `kind`.
    fn first_traces(&self, kind: Option<&String>) -> &Traces {
        let first = self
            .traces
            .iter()
            .find(|(load, _)| load.kind.as_ref() == kind);
        first.expect("each kind has a workload").1
    }

    /// Returns the flow of each kind of message, which is the same in all workloads of that kind.
    fn find_flows(&self) -> Vec<Flow> {
        let manifest = self.context.manifest();
        let baseline = &self.baseline;
        let flows = kinds(manifest).into_iter().filter_map(|kind| {
            let workload = baseline
                .workloads
                .values()
                .find(|workload| workload.load.kind == kind)?;
            let trace = self.trace_first_message(workload);
            let calls = &workload.runs[0].calls;
            Some(Flow::new(
                manifest,
                kind,
                &trace,
                calls,
                &baseline.libraries,
            ))
        });
        flows.collect()
    }

    fn trace_concurrent(&self, load: &Load) -> Result<Trace, ExploreError> {
        let messages = load.messages;
        let kind = kinds(self.context.manifest())
            .iter()
            .position(|kind| *kind == load.kind);
        let jobs = [1, 2].map(|number| {
            let explorer = self.clone();
            let load = load.clone();
            let name = format!(
                "fault-free-{messages}-at-once-{}",
                2 * kind.unwrap_or_default() + number
            );
            move |slot: &Slot| {
                explorer
                    .trial(&explorer.baseline.workloads[&load], None, name)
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
        Ok(traces.remove(0).intersect(&traces[0]))
    }

    /// Finds the source lines of the flows that have findings. A failure only loses those lines.
    fn find_sources(&self, plan: &mut TestPlan, outcomes: &[Outcome]) {
        let manifest = self.context.manifest();
        if manifest.source.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        let kinds: Vec<_> = findings(plan, outcomes)
            .into_iter()
            .map(|finding| finding.tests[0].kind.clone())
            .collect();
        let files = Files::new(manifest);
        let flows = self
            .flows
            .iter()
            .enumerate()
            .filter(|(_, flow)| kinds.contains(&flow.kind));
        let jobs = flows.filter_map(|(index, flow)| {
            let workload = self
                .baseline
                .workloads
                .values()
                .find(|workload| workload.load.kind == flow.kind)?;
            let run = workload.serial(&[1], 0);
            let context = self.context.careful();
            Some((index, move |slot: &Slot| {
                slot.block_on(run_with_stacks(&context, &run))
            }))
        });
        let scheduler = Scheduler::new(self.context.request.jobs, 0);
        for (index, result) in scheduler.run(jobs, || self.interrupt.is_raised()) {
            if let Ok(Ok(Some(calls))) = result {
                source::attach(&mut plan.flows[index], &calls, &files);
            }
        }
    }

    fn flow_of(&self, kind: Option<&String>) -> &Flow {
        let flow = self.flows.iter().find(|flow| flow.kind.as_ref() == kind);
        flow.expect("each kind that is tested has a flow")
    }

    fn trial<'a>(
        &'a self,
        workload: &'a Workload,
        test: Option<&'a TestCase>,
        name: String,
    ) -> Trial<'a> {
        let flow = self.flow_of(workload.load.kind.as_ref());
        let race = test.and_then(|test| test.site.crash_point().zip(test.against.as_ref()));
        Trial {
            context: &self.context,
            baseline: &self.baseline,
            flow,
            is_queued_hold: race.is_some_and(|(point, other)| {
                is_queued_hold(flow, point, self.flow_of(Some(other)))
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
    fn run_tests(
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
        let pending = tests.into_iter().take_while(move |_| {
            !self.interrupt.is_raised() && deadline.is_none_or(|end| now() < end)
        });
        let jobs = pending.map(move |(index, test)| {
            let explorer = self.clone();
            let inspect = inspect.clone();
            (index, move |slot: &Slot| {
                explorer.test(&test, inspect.as_ref(), slot)
            })
        });
        // While tests wait and the CPU is idle, the next ones start.
        let slots = self.context.request.jobs;
        // `--jobs 1` means that two deployments must not run at once.
        let spare = if slots.get() == 1 { 0 } else { 2 * slots.get() };
        let scheduler = Scheduler::new(slots, spare);
        let results = scheduler.run(jobs, move || {
            on_tick();
            is_canceled(&self.interrupt)
        });
        results.map(|(index, result)| (index, result.map_err(RehearsalError::Thread).flatten()))
    }

    /// Runs one test, and keeps its deployment running until the run is interrupted.
    fn inspect(&self, test: &TestCase, on_progress: &mut dyn FnMut(Progress<'_>)) -> Outcome {
        let (sender, inspections) = channel();
        let result = std::thread::scope(|scope| {
            let run = || {
                self.run_tests(vec![(0, test.clone())], None, Some(sender), || ())
                    .next()
            };
            let thread = scope.spawn(run);
            for inspection in inspections {
                on_progress(Progress::Inspecting(&inspection));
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
    fn test(
        &self,
        test: &TestCase,
        inspect: Option<&Sender<Inspection>>,
        slot: &Slot,
    ) -> Result<Outcome, RehearsalError> {
        let started = now();
        let (outcome, shortcut) = self.attempt(test, &self.context, inspect, slot)?;
        let could_leap = outcome.awaited_sweeper && shortcut != Shortcut::Decisive;
        let rerun = || {
            self.rerun(test, could_leap && self.has_no_sweeper(slot), slot)
                .unwrap_or_else(|error| Outcome::error(test, &error))
        };
        let mut outcome = match self.context.stride {
            Stride::Careful => outcome,
            Stride::Fast => self
                .confirmations
                .confirm(outcome, shortcut, rerun, || slot.release()),
        };
        outcome.duration = now() - started;
        Ok(outcome)
    }

    /// The first call runs a control, for which the others wait.
    fn has_no_sweeper(&self, slot: &Slot) -> bool {
        *self.has_no_sweeper.get_or_init(|| {
            let mut workloads = self.baseline.workloads.values();
            let workload = workloads.find(|workload| !workload.has_late_work());
            workload.is_some_and(|workload| {
                let search = sweepers::rule_out(&self.context, workload, &self.flows[0]);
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
            ..self.context.careful()
        };
        match self.attempt(test, &context, None, slot)? {
            (_, Shortcut::Decisive) if may_leap => self.rerun(test, false, slot),
            (outcome, _) => Ok(outcome),
        }
    }

    /// Runs one test, and repeats it if its fault did not take effect.
    fn attempt(
        &self,
        test: &TestCase,
        context: &Context,
        inspect: Option<&Sender<Inspection>>,
        slot: &Slot,
    ) -> Result<(Outcome, Shortcut), RehearsalError> {
        let request = &context.request;
        let workload = match self.baseline.workload(&test.load(), context, slot) {
            Ok(workload) => workload,
            Err(error) => return Ok((without_controls(test, error), Shortcut::None)),
        };
        let planned = &self.traces_of(test).all_messages;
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
                Err(error) if has_forked => {
                    return Ok((Outcome::error(test, &error), Shortcut::Taken));
                }
                result => result?,
            };
            let mark = result.assessment.mark();
            let is_missed = mark == Mark::Unreached && !result.is_reached;
            // By chance, the held process may have prefetched the second message or timed out.
            let mut reasons = result.assessment.reasons().iter();
            let is_unopposed = test.fault == FaultKind::Race
                && !mark.is_failure()
                && reasons.any(|reason| reason.id == ReasonId::FaultIncomplete);
            // A key that a killed process leaves behind can be a lock that turns later work away.
            let needs_follow_up = !forces_follow_up
                && mark == Mark::Survived
                && test.fault.stops_process()
                && !test.every
                && result
                    .comparison
                    .notes
                    .iter()
                    .any(|note| note.kind == DifferenceKind::Unexpected);
            forces_follow_up |= needs_follow_up;
            // A second fault often lies on a path that recovery takes only sometimes.
            let is_last = attempt == MAX_ATTEMPTS || inspect.is_some() || test.then.is_some();
            if !(is_missed || is_unopposed || needs_follow_up) || is_last {
                let shortcut = match result.shortcut {
                    Shortcut::None if has_forked => Shortcut::Taken,
                    shortcut => shortcut,
                };
                let mut outcome = self.outcome(test, result);
                outcome.attempts = attempt;
                // With one message, every run must make the same calls.
                if is_missed && test.messages == 1 && test.then.is_none() {
                    outcome.mark = Mark::Inconclusive;
                }
                let mut equivalents = test.equivalents.iter().zip(&test.merged);
                let used =
                    equivalents.find(|(point, _)| attempted.site.crash_point() == Some(point));
                outcome.notes.extend(used.map(|(_, location)| {
                    format!("the call was not made, so the equivalent point {location} was used")
                }));
                return Ok((outcome, shortcut));
            }
            if let Some(point) = substitute(test, planned, &result.trace).filter(|_| is_missed) {
                attempted.site = Site::Call(point.clone());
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
        let has_pairs = self.context.request.pairs.is_some()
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
                    manifest: self.context.manifest(),
                    request: &self.context.request,
                    routine: &self.context.routine(),
                };
                if test.fault == FaultKind::Race {
                    let other = test.against.as_ref().or(test.kind.as_ref());
                    let flows = [test.kind.as_ref(), other].map(|kind| self.flow_of(kind));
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

/// Runs the first controls. If they fail on forked processes, runs them again on fresh ones.
fn find_baseline(
    environment: &Arc<Environment>,
    request: &Request,
    may_fork: bool,
    interrupt: &Interrupt,
) -> Result<(Context, Baseline), ExploreError> {
    let (sender, routine) = watch::channel(Arc::default());
    // A shortcut would change the time that a recovery takes.
    let may_hurry = request.takes_shortcuts() && environment.manifest().limits.recovery.is_none();
    let context = Context {
        environment: Arc::clone(environment),
        request: Arc::new(request.clone()),
        routine,
        stride: if may_hurry {
            Stride::Fast
        } else {
            Stride::Careful
        },
        snapshots: (may_hurry && may_fork)
            .then(|| std::array::from_fn(|_| Arc::new(environment.snapshots()))),
        timings: Timings::default(),
        housekeeping: Arc::default(),
        has_no_sweeper: false,
    };
    let own = context.clone();
    let job = move |slot: &Slot| {
        slot.block_on(async { Baseline::new(&own, run_controls(&own, &sender).await?).await })
    };
    match run_jobs(vec![job], interrupt)?
        .remove(0)
        .map_err(RehearsalError::Thread)?
    {
        Err(_) if context.has_forked() => find_baseline(environment, request, false, interrupt),
        baseline => Ok((context, baseline?)),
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

/// Runs all `jobs` at once, and returns their results in order.
fn run_jobs<T: Send + 'static>(
    jobs: Vec<impl FnOnce(&Slot) -> T + Send + 'static>,
    interrupt: &Interrupt,
) -> Result<Vec<T>, ExploreError> {
    let count = jobs.len();
    let scheduler = Scheduler::new(NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN), 0);
    let results = scheduler.run(jobs.into_iter().enumerate(), || interrupt.is_raised());
    let results: BTreeMap<_, _> = results.collect();
    if results.len() < count {
        return Err(ExploreError::Interrupted);
    }
    let results = results.into_values().collect::<Result<_, _>>();
    Ok(results.map_err(RehearsalError::Thread)?)
}
