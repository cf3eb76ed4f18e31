//! The results of a mutation run, as saved in `mutants.json`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::redact::printable;
use serde::{Deserialize, Serialize};

use super::found::Seen;
use super::page;
use super::variant::{Mark, Variant, VariantKind};
use crate::accepted::{FileError, read_json, write_file, write_redacted_json};

const FILE: &str = "mutants.json";
const PAGE: &str = "report.html";
/// The number of timeouts after which a mutant is abandoned. A system that never becomes idle would
/// time out in every scenario.
const LATE: usize = 4;

/// The result of running one scenario with one mutant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tried {
    /// The scenario's location, such as `features/a.feature:12`.
    pub scenario: String,
    pub name: String,
    /// The digest of the scenario at the time of the run.
    pub fingerprint: String,
    pub mark: Mark,
    pub verdict: String,
    /// The cause, if the scenario failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
    /// The cause, if the scenario neither passed nor failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told: Option<String>,
    #[serde(rename = "seconds", with = "seconds")]
    pub took: Duration,
}

/// The overall result for one mutant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VariantResult {
    pub kind: VariantKind,
    pub name: String,
    pub what: String,
    /// The best mark of any run.
    pub mark: Mark,
    /// The reason that the mutant could not be tested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    pub tried: Vec<Tried>,
}

/// All results of a mutation run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Results {
    pub system: String,
    /// The number of scenarios that pass without mutations.
    pub green: usize,
    /// The number of scenarios that ran without mutations.
    pub scenarios: usize,
    pub variants: Vec<VariantResult>,
    /// The protocol mutants that do not apply, because their call has no text to corrupt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub textless: Vec<String>,
    /// The manifest entries that no scenario uses, by kind.
    pub unused: Vec<(String, Vec<String>)>,
    #[serde(rename = "seconds", with = "seconds")]
    pub took: Duration,
}

impl Results {
    /// Writes the JSON and HTML reports into a run's directory, and returns the path of the JSON
    /// file.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self, directory: &Path) -> Result<PathBuf, FileError> {
        let path = directory.join(FILE);
        write_redacted_json(&path, self)?;
        write_file(&directory.join(PAGE), &printable(&page::page(self)))?;
        Ok(path)
    }

    /// Combines the results in these run directories. The time is that of the slowest shard.
    ///
    /// # Errors
    /// If one cannot be read.
    pub fn merge(runs: &[&Path]) -> Result<Self, FileError> {
        let mut merged = Self::default();
        for run in runs {
            let shard: Self = read_json(&run.join(FILE))?;
            merged.system = shard.system;
            merged.green = merged.green.max(shard.green);
            merged.scenarios = merged.scenarios.max(shard.scenarios);
            merged.took = merged.took.max(shard.took);
            merged.variants.extend(shard.variants);
            merged.textless.extend(shard.textless);
            if merged.unused.is_empty() {
                merged.unused = shard.unused;
            }
        }
        merged.variants.sort_by_key(|it| (it.kind, it.name.clone()));
        Ok(merged)
    }
}

impl VariantResult {
    pub(super) fn untried(variant: &Variant) -> Self {
        Self {
            kind: variant.kind,
            name: variant.name.clone(),
            what: variant.what.clone(),
            mark: Mark::Untold,
            why: None,
            tried: Vec::new(),
        }
    }

    /// Returns whether the mutant needs no more runs.
    pub(super) fn is_settled(&self) -> bool {
        let late = |one: &Tried| one.mark == Mark::Late;
        self.kind.is_control() && !self.tried.is_empty()
            || self.why.is_some()
            || self.tried.iter().any(|one| one.mark.is_seen())
            || self.tried.iter().filter(|one| late(one)).count() >= LATE
    }

    pub(super) fn untold(&mut self, why: &str) {
        self.why = Some(why.to_owned());
    }

    /// Sets the overall mark to the best mark of any run.
    pub(super) fn conclude(&mut self) {
        let marks = self.tried.iter().map(|one| one.mark);
        self.mark = marks.min().unwrap_or(Mark::Untold);
        if self.mark == Mark::Untold && self.why.is_none() {
            let told = self.tried.iter().find_map(|one| one.told.clone());
            self.why = told.or_else(|| {
                let none = "no passing scenario was available to test it";
                self.tried.is_empty().then(|| none.to_owned())
            });
        }
    }

    /// Returns the mutant's key in the accepted-results file.
    pub fn key(&self) -> String {
        format!("{}: {}", self.kind, self.name)
    }

    /// Returns the run that determined the overall mark.
    pub fn best(&self) -> Option<&Tried> {
        let alike = self.tried.iter().filter(|one| one.mark == self.mark);
        // Runs finish in any order, so pick by name to keep the accepted results stable.
        alike.min_by_key(|one| &one.name)
    }
}

impl Tried {
    /// Returns the failure or error message, or an empty string.
    pub fn words(&self) -> String {
        match (&self.seen, &self.told) {
            (Some(Seen::Rule { told, .. } | Seen::Suite { told } | Seen::Late { told }), _)
            | (None, Some(told)) => told.clone(),
            (None, None) => String::new(),
        }
    }
}

/// Serializes a duration as seconds, rounded to milliseconds.
mod seconds {
    use std::time::Duration;

    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(took: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_f64((took.as_secs_f64() * 1e3).round() / 1e3)
    }

    pub(super) fn deserialize<'d, D: Deserializer<'d>>(from: D) -> Result<Duration, D::Error> {
        let seconds = f64::deserialize(from)?;
        Duration::try_from_secs_f64(seconds).map_err(serde::de::Error::custom)
    }
}
