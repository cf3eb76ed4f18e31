//! Applies `--check` and `--accept` to `rehearse run`, and to the merged shards of such a run.

use rehearsal_gherkin::{KnownFailures, Listener, RunEvent, RunResult};
use rehearsal_run::Exit;
use rehearsal_run::accepted::GateFiles;

use super::options::accept;
use super::{CommandError, Console};

/// Passes events on to `reports` as the gate judges them, so that every report has its verdict.
pub(super) struct Gated<'a> {
    pub(super) known: Option<&'a KnownFailures>,
    pub(super) reports: &'a mut dyn Listener,
    /// The event that started the run, which has the descriptions of its scenarios.
    pub(super) start: Option<RunEvent>,
}

impl Listener for Gated<'_> {
    fn event(&mut self, event: &RunEvent) {
        let mut event = event.clone();
        match (&mut event, self.known, &self.start) {
            (RunEvent::RunStarted { .. }, ..) => self.start = Some(event.clone()),
            (
                RunEvent::ScenarioEnded { scenario, outcome },
                Some(known),
                Some(RunEvent::RunStarted { scenarios, .. }),
            ) => *outcome = known.check_scenario(&scenarios[scenario.0], outcome).into(),
            (RunEvent::RunEnded { result }, Some(known), _) => *result = known.check(result).into(),
            _ => {}
        }
        self.reports.event(&event);
    }

    fn tick(&mut self) {
        self.reports.tick();
    }
}

/// Saves the failures in `result` if `--accept` asks for that. Returns the verdict of the gate.
pub(super) fn conclude(
    files: GateFiles<KnownFailures>,
    result: &RunResult,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let exit = files
        .accepted
        .as_ref()
        .map_or(result.exit, |known| known.check(result).exit);
    // A scenario that never ran, for example because of `--fail-fast`, might have failed.
    let is_complete = result.exit != Exit::Interrupted && result.skipped() == 0;
    accept(
        files,
        exit,
        is_complete,
        |known| known.accept(result),
        console,
    )?;
    Ok(exit)
}
