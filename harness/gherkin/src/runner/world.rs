//! The [`World`] trait, and what a world gets from the runner.
//!
//! As in Cucumber, a *world* is the state that the steps of one scenario act on.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use rehearsal_report::{Evidence, RunEvent, RunInfo, ScenarioId, ScenarioInfo, ScenarioOutcome};
use rehearsal_run::Interrupt;

use super::close::CloseResult;
use super::update::{Message, Update};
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
