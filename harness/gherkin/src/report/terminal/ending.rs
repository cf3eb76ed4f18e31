//! Formats the results of scenarios and runs for the terminal.

use std::collections::HashMap;
use std::time::Duration;

use super::super::repeat::Repeat;
use super::paint::{Paint, sign};
use super::table;
use crate::{Exit, RunResult, ScenarioInfo, ScenarioOutcome};

/// Formats a scenario's status line, followed by the failure details if it did not pass.
pub fn of_scenario(
    scenario: &ScenarioInfo,
    outcome: &ScenarioOutcome,
    paint: Paint,
    repeat: &Repeat,
) -> String {
    let verdict = format!("{} {:<12}", sign(outcome.verdict), outcome.verdict);
    let mut lines = vec![format!(
        "{} {}  {}",
        paint.verdict(outcome.verdict, &verdict),
        paint.bold(&scenario.name),
        paint.dim(&format!(
            "{}  {}",
            scenario.selector(),
            seconds(outcome.took)
        )),
    )];
    let warnings = outcome.warnings.iter().map(|warning| {
        let entries: Vec<String> = warning.entries.iter().map(u64::to_string).collect();
        let text = format!("{} (history: {})", warning.message, entries.join(", "));
        paint.warning(&format!("warning: {text}"))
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
    if !outcome.excerpt.is_empty() {
        lines.push(rehearsal_core::excerpt::LEGEND.to_owned());
        lines.extend(outcome.excerpt.iter().map(|line| format!("  {line}")));
    }
    lines.extend(totals(outcome));
    lines.extend(
        outcome
            .history
            .iter()
            .map(|path| format!("history: {}", path.display())),
    );
    lines.push(format!("rerun:   {}", repeat.of(scenario)));
    lines.join("\n    ")
}

/// Shortens harness errors that an earlier scenario already reported, and refers to that scenario.
pub(super) fn told_once(
    scenario: &ScenarioInfo,
    outcome: &ScenarioOutcome,
    told: &mut HashMap<String, String>,
) -> ScenarioOutcome {
    let mut outcome = outcome.clone();
    for evidence in &mut outcome.evidence {
        if evidence.verdict != Exit::Broken || evidence.message.len() < LONG {
            continue;
        }
        // Log paths contain the scenario's directory, so ignore it when comparing.
        let key = evidence.message.replace(&scenario.slug(), "");
        match told.get(&key) {
            Some(first) => {
                let begin = evidence.message.lines().next().unwrap_or_default();
                let begin: String = begin.chars().take(LONG).collect();
                evidence.message = format!("{begin}… (same error as in {first})");
                evidence.help = None;
            }
            None => {
                told.insert(key, scenario.selector());
            }
        }
    }
    outcome
}

/// Messages shorter than this are always printed in full.
const LONG: usize = 60;

/// Formats the scenario's totals on one line, or returns `None` if it has none.
pub(super) fn totals(outcome: &ScenarioOutcome) -> Option<String> {
    let figures = outcome
        .figures
        .iter()
        .map(|figure| format!("{} {}", figure.name, figure.value));
    let figures = figures.collect::<Vec<_>>().join(" · ");
    (!figures.is_empty()).then(|| format!("totals:  {figures}"))
}

/// Formats the summary at the end of a run.
pub(super) fn of_run(result: &RunResult, paint: Paint) -> String {
    let mut lines = vec![String::new()];
    for evidence in &result.evidence {
        let verdict = paint.verdict(evidence.verdict, &evidence.verdict.to_string());
        lines.push(format!("{verdict} {}", evidence.message));
        lines.extend(evidence.help.iter().map(|help| format!("    help: {help}")));
    }
    lines.extend(result.remarks.iter().map(|remark| paint.dim(remark)));
    // A single scenario's result is directly above, so it needs no list.
    if result.scenarios.len() > 1 {
        let ends = table::not_passed(result);
        if !ends.is_empty() {
            lines.extend([ends, String::new()]);
        }
    }
    if let Some(steadiness) = table::steadiness(result) {
        lines.extend([steadiness, String::new()]);
    }
    let all = [
        Exit::Passed,
        Exit::Failed,
        Exit::Unproven,
        Exit::Broken,
        Exit::Invalid,
        Exit::Interrupted,
    ];
    let mut counts: Vec<String> = all
        .into_iter()
        .map(|exit| (exit, result.count(exit)))
        .filter(|(_, count)| *count > 0)
        .map(|(exit, count)| paint.verdict(exit, &format!("{count} {exit}")))
        .collect();
    if result.left_out() > 0 {
        counts.push(format!("{} not run", result.left_out()));
    }
    lines.push(format!(
        "{}: {}",
        scenarios(result.scenarios.len()),
        counts.join(", ")
    ));
    let meaning = match result.exit {
        Exit::Passed => String::new(),
        exit => format!("  exit code {}: {}", exit.code(), exit.meaning()),
    };
    let directory = result.directory.display();
    lines.push(format!(
        "{}{meaning}",
        paint.dim(&format!("{}  {directory}", seconds(result.took)))
    ));
    // CI parses this line to count tests, so it must be separate and uncolored.
    let passed = result.count(Exit::Passed);
    let failed = result.scenarios.len() - result.left_out() - passed;
    let skipped = match result.left_out() {
        0 => String::new(),
        more => format!(", {more} skipped"),
    };
    lines.push(format!("{passed} passed, {failed} failed{skipped}"));
    lines.join("\n")
}

pub(super) fn scenarios(count: usize) -> String {
    plural(count, "scenario")
}

/// Formats a count with a noun, such as `1 scenario` or `2 scenarios`.
pub fn plural(count: usize, what: &str) -> String {
    if count == 1 {
        format!("1 {what}")
    } else {
        format!("{count} {what}s")
    }
}

pub(super) fn seconds(took: Duration) -> String {
    format!("{:.2} s", took.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Evidence, ScenarioId};

    #[test]
    fn the_same_error_of_the_environment_is_told_once_in_full() {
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
        };
        let mut outcome = ScenarioOutcome::left_out();
        let mut met_by = |line| {
            let log = format!("reports/run/{}/worker.log", info(line).slug());
            let why = format!("cannot start worker: {}\nfull log: {log}", "x".repeat(100));
            outcome.evidence = vec![
                Evidence::new(Exit::Broken, &*why),
                Evidence::new(Exit::Failed, &*why),
            ];
            outcome.clone()
        };
        let mut told = HashMap::new();
        let (first, second) = (met_by(1), met_by(9));
        assert_eq!(told_once(&info(1), &first, &mut told), first);
        let again = told_once(&info(9), &second, &mut told);
        insta::assert_snapshot!(again.evidence[0].message);
        // Failures of the system are never shortened.
        assert_eq!(again.evidence[1], second.evidence[1]);
    }
}
