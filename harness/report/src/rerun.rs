//! `rerun.txt`: the scenarios that did not pass, for use with `rehearse @rerun.txt`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use super::{Destination, Report, ReportError, is_passed, status_label};
use crate::{RunEvent, RunResult};

/// Lists the scenarios that did not pass or did not run.
pub struct Rerun {
    destination: Destination,
    /// Whether the run covers only part of the suite.
    partial: bool,
}

impl Rerun {
    pub fn new(destination: impl Into<Destination>) -> Self {
        Self {
            destination: destination.into(),
            partial: false,
        }
    }

    /// Sets whether to keep existing entries for scenarios that are not part of this run.
    #[must_use]
    pub fn partial(mut self, partial: bool) -> Self {
        self.partial = partial;
        self
    }

    /// Returns the existing entries for scenarios that are not part of this run.
    fn other_entries(&self, result: &RunResult) -> String {
        let ran: BTreeSet<String> = result
            .scenarios
            .iter()
            .map(|(scenario, _)| scenario.location())
            .collect();
        let existing = fs::read_to_string(self.destination.name()).unwrap_or_default();
        let mut kept = String::new();
        let mut comments = String::new();
        for line in existing.lines() {
            if line.starts_with('#') {
                comments = format!("{comments}{line}\n");
            } else {
                if !line.trim().is_empty() && !ran.contains(line) {
                    let _ = writeln!(kept, "{comments}{line}");
                }
                comments.clear();
            }
        }
        kept
    }
}

impl Report for Rerun {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        let RunEvent::RunEnded { result } = event else {
            return Ok(());
        };
        if result.is_exploration() {
            return Ok(());
        }
        let mut text = if self.partial {
            self.other_entries(result)
        } else {
            String::new()
        };
        let mut listed = BTreeSet::new();
        for (scenario, outcome) in &result.scenarios {
            if !is_passed(outcome) && listed.insert(scenario.location()) {
                let state = status_label(outcome);
                let _ = writeln!(
                    text,
                    "# {state}: {}\n{}",
                    scenario.name,
                    scenario.location()
                );
            }
        }
        self.destination.write(&text)
    }
}
