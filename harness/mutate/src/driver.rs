//! Runs mutation testing: generates the mutants, tests them and collects the results.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal::internal::steps::ScenarioWorld;
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin::{CompiledLibrary, Project as _, RunInfo, Scenario};
use rehearsal_manifest::Manifest;
use rehearsal_run::{Interrupt, Shard};

use crate::code::code_mutant;
use crate::control::controls;
use crate::error::MutateError;
use crate::mutant::{Mutant, MutantKind};
use crate::progress::Progress;
use crate::results::{MutantResult, Results};
use crate::rounds::test_all;
use crate::runner::Runner;

/// The options of a mutation run.
pub struct MutationRequest {
    pub kinds: Vec<MutantKind>,
    /// Only mutants whose name contains one of these strings are tested. If the list is empty, all
    /// mutants are tested.
    pub names: Vec<String>,
    /// The number of scenarios to run in parallel.
    pub jobs: NonZeroUsize,
    /// How long a mutated scenario waits for the system to become idle. Must be positive. Slow
    /// scenarios get a longer timeout. A step that specifies its own timeout overrides this value.
    pub idle_timeout: Duration,
    pub shard: Option<Shard>,
    /// Whether to try the remaining scenarios when a mutant's targeted scenarios miss it.
    pub try_other_scenarios: bool,
    /// The results of the run that is being resumed. These mutants are not tested again.
    pub done: Vec<MutantResult>,
}

/// The outcome of a mutation run.
pub struct MutationRun {
    pub results: Results,
    /// The `Mutant::key` of every mutant of the requested kinds, including mutants that were not
    /// tested.
    pub all_keys: BTreeSet<String>,
    pub interrupted: bool,
}

/// Tests the scenarios against the requested mutants.
///
/// # Errors
/// If a mutant is invalid, or the system cannot be built.
pub fn mutate(
    suite: &Suite,
    scenarios: &[Arc<Scenario>],
    info: &RunInfo,
    request: &MutationRequest,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<MutationRun, MutateError> {
    let started = Instant::now();
    let library = suite.step_library().compile();
    let library = library.map_err(|errors| MutateError::Invalid(errors.to_string()))?;
    let mut mutants = generate(suite.manifest(), scenarios, &library, &request.kinds)?;
    let mut runner = Runner {
        suite,
        library,
        scenarios: scenarios.to_vec(),
        info,
        jobs: request.jobs,
        idle_timeout: request.idle_timeout,
        interrupt,
        on_progress,
        runs: 0,
        baseline: BTreeMap::new(),
    };
    let all_keys = mutants.iter().map(Mutant::key).collect();
    mutants.retain(|mutant| request.names(mutant));
    if mutants.is_empty() {
        return Err(MutateError::NoMutants);
    }
    (runner.on_progress)(Progress::Planned(&all_keys));
    if let Some(shard) = request.shard {
        mutants = for_shard(mutants, shard);
    }
    let mut done = request.done.clone();
    done.retain(|result| mutants.iter().any(|mutant| mutant.key() == result.key()));
    mutants.retain(|mutant| done.iter().all(|result| result.key() != mutant.key()));
    let results = test_all(&mut runner, &mutants, request.try_other_scenarios)?;
    done.extend(results);
    let baseline = runner.baseline.iter();
    Ok(MutationRun {
        results: Results {
            system: suite.manifest().name.clone(),
            baseline: baseline.map(|(at, time)| (*at, time.is_some())).collect(),
            mutants: done,
            incomplete: Vec::new(),
            duration: started.elapsed(),
        },
        all_keys,
        interrupted: interrupt.is_raised(),
    })
}

/// Returns the mutants of one shard.
///
/// Before a shard can use a scenario, it must run that scenario once without mutations. To avoid
/// repeating this run in every shard, mutants that start with the same scenario go to the same
/// shard.
fn for_shard(mutants: Vec<Mutant>, shard: Shard) -> Vec<Mutant> {
    let is_in_shard = |(index, mutant): &(usize, Mutant)| {
        let first = mutant.targeted.first();
        first.unwrap_or(index) % shard.of == shard.number - 1
    };
    let numbered = mutants.into_iter().enumerate();
    numbered
        .filter(is_in_shard)
        .map(|(_, mutant)| mutant)
        .collect()
}

/// Generates the mutants of these kinds.
fn generate(
    manifest: &Manifest,
    scenarios: &[Arc<Scenario>],
    library: &CompiledLibrary<ScenarioWorld>,
    kinds: &[MutantKind],
) -> Result<Vec<Mutant>, MutateError> {
    let wants = |kind| kinds.contains(&kind);
    let mut mutants = Vec::new();
    if wants(MutantKind::Control) || wants(MutantKind::Line) {
        let controls = controls(scenarios, library).into_iter();
        mutants.extend(controls.filter(|mutant| wants(mutant.kind)));
    }
    if wants(MutantKind::Code) {
        let definitions = manifest
            .all_mutants()
            .map_err(|error| MutateError::Manifest(Box::new(error)))?;
        for (name, definition) in &definitions {
            mutants.push(code_mutant(manifest, scenarios, name, definition)?);
        }
    }
    Ok(mutants)
}

impl MutationRequest {
    /// Returns whether the name filter selects this mutant.
    fn names(&self, mutant: &Mutant) -> bool {
        let mut names = self.names.iter();
        self.names.is_empty() || names.any(|name| mutant.name.contains(name.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_keep_mutants_of_a_scenario_together() {
        let mutant = |(kind, scenario): (MutantKind, usize)| Mutant {
            targeted: vec![scenario],
            ..Mutant::new(kind)
        };
        let code = MutantKind::Code;
        let control = MutantKind::Control;
        let all = [(code, 4), (control, 4), (code, 7)].map(mutant);
        let targets_in = |number| -> Vec<usize> {
            let for_shard = for_shard(all.to_vec(), Shard { number, of: 2 });
            for_shard.iter().map(|mutant| mutant.targeted[0]).collect()
        };
        assert_eq!((targets_in(1), targets_in(2)), (vec![4, 4], vec![7]));
    }
}
