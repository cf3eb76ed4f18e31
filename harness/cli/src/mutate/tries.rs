//! Runs mutants with scenarios in rounds, until each mutant is caught or has no scenarios left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_gherkin::{Exit, Scenario, ScenarioOutcome};

use super::course::{Progress, ProveError};
use super::fingerprint::fingerprint;
use super::found::Found;
use super::results::{Tried, VariantResult};
use super::runner::{Ended, Runner};
use super::schedule::{Batch, Schedule};
use super::variant::{Made, Mark, Variant, VariantKind};
use super::wire;

/// The factor by which the timeout grows when a timed-out run is retried.
const PROLONGED: u32 = 3;

/// Tests each mutant with its targeted scenarios. If `others` is set, mutants that survive are then
/// tested with the remaining scenarios.
pub(super) fn try_all(
    runner: &mut Runner<'_>,
    variants: &[Variant],
    others: bool,
) -> Result<Vec<VariantResult>, ProveError> {
    let mut tries = Tries {
        runner,
        variants,
        schedule: Schedule::new(variants),
        results: variants.iter().map(VariantResult::untried).collect(),
        prolonged: BTreeSet::new(),
    };
    let meant = variants.iter().flat_map(|variant| &variant.meant);
    let green = tries.runner.green(&meant.copied().collect())?;
    for (place, variant) in variants.iter().enumerate() {
        let quickest_first = green.iter().filter(|it| variant.meant.contains(it));
        tries.schedule.add(place, quickest_first.copied());
    }
    tries.rounds()?;
    for (place, variant) in variants.iter().enumerate() {
        if others || variant.meant.is_empty() {
            tries.schedule.add(place, variant.others.iter().copied());
        }
    }
    tries.rounds()?;
    let mut results = tries.results;
    results.iter_mut().for_each(VariantResult::conclude);
    Ok(results)
}

struct Tries<'t, 'r> {
    runner: &'t mut Runner<'r>,
    variants: &'t [Variant],
    schedule: Schedule<'t>,
    results: Vec<VariantResult>,
    /// The (mutant, scenario) pairs that have already timed out once.
    prolonged: BTreeSet<(usize, usize)>,
}

impl Tries<'_, '_> {
    /// Runs rounds until no work is left. Each scenario first runs once without mutations.
    fn rounds(&mut self) -> Result<(), ProveError> {
        while !self.runner.interrupt.is_raised() {
            let results = &self.results;
            let mut round = self.schedule.round(|place| !results[place].is_settled());
            if round.is_empty() {
                break;
            }
            let wanted = round.iter().map(|batch| batch.scenario).collect();
            let green = match self.runner.green(&wanted) {
                Err(ProveError::Interrupted) => break,
                green => green?,
            };
            round.retain(|batch| green.contains(&batch.scenario));
            self.round(round)?;
        }
        Ok(())
    }

    /// Runs one round. Batches with the same build and timeout share an environment.
    fn round(&mut self, round: Vec<Batch>) -> Result<(), ProveError> {
        let mut groups: BTreeMap<(Option<Made>, Duration), Vec<_>> = BTreeMap::new();
        let mut concerned = BTreeSet::<usize>::new();
        for batch in round {
            let altered = Arc::new(self.altered(&batch));
            let first = batch.variants[0];
            if self.runner.is_valid(&altered) {
                concerned.extend(&batch.variants);
                let made = self.variants[first].made.clone();
                let mut patience = self.runner.patience_with(batch.scenario);
                if self.prolonged.contains(&(first, batch.scenario)) {
                    patience *= PROLONGED;
                }
                groups
                    .entry((made, patience))
                    .or_default()
                    .push((batch, altered));
            } else if batch.variants.len() > 1 {
                self.schedule.split(&batch);
            } else {
                self.results[first].untold("the scenario is invalid with this mutation");
            }
        }
        let of = groups.values().map(Vec::len).sum();
        (self.runner.tell)(Progress::Trying {
            tries: of,
            variants: concerned.len(),
        });
        let mut done = (0, of);
        for ((made, patience), group) in groups {
            self.try_group(group, made, patience, &mut done)?;
        }
        Ok(())
    }

    /// Runs batches in one environment. `done` holds the number of finished runs and the total.
    fn try_group(
        &mut self,
        group: Vec<(Batch, Arc<Scenario>)>,
        made: Option<Made>,
        patience: Duration,
        done: &mut (usize, usize),
    ) -> Result<(), ProveError> {
        let (batches, altered): (Vec<Batch>, Vec<Arc<Scenario>>) = group.into_iter().unzip();
        let (variants, scenarios) = (self.variants, self.runner.scenarios.clone());
        let name = self.runner.next_name("batch");
        let ended: &mut Ended<'_> = &mut |tell, place, outcome| {
            let batch = &batches[place];
            let scenario = &scenarios[batch.scenario];
            done.0 += 1;
            // Any mutant in the batch could have caused the failure, so split it to find out which.
            if batch.variants.len() > 1 && outcome.verdict != Exit::Passed {
                self.schedule.split(batch);
                return;
            }
            for (variant, tried) in judged(batch, variants, scenario, outcome) {
                tell(Progress::Tried {
                    variant: &variants[variant],
                    scenario,
                    mark: tried.mark,
                    done: *done,
                });
                // At the timeout, a system that is still working gives a harness error, and a stuck
                // one fails.
                let ran_out = tried.mark == Mark::Late || outcome.verdict == Exit::Broken;
                if ran_out && self.prolonged.insert((variant, batch.scenario)) {
                    self.schedule.split(batch);
                    continue;
                }
                // This scenario makes the call, so if the mutation did not apply here, it never
                // will.
                let Variant { kind, meant, .. } = &variants[variant];
                let is_plain = *kind == VariantKind::Wire && meant.contains(&batch.scenario);
                if is_plain && tried.mark == Mark::Untold {
                    self.results[variant].untold("this mutation cannot be applied to this call");
                }
                self.results[variant].tried.push(tried);
            }
        };
        self.runner
            .run(&name, &altered, made, Some(patience), ended)?;
        Ok(())
    }

    fn altered(&self, batch: &Batch) -> Scenario {
        let changes = || batch.variants.iter().map(|place| &self.variants[*place]);
        let places: Vec<String> = batch.variants.iter().map(usize::to_string).collect();
        let kind = self.variants[batch.variants[0]].kind;
        let given: Vec<String> = changes().flat_map(|it| it.given.clone()).collect();
        self.runner.scenarios[batch.scenario].altered(
            &format!("{kind}{}", places.join("+")),
            |step, _| changes().all(|it| !it.left_out.contains(&step)),
            &given,
        )
    }
}

/// Classifies a run for each of its mutants. A protocol mutant that was never applied is untested,
/// even if the scenario failed.
fn judged(
    batch: &Batch,
    variants: &[Variant],
    scenario: &Scenario,
    outcome: &ScenarioOutcome,
) -> Vec<(usize, Tried)> {
    let kind = variants[batch.variants[0]].kind;
    let landed = (kind == VariantKind::Wire).then(|| wire::landed(outcome.history.as_deref()));
    let of_one = |(position, variant): (usize, &usize)| {
        let mut found = Found::of(outcome);
        let never_landed = |landed: &Vec<bool>| landed.get(position) != Some(&true);
        let mark = if landed.as_ref().is_some_and(never_landed) {
            found.seen = None;
            found.told = Some("the mutation was not applied in this scenario".to_owned());
            Mark::Untold
        } else if kind.is_control() {
            found.mark_of_control()
        } else {
            found.mark()
        };
        let tried = Tried {
            scenario: scenario.selector(),
            name: scenario.name.clone(),
            fingerprint: fingerprint(scenario),
            mark,
            verdict: found.verdict.to_string(),
            seen: found.seen,
            told: found.told,
            took: outcome.took,
        };
        (*variant, tried)
    };
    batch.variants.iter().enumerate().map(of_one).collect()
}
