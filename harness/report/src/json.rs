//! `summary.json`: the machine-readable results of a run.
//!
//! The file is rewritten as scenarios finish, so it exists even if the run is killed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_core::ids::RunId;
use rehearsal_run::{Exit, Origin};
#[cfg(feature = "explore")]
use rehearsal_verdict::{GuaranteeReport, JobReport};
use serde::Serialize;

use super::{Destination, Report, ReportError, RerunCommand, status_label};
#[cfg(not(feature = "explore"))]
use crate::model::absent::{GuaranteeReport, JobReport};
use crate::model::finding::{Fact, FindingReport};
use crate::{Evidence, RunEvent, RunInfo, RunResult, ScenarioInfo, ScenarioOutcome, seconds};

/// The version of the file format. Increment it for changes that would break programs that read the
/// file.
pub(super) const VERSION: u32 = 2;

/// The JSON report.
pub struct Json {
    destination: Destination,
    rerun: RerunCommand,
    started: Instant,
    run: Option<Arc<RunInfo>>,
    scenarios: Vec<Arc<ScenarioInfo>>,
    outcomes: BTreeMap<usize, Arc<ScenarioOutcome>>,
    /// The earliest time at which the file may be rewritten while the run is still in progress.
    next_write: Instant,
    /// The number of outcomes that the file has.
    written: usize,
}

#[derive(Serialize)]
struct SummaryFile<'a> {
    version: u32,
    run: &'a RunId,
    system: &'a str,
    seed: u64,
    #[serde(flatten)]
    origin: Option<&'a Origin>,
    /// Either `running` or `ended`.
    state: &'static str,
    exit: Option<Exit>,
    code: Option<u8>,
    #[serde(serialize_with = "seconds")]
    duration: Duration,
    counts: BTreeMap<String, usize>,
    evidence: &'a [Evidence],
    warnings: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    coverage: Option<&'a [Fact]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    findings: Option<&'a [FindingReport]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jobs: Option<&'a [JobReport]>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    guarantees: &'a [GuaranteeReport],
    scenarios: Vec<SummaryEntry<'a>>,
}

#[derive(Serialize)]
struct SummaryEntry<'a> {
    location: String,
    /// The command that reruns this scenario.
    rerun: String,
    #[serde(flatten)]
    info: &'a ScenarioInfo,
    #[serde(flatten)]
    outcome: Option<&'a ScenarioOutcome>,
}

impl Json {
    pub fn new(destination: impl Into<Destination>, rerun: RerunCommand) -> Self {
        Self {
            destination: destination.into(),
            rerun,
            started: Instant::now(),
            run: None,
            scenarios: Vec::new(),
            outcomes: BTreeMap::new(),
            next_write: Instant::now(),
            written: 0,
        }
    }

    /// Writes the results so far, unless the file was written recently.
    ///
    /// Writing after every scenario would slow down a large run. Writes are spaced out to use about
    /// 5% of the total time.
    fn write_if_due(&mut self) -> Result<(), ReportError> {
        let started = Instant::now();
        if started < self.next_write || self.written == self.outcomes.len() {
            return Ok(());
        }
        self.write(None)?;
        self.next_write = Instant::now() + started.elapsed() * 20;
        Ok(())
    }

    fn write(&mut self, result: Option<&RunResult>) -> Result<(), ReportError> {
        self.written = self.outcomes.len();
        let Some(run) = &self.run else { return Ok(()) };
        if result.is_none() && !self.destination.is_rewritable() {
            return Ok(());
        }
        let mut counts = BTreeMap::new();
        for outcome in self.outcomes.values() {
            *counts.entry(status_label(outcome)).or_default() += 1;
        }
        let entry = |(number, info)| SummaryEntry {
            location: ScenarioInfo::location(info),
            rerun: self.rerun.for_scenario(info),
            info,
            outcome: self.outcomes.get(&number).map(|outcome| &**outcome),
        };
        let summary = SummaryFile {
            version: VERSION,
            run: &run.id,
            system: &run.system,
            seed: run.seed,
            origin: run.origin.as_ref(),
            state: if result.is_some() { "ended" } else { "running" },
            exit: result.map(|result| result.exit),
            code: result.map(|result| result.exit.code()),
            duration: result.map_or_else(|| self.started.elapsed(), |result| result.duration),
            counts,
            evidence: result.map_or(&[], |result| &result.evidence),
            warnings: result.map_or(&[], |result| &result.warnings),
            coverage: result.and_then(|result| result.coverage.as_deref()),
            guarantees: result.map_or(&[], |result| &result.guarantees),
            jobs: result
                .map(|result| &*result.jobs)
                .filter(|jobs| !jobs.is_empty()),
            findings: result
                .filter(|result| result.is_exploration())
                .map(|result| &*result.findings),
            scenarios: self
                .scenarios
                .iter()
                .map(|info| &**info)
                .enumerate()
                .map(entry)
                .collect(),
        };
        let to_report_error = |error: serde_json::Error| ReportError::Content {
            path: self.destination.name(),
            reason: error.to_string(),
        };
        let mut text = serde_json::to_string_pretty(&summary).map_err(to_report_error)?;
        text.push('\n');
        self.destination.write(&text)
    }
}

impl Report for Json {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunStarted { run, scenarios, .. } => {
                self.run = Some(Arc::clone(run));
                self.scenarios.clone_from(scenarios);
                self.write(None)
            }
            RunEvent::ScenarioEnded { scenario, outcome } => {
                self.outcomes.insert(scenario.0, Arc::clone(outcome));
                self.write_if_due()
            }
            RunEvent::RunEnded { result } => self.write(Some(result)),
            _ => self.write_if_due(),
        }
    }

    fn tick(&mut self) -> Result<(), ReportError> {
        self.write_if_due()
    }
}
