//! The events of a run, from which all reports are built.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::outcome::{Evidence, ScenarioOutcome};
use super::world::{RunInfo, ScenarioInfo};
use crate::Exit;

/// A scenario's index in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScenarioId(pub usize);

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

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunResult {
    pub exit: Exit,
    /// Errors that occurred outside any scenario.
    pub evidence: Vec<Evidence>,
    /// All scenarios, in plan order.
    pub scenarios: Vec<(Arc<ScenarioInfo>, Arc<ScenarioOutcome>)>,
    pub duration: Duration,
    /// Run-level warnings, which do not affect the exit code.
    pub warnings: Vec<String>,
    /// The directory that contains the run's reports.
    pub directory: PathBuf,
}

impl RunResult {
    /// Counts the scenarios that ran and have this verdict.
    pub fn count(&self, verdict: Exit) -> usize {
        self.scenarios
            .iter()
            .filter(|(_, outcome)| outcome.ran && outcome.verdict == verdict)
            .count()
    }

    /// Counts the scenarios that did not run.
    pub fn skipped(&self) -> usize {
        self.scenarios
            .iter()
            .filter(|(_, outcome)| !outcome.ran)
            .count()
    }
}

/// A message to the dispatcher, which puts all events in order.
#[derive(Debug)]
pub(crate) enum Message {
    Event(RunEvent),
    /// A scenario entered a phase with a time limit.
    Phase {
        scenario: ScenarioId,
        name: String,
        timeout: Duration,
    },
    /// The scenario or test with this ID is only waiting from now on, so the scheduler may start
    /// another.
    Released(usize),
    /// The thread that runs the scenario or test with this ID is about to exit.
    Exited(usize),
}
