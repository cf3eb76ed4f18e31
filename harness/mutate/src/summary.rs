//! Formats the results of a mutation run for the terminal.

use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_report::terminal::results::plural;
use rehearsal_run::Exit;

use crate::mutant::{Mark, MutantKind};
use crate::results::{MutantResult, Results};

/// The summary reports a mutant as slow if no scenario caught it within this time.
const SLOW_THRESHOLD: Duration = Duration::from_secs(10);

/// The results of a mutation run, ready to be printed.
pub struct Summary<'a> {
    pub results: &'a Results,
}

impl Summary<'_> {
    fn results_of_kind(&self, kind: MutantKind) -> impl Iterator<Item = &MutantResult> {
        let mutants = self.results.mutants.iter();
        mutants.filter(move |one| one.kind == kind)
    }

    /// Renders a table that counts the results for each kind of mutant.
    pub fn table(&self) -> String {
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED);
        table.set_header([
            "",
            "tested",
            "caught by rule",
            "caught by scenario",
            "timed out",
            "missed or vacuous",
            "untested",
        ]);
        for kind in MutantKind::ALL {
            let count = |marks: &[Mark]| {
                let matching = self
                    .results_of_kind(kind)
                    .filter(|one| marks.contains(&one.mark));
                matching.count()
            };
            let all = self.results_of_kind(kind).count();
            if all == 0 {
                continue;
            }
            table.add_row([
                kind.plural().to_owned(),
                all.to_string(),
                count(&[Mark::CaughtByRule]).to_string(),
                count(&[Mark::Caught, Mark::Effective]).to_string(),
                count(&[Mark::TimedOut]).to_string(),
                count(&[Mark::Missed, Mark::Vacuous]).to_string(),
                count(&[Mark::Untested]).to_string(),
            ]);
        }
        format!("{table}\n")
    }

    /// Describes each mutant that was not caught, and each scenario that still passed without its
    /// faults.
    pub fn gaps(&self) -> String {
        let mut text = String::new();
        for one in &self.results.mutants {
            if !(one.mark.is_gap() || one.mark == Mark::Untested) {
                continue;
            }
            let _ = writeln!(text, "✗ {}  {}: {}", one.mark, one.kind, one.name);
            if !one.description.is_empty() {
                let _ = writeln!(text, "    {}", one.description);
            }
            if let Some(reason) = &one.untested_reason {
                let _ = writeln!(text, "    {reason}");
            }
            let message = one.best().map(|best| (best, best.message()));
            if let Some((best, message)) = message.filter(|(_, message)| !message.is_empty()) {
                let _ = writeln!(text, "    {}: {message}", best.scenario);
            }
            if !one.kind.is_control() && one.mark != Mark::Untested {
                let _ = writeln!(
                    text,
                    "    tested with {}",
                    plural(one.runs.len(), "scenario")
                );
            }
        }
        text
    }

    /// Lists the mutants that were slow to catch.
    pub fn slow(&self) -> String {
        let mut text = String::new();
        for one in &self.results.mutants {
            let catches = one.runs.iter().filter(|run| run.mark.is_caught());
            let fastest = catches.min_by_key(|run| run.duration);
            if let Some(run) = fastest.filter(|run| run.duration > SLOW_THRESHOLD) {
                let seconds = run.duration.as_secs_f64();
                let scenario = &run.scenario;
                let _ = writeln!(
                    text,
                    "slow: caught after {seconds:.0} s  {}  {scenario}",
                    one.key()
                );
            }
        }
        text
    }

    /// Returns a one-line summary.
    pub fn score(&self) -> String {
        let Results {
            baseline, duration, ..
        } = self.results;
        let passing = baseline.values().filter(|passed| **passed).count();
        let scenarios = baseline.len();
        let is_mutant = |one: &&MutantResult| !one.kind.is_control();
        let all = self.results.mutants.iter().filter(is_mutant);
        let caught = all.clone().filter(|one| one.mark.is_caught());
        let caught = caught.count();
        let all = all.count();
        let controls = self
            .results
            .mutants
            .iter()
            .filter(|one| one.kind.is_control());
        let effective = controls.clone().filter(|one| one.mark == Mark::Effective);
        let effective = effective.count();
        let controls = controls.count();
        let mut text = format!("{passing} of {scenarios} scenarios pass without mutations");
        if controls > 0 {
            let _ = write!(text, " · {effective} of {controls} controls effective");
        }
        if all > 0 {
            let _ = write!(text, " · {caught} of {all} mutants caught");
        }
        let _ = writeln!(text, " · {:.1} s", duration.as_secs_f64());
        text
    }

    /// Returns the exit status of the run.
    pub fn exit(&self) -> Exit {
        let marks = self.results.mutants.iter().map(|one| one.mark.exit());
        marks.max().unwrap_or(Exit::Passed)
    }
}
