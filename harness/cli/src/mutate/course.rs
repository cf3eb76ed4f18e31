//! Runs mutation testing: generates the mutants, tests them and collects the results.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal::internal::steps::ScenarioWorld;
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin::{
    Compiled, Interrupt, Project as _, RunInfo, Scenario, ScenarioOutcome, Shard,
};
use rehearsal_manifest::{Manifest, ManifestError};

use super::claim::claims;
use super::control::controls;
use super::defect::own;
use super::fingerprint::fingerprint;
use super::gate::{self, List};
use super::results::VariantResult;
use super::runner::Runner;
use super::setting::settings;
use super::tries::try_all;
use super::variant::{Mark, Variant, VariantKind};

/// The options of a mutation run.
pub struct Request {
    pub kinds: Vec<VariantKind>,
    /// Selects the mutants whose name contains one of these strings. Empty selects all.
    pub names: Vec<String>,
    /// The number of scenarios to run in parallel.
    pub jobs: NonZeroUsize,
    /// How long a mutated scenario waits for the system. Must be positive. Slow scenarios get
    /// longer, and explicit timeouts in steps still apply.
    pub patience: Duration,
    pub shard: Option<Shard>,
    /// Whether to run other scenarios if the targeted ones miss a mutant.
    pub others: bool,
    /// If set, skips the mutants that have an up-to-date result in this list.
    pub beyond: Option<List>,
}

/// The reason that a mutation run produced no results.
#[derive(Debug, thiserror::Error)]
pub enum ProveError {
    /// The code mutants cannot be loaded.
    #[error(transparent)]
    Defects(Box<ManifestError>),
    /// A code mutant targets a scenario that does not exist.
    #[error("mutant `{defect}` targets `{written}`, which matches no scenario")]
    MeansNothing { defect: String, written: String },
    /// A code mutant has no way to be enabled.
    #[error("mutant `{defect}` has no effect: it sets neither `environment` nor `build`")]
    ChangesNothing { defect: String },
    #[error("found no mutants to test")]
    Nothing,
    /// The step library or the original scenarios are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The system could not be built or started.
    #[error("{reason}")]
    Broken { reason: String },
    /// The run was interrupted before it had any results.
    #[error("interrupted")]
    Interrupted,
}

/// A progress event.
pub enum Progress<'a> {
    /// Scenarios are about to run without mutations.
    Suite { scenarios: usize },
    /// A scenario does not pass without mutations, so it cannot be used.
    NotGreen {
        scenario: &'a Scenario,
        outcome: &'a ScenarioOutcome,
    },
    /// A round of mutants is about to run.
    Trying {
        /// The number of scenario runs in the round.
        tries: usize,
        /// The number of mutants in the round.
        variants: usize,
    },
    /// A scenario has finished running with a mutant.
    Tried {
        variant: &'a Variant,
        scenario: &'a Scenario,
        mark: Mark,
        /// The number of finished runs in this round, and the total.
        done: (usize, usize),
    },
}

/// The results of a mutation run.
pub struct Course {
    /// The number of scenarios that pass without mutations, and the number that ran.
    pub green: (usize, usize),
    pub results: Vec<VariantResult>,
    /// The protocol mutants that do not apply, because their call has no text to corrupt.
    pub textless: Vec<String>,
    /// The keys of all mutants of the requested kinds, including untested ones.
    pub known: BTreeSet<String>,
    pub took: Duration,
    pub interrupted: bool,
}

/// Tests the scenarios against the requested mutants.
///
/// # Errors
/// If a mutant is invalid, or the system cannot be built.
pub fn prove(
    suite: &Suite,
    scenarios: &[Arc<Scenario>],
    info: &RunInfo,
    request: &Request,
    interrupt: &Interrupt,
    tell: &mut dyn FnMut(Progress<'_>),
) -> Result<Course, ProveError> {
    let begun = Instant::now();
    let vocabulary = suite.vocabulary().compile();
    let vocabulary = vocabulary.map_err(|errors| ProveError::Invalid(errors.to_string()))?;
    let mut variants = found(suite.manifest(), scenarios, &vocabulary, &request.kinds)?;
    let mut runner = Runner {
        suite,
        vocabulary,
        scenarios: scenarios.to_vec(),
        info,
        jobs: request.jobs,
        patience: request.patience,
        interrupt,
        tell,
        runs: 0,
        baseline: BTreeMap::new(),
    };
    if request.kinds.contains(&VariantKind::Wire) {
        let (scenario, of_wires) = runner.wires()?;
        variants.extend(of_wires);
        runner.scenarios.push(scenario);
    }
    let known = variants.iter().map(Variant::key).collect();
    variants.retain(|variant| request.names(variant));
    if let Some(shard) = request.shard {
        variants = share(variants, shard);
    }
    if variants.is_empty() {
        return Err(ProveError::Nothing);
    }
    if let Some(list) = &request.beyond {
        let current = runner.scenarios.iter().map(|it| fingerprint(it)).collect();
        variants.retain(|variant| !gate::is_settled(list, variant, &current));
    }
    let results = try_all(&mut runner, &variants, request.others)?;
    let is_none = |(variant, result): &(&Variant, VariantResult)| {
        variant.needs_text && result.mark == Mark::Untold && !result.tried.is_empty()
    };
    let (none, results): (Vec<_>, Vec<_>) = variants.iter().zip(results).partition(is_none);
    let green = runner.baseline.values().flatten().count();
    Ok(Course {
        green: (green, runner.baseline.len()),
        results: results.into_iter().map(|(_, result)| result).collect(),
        textless: none.into_iter().map(|(_, result)| result.name).collect(),
        known,
        took: begun.elapsed(),
        interrupted: interrupt.is_raised(),
    })
}

/// Returns the mutants of one shard. Mutants that target the same scenario stay together, so that a
/// shard does not have to run the whole suite unmutated. Protocol mutants all target one scenario,
/// so they are spread evenly.
fn share(variants: Vec<Variant>, shard: Shard) -> Vec<Variant> {
    let is_mine = |(place, variant): &(usize, Variant)| {
        let first = variant
            .meant
            .first()
            .filter(|_| variant.kind != VariantKind::Wire);
        first.unwrap_or(place) % shard.of == shard.number - 1
    };
    let numbered = variants.into_iter().enumerate();
    numbered.filter(is_mine).map(|(_, it)| it).collect()
}

/// Returns the mutants that are known without running the system. This excludes protocol mutants,
/// which are derived from observed calls.
///
/// # Errors
/// If a mutant is invalid.
pub fn known(suite: &Suite, scenarios: &[Arc<Scenario>]) -> Result<Vec<Variant>, ProveError> {
    let vocabulary = suite.vocabulary().compile();
    let vocabulary = vocabulary.map_err(|errors| ProveError::Invalid(errors.to_string()))?;
    found(suite.manifest(), scenarios, &vocabulary, &VariantKind::ALL)
}

/// Generates the mutants of these kinds, except protocol mutants.
fn found(
    manifest: &Manifest,
    scenarios: &[Arc<Scenario>],
    vocabulary: &Compiled<ScenarioWorld>,
    kinds: &[VariantKind],
) -> Result<Vec<Variant>, ProveError> {
    let wants = |kind| kinds.contains(&kind);
    let mut variants = Vec::new();
    if wants(VariantKind::Control) || wants(VariantKind::Line) {
        let controls = controls(scenarios, vocabulary).into_iter();
        variants.extend(controls.filter(|variant| wants(variant.kind)));
    }
    if wants(VariantKind::Defect) {
        let defects = manifest
            .all_defects()
            .map_err(|error| ProveError::Defects(Box::new(error)))?;
        for (name, defect) in &defects {
            variants.push(own(manifest, scenarios, name, defect)?);
        }
    }
    if wants(VariantKind::Setting) {
        variants.extend(settings(manifest, scenarios));
    }
    if wants(VariantKind::Claim) {
        variants.extend(claims(manifest, scenarios));
    }
    Ok(variants)
}

impl Request {
    /// Returns whether the name filter selects this mutant.
    fn names(&self, variant: &Variant) -> bool {
        let mut names = self.names.iter();
        self.names.is_empty() || names.any(|name| variant.name.contains(name.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_variant_is_in_one_shard_with_those_of_its_scenario() {
        let variant = |(kind, scenario): (VariantKind, usize)| Variant {
            meant: vec![scenario],
            ..Variant::of(kind)
        };
        let (defect, control, wire) =
            (VariantKind::Defect, VariantKind::Control, VariantKind::Wire);
        let all = [(defect, 4), (control, 4), (wire, 9), (wire, 9), (defect, 7)].map(variant);
        let of = |number| -> Vec<usize> {
            let share = share(all.to_vec(), Shard { number, of: 2 });
            share.iter().map(|it| it.meant[0]).collect()
        };
        assert_eq!((of(1), of(2)), (vec![4, 4, 9], vec![9, 7]));
    }
}
