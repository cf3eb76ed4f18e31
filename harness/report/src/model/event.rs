//! The events of a run, from which all reports are built.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_run::Exit;
#[cfg(feature = "explore")]
use rehearsal_verdict::{GuaranteeReport, JobReport};

use super::info::{RunInfo, ScenarioId, ScenarioInfo};
use super::outcome::{Evidence, ScenarioOutcome};
#[cfg(not(feature = "explore"))]
use crate::model::absent::{GuaranteeReport, JobReport};
use crate::model::finding::{Fact, FindingReport};

/// An event in a run.
#[derive(Clone, Debug)]
pub enum RunEvent {
    /// The run started. No processes have been launched yet.
    RunStarted {
        run: Arc<RunInfo>,
        /// The selected scenarios, in start order.
        scenarios: Vec<Arc<ScenarioInfo>>,
        /// The number of scenarios that run in parallel.
        jobs: usize,
    },
    /// A progress message that does not belong to a scenario.
    RunNote {
        text: String,
    },
    ScenarioStarted {
        scenario: ScenarioId,
    },
    StepStarted {
        scenario: ScenarioId,
        /// The step's index in the scenario.
        step: usize,
        /// The step's text, including its keyword.
        text: String,
    },
    StepEnded {
        scenario: ScenarioId,
        /// The step's index in the scenario.
        step: usize,
        exit: Exit,
        duration: Duration,
    },
    /// A progress message from a scenario.
    ScenarioNote {
        scenario: ScenarioId,
        text: String,
    },
    /// A scenario finished and was cleaned up. Also sent for scenarios that did not run.
    ScenarioEnded {
        scenario: ScenarioId,
        outcome: Arc<ScenarioOutcome>,
    },
    /// The run received Ctrl-C or SIGTERM.
    Interrupted,
    RunEnded {
        result: Arc<RunResult>,
    },
}

/// Receives the events of a run, in order.
pub trait Listener {
    /// Handles an event.
    fn event(&mut self, event: &RunEvent);

    /// Called about ten times per second while no events arrive, for example to redraw a progress
    /// bar.
    fn tick(&mut self) {}
}

impl<F: FnMut(&RunEvent)> Listener for F {
    fn event(&mut self, event: &RunEvent) {
        self(event);
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunResult {
    pub exit: Exit,
    /// Errors that occurred outside any scenario.
    pub evidence: Vec<Evidence>,
    /// All scenarios, in the order of their `ScenarioId`.
    pub scenarios: Vec<(Arc<ScenarioInfo>, Arc<ScenarioOutcome>)>,
    pub duration: Duration,
    /// Warnings about the run as a whole. They do not affect the exit code.
    pub warnings: Vec<String>,
    /// The directory that contains the run's reports.
    pub directory: PathBuf,
    /// What an exploration covered. This is `None` for a run of scenarios.
    pub coverage: Option<Vec<Fact>>,
    /// The findings of an exploration. Their `tests` are indexes into `scenarios`.
    pub findings: Vec<FindingReport>,
    /// The job types of an exploration.
    pub jobs: Vec<JobReport>,
    /// What an exploration has shown about each guarantee.
    pub guarantees: Vec<GuaranteeReport>,
}

impl RunResult {
    /// The verdicts in the order in which counts are listed.
    pub(crate) const VERDICTS: [Exit; 6] = [
        Exit::Passed,
        Exit::Failed,
        Exit::Inconclusive,
        Exit::HarnessError,
        Exit::Invalid,
        Exit::Interrupted,
    ];

    /// Returns whether `scenarios` holds the tests of an exploration.
    pub fn is_exploration(&self) -> bool {
        self.coverage.is_some()
    }

    /// Returns the word that reports use for an entry of `scenarios`.
    pub(crate) fn noun(&self) -> &'static str {
        if self.is_exploration() {
            "test"
        } else {
            "scenario"
        }
    }

    /// Describes the verdict in a sentence.
    pub(crate) fn description(&self) -> &'static str {
        let has_known = self
            .scenarios
            .iter()
            .any(|(_, outcome)| !outcome.known.is_empty());
        let mut outcomes = self.scenarios.iter();
        let has_warning = outcomes.any(|(_, outcome)| !outcome.warnings.is_empty());
        match self.exit {
            Exit::Passed if has_known => "the only failures are accepted ones",
            Exit::Passed if self.is_exploration() && has_warning => {
                "no test failed, but some damage showed once and not again"
            }
            Exit::Passed if self.is_exploration() => "the system survived every injected fault",
            Exit::Passed => "all selected scenarios passed",
            exit => exit.description(),
        }
    }

    /// Returns the scenarios that no finding explains. Reports show the findings in place of the
    /// others.
    pub(crate) fn unexplained(
        &self,
    ) -> impl Iterator<Item = &(Arc<ScenarioInfo>, Arc<ScenarioOutcome>)> {
        let is_explained = |index: usize| {
            self.findings
                .iter()
                .any(|finding| finding.tests.contains(&index))
        };
        let scenarios = self.scenarios.iter().enumerate();
        scenarios.filter_map(move |(index, scenario)| (!is_explained(index)).then_some(scenario))
    }

    /// Returns the first test of `finding`. Results can be loaded from a file, so an index that is
    /// out of range gives `None` instead of a panic.
    pub(crate) fn example(&self, finding: &FindingReport) -> Option<&ScenarioInfo> {
        Some(&self.scenarios.get(*finding.tests.first()?)?.0)
    }

    /// Returns the file and line that an annotation of `finding` points to. Without a line of the
    /// application, that is the top of the manifest.
    pub(crate) fn place<'a>(&'a self, finding: &'a FindingReport) -> (&'a str, u32) {
        let manifest = (
            self.example(finding).map_or("", |scenario| &scenario.path),
            1,
        );
        #[cfg(feature = "explore")]
        if let Some(location) = finding.locations.first() {
            return (&location.file, location.line);
        }
        manifest
    }

    /// Counts the scenarios that ran and have this verdict.
    pub fn count(&self, verdict: Exit) -> usize {
        self.scenarios
            .iter()
            .filter(|(_, outcome)| outcome.ran && outcome.verdict == verdict)
            .count()
    }

    /// Returns the counts of the verdicts as plain text, such as `9 passed, 0 failed, 2 not run`.
    pub fn tally(&self) -> String {
        let shown = Self::VERDICTS
            .into_iter()
            .filter(|exit| matches!(exit, Exit::Passed | Exit::Failed) || self.count(*exit) > 0);
        let skipped = (self.skipped() > 0).then(|| format!("{} not run", self.skipped()));
        let counts = shown.map(|exit| format!("{} {exit}", self.count(exit)));
        counts.chain(skipped).collect::<Vec<_>>().join(", ")
    }

    /// Counts the scenarios that did not run.
    pub fn skipped(&self) -> usize {
        self.scenarios
            .iter()
            .filter(|(_, outcome)| !outcome.ran)
            .count()
    }
}
