//! The release gate of `rehearse run`. `--accept` saves the failures of scenarios, and `--check`
//! passes a scenario that fails in exactly the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use rehearsal_core::escape;
use rehearsal_core::format::Version;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{AcceptedFile, scalar};
use serde::Deserialize;

use crate::{Evidence, RunResult, ScenarioInfo, ScenarioOutcome, Warning};

/// The version of the accepted file's format.
const VERSION: u32 = 1;

/// The failures that a team has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFailures {
    #[serde(default)]
    version: Version<VERSION>,
    scenarios: Vec<Entry>,
}

/// One way in which a scenario fails. A flaky scenario can have several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    file: String,
    scenario: String,
    /// The violated rules, and the failed step with its values. Sorted.
    failures: Vec<String>,
    /// The totals at the end. The steps after a failed one do not run, so only the totals can show
    /// a new bug that those steps would have found.
    #[serde(default)]
    totals: BTreeMap<String, String>,
    /// Why the team accepts the failure. Only people write and read it.
    #[serde(default)]
    reason: Option<String>,
}

impl Entry {
    fn new(info: &ScenarioInfo, outcome: &ScenarioOutcome) -> Self {
        // All repetitions from `--repeat` are the same scenario.
        let scenario = match (info.repetition, info.name.rsplit_once(" (")) {
            (Some(_), Some((name, _repetition))) => name,
            _ => &info.name,
        };
        let failures = outcome
            .evidence
            .iter()
            .filter(|evidence| evidence.verdict == Exit::Failed);
        let mut failures: Vec<String> =
            failures.map(|failure| describe(failure, outcome)).collect();
        failures.sort();
        let totals = outcome.totals.iter();
        Self {
            file: info.path.clone(),
            scenario: scenario.to_owned(),
            failures,
            totals: totals
                .map(|total| (total.name.clone(), total.value.clone()))
                .collect(),
            reason: None,
        }
    }

    fn is_for(&self, other: &Self) -> bool {
        // A run has escaped its names, which a file need not have.
        let is_same = |one: &str, two: &str| escape::terminal(one) == escape::terminal(two);
        is_same(&self.file, &other.file) && is_same(&self.scenario, &other.scenario)
    }

    /// Says how `actual` differs from this entry, if it does. A total that the entry does not list
    /// is not compared, so that a user can leave out one that varies.
    fn difference(&self, actual: &Self) -> Option<String> {
        let mut accepted: Vec<&String> = self.failures.iter().collect();
        for failure in &actual.failures {
            let Some(position) = accepted.iter().position(|known| *known == failure) else {
                return Some(format!("`{failure}` is new"));
            };
            accepted.swap_remove(position);
        }
        self.totals
            .iter()
            .find_map(|(name, value)| match actual.totals.get(name) {
                Some(now) if now == value => None,
                Some(now) => Some(format!("`{name}` is {now} instead of {value}")),
                None => Some(format!("`{name}` was not counted")),
            })
    }
}

/// Describes a failure by the parts that are the same in every run.
fn describe(evidence: &Evidence, outcome: &ScenarioOutcome) -> String {
    // The message of a rule names process instances and calls, which vary.
    if let Some(id) = evidence.id() {
        return id.to_owned();
    }
    let rows = evidence.rows.iter();
    let rows: Vec<String> = rows
        .map(|row| format!("{} is {}", row.name, row.actual))
        .collect();
    let values = if evidence.timed_out {
        "timed out".to_owned()
    } else if rows.is_empty() {
        let first = evidence.message.lines().next().unwrap_or_default();
        first
            .split(" (history: ")
            .next()
            .unwrap_or_default()
            .to_owned()
    } else {
        rows.join(", ")
    };
    match evidence.step.and_then(|step| outcome.steps.get(step)) {
        Some(step) => format!("{}: {values}", step.text),
        None => values,
    }
}

/// Only a plain failure can be accepted. A scenario with both a failure and a harness error has the
/// verdict `failed` too, and accepting the failure must not hide the error.
fn is_acceptable(outcome: &ScenarioOutcome) -> bool {
    let mut evidence = outcome.evidence.iter();
    outcome.verdict == Exit::Failed
        && evidence.all(|evidence| evidence.verdict != Exit::HarnessError)
}

impl KnownFailures {
    /// Returns `outcome` as the gate judges it. A known failure passes. A warning says that, or how
    /// the scenario differs from its accepted failure.
    pub fn check_scenario(
        &self,
        info: &ScenarioInfo,
        outcome: &ScenarioOutcome,
    ) -> ScenarioOutcome {
        let actual = Entry::new(info, outcome);
        let mut outcome = outcome.clone();
        let mut entries = self.scenarios.iter().filter(|entry| entry.is_for(&actual));
        let Some(first) = entries.clone().next() else {
            return outcome;
        };
        let (id, message) = if outcome.verdict == Exit::Passed {
            (
                "fixed",
                "fixed: the scenario passes, so `--accept` can remove its entry".to_owned(),
            )
        } else if !is_acceptable(&outcome) {
            return outcome;
        } else if let Some(entry) = entries.find(|entry| entry.difference(&actual).is_none()) {
            outcome.accept();
            let reason = entry.reason.iter().map(|reason| format!("; {reason}"));
            let mut message = format!("known failure: {}", actual.failures.join("; "));
            message.extend(reason);
            ("known", message)
        } else {
            let difference = first.difference(&actual).unwrap_or_default();
            (
                "new",
                format!("new: this is not the accepted failure, because {difference}"),
            )
        };
        outcome.warnings.push(Warning {
            rule: format!("{}{id}", ScenarioOutcome::GATE_WARNING),
            message,
            entries: Vec::new(),
        });
        outcome
    }

    /// Returns `result` as the gate judges it.
    pub fn check(&self, result: &RunResult) -> RunResult {
        let mut result = result.clone();
        for (info, outcome) in &mut result.scenarios {
            *outcome = Arc::new(self.check_scenario(info, outcome));
        }
        if result.exit == Exit::Failed {
            // `--fail-fast` also stops at a known failure.
            if result.skipped() > 0 && result.count(Exit::Failed) == 0 {
                let message = "some scenarios did not run, so they may have new failures";
                result
                    .evidence
                    .push(Evidence::new(Exit::Inconclusive, message));
            }
            let outcomes = result.scenarios.iter().filter(|(_, outcome)| outcome.ran);
            let verdicts = outcomes.map(|(_, outcome)| outcome.verdict);
            let verdicts = verdicts.chain(result.evidence.iter().map(|evidence| evidence.verdict));
            result.exit = verdicts.fold(Exit::Passed, Exit::max);
        }
        result
    }

    /// Accepts the failures in `result`. Keeps the reasons, and the entries of scenarios that have
    /// no verdict in it.
    pub fn accept(&mut self, result: &RunResult) {
        let judged = result.scenarios.iter();
        let judged =
            judged.filter(|(_, outcome)| outcome.verdict == Exit::Passed || is_acceptable(outcome));
        let judged: Vec<Entry> = judged
            .map(|(info, outcome)| Entry::new(info, outcome))
            .collect();
        let failed = judged
            .iter()
            .filter(|entry| !entry.failures.is_empty())
            .map(|actual| {
                let mut earlier = self.scenarios.iter().filter(|entry| entry.is_for(actual));
                // An entry that still fits is kept as it is, because a user may have removed a total.
                let same = |entry: &&Entry| {
                    entry.failures == actual.failures && entry.difference(actual).is_none()
                };
                earlier
                    .clone()
                    .find(same)
                    .cloned()
                    .unwrap_or_else(|| Entry {
                        reason: earlier.find_map(|entry| entry.reason.clone()),
                        ..actual.clone()
                    })
            });
        let untested = self
            .scenarios
            .iter()
            .filter(|old| !judged.iter().any(|entry| entry.is_for(old)));
        let entries: BTreeSet<Entry> = failed.chain(untested.cloned()).collect();
        self.scenarios = entries.into_iter().collect();
    }
}

impl AcceptedFile for KnownFailures {
    const DEFAULT_FILE: &'static str = "rehearsal-accepted.yaml";
    const VERSION: u32 = VERSION;

    fn to_yaml(&self) -> String {
        let mut text = format!(
            "# The failures that `rehearse --check` accepts. You can add a `reason` to each one.\n\
            # `rehearse --accept` rewrites this file, and keeps the reasons but not comments.\n\n\
            version: {}\n\n\
            scenarios:",
            self.version
        );
        if self.scenarios.is_empty() {
            text += " []\n";
        }
        for entry in &self.scenarios {
            let file = scalar(&entry.file);
            let scenario = scalar(&entry.scenario);
            let _ = writeln!(
                text,
                "\n  - file: {file}\n    scenario: {scenario}\n    failures:"
            );
            for failure in &entry.failures {
                let _ = writeln!(text, "      - {}", scalar(failure));
            }
            text.extend(entry.totals.keys().take(1).map(|_| "    totals:\n"));
            for (name, value) in &entry.totals {
                let _ = writeln!(text, "      {}: {}", scalar(name), scalar(value));
            }
            text.extend(
                entry
                    .reason
                    .iter()
                    .map(|reason| format!("    reason: {}\n", scalar(reason))),
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use rehearsal_run::accepted::parse;

    use super::*;
    use crate::{FinalTotal, Row, ScenarioId};

    fn step_failure(completed: u32) -> Evidence {
        let row = Row::new("completed", 5, completed);
        Evidence::new(Exit::Failed, "the totals differ").with_rows(vec![row])
    }

    fn violation() -> Evidence {
        Evidence::new(Exit::Failed, "M1 was written twice").with_rule("duplicate-write")
    }

    /// Returns a run of one scenario that made `requests` external requests.
    fn run(evidence: &[Evidence], requests: u32) -> RunResult {
        let mut outcome = ScenarioOutcome::started(Vec::new());
        for evidence in evidence {
            outcome.add(evidence.clone());
        }
        outcome.totals = vec![FinalTotal::new("external requests", requests)];
        let info = ScenarioInfo {
            id: ScenarioId(0),
            path: "features/a.feature".to_owned(),
            feature: "F".to_owned(),
            rule: None,
            name: "a crash: after the charge".to_owned(),
            line: 1,
            tags: Vec::new(),
            seed: 1,
            repetition: None,
            cell: None,
        };
        RunResult {
            exit: outcome.verdict,
            evidence: Vec::new(),
            scenarios: vec![(Arc::new(info), Arc::new(outcome))],
            duration: Duration::ZERO,
            warnings: Vec::new(),
            directory: PathBuf::new(),
            coverage: None,
            jobs: Vec::new(),
            guarantees: Vec::new(),
            findings: Vec::new(),
        }
    }

    fn accepted(result: &RunResult) -> KnownFailures {
        let mut known = KnownFailures::default();
        known.accept(result);
        known
    }

    #[test]
    fn scenario_is_known_only_if_it_fails_with_the_same_values() {
        let known = accepted(&run(&[step_failure(4), violation()], 6));
        let error = Evidence::new(Exit::HarnessError, "disk full");
        for (evidence, requests, exit) in [
            (vec![violation(), step_failure(4)], 6, Exit::Passed),
            (vec![step_failure(3), violation()], 6, Exit::Failed),
            (vec![step_failure(4), violation()], 7, Exit::Failed),
            (
                vec![step_failure(4), violation(), violation()],
                6,
                Exit::Failed,
            ),
            (vec![step_failure(4), violation(), error], 6, Exit::Failed),
        ] {
            let checked = known.check(&run(&evidence, requests));
            assert_eq!(
                (checked.exit, checked.scenarios[0].1.verdict),
                (exit, exit),
                "{evidence:?}"
            );
        }
    }

    #[test]
    fn known_failure_can_be_restored() {
        let result = run(&[violation()], 6);
        let mut outcome = ScenarioOutcome::clone(&accepted(&result).check(&result).scenarios[0].1);
        outcome.restore();
        assert_eq!(outcome, *result.scenarios[0].1);
    }

    #[test]
    fn scenarios_that_did_not_run_keep_the_gate_from_passing() {
        let mut result = run(&[violation()], 6);
        let known = accepted(&result);
        let skipped = (
            Arc::clone(&result.scenarios[0].0),
            Arc::new(ScenarioOutcome::skipped()),
        );
        result.scenarios.push(skipped);
        assert_eq!(known.check(&result).exit, Exit::Inconclusive);
    }

    #[test]
    fn accepting_again_keeps_the_reason_until_the_scenario_passes() {
        let mut known = accepted(&run(&[step_failure(4)], 6));
        known.scenarios[0].reason = Some("issue #7".to_owned());
        known.accept(&run(&[step_failure(3)], 6));
        known.accept(&run(&[Evidence::new(Exit::Inconclusive, "")], 0));
        assert_eq!(known.scenarios.len(), 1);
        assert_eq!(known.scenarios[0].reason.as_deref(), Some("issue #7"));
        assert_eq!(parse::<KnownFailures>(&known.to_yaml()).unwrap(), known);
        known.accept(&run(&[], 5));
        assert_eq!(
            parse::<KnownFailures>(&known.to_yaml()).unwrap(),
            KnownFailures::default()
        );
    }
}
