//! From a suite to what became of each variant.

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

/// What is asked for.
pub struct Request {
    pub kinds: Vec<VariantKind>,
    /// Only variants whose name has this in it; all if there is none.
    pub names: Vec<String>,
    /// How many scenarios run side by side.
    pub jobs: NonZeroUsize,
    /// How long a changed scenario waits for what may never come; above zero. One that is slow as it
    /// is gets more, and a time that it promises is not cut.
    pub patience: Duration,
    /// The share of variants that is tried here.
    pub shard: Option<Shard>,
    /// Whether scenarios that no variant names are tried where nothing was seen.
    pub others: bool,
    /// Only variants of which this list says nothing, or something that may be stale.
    pub beyond: Option<List>,
}

/// Nothing can be proven.
#[derive(Debug, thiserror::Error)]
pub enum ProveError {
    /// The defects cannot be read.
    #[error(transparent)]
    Defects(Box<ManifestError>),
    /// A defect means no scenario.
    #[error("defect `{defect}` means `{written}`, and no scenario is that")]
    MeansNothing {
        defect: String,
        /// As written.
        written: String,
    },
    /// A defect changes nothing.
    #[error("defect `{defect}` changes nothing: it has neither an environment nor a build")]
    ChangesNothing { defect: String },
    /// There is nothing to try.
    #[error("nothing is to be proven: no variant was found")]
    Nothing,
    /// The vocabulary, or the scenarios as they are, make no sense.
    #[error("{0}")]
    Invalid(String),
    /// The system could not be built or started.
    #[error("{reason}")]
    Broken { reason: String },
    /// Ctrl-C before anything was found.
    #[error("interrupted")]
    Interrupted,
}

/// What happens meanwhile.
pub enum Progress<'a> {
    /// The suite as it is runs.
    Suite {
        /// How many scenarios.
        scenarios: usize,
    },
    /// A scenario is not green as it is, and so tells nothing.
    NotGreen {
        scenario: &'a Scenario,
        outcome: &'a ScenarioOutcome,
    },
    /// Variants are about to be tried.
    Trying {
        /// How many tries.
        tries: usize,
        /// Of how many variants.
        variants: usize,
    },
    /// One was tried.
    Tried {
        variant: &'a Variant,
        scenario: &'a Scenario,
        /// What it came to.
        mark: Mark,
        /// How many are done, of how many.
        done: (usize, usize),
    },
}

/// What was found.
pub struct Course {
    /// The scenarios that are green as they are, and all there are.
    pub green: (usize, usize),
    /// What became of each variant.
    pub results: Vec<VariantResult>,
    /// The wire mutants that turned out to be none: their calls have no text to alter.
    pub textless: Vec<String>,
    /// The keys of all variants of the kinds that were asked for, tried or not.
    pub known: BTreeSet<String>,
    pub took: Duration,
    /// Whether it was interrupted.
    pub interrupted: bool,
}

/// Tries variants of a suite.
///
/// # Errors
/// When they make no sense, or the system cannot be built.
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

/// The variants of one shard. Those that begin with the same scenario stay together, so that
/// not every shard has to run the whole suite as it is; wire mutants all begin with one.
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

/// All variants that a suite has without being run: all but the calls that misbehave, which
/// are those that a system is seen to make.
///
/// # Errors
/// When they make no sense.
pub fn known(suite: &Suite, scenarios: &[Arc<Scenario>]) -> Result<Vec<Variant>, ProveError> {
    let vocabulary = suite.vocabulary().compile();
    let vocabulary = vocabulary.map_err(|errors| ProveError::Invalid(errors.to_string()))?;
    found(suite.manifest(), scenarios, &vocabulary, &VariantKind::ALL)
}

/// All variants of these kinds.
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
    /// Whether a variant is asked for by its name.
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
