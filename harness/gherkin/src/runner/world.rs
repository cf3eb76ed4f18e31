//! The [`World`] trait, and information about the current run and scenario.
//!
//! As in Cucumber, a *world* is the state that the steps of one scenario act on.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use rehearsal_core::ids::RunId;
use rehearsal_run::Interrupt;

use super::event::{Message, RunEvent, ScenarioId, Update};
use super::outcome::{CloseResult, Evidence, ScenarioOutcome};
use crate::{Arguments, StepError, StepText};

/// The state that a scenario's steps act on.
///
/// Each world stays on one thread, which has its own async runtime, so the type does not need to be
/// `Send`. A world is opened before the first step. It is always closed, even after a failure, a
/// panic, a timeout or Ctrl-C.
pub trait World: Sized + 'static {
    /// The resources that all worlds of a run share, such as servers and the manifest.
    type Shared: Send + Sync + 'static;

    /// Creates a fresh world.
    ///
    /// The future is dropped on timeout, or shortly after Ctrl-C (see [`Context::interrupt`]). Any
    /// resources that the future holds must clean up when dropped.
    fn open(
        context: &Context<Self::Shared>,
        scenario: &ScenarioInfo,
    ) -> impl Future<Output = Result<Self, StepError>>;

    /// Lets the world prepare for a step that will run later. It is called once for each step of
    /// the scenario, before any step runs.
    fn preview_step(&mut self, expression: &str, arguments: &Arguments, step: &StepText) {
        let _ = (expression, arguments, step);
    }

    /// Runs the final checks after the last step, and returns the problems that they find. An empty
    /// list does not undo an earlier failure.
    fn run_final_checks(
        &mut self,
        outcome: &ScenarioOutcome,
    ) -> impl Future<Output = Vec<Evidence>> {
        let _ = outcome;
        std::future::ready(Vec::new())
    }

    /// Returns how long to keep observing the system before the world is closed.
    fn observation_period(&self, outcome: &ScenarioOutcome) -> Duration {
        let _ = outcome;
        Duration::ZERO
    }

    /// Shuts the world down. `outcome` is the scenario's result so far. The return value can add
    /// problems to that result, but it cannot make a failed scenario pass.
    fn close(&mut self, outcome: &ScenarioOutcome) -> impl Future<Output = CloseResult>;
}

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

/// The inputs for opening a world.
pub struct Context<S> {
    pub run: Arc<RunInfo>,
    /// The resources that all worlds of the run share.
    pub shared: Arc<S>,
    /// The directory for this scenario's files. It has not been created yet.
    pub directory: PathBuf,
    pub notes: Notes,
    pub interrupt: Interrupt,
}

/// The name, location and other details of one scenario in a run.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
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
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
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

/// Sends progress messages to the live display.
#[derive(Clone, Debug)]
pub struct Notes {
    pub(crate) scenario: Option<ScenarioId>,
    pub(crate) sender: Sender<Message>,
}

impl Notes {
    /// Sends a progress message.
    pub fn send(&self, text: impl Into<String>) {
        let text = text.into();
        let event = match self.scenario {
            Some(scenario) => RunEvent::ScenarioNote { scenario, text },
            None => RunEvent::RunNote { text },
        };
        // Sending fails only after the run has ended.
        let _ = self.sender.send(Message::Event(Update::Run(event)));
    }
}
