//! Converts an exploration to the model from which all reports are built. Each test becomes a
//! scenario without steps, and each process becomes a feature.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_gherkin::{
    Evidence, RunInfo, RunResult, ScenarioId, ScenarioInfo, ScenarioOutcome, Warning,
};
use rehearsal_report::{Cell, RecordedResults};
use rehearsal_run::Exit;
use rehearsal_run::finding::Fact;
use rehearsal_verdict::model::mark::UNCONFIRMED;
use rehearsal_verdict::{Mark, ReasonId, Summary};

/// The ID of the evidence that `--check` adds if the exploration sees less than before.
const UNCHECKED: &str = "no-longer-checked";
/// The ID of the evidence that some tests did not run, or that none had its fault.
pub(crate) const INCOMPLETE: &str = "incomplete";

/// Returns whether [`to_results`] derived `evidence` from the tests. A merge derives it again, from
/// all tests and its own accepted file.
pub fn is_derived(evidence: &Evidence) -> bool {
    matches!(evidence.finding.as_deref(), Some(UNCHECKED | INCOMPLETE))
}

/// Returns the tests of `summary` as the results of `run`. `evidence` has the problems that belong to
/// no test. Without a `summary`, the exploration ended before its tests were planned.
///
/// The exit code and all reports take their verdict from the returned results.
pub fn to_results(
    run: &RunInfo,
    manifest: &Path,
    summary: Option<&Summary<'_>>,
    evidence: Vec<Evidence>,
    duration: Duration,
) -> RecordedResults {
    let verdicts = evidence.iter().map(|evidence| evidence.verdict);
    let mut result = RunResult {
        exit: verdicts.fold(Exit::Passed, Exit::max),
        evidence,
        scenarios: Vec::new(),
        duration,
        warnings: Vec::new(),
        directory: run.directory.clone(),
        coverage: Some(Vec::new()),
        findings: Vec::new(),
        jobs: Vec::new(),
    };
    let Some(summary) = summary else {
        return RecordedResults::new(run.clone(), result, Vec::new());
    };
    // Decide the verdict. `gate` is the result of `--check`. A line about something that the
    // exploration did not look at fails the run. The other lines are shown with the coverage.
    let lines = summary.gate().into_iter().flat_map(|gate| &gate.lines);
    let (unchecked, lines): (Vec<_>, Vec<_>) =
        lines.partition(|(status, _)| status.is_blind_spot());
    for (status, text) in unchecked {
        let evidence = Evidence::new(Exit::Failed, format!("{status}: {text}"));
        result.evidence.push(evidence.with_finding(UNCHECKED));
    }
    result.exit = result.exit.max(summary.verdict());
    if let Some(shortfall) = summary.shortfall()
        && result.exit == Exit::Passed
    {
        result
            .evidence
            .push(Evidence::new(Exit::Inconclusive, shortfall).with_finding(INCOMPLETE));
        result.exit = Exit::Inconclusive;
    }
    // Describe the coverage.
    let facts = std::iter::once(("tested", summary.coverage()));
    let facts = facts
        .chain(summary.facts(true))
        .map(|(label, text)| Fact::new(label, text));
    let lines = lines
        .into_iter()
        .map(|(status, text)| Fact::new(&status.to_string(), text));
    result.coverage = Some(lines.chain(facts).collect());
    // Add a scenario for each planned test, and for each pair of faults that was tested. `rerun`
    // has one command per scenario, so its length is the index of the next scenario.
    let mut rerun = Vec::new();
    let mut indexes = HashMap::new();
    for (test, outcome) in summary.tests() {
        let info = ScenarioInfo {
            id: ScenarioId(rerun.len()),
            path: manifest.display().to_string(),
            feature: test.subject(),
            rule: None,
            name: test.to_string(),
            line: 1,
            tags: Vec::new(),
            seed: run.seed,
            repetition: None,
            cell: test.then.is_none().then(|| Cell {
                point: test.location.clone(),
                fault: test.fault.to_string(),
            }),
        };
        let outcome = outcome.map_or_else(ScenarioOutcome::skipped, |index| {
            to_scenario_outcome(index, summary)
        });
        indexes.insert(test.key(), rerun.len());
        result.scenarios.push((Arc::new(info), Arc::new(outcome)));
        rerun.push(summary.rerun.command(test));
    }
    result.findings = summary.findings();
    result.jobs = summary.jobs(&result.findings);
    for finding in &mut result.findings {
        // Convert indexes into `summary.outcomes` to indexes into `result.scenarios`. They differ
        // because a test that has not run is a scenario too.
        let keys = finding
            .tests
            .iter()
            .map(|index| summary.outcomes[*index].test.key());
        finding.tests = keys.filter_map(|key| indexes.get(&key).copied()).collect();
    }
    RecordedResults::new(run.clone(), result, rerun)
}

fn to_scenario_outcome(index: usize, summary: &Summary<'_>) -> ScenarioOutcome {
    let outcome = &summary.outcomes[index];
    let verdict = outcome.mark.exit();
    let find = |is_kind: fn(&ReasonId) -> bool| {
        let id = outcome.reasons.iter().map(|reason| reason.id).find(is_kind);
        id.map(|id| id.as_str().to_owned())
    };
    let evidence = (verdict != Exit::Passed).then(|| Evidence {
        rule: find(|id| matches!(id, ReasonId::Rule(_))),
        finding: find(|id| matches!(id, ReasonId::Diagnostic(_))),
        ..Evidence::new(verdict, outcome.problems().join("\n"))
    });
    let mut converted = ScenarioOutcome {
        verdict,
        label: Some(outcome.mark.label().to_owned()),
        ran: true,
        evidence: evidence.into_iter().collect(),
        history: outcome.history.clone(),
        excerpt: outcome.excerpt.clone(),
        duration: outcome.duration,
        ..ScenarioOutcome::skipped()
    };
    if outcome.mark == Mark::Unconfirmed {
        converted.warnings.push(Warning {
            rule: outcome.mark.label().to_owned(),
            message: format!(
                "{}: {UNCONFIRMED}\n{}",
                outcome.test,
                outcome.problems().join("\n")
            ),
            entries: Vec::new(),
        });
    }
    if summary.verdict_of(index) != verdict {
        converted.accept();
        let excuse = if summary.is_warning(index) {
            "warning"
        } else {
            "known"
        };
        converted.label = Some(format!("{} ({excuse})", outcome.mark));
    }
    converted
}
