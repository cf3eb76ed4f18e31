//! `report.html`: a self-contained page with the verdict and timeline of each scenario.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use rehearsal_core::excerpt::TIMELINE_FILE;
use rehearsal_run::Exit;
#[cfg(feature = "explore")]
use rehearsal_verdict::{GuaranteeReport, JobReport};
use serde::Serialize;

use super::{Destination, Report, ReportError, RerunCommand, counts};
#[cfg(not(feature = "explore"))]
use crate::model::absent::{GuaranteeReport, JobReport};
use crate::model::finding::{Fact, FindingReport};
use crate::{Evidence, RunEvent, RunInfo, RunResult, ScenarioInfo, ScenarioOutcome, seconds};

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const TIMELINE: &str = include_str!("timeline.js");
const FINDINGS: &str = include_str!("findings.js");
const SCRIPT: &str = include_str!("page.js");

/// The size limit for all timelines together. To stay within the limit, the report first omits the
/// timelines of scenarios that passed, starting with the largest.
const MAX_TIMELINE_BYTES: usize = 4_000_000;

/// The HTML report.
pub struct Html {
    destination: Destination,
    rerun: RerunCommand,
    run: Option<Arc<RunInfo>>,
}

#[derive(Serialize)]
struct PageData<'a> {
    run: &'a str,
    seed: u64,
    origin: Option<String>,
    directory: String,
    system: &'a str,
    exit: Exit,
    description: &'static str,
    #[serde(serialize_with = "seconds")]
    duration: std::time::Duration,
    counts: BTreeMap<String, usize>,
    evidence: &'a [Evidence],
    warnings: &'a [String],
    coverage: Option<&'a [Fact]>,
    findings: &'a [FindingReport],
    jobs: &'a [JobReport],
    guarantees: &'a [GuaranteeReport],
    noun: &'static str,
    scenarios: Vec<PageScenario<'a>>,
}

#[derive(Serialize)]
struct PageScenario<'a> {
    location: String,
    rerun: String,
    /// The `rehearse show` command for this scenario.
    show: Option<String>,
    /// The reason the timeline is missing.
    omitted_reason: Option<&'static str>,
    #[serde(flatten)]
    info: &'a ScenarioInfo,
    #[serde(flatten)]
    outcome: &'a ScenarioOutcome,
}

impl Html {
    pub fn new(destination: impl Into<Destination>, rerun: RerunCommand) -> Self {
        Self {
            destination: destination.into(),
            rerun,
            run: None,
        }
    }

    fn page(&self, run: &RunInfo, result: &RunResult) -> Result<String, serde_json::Error> {
        let directories: Vec<Option<PathBuf>> = result
            .scenarios
            .iter()
            .map(|(_, outcome)| directory(run, outcome))
            .collect();
        let timelines = timelines(result, &directories);
        let scenarios = result.scenarios.iter().zip(&directories).enumerate();
        let scenarios = scenarios.map(|(index, ((info, outcome), scenario_dir))| PageScenario {
            location: info.location(),
            rerun: self.rerun.for_scenario(info),
            show: scenario_dir
                .as_ref()
                .map(|scenario_dir| format!("rehearse show {}", scenario_dir.display())),
            omitted_reason: omitted_reason(outcome, timelines.contains_key(&index)),
            info,
            outcome,
        });
        let page_data = PageData {
            run: run.id.as_str(),
            seed: run.seed,
            origin: run.origin.as_ref().map(ToString::to_string),
            directory: result.directory.display().to_string(),
            system: &run.system,
            exit: result.exit,
            description: result.description(),
            duration: result.duration,
            counts: counts(result),
            evidence: &result.evidence,
            warnings: &result.warnings,
            coverage: result.coverage.as_deref(),
            findings: &result.findings,
            jobs: &result.jobs,
            guarantees: &result.guarantees,
            noun: result.noun(),
            scenarios: scenarios.collect(),
        };
        // Escape `<` so that the data cannot close its `<script>` element.
        let data = serde_json::to_string(&page_data)?.replace('<', "\\u003c");
        let mut compressed = String::new();
        for (index, timeline) in &timelines {
            let _ = writeln!(
                compressed,
                "<script type=\"application/gzip\" id=\"t{index}\">{timeline}</script>"
            );
        }
        let title = format!("Rehearsal {}: {}", run.id, result.exit);
        Ok(fill_template(&[
            ("{{TITLE}}", &title),
            ("{{STYLE}}", STYLE),
            ("{{RUN}}", &data),
            ("{{TIMELINES}}", &compressed),
            ("{{SCRIPT}}", &format!("{TIMELINE}\n{FINDINGS}\n{SCRIPT}")),
        ]))
    }
}

/// Fills the template's placeholders. `values` must be in the order in which the placeholders
/// appear. Inserted text is not searched for placeholders.
fn fill_template(values: &[(&str, &str)]) -> String {
    let size = values.iter().map(|(_, value)| value.len()).sum::<usize>();
    let mut page = String::with_capacity(PAGE.len() + size);
    let mut rest = PAGE;
    for (placeholder, value) in values {
        let (before, after) = rest
            .split_once(placeholder)
            .expect("the template contains this placeholder");
        page.push_str(before);
        page.push_str(value);
        rest = after;
    }
    page.push_str(rest);
    page
}

/// Returns a scenario's directory. This works even if the run directory has been moved.
fn directory(run: &RunInfo, outcome: &ScenarioOutcome) -> Option<PathBuf> {
    let name = outcome.history.as_ref()?.parent()?.file_name()?;
    Some(run.directory.join(name))
}

fn omitted_reason(outcome: &ScenarioOutcome, has_timeline: bool) -> Option<&'static str> {
    if has_timeline {
        return None;
    }
    Some(match outcome.history {
        Some(_) if outcome.verdict == Exit::Passed => {
            "The timeline was omitted to keep this file small. If the history was kept, use the \
             command above to view it."
        }
        Some(_) => "The timeline could not be read. Use the command above to view the history.",
        None => "There is no timeline because the system was not started.",
    })
}

/// Returns the Base64-encoded timelines that fit in the size budget, by scenario index.
fn timelines(result: &RunResult, directories: &[Option<PathBuf>]) -> BTreeMap<usize, String> {
    let mut found: Vec<(bool, Vec<u8>, usize)> = Vec::new();
    for (index, ((_, outcome), directory)) in result.scenarios.iter().zip(directories).enumerate() {
        if let Some(compressed) = directory.as_deref().and_then(compressed) {
            found.push((outcome.verdict == Exit::Passed, compressed, index));
        }
    }
    found.sort_by_key(|(passed, compressed, _)| (*passed, compressed.len()));
    let mut budget = MAX_TIMELINE_BYTES;
    let mut kept = BTreeMap::new();
    for (_, compressed, index) in found {
        let text = base64::engine::general_purpose::STANDARD.encode(compressed);
        if text.len() > budget {
            break;
        }
        budget -= text.len();
        kept.insert(index, text);
    }
    kept
}

fn compressed(directory: &Path) -> Option<Vec<u8>> {
    fs::read(directory.join(TIMELINE_FILE)).ok()
}

impl Report for Html {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunStarted { run, .. } => self.run = Some(Arc::clone(run)),
            RunEvent::RunEnded { result } => {
                let Some(run) = &self.run else { return Ok(()) };
                let page = self.page(run, result);
                let page = page.map_err(|error| ReportError::Content {
                    path: self.destination.name(),
                    reason: error.to_string(),
                })?;
                self.destination.write(&page)?;
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
