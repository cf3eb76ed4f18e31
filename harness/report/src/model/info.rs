//! What is known about a run and its scenarios before they start.

use std::path::PathBuf;

use rehearsal_core::ids::RunId;
use serde::{Deserialize, Serialize};

/// Settings that apply to a whole run.
#[derive(Clone, Debug)]
pub struct RunInfo {
    pub id: RunId,
    /// The name of the system under test.
    pub system: String,
    /// The seed for all random choices.
    pub seed: u64,
    /// The report directory, `reports/<run>`.
    pub directory: PathBuf,
    /// Whether to wait for the system's timeouts to expire in real time. By default, the harness
    /// makes them expire early.
    pub real_time: bool,
    /// Whether to prepare the system without using the results of earlier runs.
    pub no_cache: bool,
    /// Whether all scenarios were selected.
    pub is_full_suite: bool,
    /// The name of the driver to use instead of the manifest's `driver`, if any.
    pub driver: Option<String>,
    /// What the run tests. It is `None` if the caller does not know, or a saved run does not say.
    pub origin: Option<rehearsal_run::Origin>,
}

/// A scenario's index in its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScenarioId(pub usize);

/// The name, location and other details of one scenario in a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScenarioInfo {
    pub id: ScenarioId,
    /// The path of the feature file.
    pub path: String,
    /// The feature's name.
    pub feature: String,
    /// The name of the enclosing Gherkin `Rule`.
    pub rule: Option<String>,
    pub name: String,
    /// The line of the scenario or example row.
    pub line: usize,
    /// The tags, without `@`.
    pub tags: Vec<String>,
    /// A seed derived from the run's seed and the scenario's name. It does not depend on which
    /// other scenarios run.
    pub seed: u64,
    /// The repetition number under `--repeat`, starting at 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repetition: Option<usize>,
    /// The place in the HTML report's grid. Only the single-fault tests of an exploration have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cell: Option<Cell>,
}

/// A cell of the grid of crash points by faults.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cell {
    pub point: String,
    pub fault: String,
}

impl ScenarioInfo {
    /// Returns the location as `FILE:LINE`, such as `features/a.feature:12`.
    pub fn location(&self) -> String {
        format!("{}:{}", self.path, self.line)
    }

    /// Returns the name of the scenario's directory. The name consists only of letters, digits and
    /// hyphens.
    pub fn slug(&self) -> String {
        let stem = self
            .path
            .trim_end_matches(".feature")
            .rsplit('/')
            .next()
            .unwrap_or_default();
        let mut slug = String::new();
        for c in format!("{stem}-{}-{}", self.line, self.name).chars() {
            if c.is_ascii_alphanumeric() {
                slug.push(c.to_ascii_lowercase());
            } else if !slug.ends_with('-') {
                slug.push('-');
            }
        }
        slug.truncate(60);
        let slug = slug.trim_matches('-');
        match self.repetition {
            Some(repetition) => format!("{slug}-r{repetition}"),
            None => slug.to_owned(),
        }
    }
}
