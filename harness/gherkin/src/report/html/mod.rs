//! `report.html`: a self-contained page with the verdict and timeline of each scenario.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use rehearsal_core::excerpt::RECORD;
use serde::Serialize;

use super::{Destination, Repeat, Report, ReportError, counts};
use crate::{Evidence, Exit, RunEvent, RunInfo, RunResult, ScenarioInfo, ScenarioOutcome, seconds};

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const TIMELINE: &str = include_str!("timeline.js");
const SCRIPT: &str = include_str!("page.js");

/// The size budget for all timelines. Timelines of passed scenarios are dropped first, starting
/// with the largest.
const ROOM: usize = 4_000_000;

/// The HTML report.
pub struct Html {
    to: Destination,
    repeat: Repeat,
    run: Option<Arc<RunInfo>>,
}

#[derive(Serialize)]
struct PageData<'a> {
    run: &'a str,
    seed: u64,
    directory: String,
    system: &'a str,
    exit: Exit,
    meaning: &'static str,
    #[serde(serialize_with = "seconds")]
    took: std::time::Duration,
    counts: BTreeMap<String, usize>,
    evidence: &'a [Evidence],
    remarks: &'a [String],
    scenarios: Vec<PageScenario<'a>>,
}

#[derive(Serialize)]
struct PageScenario<'a> {
    place: String,
    repeat: String,
    /// The `rehearse show` command for this scenario.
    show: Option<String>,
    /// The reason the timeline is missing.
    left_out: Option<&'static str>,
    #[serde(flatten)]
    info: &'a ScenarioInfo,
    #[serde(flatten)]
    outcome: &'a ScenarioOutcome,
}

impl Html {
    pub fn new(to: impl Into<Destination>, repeat: Repeat) -> Self {
        Self {
            to: to.into(),
            repeat,
            run: None,
        }
    }

    fn page(&self, run: &RunInfo, result: &RunResult) -> Result<String, serde_json::Error> {
        let folders: Vec<Option<PathBuf>> = result
            .scenarios
            .iter()
            .map(|(_, outcome)| folder(run, outcome))
            .collect();
        let timelines = timelines(result, &folders);
        let scenarios = result.scenarios.iter().zip(&folders).enumerate();
        let scenarios = scenarios.map(|(index, ((info, outcome), folder))| PageScenario {
            place: info.selector(),
            repeat: self.repeat.of(info),
            show: folder
                .as_ref()
                .map(|folder| format!("rehearse show {}", folder.display())),
            left_out: left_out(outcome, timelines.contains_key(&index)),
            info,
            outcome,
        });
        let whole = PageData {
            run: run.id.as_str(),
            seed: run.seed,
            directory: result.directory.display().to_string(),
            system: &run.system,
            exit: result.exit,
            meaning: result.exit.meaning(),
            took: result.took,
            counts: counts(result),
            evidence: &result.evidence,
            remarks: &result.remarks,
            scenarios: scenarios.collect(),
        };
        // Escape `<` so that the data cannot close its `<script>` element.
        let data = serde_json::to_string(&whole)?.replace('<', "\\u003c");
        let mut packed = String::new();
        for (index, timeline) in &timelines {
            let _ = writeln!(
                packed,
                "<script type=\"application/gzip\" id=\"t{index}\">{timeline}</script>"
            );
        }
        let title = format!("Rehearsal {}: {}", run.id, result.exit);
        Ok(filled(&[
            ("{{TITLE}}", &title),
            ("{{STYLE}}", STYLE),
            ("{{RUN}}", &data),
            ("{{TIMELINES}}", &packed),
            ("{{SCRIPT}}", &format!("{TIMELINE}\n{SCRIPT}")),
        ]))
    }
}

/// Fills the template's placeholders, which must be listed in template order. Inserted text is not
/// searched for placeholders.
fn filled(values: &[(&str, &str)]) -> String {
    let size = values.iter().map(|(_, value)| value.len()).sum::<usize>();
    let mut page = String::with_capacity(PAGE.len() + size);
    let mut rest = PAGE;
    for (place, value) in values {
        let (before, after) = rest.split_once(place).expect("the template contains this placeholder");
        page.push_str(before);
        page.push_str(value);
        rest = after;
    }
    page.push_str(rest);
    page
}

/// Returns a scenario's directory. This works even if the run directory has been moved.
fn folder(run: &RunInfo, outcome: &ScenarioOutcome) -> Option<PathBuf> {
    let name = outcome.history.as_ref()?.parent()?.file_name()?;
    Some(run.directory.join(name))
}

fn left_out(outcome: &ScenarioOutcome, has_timeline: bool) -> Option<&'static str> {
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
fn timelines(result: &RunResult, folders: &[Option<PathBuf>]) -> BTreeMap<usize, String> {
    let mut found: Vec<(bool, Vec<u8>, usize)> = Vec::new();
    for (index, ((_, outcome), folder)) in result.scenarios.iter().zip(folders).enumerate() {
        if let Some(packed) = folder.as_deref().and_then(packed) {
            found.push((outcome.verdict == Exit::Passed, packed, index));
        }
    }
    found.sort_by_key(|(passed, packed, _)| (*passed, packed.len()));
    let mut room = ROOM;
    let mut kept = BTreeMap::new();
    for (_, packed, index) in found {
        let text = base64::engine::general_purpose::STANDARD.encode(packed);
        if text.len() > room {
            break;
        }
        room -= text.len();
        kept.insert(index, text);
    }
    kept
}

fn packed(folder: &Path) -> Option<Vec<u8>> {
    fs::read(folder.join(RECORD)).ok()
}

impl Report for Html {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunStarted { run, .. } => self.run = Some(Arc::clone(run)),
            RunEvent::RunEnded { result } => {
                let Some(run) = &self.run else { return Ok(()) };
                let page = self.page(run, result);
                let page = page.map_err(|error| ReportError::Content {
                    path: self.to.name(),
                    reason: error.to_string(),
                })?;
                self.to.write(&page)?;
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
