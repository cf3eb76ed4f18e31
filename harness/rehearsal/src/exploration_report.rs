//! Converts an exploration to the model from which all reports are built. Each test becomes a
//! scenario without steps, and each process becomes a feature.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_explore::{Outcome, ReasonId, Summary, TestKey};
use rehearsal_gherkin::report::RecordedResults;
use rehearsal_gherkin::{
    Cell, Evidence, Fact, RunInfo, RunResult, ScenarioId, ScenarioInfo, ScenarioOutcome,
};
use rehearsal_run::{Exit, Shard};

/// Returns the tests of `shard` as the results of `run`. `evidence` has the problems that belong to
/// no test. Without a `summary`, the exploration ended before its tests were planned.
pub fn to_results(
    run: &RunInfo,
    manifest: &Path,
    summary: Option<(&Summary<'_>, Option<Shard>)>,
    evidence: Vec<Evidence>,
    duration: Duration,
) -> RecordedResults {
    let verdicts = evidence.iter().map(|it| it.verdict);
    let mut result = RunResult {
        exit: verdicts.fold(Exit::Passed, Exit::max),
        evidence,
        scenarios: Vec::new(),
        duration,
        warnings: Vec::new(),
        directory: run.directory.clone(),
        coverage: Some(Vec::new()),
    };
    let Some((summary, shard)) = summary else {
        return RecordedResults::new(run.clone(), result, Vec::new());
    };
    result.exit = result.exit.max(summary.exit(shard));
    let facts = std::iter::once(("crash points tested", summary.coverage()));
    let facts = facts.chain(summary.facts(true)).map(|(label, text)| Fact {
        label: label.to_owned(),
        text,
    });
    result.coverage = Some(facts.collect());
    let outcomes = || summary.outcomes.iter();
    let by_key: HashMap<TestKey, &Outcome> = outcomes().map(|it| (it.test.key(), it)).collect();
    let pairs = outcomes().map(|it| &it.test).filter(|it| it.then.is_some());
    let mut rerun = Vec::new();
    for test in summary.plan.for_shard(shard).into_iter().chain(pairs) {
        let info = ScenarioInfo {
            id: ScenarioId(rerun.len()),
            path: manifest.display().to_string(),
            feature: test.site.owner().to_owned(),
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
        let outcome = by_key.get(&test.key()).copied();
        let outcome = outcome.map_or_else(ScenarioOutcome::skipped, to_scenario_outcome);
        result.scenarios.push((Arc::new(info), Arc::new(outcome)));
        rerun.push(summary.rerun_command(test));
    }
    RecordedResults::new(run.clone(), result, rerun)
}

fn to_scenario_outcome(outcome: &Outcome) -> ScenarioOutcome {
    let verdict = outcome.mark.exit();
    let hint = outcome.hint();
    let hints = hint.map(str::to_owned).into_iter();
    let hints = hints.chain(outcome.ignore_hint());
    let find = |is_kind: fn(&ReasonId) -> bool| {
        let id = outcome.reasons.iter().map(|it| it.id).find(is_kind);
        id.map(|id| id.as_str().to_owned())
    };
    let evidence = (verdict != Exit::Passed).then(|| Evidence {
        help: hints.reduce(|first, second| format!("{first}\n{second}")),
        rule: find(|id| matches!(id, ReasonId::Rule(_))),
        finding: find(|id| matches!(id, ReasonId::Diagnostic(_))),
        ..Evidence::new(verdict, outcome.problems().join("\n"))
    });
    ScenarioOutcome {
        verdict,
        label: Some(outcome.mark.label().to_owned()),
        ran: true,
        evidence: evidence.into_iter().collect(),
        history: outcome.history.clone(),
        excerpt: outcome.excerpt.clone(),
        duration: outcome.duration,
        ..ScenarioOutcome::skipped()
    }
}
