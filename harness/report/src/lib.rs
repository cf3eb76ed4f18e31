//! Reports of a run. All of them are built from the same stream of [`RunEvent`]s, so they always
//! agree. The scenario runner sends those events itself. [`Explored`] and [`RolledOut`] print the typed
//! results of `rehearsal-verdict`, and give a [`Tested`] from which the same events follow.
//!
//! | file in `reports/<run>/` | contents |
//! |---|---|
//! | `report.html` | verdicts, failure details and timelines |
//! | `summary.json` | machine-readable results, updated during the run |
//! | `summary.md` | a summary for pull requests |
//! | `junit.xml` | test results for CI |
//! | `messages.ndjson` | Cucumber Messages |
//! | `rerun.txt` | scenarios that did not pass, for `rehearse @reports/rerun.txt` |

mod ci;
mod destination;
pub mod diagnostic;
#[cfg(feature = "explore")]
mod exploration;
mod file;
#[cfg(feature = "explore")]
mod finding;
mod github;
mod html;
mod json;
mod junit;
mod markdown;
#[cfg(feature = "explore")]
mod mermaid;
mod messages;
mod model;
#[cfg(feature = "explore")]
mod recorded;
mod request;
mod rerun;
mod rerun_command;
mod retention;
#[cfg(feature = "explore")]
mod rollout;
mod sarif;
mod set;
pub mod terminal;
#[cfg(feature = "explore")]
mod tested;
mod write_errors;

use std::collections::BTreeMap;
use std::io;

use rehearsal_run::{Exit, explain_hints};

pub use ci::Ci;
pub use destination::{Destination, Stream};
#[cfg(feature = "explore")]
pub use exploration::{Explored, Section, TestCommand};
pub use file::ReportError;
pub use github::Annotations;
pub use html::Html;
pub use json::Json;
pub use junit::Junit;
pub use markdown::Markdown;
pub use messages::Messages;
pub use model::event::{Listener, RunEvent, RunResult};
pub use model::finding::{Fact, FindingReport};
pub use model::info::{Cell, RunInfo, ScenarioId, ScenarioInfo};
#[cfg(feature = "explore")]
pub(crate) use model::outcome::from_seconds;
pub(crate) use model::outcome::seconds;
pub use model::outcome::{Evidence, FinalTotal, Row, ScenarioOutcome, StepRecord, Warning};
#[cfg(feature = "explore")]
pub use recorded::{LoadRunError, RecordedResults};
pub use request::{ReportKind, ReportRequest, ReportRequestError};
pub use rerun::Rerun;
pub use rerun_command::RerunCommand;
pub use rerun_command::test_name;
pub use retention::{DEFAULT_KEPT_RUNS, Pruner, update_latest};
#[cfg(feature = "explore")]
pub use rollout::RolledOut;
pub use set::{ReportOptions, add, standard_reports};
#[cfg(feature = "terminal")]
pub use terminal::{Terminal, TerminalOptions};
#[cfg(feature = "explore")]
pub use tested::{Tested, is_derived};
pub use write_errors::describe_errors;

/// A consumer of run events that writes one report.
pub trait Report: Send {
    /// Handles an event.
    ///
    /// # Errors
    /// If the report cannot be written.
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError>;

    /// Called periodically, so that the report can update itself even if no events arrive.
    ///
    /// # Errors
    /// If the report cannot be written.
    fn tick(&mut self) -> Result<(), ReportError> {
        Ok(())
    }
}

/// Returns a scenario's verdict as text, or `not run` if the scenario did not run.
fn status_label(outcome: &ScenarioOutcome) -> String {
    match outcome.verdict {
        _ if !outcome.ran => "not run".to_owned(),
        verdict => verdict.to_string(),
    }
}

/// Returns the [`explain_hints`] for the problems found in a scenario.
fn scenario_hints(outcome: &ScenarioOutcome) -> Vec<String> {
    explain_hints(outcome.evidence.iter().filter_map(Evidence::id))
}

/// Counts how many scenarios have each [`status_label`].
fn counts(result: &RunResult) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for (_, outcome) in &result.scenarios {
        *counts.entry(status_label(outcome)).or_default() += 1;
    }
    counts
}

/// Returns whether a scenario ran and passed.
fn is_passed(outcome: &ScenarioOutcome) -> bool {
    outcome.ran && outcome.verdict == Exit::Passed
}

/// A listener that forwards events to several reports.
#[derive(Default)]
pub struct Reports {
    reports: Vec<Option<Box<dyn Report>>>,
    errors: Vec<ReportError>,
}

impl Reports {
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn with(mut self, report: impl Report + 'static) -> Self {
        self.add(report);
        self
    }

    pub fn add(&mut self, report: impl Report + 'static) {
        self.reports.push(Some(Box::new(report)));
    }

    /// Returns the errors from reports that could not be written. Such an error does not stop the
    /// run.
    pub fn errors(&self) -> &[ReportError] {
        &self.errors
    }

    fn for_each(&mut self, mut notify: impl FnMut(&mut dyn Report) -> Result<(), ReportError>) {
        for slot in &mut self.reports {
            let Some(report) = slot else { continue };
            if let Err(error) = notify(report.as_mut()) {
                // Disable the report. It has missed an event, so any later output would be
                // misleading.
                *slot = None;
                let is_broken_pipe = matches!(&error, ReportError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe);
                if !is_broken_pipe {
                    self.errors.push(error);
                }
            }
        }
    }
}

impl Listener for Reports {
    fn event(&mut self, event: &RunEvent) {
        self.for_each(|report| report.event(event));
    }

    fn tick(&mut self) {
        self.for_each(|report| report.tick());
    }
}
