//! Implements `--check` and `--accept` for `rehearse run`. `--accept` saves the current failures as
//! known failures, and `--check` ignores known failures.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rehearsal_gherkin::{Evidence, RunResult, ScenarioInfo};
use rehearsal_run::Exit;
use rehearsal_run::accepted::{Accepted, Entry, EntryKind};
use serde::{Deserialize, Serialize};

use super::options::{AcceptArguments, report_regressions};
use super::{CommandError, Console, ManifestArgument};

/// The category of an entry in the accepted-results file. `run` has only one category.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RunEntryKind {
    Scenario,
}

impl EntryKind for RunEntryKind {
    type Mark = Exit;

    const DEFAULT_FILE: &'static str = "rehearsal-accepted.json";

    /// Only the verdict `failed` can be accepted. A harness error or an inconclusive result is
    /// always a regression.
    fn regression(verdict: Exit, accepted: Option<Exit>) -> Option<Exit> {
        let is_known = verdict == Exit::Failed && accepted == Some(Exit::Failed);
        (verdict != Exit::Passed && !is_known).then_some(verdict)
    }
}

/// The files given to `--check` and `--accept`. Each entry names a scenario and one reason why it
/// failed. If the same scenario later fails for a different reason, that is a regression.
pub(super) struct KnownFailures {
    accepted: Option<Accepted<RunEntryKind>>,
    /// The path given to `--accept`, and the entries that are already in that file.
    output: Option<(PathBuf, Accepted<RunEntryKind>)>,
}

impl KnownFailures {
    /// Reads the `--check` and `--accept` files before the run starts. Reading fails if a different
    /// command, such as `explore`, wrote the file, so `--accept` never overwrites that command's
    /// results.
    pub(super) fn open(
        gate: &AcceptArguments,
        manifest: &ManifestArgument,
    ) -> Result<Self, CommandError> {
        let gate = gate.open(manifest)?;
        let output = match gate.output {
            Some(path) if path.exists() => {
                let current = Accepted::read(&path).map_err(CommandError::invalid)?;
                Some((path, current))
            }
            path => path.map(|path| (path, Accepted::default())),
        };
        Ok(Self {
            accepted: gate.accepted,
            output,
        })
    }

    /// Applies `--check` and `--accept` to a finished run, and returns the exit status.
    pub(super) fn apply(
        self,
        result: &RunResult,
        console: &mut Console,
    ) -> Result<Exit, CommandError> {
        if self.accepted.is_none() && self.output.is_none() {
            return Ok(result.exit);
        }
        // A scenario that never ran, for example because of `--fail-fast`, might have failed. An
        // incomplete run is therefore neither checked nor saved.
        if result.exit == Exit::Interrupted || result.skipped() > 0 {
            console.print("accepted results were not used: some scenarios did not run\n");
            return Ok(result.exit);
        }
        let mut found = causes(result);
        let mut exit = result.exit;
        if let Some(accepted) = &self.accepted {
            let regressions = accepted.regressions(&found, |_, _| false);
            let outside_scenarios = result.evidence.iter().map(|evidence| evidence.verdict);
            exit = outside_scenarios.fold(report_regressions(&regressions, console), Exit::max);
            if exit != result.exit {
                console.print(&format!(
                    "exiting with code {} after ignoring accepted failures\n",
                    exit.code()
                ));
            }
            if exit != Exit::Passed {
                return Ok(exit);
            }
        }
        if let Some((path, mut current)) = self.output {
            let ran: BTreeSet<String> = result.scenarios.iter().map(|it| key(&it.0)).collect();
            current.results.retain(|name, _| {
                name.rsplit_once(SEPARATOR)
                    .is_none_or(|(scenario, _)| !ran.contains(scenario))
            });
            found.results.retain(|_, entry| entry.mark == Exit::Failed);
            current.results.append(&mut found.results);
            current.write(&path).map_err(CommandError::harness_error)?;
            console.print(&format!("wrote accepted results to {}\n", path.display()));
        }
        Ok(exit)
    }
}

/// Each entry is named `SCENARIO -> CAUSE`. This is the text between the two parts.
const SEPARATOR: &str = " -> ";

/// Returns one entry for each reason that a scenario did not pass.
fn causes(result: &RunResult) -> Accepted<RunEntryKind> {
    let mut causes = BTreeMap::new();
    for (info, outcome) in &result.scenarios {
        let mut add = |cause: String, verdict: Exit| {
            let name = format!("{}{SEPARATOR}{cause}", key(info));
            causes.insert(name, Entry::new(RunEntryKind::Scenario, verdict));
        };
        // A scenario can have both a failure and a harness error, but its verdict is then only
        // `failed`. Add a separate entry for the error, so that accepting the failure does not hide
        // it.
        for evidence in &outcome.evidence {
            match evidence.verdict {
                Exit::Failed => add(failure_cause(evidence), Exit::Failed),
                Exit::HarnessError => add(Exit::HarnessError.to_string(), Exit::HarnessError),
                _ => {}
            }
        }
        let is_explained = outcome.evidence.iter().any(|it| it.verdict == Exit::Failed);
        if outcome.verdict != Exit::Passed && !(outcome.verdict == Exit::Failed && is_explained) {
            add(outcome.verdict.to_string(), outcome.verdict);
        }
    }
    causes.into_iter().collect()
}

/// Names the cause of a failure. Prefers the rule ID, then the diagnostic ID, then the step number.
fn failure_cause(evidence: &Evidence) -> String {
    let id = evidence.rule.clone().or_else(|| evidence.finding.clone());
    let step = || evidence.step.map(|index| format!("step {}", index + 1));
    id.or_else(step).unwrap_or_else(|| Exit::Failed.to_string())
}

/// Returns a key that identifies a scenario by its file and name. All repetitions from `--repeat`
/// have the same key.
fn key(info: &ScenarioInfo) -> String {
    let name = match (info.repetition, info.name.rsplit_once(" (")) {
        (Some(_), Some((name, _repetition))) => name,
        _ => &info.name,
    };
    format!("{}: {name}", info.path)
}
