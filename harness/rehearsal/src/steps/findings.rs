//! Converts the checker's result into what a scenario's report shows: the reasons for the verdict
//! ([`Evidence`]), the warnings and an excerpt of the history.

use indexmap::IndexMap;
use rehearsal_checker::check::{CheckResult, Finding, Rule, Verdict, Violation};
use rehearsal_checker::history::{Conclusion, Entry};
use rehearsal_checker::timeline;
use rehearsal_gherkin::{Evidence, ScenarioOutcome, Warning};
use rehearsal_run::Exit;

/// Converts the steps' verdict to a `Conclusion` for the history.
pub(super) fn conclusion(verdict: Exit) -> Conclusion {
    match verdict {
        Exit::Passed => Conclusion::Passed,
        Exit::Failed => Conclusion::Failed,
        Exit::Invalid => Conclusion::Invalid,
        Exit::HarnessError => Conclusion::Error,
        Exit::Inconclusive => Conclusion::Inconclusive,
        Exit::Interrupted => Conclusion::Interrupted,
    }
}

/// Returns the checker's findings that the steps have not already reported.
pub(super) fn collect_evidence(result: &CheckResult, outcome: &ScenarioOutcome) -> Vec<Evidence> {
    let mut evidence: Vec<Evidence> = count_violations(&result.violations)
        .iter()
        .map(|(violation, times)| {
            let times = match times {
                1 => String::new(),
                _ => format!(", {times} times"),
            };
            let entries: Vec<String> = violation.evidence.iter().map(ToString::to_string).collect();
            let message = format!(
                "{}: {}{times} (history: {})",
                violation.rule,
                violation.text,
                entries.join(", ")
            );
            let exit = if result.blames_system(violation) {
                Exit::Failed
            } else {
                Exit::HarnessError
            };
            Evidence::new(exit, message)
                .with_rule(violation.rule.id())
                .with_entries(violation.evidence.clone())
        })
        .collect();
    let errors = result.errors.iter();
    // Harness errors come first because they may explain the violations.
    let errors = errors.map(|error| to_evidence(Exit::HarnessError, error));
    evidence.splice(0..0, errors);
    // Report inconclusive findings, such as an unconfirmed fault, only if all steps passed. If the
    // scenario stopped early, such findings are expected. In that case, `Failure::excuses` picks
    // those that can explain the failure.
    if result.verdict == Verdict::Inconclusive && outcome.verdict == Exit::Passed {
        evidence.extend(
            result
                .inconclusive
                .iter()
                .map(|reason| to_evidence(Exit::Inconclusive, reason)),
        );
    }
    // The error that ended a step may also be in the history. Do not report it twice.
    let is_reported = |message: &str| outcome.evidence.iter().any(|one| one.message == message);
    evidence.retain(|one| !is_reported(&one.message));
    merge_duplicates(evidence)
}

pub(super) fn to_evidence(verdict: Exit, finding: &Finding) -> Evidence {
    Evidence::new(verdict, &finding.text)
        .with_finding(finding.kind.id())
        .with_entries(finding.evidence.clone())
}

/// Returns the checker's warnings, followed by the warnings in `network`, which are reported as
/// refused connections.
pub(super) fn collect_warnings(result: &CheckResult, network: Vec<String>) -> Vec<Warning> {
    let network = network.into_iter().map(|message| Warning {
        rule: rehearsal_checker::check::FindingKind::RefusedConnection
            .id()
            .to_owned(),
        message,
        entries: Vec::new(),
    });
    let warnings = count_violations(&result.warnings).into_iter();
    warnings
        .map(|(warning, _)| Warning {
            rule: warning.rule.id().to_owned(),
            message: format!("{}: {}", warning.rule, warning.text),
            entries: warning.evidence,
        })
        .chain(network)
        .collect()
}

/// Merges findings that have the same verdict and text. A merged finding says how often it occurred
/// and cites the history entries of every occurrence.
fn merge_duplicates(evidence: Vec<Evidence>) -> Vec<Evidence> {
    let mut merged: IndexMap<(Exit, String), (Evidence, usize)> = IndexMap::new();
    for one in evidence {
        let key = (one.verdict, one.message.clone());
        if let Some((other, times)) = merged.get_mut(&key) {
            other.entries.extend(one.entries);
            *times += 1;
        } else {
            merged.insert(key, (one, 1));
        }
    }
    let labeled = merged.into_values().map(|(mut one, times)| {
        if times > 1 {
            one.message = format!("{} ({times} times)", one.message);
        }
        one
    });
    labeled.collect()
}

/// Merges identical violations and returns each with the number of times that it occurred. A merged
/// violation cites the history entries of every occurrence.
fn count_violations(violations: &[Violation]) -> Vec<(Violation, usize)> {
    let mut counts: IndexMap<(Rule, &str), (Violation, usize)> = IndexMap::new();
    for violation in violations {
        counts
            .entry((violation.rule, &violation.text))
            .and_modify(|(one, times)| {
                one.evidence.extend(&violation.evidence);
                *times += 1;
            })
            .or_insert_with(|| (violation.clone(), 1));
    }
    limit_per_rule(counts.into_values())
}

/// Limits how many violations are reported for each rule, because thousands of messages may violate
/// the same rule. The last reported violation says how many were omitted.
fn limit_per_rule(all: impl Iterator<Item = (Violation, usize)>) -> Vec<(Violation, usize)> {
    const MAX_PER_RULE: usize = 20;
    let mut kept = Vec::new();
    // For each rule: the number of violations, and the index of the last one in `kept`.
    let mut per_rule: IndexMap<Rule, (usize, usize)> = IndexMap::new();
    for one in all {
        let (count, last) = per_rule.entry(one.0.rule).or_default();
        *count += 1;
        if *count <= MAX_PER_RULE {
            *last = kept.len();
            kept.push(one);
        }
    }
    for (count, last) in per_rule
        .into_values()
        .filter(|(count, _)| *count > MAX_PER_RULE)
    {
        let more = count - MAX_PER_RULE;
        let text = &mut kept[last].0.text;
        *text = format!("{text}; and {more} more like this (run `rehearse analyze` to list them)");
    }
    kept
}

/// Returns the history lines that the most severe findings cite, and the events leading up to them.
pub(super) fn excerpt_lines(
    entries: &[Entry],
    outcome: &ScenarioOutcome,
    checked: &[Evidence],
) -> Vec<String> {
    let all = || outcome.evidence.iter().chain(checked);
    let Some(worst) = all().map(|evidence| evidence.verdict).max() else {
        return Vec::new();
    };
    let cited: Vec<u64> = all()
        .filter(|evidence| evidence.verdict == worst)
        .flat_map(|evidence| &evidence.entries)
        .copied()
        .collect();
    timeline::failure_excerpt(entries, &cited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::HistoryBuilder;
    use rehearsal_checker::history::Event;

    #[test]
    fn limits_violations_per_rule() {
        let violation = |rule, number| Violation {
            rule,
            text: format!("M{number}"),
            evidence: vec![number],
        };
        let mut all: Vec<_> = (1..=500)
            .map(|number| violation(Rule::MessageLost, number))
            .collect();
        all.push(violation(Rule::EarlyDelete, 7));
        let kept = count_violations(&all);
        assert_eq!(kept.len(), 21);
        insta::assert_snapshot!(kept[19].0.text);
        assert_eq!(kept[20].0, violation(Rule::EarlyDelete, 7));
    }

    #[test]
    fn merges_repeated_findings() {
        let harness_error = || Event::HarnessError {
            reason: "a connection was lost".to_owned(),
        };
        let story = HistoryBuilder::new()
            .shipped("M1")
            .then(harness_error())
            .then(harness_error());
        let story = story.idle().then(harness_error());
        let result = story.check();
        let outcome = ScenarioOutcome::skipped();
        let evidence = collect_evidence(&result, &outcome);
        let errors: Vec<_> = evidence
            .iter()
            .filter(|one| one.finding.as_deref() == Some("harness-error"))
            .collect();
        assert_eq!(errors.len(), 1, "{evidence:?}");
        insta::assert_snapshot!(errors[0].message, @"a connection was lost (3 times)");
        assert_eq!(errors[0].entries.len(), 3);
    }

    #[test]
    fn excerpt_marks_cited_entries() {
        let story = HistoryBuilder::new()
            .shipped("M1")
            .reached("shipped", "M1")
            .idle();
        let result = story.check();
        let outcome = ScenarioOutcome::skipped();
        let evidence = collect_evidence(&result, &outcome);
        let lines = excerpt_lines(&story.entries(), &outcome, &evidence);
        assert!(lines.len() > 2 && lines.len() <= 10, "{lines:?}");
        assert!(lines.iter().any(|line| line.starts_with('▶')), "{lines:?}");
        assert!(lines.iter().all(|line| line.contains("M1")), "{lines:?}");
    }
}
