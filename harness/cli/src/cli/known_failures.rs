//! Compares the scenarios of a run with its accepted results.

use rehearsal_gherkin::{Exit, RunResult, ScenarioInfo};
use serde::{Deserialize, Serialize};

use super::options::{Gate, report_regressions};
use super::{Halt, Surroundings};
use crate::accepted::{Accepted, Entry, Subject};

/// The only kind of entry in the accepted-results file of `run`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum RunSubject {
    Scenario,
}

impl Subject for RunSubject {
    type Mark = Exit;

    const DEFAULT_FILE: &'static str = "rehearsal-accepted.json";

    /// Only a failure can be accepted. The other verdicts say nothing about the system.
    fn regression(verdict: Exit, accepted: Option<Exit>) -> Option<Exit> {
        let is_known = verdict == Exit::Failed && accepted == Some(Exit::Failed);
        (verdict != Exit::Passed && !is_known).then_some(verdict)
    }
}

/// Applies `--check` and `--accept` to a finished run, and returns its exit.
pub(super) fn apply(
    gate: &Gate<RunSubject>,
    result: &RunResult,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    // Scenarios that never ran, for example after `--fail-fast`, could hide a new failure.
    if result.exit == Exit::Interrupted || result.left_out() > 0 {
        if gate.accepted.is_some() || gate.output.is_some() {
            surroundings.say("accepted results were not used: some scenarios did not run\n");
        }
        return Ok(result.exit);
    }
    let mut exit = result.exit;
    let mut found = Accepted::default();
    let mut regressions = Vec::new();
    for (info, outcome) in &result.scenarios {
        let name = key(info);
        let entry = Entry::new(RunSubject::Scenario, outcome.verdict);
        if let Some(accepted) = &gate.accepted {
            let single = Accepted::from_iter([(name.clone(), entry.clone())]);
            regressions.extend(accepted.regressions(&single, |_, _| false));
        }
        // A repeated scenario is recorded with its worst verdict.
        let worst = found.results.entry(name).or_insert(entry);
        worst.mark = worst.mark.max(outcome.verdict);
    }
    if gate.accepted.is_some() {
        let outside_scenarios = result.evidence.iter().map(|evidence| evidence.verdict);
        // A failure outranks a harness error in a scenario's verdict, but must not hide it here.
        let outcomes = result.scenarios.iter().map(|(_, outcome)| outcome);
        let harness_errors = outcomes
            .flat_map(|outcome| &outcome.evidence)
            .map(|evidence| evidence.verdict)
            .filter(|verdict| *verdict == Exit::Broken);
        let worst_regression = report_regressions(&regressions, surroundings);
        exit = outside_scenarios
            .chain(harness_errors)
            .fold(worst_regression, Exit::max);
    }
    if let Some(file) = &gate.output {
        found.write(file).map_err(Halt::broken)?;
        surroundings.say(&format!("accepted: {}\n", file.display()));
    }
    Ok(exit)
}

/// Identifies a scenario. Names are unique within a file, and all repetitions share one key.
fn key(info: &ScenarioInfo) -> String {
    let name = match (info.repetition, info.name.rsplit_once(" (")) {
        (Some(_), Some((name, _repetition))) => name,
        _ => &info.name,
    };
    format!("{}: {name}", info.path)
}
