//! The results of a mutation run, as saved in `mutants.json`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_run::accepted::{FileError, read_json, replace_json};
use rehearsal_run::shards::ShardFile;
use serde::{Deserialize, Serialize};

use crate::detection::Detection;
use crate::mutant::{Mark, Mutant, MutantKind};

const FILE: &str = "mutants.json";
/// A mutant is not tested any further after it has caused this many timeouts. Without this limit, a
/// mutant that keeps the system busy forever would cause a timeout in every scenario.
const MAX_TIMEOUTS: usize = 4;

/// The result of running one scenario with one mutant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MutantRun {
    /// The scenario's location, such as `features/a.feature:12`.
    pub scenario: String,
    pub name: String,
    /// The digest of the scenario at the time of the run.
    pub fingerprint: String,
    pub mark: Mark,
    pub verdict: String,
    /// How the scenario failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detection: Option<Detection>,
    /// The error message, if the scenario neither passed nor failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(rename = "seconds", with = "seconds")]
    pub duration: Duration,
}

/// The overall result for one mutant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MutantResult {
    pub kind: MutantKind,
    pub name: String,
    pub description: String,
    /// The best result in `runs`. `Mark::ALL` lists the results from best to worst.
    pub mark: Mark,
    /// The reason that the mutant could not be tested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untested_reason: Option<String>,
    pub runs: Vec<MutantRun>,
}

/// All results of a mutation run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Results {
    pub system: String,
    /// Whether each scenario that ran without mutations passed, by its position in the suite.
    #[serde(default)]
    pub baseline: BTreeMap<usize, bool>,
    pub mutants: Vec<MutantResult>,
    /// The shards that were missing or unfinished when the results were merged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete: Vec<String>,
    #[serde(rename = "seconds", with = "seconds")]
    pub duration: Duration,
}

impl Results {
    /// Writes the results into a run's directory, and returns the path of the file.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, directory: &Path) -> Result<PathBuf, FileError> {
        let file = directory.join(FILE);
        replace_json(&file, self)?;
        Ok(file)
    }

    /// Reads the results of a run. If the run did not finish, leaves out the mutants that it had not
    /// finished testing.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(directory: &Path) -> Result<Self, FileError> {
        let mut results: Self = read_json(&directory.join(FILE))?;
        if !ShardFile::is_finished(directory) {
            let mutants = &mut results.mutants;
            mutants.retain(|mutant| mutant.is_settled() && mutant.mark != Mark::Untested);
        }
        Ok(results)
    }

    /// Keeps the results that a resumed run can reuse. `scenarios` has the digests of the current
    /// scenarios.
    pub(crate) fn retain_reusable(&mut self, scenarios: &[String]) {
        let is_current = |run: &MutantRun| scenarios.contains(&run.fingerprint);
        self.mutants
            .retain(|mutant| mutant.mark != Mark::Untested && mutant.runs.iter().all(is_current));
    }

    /// Combines the results of several shards. `runs` holds the directory of each shard. The
    /// combined duration is the duration of the slowest shard.
    ///
    /// # Errors
    /// If a results file cannot be read.
    pub fn merge(runs: &[&Path]) -> Result<Self, FileError> {
        let mut merged = Self::default();
        for run in runs {
            let shard = Self::read(run)?;
            merged.system = shard.system;
            for (scenario, passed) in shard.baseline {
                *merged.baseline.entry(scenario).or_insert(true) &= passed;
            }
            merged.duration = merged.duration.max(shard.duration);
            merged.mutants.extend(shard.mutants);
        }
        merged
            .mutants
            .sort_by_key(|mutant| (mutant.kind, mutant.name.clone()));
        Ok(merged)
    }
}

impl MutantResult {
    pub(crate) fn new(mutant: &Mutant) -> Self {
        Self {
            kind: mutant.kind,
            name: mutant.name.clone(),
            description: mutant.description.clone(),
            mark: Mark::Untested,
            untested_reason: None,
            runs: Vec::new(),
        }
    }

    /// Returns whether the mutant needs no more runs.
    pub(crate) fn is_settled(&self) -> bool {
        let is_timeout = |one: &MutantRun| one.mark == Mark::TimedOut;
        self.kind.is_control() && !self.runs.is_empty()
            || self.untested_reason.is_some()
            || self.runs.iter().any(|one| one.mark.is_caught())
            || self.runs.iter().filter(|one| is_timeout(one)).count() >= MAX_TIMEOUTS
    }

    pub(crate) fn mark_untested(&mut self, reason: &str) {
        self.untested_reason = Some(reason.to_owned());
    }

    /// Sets the overall result to the best result among all runs.
    pub(crate) fn conclude(&mut self) {
        let marks = self.runs.iter().map(|one| one.mark);
        self.mark = marks.min().unwrap_or(Mark::Untested);
        if self.mark == Mark::Untested && self.untested_reason.is_none() {
            let message = self.runs.iter().find_map(|one| one.error.clone());
            self.untested_reason = message.or_else(|| {
                let reason = "no passing scenario was available to test it";
                self.runs.is_empty().then(|| reason.to_owned())
            });
        }
    }

    /// Returns the key under which `--accept` saves this mutant's result.
    pub fn key(&self) -> String {
        format!("{}: {}", self.kind, self.name)
    }

    /// Returns the run that determined the overall result.
    pub fn best(&self) -> Option<&MutantRun> {
        let same_mark = self.runs.iter().filter(|one| one.mark == self.mark);
        // Several runs can have the same result, and runs finish in any order. Choose by scenario
        // name, so that `--accept` saves the same scenario every time.
        same_mark.min_by_key(|one| &one.name)
    }
}

impl MutantRun {
    /// Returns the failure or error message, or an empty string.
    pub fn message(&self) -> String {
        match (&self.detection, &self.error) {
            (
                Some(
                    Detection::Rule { message, .. }
                    | Detection::Scenario { message }
                    | Detection::Timeout { message },
                ),
                _,
            )
            | (None, Some(message)) => message.clone(),
            (None, None) => String::new(),
        }
    }
}

/// Serializes a duration as seconds, rounded to milliseconds.
mod seconds {
    use std::time::Duration;

    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        duration: &Duration,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64((duration.as_secs_f64() * 1e3).round() / 1e3)
    }

    pub(crate) fn deserialize<'d, D: Deserializer<'d>>(
        deserializer: D,
    ) -> Result<Duration, D::Error> {
        let seconds = f64::deserialize(deserializer)?;
        Duration::try_from_secs_f64(seconds).map_err(serde::de::Error::custom)
    }
}
