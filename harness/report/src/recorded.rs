//! Loads a run from its `summary.json`, so that its reports can be regenerated.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::format::{self, NewerFormat};
use rehearsal_core::ids::RunId;
use rehearsal_core::redact::printable;
use rehearsal_run::{Exit, Origin};
use rehearsal_verdict::{GuaranteeReport, JobReport};
use serde::Deserialize;

use crate::model::finding::{Fact, FindingReport};
use crate::{
    Evidence, Listener, RunEvent, RunInfo, RunResult, ScenarioInfo, ScenarioOutcome, from_seconds,
};

/// An error from loading a run.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum LoadRunError {
    #[error("cannot read {path}: {source}", path = .path.display())]
    #[diagnostic(help(
        "pass a run directory that contains `summary.json`, such as `reports/latest`"
    ))]
    File {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("cannot parse {path}: {source}", path = .path.display())]
    #[diagnostic(help("use the version of rehearse that wrote this file"))]
    Content {
        path: PathBuf,
        source: serde_json::Error,
    },
    #[error("{path} uses unsupported format version {found} (expected {known})", path = .path.display(), known = super::json::VERSION)]
    #[diagnostic(help("use the version of rehearse that wrote this file"))]
    Version { path: PathBuf, found: u32 },
    #[error("cannot read {path}: {format}", path = .path.display())]
    Newer { path: PathBuf, format: NewerFormat },
}

/// A run loaded from its directory.
#[derive(Clone, Debug)]
pub struct RecordedResults {
    pub run: Arc<RunInfo>,
    /// The result of the run. If the run ended early, the scenarios without a result are marked as
    /// `not run`.
    pub result: Arc<RunResult>,
    /// The rerun command of each scenario, in order.
    pub rerun: Vec<String>,
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

#[derive(Deserialize)]
struct RecordedRun {
    run: RunId,
    #[serde(default)]
    system: String,
    seed: u64,
    #[serde(flatten)]
    origin: Option<Origin>,
    exit: Option<Exit>,
    #[serde(deserialize_with = "from_seconds")]
    duration: Duration,
    evidence: Vec<Evidence>,
    #[serde(default)]
    warnings: Vec<String>,
    coverage: Option<Vec<Fact>>,
    #[serde(default)]
    findings: Vec<FindingReport>,
    #[serde(default)]
    jobs: Vec<JobReport>,
    #[serde(default)]
    guarantees: Vec<GuaranteeReport>,
    scenarios: Vec<RecordedScenario>,
}

#[derive(Deserialize)]
struct RecordedScenario {
    #[serde(flatten)]
    info: ScenarioInfo,
    #[serde(default)]
    rerun: String,
    #[serde(flatten)]
    outcome: Option<ScenarioOutcome>,
}

impl RecordedResults {
    /// Wraps a finished run. Masks secrets and escapes control characters, because the text may
    /// come from the system under test or from another machine.
    pub fn new(mut run: RunInfo, mut result: RunResult, rerun: Vec<String>) -> Self {
        let sanitize = |text: &mut String| *text = printable(text);
        result.evidence.iter_mut().for_each(Evidence::sanitize);
        result.warnings.iter_mut().for_each(sanitize);
        run.origin
            .iter_mut()
            .flat_map(Origin::texts_mut)
            .for_each(sanitize);
        for job in &mut result.jobs {
            let JobReport {
                name,
                never_ran,
                crashes: _,
                errors: _,
                repeats: _,
                races: _,
                hangs: _,
                partly_tested: _,
                findings: _,
            } = job;
            never_ran.iter_mut().chain([name]).for_each(sanitize);
        }
        for guarantee in &mut result.guarantees {
            let GuaranteeReport {
                fact,
                name: _,
                result: _,
                is_selected: _,
            } = guarantee;
            sanitize(fact);
        }
        let facts = result.coverage.iter_mut().flatten();
        facts.map(|fact| &mut fact.text).for_each(sanitize);
        result.findings.iter_mut().for_each(FindingReport::sanitize);
        for (info, outcome) in &mut result.scenarios {
            let ScenarioInfo {
                name,
                cell,
                path,
                feature,
                rule,
                tags,
                id: _,
                line: _,
                seed: _,
                repetition: _,
            } = Arc::make_mut(info);
            for text in [path, feature].into_iter().chain(rule).chain(tags) {
                *text = rehearsal_core::escape::terminal(text).into_owned();
            }
            let point = cell.iter_mut().map(|cell| &mut cell.point);
            point.chain([name]).for_each(sanitize);
            Arc::make_mut(outcome).sanitize();
        }
        Self {
            run: Arc::new(run),
            result: Arc::new(result),
            rerun,
        }
    }

    /// Reads `summary.json` from a run directory.
    ///
    /// # Errors
    /// Fails if the file is missing or invalid, or uses an unsupported format version.
    pub fn read(directory: &Path) -> Result<Self, LoadRunError> {
        let path = directory.join("summary.json");
        let text = fs::read_to_string(&path).map_err(|source| LoadRunError::File {
            path: path.clone(),
            source,
        })?;
        let to_load_error = |source| LoadRunError::Content {
            path: path.clone(),
            source,
        };
        if let Err(format) = format::check_json(&text, super::json::VERSION) {
            return Err(LoadRunError::Newer { path, format });
        }
        let Version { version } = serde_json::from_str(&text).map_err(to_load_error)?;
        if version != super::json::VERSION {
            return Err(LoadRunError::Version {
                path,
                found: version,
            });
        }
        let summary: RecordedRun = serde_json::from_str(&text).map_err(to_load_error)?;
        Ok(Self::from_summary(directory, summary))
    }

    fn from_summary(directory: &Path, summary: RecordedRun) -> Self {
        let mut scenarios = Vec::new();
        let mut rerun = Vec::new();
        for entry in summary.scenarios {
            let outcome = entry.outcome.unwrap_or_else(ScenarioOutcome::skipped);
            scenarios.push((Arc::new(entry.info), Arc::new(outcome)));
            rerun.push(entry.rerun);
        }
        let run = RunInfo {
            id: summary.run,
            system: summary.system,
            is_full_suite: false,
            seed: summary.seed,
            directory: directory.to_owned(),
            real_time: false,
            no_cache: false,
            driver: None,
            origin: summary.origin,
        };
        let result = RunResult {
            exit: summary.exit.unwrap_or(Exit::Interrupted),
            evidence: summary.evidence,
            warnings: summary.warnings,
            coverage: summary.coverage,
            findings: summary.findings,
            jobs: summary.jobs,
            guarantees: summary.guarantees,
            scenarios,
            duration: summary.duration,
            directory: directory.to_owned(),
        };
        Self::new(run, result, rerun)
    }

    /// Sends the run's events to a listener.
    pub fn replay(&self, listener: &mut dyn Listener) {
        let scenarios = &self.result.scenarios;
        listener.event(&RunEvent::RunStarted {
            run: Arc::clone(&self.run),
            scenarios: scenarios.iter().map(|(info, _)| Arc::clone(info)).collect(),
            jobs: 1,
        });
        for (info, outcome) in scenarios {
            listener.event(&RunEvent::ScenarioEnded {
                scenario: info.id,
                outcome: Arc::clone(outcome),
            });
        }
        listener.event(&RunEvent::RunEnded {
            result: Arc::clone(&self.result),
        });
    }

    /// Returns a scenario's directory, or `None` if the scenario has no history. This works even if
    /// the run directory has been moved.
    pub fn scenario_directory(&self, outcome: &ScenarioOutcome) -> Option<PathBuf> {
        let name = outcome.history.as_ref()?.parent()?.file_name()?;
        Some(self.run.directory.join(name))
    }
}
