//! Converts a rollout to the model from which all reports are built. Each run becomes a scenario without
//! steps, and each kind of message becomes a feature.

use std::path::Path;
use std::sync::Arc;

use rehearsal_gherkin::{Evidence, RunInfo, RunResult, ScenarioId, ScenarioInfo, ScenarioOutcome};
use rehearsal_report::{Cell, RecordedResults};
use rehearsal_run::Exit;
use rehearsal_run::finding::Fact;
use rehearsal_verdict::rollout::Report;

use crate::exploration_report::INCOMPLETE;

/// Adds the runs and findings of `report` to `results`, which have none yet.
pub fn with_rollout(
    results: &RecordedResults,
    manifest: &Path,
    report: &Report<'_>,
) -> RecordedResults {
    let run = RunInfo::clone(&results.run);
    let mut result = RunResult::clone(&results.result);
    result.findings = report.findings();
    let verdicts = result.findings.iter().map(|finding| finding.verdict);
    result.exit = verdicts.fold(result.exit, Exit::max);
    if let Some(shortfall) = report.shortfall().filter(|_| result.exit == Exit::Passed) {
        result
            .evidence
            .push(Evidence::new(Exit::Inconclusive, shortfall).with_finding(INCOMPLETE));
        result.exit = Exit::Inconclusive;
    }
    let answer = Fact::new("answer", report.answer());
    result.coverage = Some(std::iter::once(answer).chain(report.facts()).collect());
    let mut rerun = Vec::new();
    for (index, tested) in report.runs().enumerate() {
        let name = tested.outcome.run.to_string();
        let info = ScenarioInfo {
            id: ScenarioId(index),
            path: manifest.display().to_string(),
            feature: tested.job,
            rule: None,
            cell: Some(Cell {
                point: name.clone(),
                fault: "rollout".to_owned(),
            }),
            name,
            line: 1,
            tags: Vec::new(),
            seed: run.seed,
            repetition: None,
        };
        let finding = result
            .findings
            .iter()
            .find(|finding| finding.tests.contains(&index));
        let failed = finding.filter(|finding| finding.verdict != Exit::Passed);
        let outcome = ScenarioOutcome {
            verdict: failed.map_or(Exit::Passed, |finding| finding.verdict),
            label: Some(tested.result.to_lowercase()),
            ran: true,
            evidence: Vec::from_iter(
                failed.map(|finding| Evidence::new(finding.verdict, finding.title.clone())),
            ),
            history: tested.outcome.history.clone(),
            duration: tested.outcome.duration,
            ..ScenarioOutcome::skipped()
        };
        result.scenarios.push((Arc::new(info), Arc::new(outcome)));
        rerun.push(tested.rerun);
    }
    RecordedResults::new(run, result, rerun)
}
