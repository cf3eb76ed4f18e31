//! Runs the baseline rehearsals and the individual tests of an exploration.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_checker::timeline;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{Environment, RehearsalError, Title};
use rehearsal_gherkin::{Interrupt, Scheduler, Slot};
use rehearsal_manifest::Manifest;

use super::baseline::Baseline;
use super::counterexample::Expected;
use super::course::{ExploreError, Request};
use super::difference::Difference;
use super::mark::Mark;
use super::point::{Plan, Point, Wish};
use super::results::Outcome;
use super::survey::{Written, deletes_last, tables_of_work};
use super::trial::{Ends, Order, Trial, rehearse, rehearse_both};

/// The maximum number of attempts for a test whose fault is not confirmed.
const TRIES: u32 = 3;
/// The starting values of database sequences in the two baseline runs. They are large so that small
/// numbers are not mistaken for IDs, and different so that generated IDs are not compared.
const OFFSETS: [i64; 2] = [700_000, 810_000];

#[derive(Clone)]
pub(super) struct Explorer {
    environment: Arc<Environment>,
    request: Arc<Request>,
    interrupt: Interrupt,
    /// Whether to submit only the target message.
    alone: bool,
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
            alone: false,
        }
    }

    fn messages(&self) -> Vec<MessageName> {
        if self.alone {
            return vec![self.request.of.clone()];
        }
        let names = (1..=self.request.messages).map(|number| format!("M{number}"));
        names.map(MessageName::new).collect()
    }

    fn order(&self, name: &str, offset: i64, point: Option<&Point>) -> Order {
        Order {
            title: Title {
                run: self.request.run.clone(),
                scenario: point.map_or_else(|| "baseline".to_owned(), Point::key),
                place: name.to_owned(),
                seed: self.request.seed,
                real_time: false,
            },
            messages: self.messages(),
            faults: point.map(Point::faults).unwrap_or_default(),
            instances: self.company(point.map_or(&[], std::slice::from_ref)),
            offset,
            directory: self.request.directory.join("points").join(name),
            recorded: false,
            rest: None,
            kinds: BTreeMap::new(),
            lingers: Box::new(|_, _| true),
        }
    }

    /// Returns instance counts that give every consumer at least two instances.
    fn in_company(&self) -> Vec<(RoleName, u32)> {
        let processes = self.environment.manifest().processes.iter();
        let consumers = processes.filter(|(_, process)| !process.consumes.is_empty());
        consumers
            .filter(|(_, process)| process.instances > 0)
            .map(|(role, process)| (role.clone(), process.instances.max(2)))
            .collect()
    }

    /// Returns instance counts that provide a second instance to receive a redelivered message.
    fn company(&self, points: &[Point]) -> Vec<(RoleName, u32)> {
        let mut roles: BTreeSet<RoleName> = BTreeSet::new();
        for part in points.iter().flat_map(Point::parts) {
            if part.strike.gives_away() {
                roles.insert(part.class.boundary.process);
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
    pub(super) fn without_faults(&self) -> Result<(Arc<Baseline>, Plan), ExploreError> {
        let manifest = self.environment.manifest();
        let name = |number: u32| format!("baseline-{number}-of-{}", self.messages().len());
        let first = self.order(&name(1), OFFSETS[0], None);
        let mut company = self.order(&name(2), OFFSETS[1], None);
        if self
            .request
            .strikes
            .iter()
            .any(|strike| strike.gives_away())
        {
            // Run several instances, so that instance-specific values are excluded from the
            // comparison.
            company.instances = self.in_company();
        }
        let trials = rehearse_both(&self.environment, [first, company], &self.interrupt)?;
        let [first, second] = trials.ok_or(ExploreError::Interrupted)?;
        for trial in [&first, &second] {
            let (mark, reasons) = Mark::of(trial, &[]);
            if mark != Mark::Survived {
                return Err(ExploreError::Unsound { mark, reasons });
            }
        }
        let wish = Wish {
            of: &self.request.of,
            processes: &self.request.processes,
            strikes: &self.request.strikes,
            unmerged: self.request.unmerged,
            every: self.request.every,
            pairs: self.request.pairs.map(|most| (most, self.request.seed)),
        };
        let plan = Plan::of(manifest, &first, &wish);
        if plan.points.is_empty() {
            let of = Some(self.request.of.clone());
            return Err(ExploreError::NoPoints { of });
        }
        let is_done_at_delete = deletes_last(&first) && deletes_last(&second);
        let (whole, mixed) = tables_of_work([&first, &second]);
        let mut baseline = Baseline::of(&manifest.explore, first.durable, &second.durable, whole);
        baseline.written = Written::of(first.survey.iter());
        baseline.mixed = mixed;
        baseline.is_late = [&first.first_quiet, &second.first_quiet]
            .iter()
            .any(|early| !baseline.differences(&early.durable, &[]).is_empty());
        baseline.rest = is_done_at_delete.then_some(Duration::ZERO);
        if let Some((name, nearest)) = baseline.unknown(manifest).into_iter().next() {
            return Err(ExploreError::Ignored { name, nearest });
        }
        if baseline.is_blind() && manifest.terminal.is_empty() {
            return Err(ExploreError::Blind);
        }
        Ok((Arc::new(baseline), plan))
    }

    /// Simplifies each failure that can be reproduced with only the target message.
    pub(super) fn with_one_message(&self, outcomes: &mut [Outcome]) -> Result<(), ExploreError> {
        if self.request.messages == 1 || !outcomes.iter().any(|outcome| outcome.mark.is_failure()) {
            return Ok(());
        }
        let alone = Explorer {
            alone: true,
            ..self.clone()
        };
        // The baseline may fail with a single message. In that case, keep the original failures.
        let baseline = match alone.without_faults() {
            Ok((baseline, _)) => baseline,
            Err(ExploreError::Interrupted) => return Err(ExploreError::Interrupted),
            Err(_) => return Ok(()),
        };
        let failures = outcomes.iter_mut().enumerate();
        for (index, outcome) in failures.filter(|(_, outcome)| outcome.mark.is_failure()) {
            let point = outcome.point.clone();
            let points = [(index, &point)];
            let again = alone
                .try_points(&points, &baseline, NonZeroUsize::MIN, None)
                .next();
            let (_, again) = again.ok_or(ExploreError::Interrupted)?;
            if again.mark == outcome.mark {
                *outcome = again;
            }
        }
        Ok(())
    }

    /// Runs tests in parallel and yields each outcome with its index in the plan. No test starts
    /// after `deadline` or an interrupt. An urgent interrupt also cancels running tests.
    pub(super) fn try_points(
        &self,
        points: &[(usize, &Point)],
        baseline: &Arc<Baseline>,
        jobs: NonZeroUsize,
        deadline: Option<Instant>,
    ) -> impl Iterator<Item = (usize, Outcome)> {
        let due = points.iter().take_while(move |_| {
            !self.interrupt.is_raised() && deadline.is_none_or(|end| Instant::now() < end)
        });
        let due = due.map(move |&(index, point)| {
            let (explorer, point, baseline) = (self.clone(), point.clone(), Arc::clone(baseline));
            move |slot: &Slot| explorer.try_point(index, &point, &baseline, slot)
        });
        let results = Scheduler::new(jobs, 0).run(due.enumerate(), || self.interrupt.is_urgent());
        results.map(move |(position, outcome)| {
            let (index, point) = points[position];
            let outcome = outcome.unwrap_or_else(|error| {
                let reason = RehearsalError::Thread(error).to_string();
                Outcome::error(point, &reason, 1, Duration::ZERO)
            });
            (index, outcome)
        })
    }

    /// Runs one test, and retries it if the fault is not confirmed. A harness error affects only
    /// this test.
    fn try_point(
        &self,
        index: usize,
        point: &Point,
        baseline: &Arc<Baseline>,
        slot: &Slot,
    ) -> Outcome {
        let begun = Instant::now();
        let mut tries = 0;
        loop {
            tries += 1;
            let fewer = if self.alone { "single-" } else { "" };
            let name = format!("{fewer}{:04}-{tries}", index + 1);
            let mut order = self.order(&name, OFFSETS[0], Some(point));
            let parts = point.parts();
            let begins_anew = parts.iter().all(|part| part.strike.ends_its_process());
            order.rest = baseline.rest;
            if begins_anew && !baseline.is_late {
                // A restarted process has no memory. If the durable state matches the baseline, the
                // rest of the run will too, so the observation period can be skipped.
                let (baseline, manifest) = (
                    Arc::clone(baseline),
                    Arc::clone(self.environment.manifest()),
                );
                order.lingers = Box::new(move |durable, ends| {
                    !baseline
                        .differences(durable, &allowed(&manifest, ends))
                        .is_empty()
                });
            }
            let directory = order.directory.clone();
            let trial = match rehearse(&self.environment, order, slot) {
                Ok(trial) => trial,
                Err(error) => {
                    return Outcome::error(point, &error.to_string(), tries, begun.elapsed());
                }
            };
            let baseline = &baseline.beside(&trial.durable, &trial.survey);
            let mut differences = baseline.differences(&trial.durable, &self.excused(&trial));
            if differences.is_empty() {
                differences = baseline.repetitions(&trial.durable, &trial.survey);
            }
            let (mut mark, reasons) = Mark::of(&trial, &differences);
            if matches!(mark, Mark::Survived | Mark::Unproven) && trial.unreached {
                mark = Mark::Unreached;
            }
            let went_well = matches!(mark, Mark::Survived | Mark::Unreached);
            if went_well {
                // There may be thousands of passing tests, so do not keep their histories.
                let _ = fs::remove_dir_all(&directory);
            }
            if mark == Mark::Unproven && tries < TRIES {
                continue;
            }
            let expected = Expected::of(baseline, &differences);
            return Outcome {
                point: point.clone(),
                messages: self.request.messages,
                alone: self.alone.then(|| self.request.of.clone()),
                mark,
                reasons,
                tries,
                took: begun.elapsed(),
                excerpt: if went_well {
                    Vec::new()
                } else {
                    excerpt(&trial, &differences)
                },
                history: (!went_well).then_some(trial.history),
                expected,
            };
        }
    }

    /// Returns the messages to exclude from the comparison. In addition to [`allowed`], a message
    /// that gets a fault every time may be dead-lettered.
    fn excused(&self, trial: &Trial) -> Vec<MessageName> {
        let manifest = self.environment.manifest();
        let mut excused = allowed(manifest, &trial.ends);
        let aside = || {
            let queues = manifest.dead_letter_queues();
            queues.iter().any(|queue| {
                trial
                    .durable
                    .queues
                    .get(queue)
                    .is_some_and(|count| *count > 0)
            })
        };
        if trial.for_ever && !excused.contains(&self.request.of) && aside() {
            excused.push(self.request.of.clone());
        }
        excused
    }
}

/// Returns the messages whose terminal state is listed in `explore.allowed`.
fn allowed(manifest: &Manifest, ends: &Ends) -> Vec<MessageName> {
    let allowed = ends
        .iter()
        .filter(|(_, end)| manifest.explore.allowed.contains(end));
    allowed.map(|(message, _)| message.clone()).collect()
}

/// Returns the history lines that explain a failure.
fn excerpt(trial: &Trial, differences: &[Difference]) -> Vec<String> {
    let violated = trial
        .judgement
        .violations
        .iter()
        .flat_map(|one| &one.evidence);
    let doubted = trial.judgement.errors.iter().flat_map(|one| &one.evidence);
    let entries = trial.entries.iter();
    let causes =
        entries.filter(|entry| differences.iter().any(|one| one.is_shown_by(&entry.event)));
    let cited: Vec<u64> = violated
        .chain(doubted)
        .copied()
        .chain(causes.map(|entry| entry.seq))
        .collect();
    timeline::leading_to(&trial.entries, &cited)
}
