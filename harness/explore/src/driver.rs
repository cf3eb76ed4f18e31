//! Runs an exploration: first the control runs, then one rehearsal per test.

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_run::{Interrupt, Keep, Scheduler, Slot};
use tokio::sync::watch;

use crate::baseline::Baseline;
use crate::clock::now;
use crate::control::run_controls;
use crate::deployment::Context;
use crate::error::ExploreError;
use crate::flow::Flow;
use crate::mark::Mark;
use crate::outcome::Outcome;
use crate::plan::{
    Scope, TestPlan, Traces, order_pairs, second_faults, substitute, trace_coverage,
};
use crate::point::{Phase, Site, TestCase, select};
use crate::request::Request;
use crate::results::{OutcomeLog, Outcomes};
use crate::trace::Trace;
use crate::trial::{Inspection, Trial, TrialResult};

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
    },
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
    let started = now();
    on_progress(Progress::Controls);
    let (explorer, mut plan) = Explorer::new(environment, request, interrupt)?;
    if let Some(id) = &request.point {
        let first = id.split('-').next().unwrap_or_default();
        let test = select(std::mem::take(&mut plan.tests), first);
        plan.tests = vec![test.ok_or_else(|| ExploreError::UnknownPoint(id.clone()))?];
    }
    let singles: Vec<TestCase> = plan.for_shard(request.shard).into_iter().cloned().collect();
    let control_time = now() - started;
    on_progress(Progress::Planned {
        plan: &plan,
        selected: singles.len(),
        done: singles.iter().filter_map(|it| done.get(&it.key())).count(),
        duration: control_time,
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
    run.log.save_plan(&plan)?;
    Ok(Exploration {
        interrupted: interrupt.is_raised() && run.outcomes.len() < run.total,
        tested: run.tested,
        duration: now() - run.started,
        outcomes: run.outcomes,
        control_time,
        plan,
    })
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
    on_progress: &'a mut dyn FnMut(Progress<'_>),
}

impl Run<'_> {
    /// Runs `tests` in parallel, and appends their outcomes in the same order.
    fn test_all(&mut self, tests: &[TestCase]) -> Result<(), ExploreError> {
        let (explorer, request) = (self.explorer, &self.explorer.context.request);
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
        let deadline = request.until.map(|until| self.started + until);
        for (index, outcome) in explorer.run_tests(pending, deadline, None) {
            let outcome = outcome.unwrap_or_else(|error| Outcome::error(&tests[index], &error));
            self.log.append(&outcome)?;
            self.tested += 1;
            let done = self.outcomes.len() + outcomes.len() + 1;
            let count = |tests: usize| u32::try_from(tests).unwrap_or(u32::MAX);
            let average = (now() - self.started) / count(self.tested);
            let remaining = average.saturating_mul(count(self.total.saturating_sub(done)));
            (self.on_progress)(Progress::Tested {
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
    traces: Arc<BTreeMap<u32, Traces>>,
    flow: Arc<Flow>,
    interrupt: Interrupt,
}

impl Explorer {
    /// Runs the controls, and derives the plan from them.
    fn new(
        environment: &Arc<Environment>,
        request: &Request,
        interrupt: &Interrupt,
    ) -> Result<(Self, TestPlan), ExploreError> {
        let (sender, routine) = watch::channel(Arc::default());
        let context = Context {
            environment: Arc::clone(environment),
            request: Arc::new(request.clone()),
            routine,
        };
        let own = context.clone();
        let job = move |slot: &Slot| slot.block_on(run_controls(&own, &sender));
        let controls = run_jobs(&context, vec![job], interrupt)?.remove(0);
        let controls = controls.map_err(RehearsalError::Thread)??;
        let mut explorer = Self {
            baseline: Arc::new(Baseline::new(&context, controls)?),
            context,
            traces: Arc::default(),
            flow: Arc::default(),
            interrupt: interrupt.clone(),
        };
        explorer.traces = Arc::new(explorer.find_points()?);
        explorer.flow = Arc::new(explorer.find_flow());
        let (routine, baseline) = (explorer.context.routine(), &explorer.baseline);
        let scope = Scope {
            manifest: environment.manifest(),
            request,
            routine: &routine,
        };
        let (_, traces) = explorer
            .traces
            .first_key_value()
            .expect("there is a workload");
        let mut coverage = trace_coverage(
            scope,
            traces,
            |dependency| baseline.has_keys_in(dependency),
            |dependency| environment.has_stable_address(dependency),
        );
        baseline.record_comparison(scope.manifest, &mut coverage);
        let plan = TestPlan {
            flow: Flow::clone(&explorer.flow),
            ..TestPlan::new(scope, &explorer.traces, coverage)
        };
        if plan.tests.is_empty() {
            return Err(ExploreError::NoPoints(plan.coverage.gaps));
        }
        Ok((explorer, plan))
    }

    /// Returns the crash points of each workload. Several messages make other calls if they arrive
    /// at once, so they take two more fault-free runs.
    fn find_points(&self) -> Result<BTreeMap<u32, Traces>, ExploreError> {
        let routine = self.context.routine();
        let mut all = BTreeMap::new();
        for (messages, workload) in &self.baseline.workloads {
            let trace = |run: usize| {
                let (calls, generated) =
                    (&workload.runs[run].calls, &self.baseline.generated_names);
                Trace::new(calls, &routine, generated, (Phase::Work, None), 1)
            };
            let first_message = trace(0).intersect(&trace(1));
            let all_messages = match messages {
                1 => first_message.clone(),
                _ => self.trace_concurrent(*messages)?,
            };
            let traces = Traces {
                first_message,
                all_messages,
                has_files: workload.runs[0].state.has_files(),
            };
            all.insert(*messages, traces);
        }
        Ok(all)
    }

    /// Returns the flow of the first message, which is the same in every workload.
    fn find_flow(&self) -> Flow {
        let mut workloads = self.traces.values().zip(self.baseline.workloads.values());
        let (traces, workload) = workloads.next().expect("there is a workload");
        let (trace, calls) = (&traces.first_message, &workload.runs[0].calls);
        Flow::new(
            self.context.manifest(),
            trace,
            calls,
            &self.baseline.libraries,
        )
    }

    fn trace_concurrent(&self, messages: u32) -> Result<Trace, ExploreError> {
        let jobs = [1, 2].map(|number| {
            let explorer = self.clone();
            let name = format!("fault-free-{messages}-at-once-{number}");
            move |slot: &Slot| explorer.trial(messages, None, name).run(slot)
        });
        let mut traces = Vec::new();
        for result in run_jobs(&self.context, jobs.into(), &self.interrupt)? {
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

    fn trial<'a>(&'a self, messages: u32, test: Option<&'a TestCase>, name: String) -> Trial<'a> {
        Trial {
            context: &self.context,
            baseline: &self.baseline,
            flow: &self.flow,
            messages,
            test,
            name,
            inspect: None,
        }
    }

    /// Runs tests in parallel and yields each outcome with its index. No new test starts once
    /// `deadline` has passed or the run is interrupted. Tests that have already started are
    /// canceled only if [`Interrupt::is_urgent`] is true.
    fn run_tests(
        &self,
        tests: Vec<(usize, TestCase)>,
        deadline: Option<Instant>,
        inspect: Option<Sender<Inspection>>,
    ) -> impl Iterator<Item = (usize, Result<Outcome, RehearsalError>)> {
        let pending = tests.into_iter().take_while(move |_| {
            !self.interrupt.is_raised() && deadline.is_none_or(|end| now() < end)
        });
        let jobs = pending.map(move |(index, test)| {
            let (explorer, inspect) = (self.clone(), inspect.clone());
            (index, move |slot: &Slot| {
                explorer.test(&test, inspect.as_ref(), slot)
            })
        });
        let scheduler = Scheduler::new(self.context.request.jobs, 0);
        let scheduler = scheduler.serial(self.context.manifest().is_serial());
        let results = scheduler.run(jobs, || self.interrupt.is_urgent());
        results.map(|(index, result)| (index, result.map_err(RehearsalError::Thread).flatten()))
    }

    /// Runs one test, and keeps its deployment running until the run is interrupted.
    fn inspect(&self, test: &TestCase, on_progress: &mut dyn FnMut(Progress<'_>)) -> Outcome {
        let (sender, inspections) = channel();
        let result = std::thread::scope(|scope| {
            let run = || {
                self.run_tests(vec![(0, test.clone())], None, Some(sender))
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

    /// Runs one test, and repeats it if its fault did not take effect.
    fn test(
        &self,
        test: &TestCase,
        inspect: Option<&Sender<Inspection>>,
        slot: &Slot,
    ) -> Result<Outcome, RehearsalError> {
        let (started, request) = (now(), &self.context.request);
        let planned = &self.traces[&test.messages].all_messages;
        let mut attempted = test.clone();
        for attempt in 1.. {
            let name = format!("{}-{attempt}", test.id());
            let mut trial = self.trial(test.messages, Some(&attempted), name.clone());
            trial.inspect = inspect.map(|sender| (sender.clone(), self.interrupt.clone()));
            let result = trial.run(slot)?;
            let mark = result.assessment.mark();
            let is_missed = mark == Mark::Unreached && !result.is_reached;
            // A second fault often lies on a path that recovery takes only sometimes.
            let is_last = attempt == MAX_ATTEMPTS || inspect.is_some() || test.then.is_some();
            if !is_missed || is_last {
                let mut outcome = self.outcome(test, result);
                (outcome.attempts, outcome.duration) = (attempt, now() - started);
                // With one message, every run must make the same calls.
                if is_missed && test.messages == 1 && test.then.is_none() {
                    outcome.mark = Mark::Inconclusive;
                }
                let mut equivalents = test.equivalents.iter().zip(&test.merged);
                let used = equivalents.find(|(it, _)| attempted.site.crash_point() == Some(it));
                outcome.notes.extend(used.map(|(_, location)| {
                    format!("the call was not made, so the equivalent point {location} was used")
                }));
                return Ok(outcome);
            }
            if let Some(point) = substitute(test, planned, &result.trace) {
                attempted.site = Site::Call(point.clone());
            }
            if request.keep != Keep::All {
                let _ = fs::remove_dir_all(request.directory.join(name));
            }
        }
        unreachable!("the last attempt returns")
    }

    fn outcome(&self, test: &TestCase, result: TrialResult) -> Outcome {
        let mark = result.assessment.mark();
        let has_pairs = self.context.request.pairs.is_some()
            && mark == Mark::Survived
            && test.then.is_none()
            && test
                .site
                .crash_point()
                .is_some_and(|it| it.phase == Phase::Work);
        let traces = &self.traces[&test.messages];
        Outcome {
            test: test.clone(),
            mark,
            reasons: result.assessment.reasons().to_vec(),
            differences: result.comparison.differences,
            notes: result.notes,
            follow_up: result.follow_up,
            attempts: 1,
            duration: Duration::ZERO,
            history: Some(result.history),
            excerpt: result.excerpt,
            sequence: result.sequence,
            second_faults: if has_pairs {
                let scope = Scope {
                    manifest: self.context.manifest(),
                    request: &self.context.request,
                    routine: &self.context.routine(),
                };
                second_faults(scope, test, &result.trace, traces)
            } else {
                Vec::new()
            },
        }
    }
}

/// Runs all `jobs`, at once if possible, and returns their results in order.
fn run_jobs<T: Send + 'static>(
    context: &Context,
    jobs: Vec<impl FnOnce(&Slot) -> T + Send + 'static>,
    interrupt: &Interrupt,
) -> Result<Vec<T>, ExploreError> {
    let count = jobs.len();
    let scheduler = Scheduler::new(NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN), 0);
    let scheduler = scheduler.serial(context.manifest().is_serial());
    let results = scheduler.run(jobs.into_iter().enumerate(), || interrupt.is_raised());
    let results: BTreeMap<_, _> = results.collect();
    if results.len() < count {
        return Err(ExploreError::Interrupted);
    }
    let results = results.into_values().collect::<Result<_, _>>();
    Ok(results.map_err(RehearsalError::Thread)?)
}
