//! Formats the results of scenarios and runs for the terminal.

use std::collections::HashMap;
use std::time::Duration;

use rehearsal_core::warning;
use rehearsal_run::Exit;

use super::super::rerun_command::RerunCommand;
use super::super::scenario_hints;
use super::color::{Painter, symbol};
use super::table;
use crate::{RunResult, ScenarioInfo, ScenarioOutcome};

/// Formats a scenario's status line, followed by the failure details if it did not pass.
pub fn format_scenario(
    scenario: &ScenarioInfo,
    outcome: &ScenarioOutcome,
    painter: Painter,
    rerun: &RerunCommand,
) -> String {
    let status = if outcome.known.is_empty() {
        outcome.verdict.to_string()
    } else {
        "known".to_owned()
    };
    let verdict = format!("{} {status:<12}", symbol(outcome.verdict));
    let mut lines = vec![format!(
        "{} {}  {}",
        painter.verdict(outcome.verdict, &verdict),
        painter.bold(&scenario.name),
        painter.dim(&format!(
            "{}  {}",
            scenario.location(),
            format_seconds(outcome.duration)
        )),
    )];
    let warnings = outcome.warnings.iter().map(|warning| {
        let text = warning::format_with_entries(&warning.message, &warning.entries);
        painter.warning(&text.replace('\n', "\n    "))
    });
    lines.extend(warnings);
    if outcome.verdict == Exit::Passed {
        return lines.join("\n    ");
    }
    for evidence in &outcome.evidence {
        if let Some(step) = evidence.step.and_then(|step| outcome.steps.get(step)) {
            lines.push(format!(
                "in {} ({}:{})",
                step.text, scenario.path, step.line
            ));
        }
        let message = match &evidence.finding {
            Some(id) => format!("{id}: {}", evidence.message),
            None => evidence.message.clone(),
        };
        let mut message = message.lines().map(str::to_owned);
        if evidence.verdict != outcome.verdict {
            let first = message.next().unwrap_or_default();
            lines.push(format!("{}: {first}", evidence.verdict));
        }
        lines.extend(message);
        if !evidence.rows.is_empty() {
            lines.extend(table::comparison(&evidence.rows).lines().map(str::to_owned));
        }
        lines.extend(evidence.help.iter().map(|help| format!("help: {help}")));
    }
    lines.extend(outcome.context.iter().cloned());
    lines.extend(scenario_hints(outcome));
    if !outcome.excerpt.is_empty() {
        lines.push(rehearsal_core::excerpt::LEGEND.to_owned());
        lines.extend(outcome.excerpt.iter().map(|line| format!("  {line}")));
    }
    lines.extend(format_totals(outcome));
    lines.extend(
        outcome
            .history
            .iter()
            .map(|path| format!("history: {}", path.display())),
    );
    lines.push(format!("rerun:   {}", rerun.for_scenario(scenario)));
    lines.join("\n    ")
}

/// Shortens each harness error that an earlier scenario already reported. The shortened message
/// ends with `(same error as in FILE:LINE)`.
pub(super) fn deduplicate_errors(
    scenario: &ScenarioInfo,
    outcome: &ScenarioOutcome,
    reported: &mut HashMap<String, String>,
) -> ScenarioOutcome {
    let mut outcome = outcome.clone();
    for evidence in &mut outcome.evidence {
        if evidence.verdict != Exit::HarnessError || evidence.message.len() < MIN_DEDUPLICATED_LEN {
            continue;
        }
        // Remove the name of the scenario's directory before comparing messages. That name appears
        // in log paths, so the same error would otherwise look different in each scenario.
        let key = evidence.message.replace(&scenario.slug(), "");
        match reported.get(&key) {
            Some(first) => {
                let prefix = evidence.message.lines().next().unwrap_or_default();
                let prefix: String = prefix.chars().take(MIN_DEDUPLICATED_LEN).collect();
                evidence.message = format!("{prefix}… (same error as in {first})");
                evidence.help = None;
            }
            None => {
                reported.insert(key, scenario.location());
            }
        }
    }
    outcome
}

/// Messages shorter than this are always printed in full.
const MIN_DEDUPLICATED_LEN: usize = 60;

/// Formats the scenario's totals on one line, or returns `None` if it has none.
pub(super) fn format_totals(outcome: &ScenarioOutcome) -> Option<String> {
    let totals = outcome
        .totals
        .iter()
        .map(|total| format!("{} {}", total.name, total.value));
    let totals = totals.collect::<Vec<_>>().join(" · ");
    (!totals.is_empty()).then(|| format!("totals:  {totals}"))
}

/// Formats the summary at the end of a run.
pub(super) fn format_run(result: &RunResult, painter: Painter) -> String {
    let mut lines = vec![String::new()];
    for evidence in &result.evidence {
        let verdict = painter.verdict(evidence.verdict, &evidence.verdict.to_string());
        lines.push(format!("{verdict} {}", evidence.message));
        lines.extend(evidence.help.iter().map(|help| format!("    help: {help}")));
    }
    lines.extend(
        result
            .warnings
            .iter()
            .map(|text| painter.warning(&warning::format(text))),
    );
    // Skip the list of failures if there is only one scenario, because its result was just printed.
    if result.scenarios.len() > 1 {
        let failures = table::not_passed(result);
        if !failures.is_empty() {
            lines.extend([failures, String::new()]);
        }
    }
    if let Some(flakiness) = table::flakiness(result) {
        lines.extend([flakiness, String::new()]);
    }
    let mut counts: Vec<String> = RunResult::VERDICTS
        .into_iter()
        .map(|exit| (exit, result.count(exit)))
        .filter(|(_, count)| *count > 0)
        .map(|(exit, count)| painter.verdict(exit, &format!("{count} {exit}")))
        .collect();
    let skipped = (result.skipped() > 0).then(|| format!("{} not run", result.skipped()));
    counts.extend(skipped);
    lines.push(format!(
        "{}: {}",
        format_scenario_count(result.scenarios.len()),
        counts.join(", ")
    ));
    let explanation = match result.exit {
        Exit::Passed => String::new(),
        exit => format!("  exit code {}: {}", exit.code(), exit.description()),
    };
    let directory = result.directory.display();
    lines.push(format!(
        "{}{explanation}",
        painter.dim(&format!("{}  {directory}", format_seconds(result.duration)))
    ));
    // CI parses the next line to count tests, so that line must contain only the counts and no
    // color codes.
    lines.push(result.tally());
    lines.join("\n")
}

pub(super) fn format_scenario_count(count: usize) -> String {
    plural(count, "scenario")
}

/// Formats a count with a noun, such as `1 scenario` or `2 scenarios`.
pub fn plural(count: usize, noun: &str) -> String {
    if count == 1 {
        format!("1 {noun}")
    } else {
        format!("{count} {noun}s")
    }
}

pub(super) fn format_seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Evidence, ScenarioId};

    #[test]
    fn repeated_harness_error_is_shortened() {
        let info = |line| ScenarioInfo {
            id: ScenarioId(0),
            path: "a.feature".to_owned(),
            feature: "F".to_owned(),
            rule: None,
            name: "S".to_owned(),
            line,
            tags: Vec::new(),
            seed: 1,
            repetition: None,
            cell: None,
        };
        let mut outcome = ScenarioOutcome::skipped();
        let mut outcome_at = |line| {
            let log = format!("reports/run/{}/worker.log", info(line).slug());
            let message = format!("cannot start worker: {}\nfull log: {log}", "x".repeat(100));
            outcome.evidence = vec![
                Evidence::new(Exit::HarnessError, &*message),
                Evidence::new(Exit::Failed, &*message),
            ];
            outcome.clone()
        };
        let mut reported = HashMap::new();
        let first = outcome_at(1);
        let second = outcome_at(9);
        assert_eq!(deduplicate_errors(&info(1), &first, &mut reported), first);
        let again = deduplicate_errors(&info(9), &second, &mut reported);
        insta::assert_snapshot!(again.evidence[0].message);
        // Only harness errors are shortened. The second entry is a failure of the system under
        // test.
        assert_eq!(again.evidence[1], second.evidence[1]);
    }
}
