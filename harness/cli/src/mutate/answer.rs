//! Formats the results of a mutation run for the terminal.

use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_gherkin::Exit;
use rehearsal_gherkin::report::terminal::ending::plural;

use super::results::{Results, VariantResult};
use super::variant::{Mark, VariantKind};

/// Mutants that take longer than this to catch are listed.
const SLOW: Duration = Duration::from_secs(10);

/// The results of a mutation run, ready to be printed.
pub struct Answer<'a> {
    pub results: &'a Results,
}

impl Answer<'_> {
    fn of(&self, kind: VariantKind) -> impl Iterator<Item = &VariantResult> {
        let variants = self.results.variants.iter();
        variants.filter(move |one| one.kind == kind)
    }

    /// Renders the number of results per mutant kind and mark.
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
        for kind in VariantKind::ALL {
            let count = |marks: &[Mark]| {
                let of_these = self.of(kind).filter(|one| marks.contains(&one.mark));
                of_these.count()
            };
            let all = self.of(kind).count();
            if all == 0 {
                continue;
            }
            table.add_row([
                kind.plural().to_owned(),
                all.to_string(),
                count(&[Mark::SeenByRule]).to_string(),
                count(&[Mark::Seen, Mark::Decides]).to_string(),
                count(&[Mark::Late]).to_string(),
                count(&[Mark::Unseen, Mark::DecidesNothing]).to_string(),
                count(&[Mark::Untold]).to_string(),
            ]);
        }
        format!("{table}\n")
    }

    /// Describes each mutant that was not caught, and each vacuous control.
    pub fn gaps(&self) -> String {
        let mut text = String::new();
        for one in &self.results.variants {
            if !(one.mark.is_gap() || one.mark == Mark::Untold) {
                continue;
            }
            let _ = writeln!(text, "✗ {}  {}: {}", one.mark, one.kind, one.name);
            if !one.what.is_empty() {
                let _ = writeln!(text, "    {}", one.what);
            }
            if let Some(why) = &one.why {
                let _ = writeln!(text, "    {why}");
            }
            let words = one.best().map(|best| (best, best.words()));
            if let Some((best, words)) = words.filter(|(_, words)| !words.is_empty()) {
                let _ = writeln!(text, "    {}: {words}", best.scenario);
            }
            if !one.kind.is_control() && one.mark != Mark::Untold {
                let _ = writeln!(
                    text,
                    "    tested with {}",
                    plural(one.tried.len(), "scenario")
                );
            }
        }
        text
    }

    /// Lists the mutants that were slow to catch.
    pub fn slow(&self) -> String {
        let mut text = String::new();
        for one in &self.results.variants {
            let saw = one.tried.iter().filter(|tried| tried.mark.is_seen());
            let soonest = saw.min_by_key(|tried| tried.took);
            if let Some(tried) = soonest.filter(|tried| tried.took > SLOW) {
                let (seconds, scenario) = (tried.took.as_secs_f64(), &tried.scenario);
                let _ = writeln!(
                    text,
                    "slow: caught after {seconds:.0} s  {}  {scenario}",
                    one.key()
                );
            }
        }
        text
    }

    /// Lists the mutants that did not apply, and the manifest entries that no scenario uses.
    pub fn unused(&self) -> String {
        let mut text = String::new();
        for name in &self.results.textless {
            let _ = writeln!(
                text,
                "skipped, because the call has no text to corrupt: {name}"
            );
        }
        for (kind, names) in &self.results.unused {
            let _ = writeln!(text, "{kind} that no scenario uses: {}", names.join(", "));
        }
        text
    }

    /// Returns a one-line summary.
    pub fn score(&self) -> String {
        let Results {
            green,
            scenarios,
            took,
            ..
        } = self.results;
        let broken = |one: &&VariantResult| !one.kind.is_control();
        let all = self.results.variants.iter().filter(broken);
        let seen = all.clone().filter(|one| one.mark.is_seen());
        let (seen, all) = (seen.count(), all.count());
        let controls = self
            .results
            .variants
            .iter()
            .filter(|one| one.kind.is_control());
        let deciding = controls.clone().filter(|one| one.mark == Mark::Decides);
        let (deciding, controls) = (deciding.count(), controls.count());
        let mut text = format!("{green} of {scenarios} scenarios pass without mutations");
        if controls > 0 {
            let _ = write!(text, " · {deciding} of {controls} controls effective");
        }
        if all > 0 {
            let _ = write!(text, " · {seen} of {all} mutants caught");
        }
        let _ = writeln!(text, " · {:.1} s", took.as_secs_f64());
        text
    }

    /// Returns the exit status of the run.
    pub fn exit(&self) -> Exit {
        let marks = self.results.variants.iter().map(|one| one.mark.exit());
        marks.max().unwrap_or(Exit::Passed)
    }
}
