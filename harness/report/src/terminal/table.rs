//! Tables for terminal output.

use std::collections::BTreeMap;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::{NOTHING, UTF8_FULL_CONDENSED};
use indexmap::IndexMap;
use rehearsal_run::Exit;

use super::results::{format_seconds, plural};
use crate::{Row, RunResult};

/// Formats expected and actual values, marking the rows that differ.
pub(crate) fn comparison(rows: &[Row]) -> String {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(["", "expected", "actual", ""]);
    for row in rows {
        let mark = if row.is_match() { "" } else { "✗" };
        table.add_row([row.name.as_str(), &row.expected, &row.actual, mark]);
    }
    table.to_string()
}

/// Formats the results of `--repeat`, or returns `None` if each scenario ran once.
///
/// A scenario is flaky if its repetitions had different verdicts.
pub(super) fn flakiness(result: &RunResult) -> Option<String> {
    let mut repeated: IndexMap<String, Repeated<'_>> = IndexMap::new();
    for (scenario, outcome) in &result.scenarios {
        scenario.repetition?;
        let entry = repeated.entry(scenario.location()).or_default();
        entry.name = strip_repetition(&scenario.name);
        if outcome.ran {
            *entry.verdicts.entry(outcome.verdict).or_default() += 1;
            entry.durations.push(outcome.duration);
        }
    }
    if repeated.is_empty() {
        return None;
    }
    let mut table = Table::new();
    table.load_style(NOTHING);
    let mut flaky = 0_usize;
    for (
        location,
        Repeated {
            name,
            verdicts,
            durations,
        },
    ) in &repeated
    {
        let is_consistent = verdicts.len() < 2;
        flaky += usize::from(!is_consistent);
        if is_consistent && verdicts.keys().all(|verdict| *verdict == Exit::Passed) {
            continue;
        }
        let verdicts: Vec<String> = verdicts
            .iter()
            .map(|(verdict, count)| format!("{count} {verdict}"))
            .collect();
        let state = if is_consistent { "consistent" } else { "FLAKY" };
        let min = durations.iter().min().copied().unwrap_or_default();
        let max = durations.iter().max().copied().unwrap_or_default();
        let times = format!("{} to {}", format_seconds(min), format_seconds(max));
        table.add_row([state, &verdicts.join(", "), name, location, &times]);
    }
    let rows = table.trim_fmt();
    let summary = format!(
        "{}: {} consistent, {flaky} flaky",
        plural(repeated.len(), "scenario"),
        repeated.len() - flaky
    );
    Some(if rows.is_empty() {
        summary
    } else {
        format!("{rows}\n{summary}")
    })
}

/// The results of all repetitions of one scenario.
#[derive(Default)]
struct Repeated<'r> {
    name: &'r str,
    verdicts: BTreeMap<Exit, usize>,
    durations: Vec<Duration>,
}

/// Strips the repetition suffix, such as ` (2 of 5)`.
fn strip_repetition(name: &str) -> &str {
    name.rsplit_once(" (").map_or(name, |(name, _)| name)
}

/// Lists the scenarios that ran and did not pass, with their locations.
pub(super) fn not_passed(result: &RunResult) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    for (scenario, outcome) in &result.scenarios {
        let state = match outcome.verdict {
            // Scenarios that did not run are not failures. The final summary counts them.
            _ if !outcome.ran => continue,
            Exit::Passed => continue,
            verdict => verdict.to_string(),
        };
        table.add_row([state, scenario.name.clone(), scenario.location()]);
    }
    table.trim_fmt()
}
