//! Runs an exploration: first the control runs, then one rehearsal per test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_run::Interrupt;

use crate::judge::health::are_workers_idle;
use crate::model::coverage::Gap;
use crate::model::error::ExploreError;
use crate::model::outcome::Outcome;
use crate::model::point::{TestCase, select};
use crate::model::request::Request;
use crate::observe::behavior::Behavior;
use crate::plan::selection;
use crate::plan::{Scope, TestPlan, combine, order_pairs, trace_coverage};
use crate::report::exploration::Exploration;
use crate::report::finding::findings;
use crate::report::results::{OutcomeLog, Outcomes};
use crate::run::tester::Tester;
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
    let behavior = Arc::new(Behavior::observe(
        environment,
        request,
        interrupt,
        &mut on_repeat,
    )?);
    let (sender, suspicions) = channel();
    let tester = Tester::new(&behavior, interrupt, sender)?;
    let mut plan = make_plan(&behavior, &tester)?;
    if let Some(id) = &request.point {
        // The ID of a pair of faults has the form `FIRST-SECOND`. A pair is planned from the
        // outcome of its first fault, so that fault is tested alone first.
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
            / count(2 * behavior.baseline.workloads.len() + 2),
        limit: request.until,
    });
    let mut run = Run {
        behavior: &behavior,
        tester: &tester,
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
        // The count includes the pairs that the limit leaves untested.
        plan.pairs = pairs.len();
        pairs.truncate(max_pairs);
        run.test_all(&pairs)?;
    }
    behavior
        .baseline
        .record_comparison(environment.manifest(), &mut plan.coverage);
    plan.coverage.add_file_access(&environment.file_access());
    // Source lines cost another run for each kind, so only those with a finding get them.
    let failing: Vec<_> = findings(&plan, &run.outcomes)
        .iter()
        .map(|finding| finding.tests[0].kind.clone())
        .collect();
    behavior.attach_sources(&mut plan.flows, &failing, interrupt);
    run.log.save_plan(&plan)?;
    Ok(Exploration {
        interrupted: interrupt.is_raised() && run.outcomes.len() < run.total,
        tested: run.tested,
        duration: now() - run.started,
        outcomes: run.outcomes,
        timings: behavior.context.timings.clone(),
        control_time,
        plan,
    })
}

/// Chooses the tests, and records what they leave uncovered.
fn make_plan(behavior: &Behavior, tester: &Tester) -> Result<TestPlan, ExploreError> {
    let Behavior {
        context,
        baseline,
        flows,
        equivalent_kinds,
        ..
    } = behavior;
    let manifest = context.manifest();
    let request = &context.request;
    let scope = Scope {
        manifest,
        request,
        routine: &context.routine(),
    };
    let coverages = flows.iter().map(|flow| {
        trace_coverage(
            scope,
            tester.first_traces(flow.kind.as_ref()),
            |dependency| baseline.has_keys_in(dependency),
        )
    });
    let mut coverage = coverages
        .reduce(combine)
        .expect("there is a kind of message");
    coverage.jobs = behavior.job_coverage();
    coverage.equivalent_kinds.clone_from(equivalent_kinds);
    baseline.record_comparison(manifest, &mut coverage);
    let uncompared = crate::plan::uncompared::find(manifest, flows, &coverage);
    coverage.gaps.extend(uncompared);
    coverage.add_file_access(&context.environment.file_access());
    if baseline.has_unawaited_job {
        coverage.gaps.push(Gap::NotAwaited);
    }
    if are_workers_idle(manifest, flows) {
        coverage.gaps.push(Gap::NoWork);
    }
    let mut plan = TestPlan::new(scope, tester.traces(), flows.clone(), coverage);
    plan.add_startup_races(scope, &baseline.startup);
    // The planners of the other faults give their own reasons.
    plan.explain_untested(&request.fault_kinds, |_| Gap::NoConflict);
    if request.takes_shortcuts() && !request.each_call {
        selection::reduce(&mut plan);
        plan.explain_untested(&request.fault_kinds, Gap::LeftOut);
    }
    if plan.tests.is_empty() {
        return Err(ExploreError::NoPoints(plan.coverage.gaps));
    }
    Ok(plan)
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The tests of an exploration as they finish.
struct Run<'a> {
    behavior: &'a Behavior,
    tester: &'a Tester,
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
        let request = &self.behavior.context.request;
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
                    let outcome = self.tester.inspect(test, |inspection| {
                        (self.on_progress)(Progress::Inspecting(inspection));
                    });
                    self.log.append(&outcome)?;
                    outcomes.insert(index, outcome);
                }
                None => pending.push((index, test.clone())),
            }
        }
        // Pairs have an order of their own.
        if tests.iter().all(|test| test.then.is_none()) {
            selection::order(&mut pending, |test| {
                self.behavior.flow_of(test.kind.as_ref())
            });
        }
        let deadline = request.until.map(|until| self.started + until);
        let on_progress = RefCell::new(&mut *self.on_progress);
        let environment = &self.behavior.context.environment;
        let on_tick = || {
            let suspicions = self.suspicions.try_iter();
            for suspicion in suspicions.filter(|_| environment.check_disks().is_ok()) {
                on_progress.borrow_mut()(Progress::Suspected(&suspicion));
            }
        };
        for (index, outcome) in self.tester.run_tests(pending, deadline, None, on_tick) {
            // A full disk may have caused this outcome, so it is neither shown nor saved for `--resume`.
            if environment.check_disks().is_err() {
                continue;
            }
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
