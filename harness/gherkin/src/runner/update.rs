//! The messages from the threads of a run to the one that coordinates it.

use std::time::Duration;

use rehearsal_report::{RunEvent, ScenarioId};

/// A message from a worker thread to the thread that coordinates the run. That thread forwards
/// events to the reports one at a time.
#[derive(Debug)]
pub(crate) enum Update {
    Run(RunEvent),
    /// A scenario started a phase, such as setup or a step, that must finish within `timeout`.
    Phase {
        scenario: ScenarioId,
        name: String,
        timeout: Duration,
    },
}

pub(crate) type Message = rehearsal_run::scheduler::Message<Update>;
