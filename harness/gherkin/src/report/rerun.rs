//! `rerun.txt`: the scenarios that did not pass, for use with `rehearse @rerun.txt`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use super::{Destination, Report, ReportError, is_passed, state};
use crate::{RunEvent, RunResult};

/// Lists the scenarios that did not pass or did not run.
pub struct Rerun {
    to: Destination,
    /// Whether the run covers only part of the suite.
    part: bool,
}

impl Rerun {
    pub fn new(to: impl Into<Destination>) -> Self {
        Self {
            to: to.into(),
            part: false,
        }
    }

    /// Sets whether to keep existing entries for scenarios that are not part of this run.
    #[must_use]
    pub fn of_part(mut self, part: bool) -> Self {
        self.part = part;
        self
    }

    /// Returns the existing entries for scenarios that are not part of this run.
    fn kept(&self, result: &RunResult) -> String {
        let ran: BTreeSet<String> = result
            .scenarios
            .iter()
            .map(|(scenario, _)| scenario.selector())
            .collect();
        let standing = fs::read_to_string(self.to.name()).unwrap_or_default();
        let mut kept = String::new();
        let mut remarks = String::new();
        for line in standing.lines() {
            if line.starts_with('#') {
                remarks = format!("{remarks}{line}\n");
            } else {
                if !line.trim().is_empty() && !ran.contains(line) {
                    let _ = writeln!(kept, "{remarks}{line}");
                }
                remarks.clear();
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
        let mut text = if self.part {
            self.kept(result)
        } else {
            String::new()
        };
        let mut listed = BTreeSet::new();
        for (scenario, outcome) in &result.scenarios {
            if !is_passed(outcome) && listed.insert(scenario.selector()) {
                let state = state(outcome);
                let _ = writeln!(
                    text,
                    "# {state}: {}\n{}",
                    scenario.name,
                    scenario.selector()
                );
            }
        }
        self.to.write(&text)
    }
}
