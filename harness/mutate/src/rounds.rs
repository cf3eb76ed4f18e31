//! Tests the mutants in rounds, until each mutant is caught or has no scenarios left to try. A
//! *batch* is one run of a scenario with one or more mutants enabled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_gherkin::{Scenario, ScenarioOutcome};
use rehearsal_run::Exit;

use crate::detection::RunOutcome;
use crate::error::MutateError;
use crate::mutant::{BuildChange, Mark, Mutant};
use crate::progress::Progress;
use crate::results::{MutantResult, MutantRun};
use crate::runner::{OnFinished, Runner};
use crate::schedule::{Batch, Schedule};

/// The factor by which the timeout is multiplied when a timed-out run is retried.
const RETRY_TIMEOUT_FACTOR: u32 = 3;

/// Tests each mutant with the scenarios that are expected to catch it. If `try_other_scenarios` is
/// set, missed mutants are then tested with the remaining scenarios.
pub(crate) fn test_all(
    runner: &mut Runner<'_>,
    mutants: &[Mutant],
    try_other_scenarios: bool,
) -> Result<Vec<MutantResult>, MutateError> {
    let mut state = Rounds {
        runner,
        mutants,
        schedule: Schedule::new(mutants),
        results: mutants.iter().map(MutantResult::new).collect(),
        retried: BTreeSet::new(),
    };
    let targeted = mutants.iter().flat_map(|mutant| &mutant.targeted);
    let passing = state.runner.passing(&targeted.copied().collect())?;
    for (index, mutant) in mutants.iter().enumerate() {
        let fastest_first = passing
            .iter()
            .filter(|scenario| mutant.targeted.contains(scenario));
        state.schedule.add(index, fastest_first.copied());
    }
    state.run_all()?;
    for (index, mutant) in mutants.iter().enumerate() {
        if try_other_scenarios || mutant.targeted.is_empty() {
            state
                .schedule
                .add(index, mutant.fallback_scenarios.iter().copied());
        }
    }
    state.run_all()?;
    let mut results = state.results;
    results.iter_mut().for_each(MutantResult::conclude);
    Ok(results)
}

struct Rounds<'t, 'r> {
    runner: &'t mut Runner<'r>,
    mutants: &'t [Mutant],
    schedule: Schedule<'t>,
    results: Vec<MutantResult>,
    /// The (mutant, scenario) pairs that have already timed out once.
    retried: BTreeSet<(usize, usize)>,
}

impl Rounds<'_, '_> {
    /// Runs rounds until no work is left. Before a scenario is first used with a mutant, it runs
    /// once without mutations, to check that it passes.
    fn run_all(&mut self) -> Result<(), MutateError> {
        while !self.runner.interrupt.is_raised() {
            let results = &self.results;
            let mut round = self
                .schedule
                .next_round(|index| !results[index].is_settled());
            if round.is_empty() {
                break;
            }
            let needed = round.iter().map(|batch| batch.scenario).collect();
            let passing = match self.runner.passing(&needed) {
                Err(MutateError::Interrupted) => break,
                passing => passing?,
            };
            round.retain(|batch| passing.contains(&batch.scenario));
            self.run_round(round)?;
        }
        Ok(())
    }

    /// Runs one round. Batches that need the same build and idle timeout run together and share
    /// their servers.
    fn run_round(&mut self, round: Vec<Batch>) -> Result<(), MutateError> {
        let mut groups: BTreeMap<(Option<BuildChange>, Duration), Vec<_>> = BTreeMap::new();
        let mut involved = BTreeSet::<usize>::new();
        for batch in round {
            let altered = Arc::new(self.mutated_scenario(&batch));
            let first = batch.mutants[0];
            if self.runner.is_valid(&altered) {
                involved.extend(&batch.mutants);
                let build_change = self.mutants[first].build_change.clone();
                let mut idle_timeout = self.runner.idle_timeout_for(batch.scenario);
                if self.retried.contains(&(first, batch.scenario)) {
                    idle_timeout *= RETRY_TIMEOUT_FACTOR;
                }
                groups
                    .entry((build_change, idle_timeout))
                    .or_default()
                    .push((batch, altered));
            } else if batch.mutants.len() > 1 {
                self.schedule.split(&batch);
            } else {
                self.results[first].mark_untested("the scenario is invalid with this mutation");
            }
        }
        let total = groups.values().map(Vec::len).sum();
        (self.runner.on_progress)(Progress::RoundStarted {
            runs: total,
            mutants: involved.len(),
        });
        let mut done = (0, total);
        for ((build_change, idle_timeout), group) in groups {
            self.run_group(group, build_change, idle_timeout, &mut done)?;
        }
        Ok(())
    }

    /// Runs batches that need the same build and idle timeout. `done` is the round's progress, as
    /// (finished runs, total runs).
    fn run_group(
        &mut self,
        group: Vec<(Batch, Arc<Scenario>)>,
        build_change: Option<BuildChange>,
        idle_timeout: Duration,
        done: &mut (usize, usize),
    ) -> Result<(), MutateError> {
        let (batches, altered): (Vec<Batch>, Vec<Arc<Scenario>>) = group.into_iter().unzip();
        let mutants = self.mutants;
        let scenarios = self.runner.scenarios.clone();
        let name = self.runner.next_name("batch");
        let on_finished: &mut OnFinished<'_> = &mut |on_progress, index, outcome| {
            let batch = &batches[index];
            let scenario = &scenarios[batch.scenario];
            done.0 += 1;
            // If the scenario did not pass, any mutant in the batch could be the cause. Split the
            // batch to find out which mutant it was.
            if batch.mutants.len() > 1 && outcome.verdict != Exit::Passed {
                self.schedule.split(batch);
                return;
            }
            for (mutant, run) in classify_run(batch, mutants, scenario, outcome) {
                on_progress(Progress::Tested {
                    mutant: &mutants[mutant],
                    scenario,
                    mark: run.mark,
                    done: *done,
                });
                // A timeout is a failure if the system was stuck, or a harness error if it was
                // still busy. In either case, retry once with a longer timeout.
                let timed_out = run.mark == Mark::TimedOut || outcome.verdict == Exit::HarnessError;
                if timed_out && self.retried.insert((mutant, batch.scenario)) {
                    self.schedule.split(batch);
                    continue;
                }
                let result = &mut self.results[mutant];
                result.runs.push(run);
                if result.is_settled() {
                    result.conclude();
                    on_progress(Progress::Settled(result));
                }
            }
        };
        self.runner.run(
            &name,
            &altered,
            build_change,
            Some(idle_timeout),
            on_finished,
        )?;
        Ok(())
    }

    fn mutated_scenario(&self, batch: &Batch) -> Scenario {
        let changes = || batch.mutants.iter().map(|index| &self.mutants[*index]);
        let indexes: Vec<String> = batch.mutants.iter().map(usize::to_string).collect();
        let kind = self.mutants[batch.mutants[0]].kind;
        let given: Vec<String> = changes().flat_map(|mutant| mutant.given.clone()).collect();
        self.runner.scenarios[batch.scenario].with_modified_steps(
            &format!("{kind}{}", indexes.join("+")),
            |step, _| changes().all(|mutant| !mutant.removed_steps.contains(&step)),
            &given,
        )
    }
}

/// Returns the result of a run for each mutant in the batch.
fn classify_run(
    batch: &Batch,
    mutants: &[Mutant],
    scenario: &Scenario,
    outcome: &ScenarioOutcome,
) -> Vec<(usize, MutantRun)> {
    let kind = mutants[batch.mutants[0]].kind;
    let classify_one = |mutant: &usize| {
        let result = RunOutcome::from_outcome(outcome);
        let mark = if kind.is_control() {
            result.control_mark()
        } else {
            result.mark()
        };
        let run = MutantRun {
            scenario: scenario.location(),
            name: scenario.name.clone(),
            fingerprint: scenario.fingerprint(),
            mark,
            verdict: result.verdict.to_string(),
            detection: result.detection,
            error: result.error,
            duration: outcome.duration,
        };
        (*mutant, run)
    };
    batch.mutants.iter().map(classify_one).collect()
}
