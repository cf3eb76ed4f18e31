//! What was found, as a file that programs read.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::redact::printable;
use serde::{Deserialize, Serialize};

use super::found::Seen;
use super::page;
use super::variant::{Mark, Variant, VariantKind};
use crate::accepted::{FileError, read_json, write_file, write_redacted_json};

const FILE: &str = "prove.json";
const PAGE: &str = "report.html";
/// A system that never comes to rest does so in every scenario: after so many no other is
/// tried.
const LATE: usize = 4;

/// One scenario with one variant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tried {
    /// The scenario: `features/a.feature:12`.
    pub scenario: String,
    pub name: String,
    /// A digest of the scenario as it was then.
    pub fingerprint: String,
    /// What it makes of the variant.
    pub mark: Mark,
    pub verdict: String,
    /// What speaks against the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
    /// What speaks against anything else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told: Option<String>,
    /// How long it took.
    #[serde(rename = "seconds", with = "seconds")]
    pub took: Duration,
}

/// What became of a variant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VariantResult {
    pub kind: VariantKind,
    /// What it is called.
    pub name: String,
    /// What it means.
    pub what: String,
    /// The best that any scenario came to.
    pub mark: Mark,
    /// Why it is not told.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// What it was tried with.
    pub tried: Vec<Tried>,
}

/// All that was found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Results {
    pub system: String,
    /// How many scenarios are green as they are.
    pub green: usize,
    /// Of how many.
    pub scenarios: usize,
    /// What became of each variant.
    pub variants: Vec<VariantResult>,
    /// The wire mutants that turned out to be none: their calls have no text to alter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub textless: Vec<String>,
    /// What the manifest names and no scenario uses, by kind.
    pub unused: Vec<(String, Vec<String>)>,
    /// How long it took.
    #[serde(rename = "seconds", with = "seconds")]
    pub took: Duration,
}

impl Results {
    /// Writes them into a run's directory, for programs and, as a page, for people; gives back
    /// where the former are.
    ///
    /// # Errors
    /// When they cannot be written.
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

    /// Whether nothing more has to be tried.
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

    /// The best that any try came to.
    pub(super) fn conclude(&mut self) {
        let marks = self.tried.iter().map(|one| one.mark);
        self.mark = marks.min().unwrap_or(Mark::Untold);
        if self.mark == Mark::Untold && self.why.is_none() {
            let told = self.tried.iter().find_map(|one| one.told.clone());
            self.why = told.or_else(|| {
                let none = "no scenario that is green as it is was tried with it";
                self.tried.is_empty().then(|| none.to_owned())
            });
        }
    }

    /// How the list of accepted variants calls it.
    pub fn key(&self) -> String {
        format!("{}: {}", self.kind, self.name)
    }

    /// The try that saw it, or decided.
    pub fn best(&self) -> Option<&Tried> {
        let alike = self.tried.iter().filter(|one| one.mark == self.mark);
        // Tries end in any order, and the list of accepted variants is to stay the same.
        alike.min_by_key(|one| &one.name)
    }
}

impl Tried {
    /// What was found, in a line.
    pub fn words(&self) -> String {
        match (&self.seen, &self.told) {
            (Some(Seen::Rule { told, .. } | Seen::Suite { told } | Seen::Late { told }), _)
            | (None, Some(told)) => told.clone(),
            (None, None) => String::new(),
        }
    }
}

/// Durations as seconds.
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
