//! Runs the baseline rehearsals and the individual tests of an exploration.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_checker::timeline;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{Environment, RehearsalError, RehearsalInfo};
use rehearsal_gherkin::{Interrupt, Scheduler, Slot};
use rehearsal_manifest::Manifest;

use super::baseline::Baseline;
use super::call_patterns::{WriteCounts, aggregate_tables, is_delete_last_write};
use super::counterexample::Expected;
use super::difference::Difference;
use super::driver::{ExploreError, Request};
use super::mark::Mark;
use super::point::{Plan, PlanOptions, TestCase};
use super::results::Outcome;
use super::trial::{TerminalStates, Trial, TrialConfig, rehearse, rehearse_both};

/// The maximum number of times that a test runs. A test is retried if it is inconclusive, which
/// usually means that the harness did not see the fault take effect.
const MAX_ATTEMPTS: u32 = 3;
/// The starting values of database sequences, one for each baseline run. The values are large so
/// that an unrelated small number is not mistaken for a generated ID. They differ so that the two
/// runs generate different IDs, which excludes those IDs from the comparison.
const SEQUENCE_OFFSETS: [i64; 2] = [700_000, 810_000];

#[derive(Clone)]
pub(super) struct Explorer {
    environment: Arc<Environment>,
    request: Arc<Request>,
    interrupt: Interrupt,
    /// Whether to submit only the target message.
    single_message: bool,
}

impl Explorer {
    pub(super) fn new(
        environment: &Arc<Environment>,
        request: &Request,
        interrupt: &Interrupt,
    ) -> Self {
        Self {
            environment: Arc::clone(environment),
            request: Arc::new(request.clone()),
            interrupt: interrupt.clone(),
            single_message: false,
        }
    }

    fn messages(&self) -> Vec<MessageName> {
        if self.single_message {
            return vec![self.request.target.clone()];
        }
        let names = (1..=self.request.messages).map(|number| format!("M{number}"));
        names.map(MessageName::new).collect()
    }

    fn trial_config(
        &self,
        name: &str,
        sequence_offset: i64,
        point: Option<&TestCase>,
    ) -> TrialConfig {
        TrialConfig {
            info: RehearsalInfo {
                run: self.request.run.clone(),
                scenario: point.map_or_else(|| "baseline".to_owned(), TestCase::key),
                location: name.to_owned(),
                seed: self.request.seed,
                real_time: false,
            },
            messages: self.messages(),
            faults: point.map(TestCase::faults).unwrap_or_default(),
            instances: self.instances_for(point.map_or(&[], std::slice::from_ref)),
            sequence_offset,
            directory: self.request.directory.join("points").join(name),
            record_calls: false,
            idle_after: None,
            kinds: BTreeMap::new(),
            should_observe: Box::new(|_, _| true),
        }
    }

    /// Returns instance counts that give every consumer at least two instances.
    fn doubled_consumers(&self) -> Vec<(RoleName, u32)> {
        let processes = self.environment.manifest().processes.iter();
        let consumers = processes.filter(|(_, process)| !process.consumes.is_empty());
        consumers
            .filter(|(_, process)| process.instances > 0)
            .map(|(role, process)| (role.clone(), process.instances.max(2)))
            .collect()
    }

    /// Returns the roles that need at least two instances in these tests, each with its instance
    /// count. When a fault redelivers a message, a second instance must be there to receive it.
    fn instances_for(&self, points: &[TestCase]) -> Vec<(RoleName, u32)> {
        let mut roles: BTreeSet<RoleName> = BTreeSet::new();
        for part in points.iter().flat_map(TestCase::parts) {
            if part.fault.redelivers() {
                roles.insert(part.group.crash_point.process);
            }
        }
        let processes = &self.environment.manifest().processes;
        let several = roles.into_iter().filter_map(|role| {
            let instances = processes.get(&role)?.instances;
            Some((role, instances.max(2)))
        });
        several.collect()
    }

    /// Runs two rehearsals without faults, and derives the baseline and the test plan from them.
    pub(super) fn run_baseline(&self) -> Result<(Arc<Baseline>, Plan), ExploreError> {
        let manifest = self.environment.manifest();
        let name = |number: u32| format!("baseline-{number}-of-{}", self.messages().len());
        let first = self.trial_config(&name(1), SEQUENCE_OFFSETS[0], None);
        let mut second_config = self.trial_config(&name(2), SEQUENCE_OFFSETS[1], None);
        if self
            .request
            .fault_kinds
            .iter()
            .any(|fault| fault.redelivers())
        {
            // Redelivery tests run at least two instances, so do the same here. Values that vary by
            // instance can then differ between the baseline runs. The comparison ignores such
            // values.
            second_config.instances = self.doubled_consumers();
        }
        let trials = rehearse_both(&self.environment, [first, second_config], &self.interrupt)?;
        let [first, second] = trials.ok_or(ExploreError::Interrupted)?;
        for trial in [&first, &second] {
            let (mark, reasons) = Mark::classify(trial, &[]);
            if mark != Mark::Survived {
                return Err(ExploreError::BaselineFailed { mark, reasons });
            }
        }
        let options = PlanOptions {
            target: &self.request.target,
            processes: &self.request.processes,
            fault_kinds: &self.request.fault_kinds,
            unmerged: self.request.unmerged,
            every: self.request.every,
            pairs: self
                .request
                .pairs
                .map(|max_pairs| (max_pairs, self.request.seed)),
        };
        let plan = Plan::new(manifest, &first, &options);
        if plan.points.is_empty() {
            let target = Some(self.request.target.clone());
            return Err(ExploreError::NoPoints { target });
        }
        let is_done_at_delete = is_delete_last_write(&first) && is_delete_last_write(&second);
        let (whole, mixed) = aggregate_tables([&first, &second]);
        let mut baseline = Baseline::new(&manifest.explore, first.durable, &second.durable, whole);
        baseline.write_counts = WriteCounts::from_calls(first.calls.iter());
        baseline.mixed_tables = mixed;
        baseline.has_late_writes = [&first.first_idle, &second.first_idle]
            .iter()
            .any(|early| !baseline.differences(&early.durable, &[]).is_empty());
        baseline.idle_after = is_done_at_delete.then_some(Duration::ZERO);
        if let Some((name, nearest)) = baseline.unknown_ignores(manifest).into_iter().next() {
            return Err(ExploreError::UnknownIgnore { name, nearest });
        }
        if baseline.is_empty() && manifest.terminal.is_empty() {
            return Err(ExploreError::NothingToCompare);
        }
        Ok((Arc::new(baseline), plan))
    }

    /// Reruns each failed test with only the target message. If the test fails in the same way, the
    /// simpler result replaces the original.
    pub(super) fn minimize_failures(&self, outcomes: &mut [Outcome]) -> Result<(), ExploreError> {
        if self.request.messages == 1 || !outcomes.iter().any(|outcome| outcome.mark.is_failure()) {
            return Ok(());
        }
        let single_message = Explorer {
            single_message: true,
            ..self.clone()
        };
        // If the baseline does not pass with a single message, keep the original failures.
        let baseline = match single_message.run_baseline() {
            Ok((baseline, _)) => baseline,
            Err(ExploreError::Interrupted) => return Err(ExploreError::Interrupted),
            Err(_) => return Ok(()),
        };
        let failures = outcomes.iter_mut().enumerate();
        for (index, outcome) in failures.filter(|(_, outcome)| outcome.mark.is_failure()) {
            let point = outcome.point.clone();
            let points = [(index, &point)];
            let retry = single_message
                .test_points(&points, &baseline, NonZeroUsize::MIN, None)
                .next();
            let (_, retry) = retry.ok_or(ExploreError::Interrupted)?;
            if retry.mark == outcome.mark {
                *outcome = retry;
            }
        }
        Ok(())
    }

    /// Runs tests in parallel and yields each outcome with its index in the plan. No new test
    /// starts once `deadline` has passed or the run is interrupted. Tests that have already started
    /// are canceled only if [`Interrupt::is_urgent`] is true.
    pub(super) fn test_points(
        &self,
        points: &[(usize, &TestCase)],
        baseline: &Arc<Baseline>,
        jobs: NonZeroUsize,
        deadline: Option<Instant>,
    ) -> impl Iterator<Item = (usize, Outcome)> {
        let pending = points.iter().take_while(move |_| {
            !self.interrupt.is_raised() && deadline.is_none_or(|end| Instant::now() < end)
        });
        let pending = pending.map(move |&(index, point)| {
            let (explorer, point, baseline) = (self.clone(), point.clone(), Arc::clone(baseline));
            move |slot: &Slot| explorer.test_point(index, &point, &baseline, slot)
        });
        let results =
            Scheduler::new(jobs, 0).run(pending.enumerate(), || self.interrupt.is_urgent());
        results.map(move |(position, outcome)| {
            let (index, point) = points[position];
            let outcome = outcome.unwrap_or_else(|error| {
                let reason = RehearsalError::Thread(error).to_string();
                Outcome::error(point, &reason, 1, Duration::ZERO)
            });
            (index, outcome)
        })
    }

    /// Runs one test, and retries it if it is inconclusive. A harness error becomes the outcome of
    /// this test, and does not stop the other tests.
    fn test_point(
        &self,
        index: usize,
        point: &TestCase,
        baseline: &Arc<Baseline>,
        slot: &Slot,
    ) -> Outcome {
        let started = Instant::now();
        let mut attempts = 0;
        loop {
            attempts += 1;
            let prefix = if self.single_message { "single-" } else { "" };
            let name = format!("{prefix}{:04}-{attempts}", index + 1);
            let mut config = self.trial_config(&name, SEQUENCE_OFFSETS[0], Some(point));
            let parts = point.parts();
            let restarts = parts.iter().all(|part| part.fault.stops_process());
            config.idle_after = baseline.idle_after;
            if restarts && !baseline.has_late_writes {
                // A restarted process has lost its in-memory state, so what it does next depends
                // only on the durable state. The baseline made no writes after becoming idle. If
                // the durable state matches the baseline, this test will make none either, so the
                // observation period can be skipped.
                let (baseline, manifest) = (
                    Arc::clone(baseline),
                    Arc::clone(self.environment.manifest()),
                );
                config.should_observe = Box::new(move |durable, terminal_states| {
                    !baseline
                        .differences(durable, &allowed(&manifest, terminal_states))
                        .is_empty()
                });
            }
            let directory = config.directory.clone();
            let trial = match rehearse(&self.environment, config, slot) {
                Ok(trial) => trial,
                Err(error) => {
                    return Outcome::error(point, &error.to_string(), attempts, started.elapsed());
                }
            };
            let baseline = &baseline.for_trial(&trial.durable, &trial.calls);
            let mut differences = baseline.differences(&trial.durable, &self.excused(&trial));
            if differences.is_empty() {
                differences = baseline.repetitions(&trial.durable, &trial.calls);
            }
            let (mut mark, reasons) = Mark::classify(&trial, &differences);
            if matches!(mark, Mark::Survived | Mark::Inconclusive) && trial.unreached {
                mark = Mark::Unreached;
            }
            let passed = matches!(mark, Mark::Survived | Mark::Unreached);
            if passed {
                // There may be thousands of passing tests, so do not keep their histories.
                let _ = fs::remove_dir_all(&directory);
            }
            if mark == Mark::Inconclusive && attempts < MAX_ATTEMPTS {
                continue;
            }
            let expected = Expected::from_differences(baseline, &differences);
            return Outcome {
                point: point.clone(),
                messages: self.request.messages,
                only_message: self.single_message.then(|| self.request.target.clone()),
                mark,
                reasons,
                attempts,
                duration: started.elapsed(),
                excerpt: if passed {
                    Vec::new()
                } else {
                    excerpt(&trial, &differences)
                },
                history: (!passed).then_some(trial.history),
                expected,
            };
        }
    }

    /// Returns the messages to exclude from the comparison, starting with those from [`allowed`].
    ///
    /// A permanent fault can make the system give up on the target message. In that case, the
    /// target is excluded too if any dead-letter queue holds a message.
    fn excused(&self, trial: &Trial) -> Vec<MessageName> {
        let manifest = self.environment.manifest();
        let mut excused = allowed(manifest, &trial.terminal_states);
        let has_dead_letters = || {
            let queues = manifest.dead_letter_queues();
            queues.iter().any(|queue| {
                trial
                    .durable
                    .queues
                    .get(queue)
                    .is_some_and(|count| *count > 0)
            })
        };
        if trial.has_permanent_fault
            && !excused.contains(&self.request.target)
            && has_dead_letters()
        {
            excused.push(self.request.target.clone());
        }
        excused
    }
}

/// Returns the messages whose terminal state is listed in `explore.allowed`.
fn allowed(manifest: &Manifest, terminal_states: &TerminalStates) -> Vec<MessageName> {
    let allowed = terminal_states
        .iter()
        .filter(|(_, state)| manifest.explore.allowed.contains(state));
    allowed.map(|(message, _)| message.clone()).collect()
}

/// Returns the history lines that explain a failure.
fn excerpt(trial: &Trial, differences: &[Difference]) -> Vec<String> {
    let violation_entries = trial
        .check_result
        .violations
        .iter()
        .flat_map(|one| &one.evidence);
    let error_entries = trial
        .check_result
        .errors
        .iter()
        .flat_map(|one| &one.evidence);
    let entries = trial.entries.iter();
    let causes = entries.filter(|entry| {
        differences
            .iter()
            .any(|one| one.is_explained_by(&entry.event))
    });
    let cited: Vec<u64> = violation_entries
        .chain(error_entries)
        .copied()
        .chain(causes.map(|entry| entry.seq))
        .collect();
    timeline::failure_excerpt(&trial.entries, &cited)
}
