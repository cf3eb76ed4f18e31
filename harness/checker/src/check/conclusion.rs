//! Combines the checker's result with the result of the scenario's steps. When a saved history file
//! is checked, the steps cannot run again, so their result is read from the history.

use super::totals::last_snapshot;
use super::{
    CheckResult, Evidence, Finding, FindingKind, Rule, Verdict, Violation, check_history, count,
};
use crate::history::{Conclusion, CountSource, Event};

/// Checks a complete history, including the recorded result of the scenario's steps. In the
/// verdict, a violation takes precedence over an error, and an error takes precedence over an
/// inconclusive result.
pub fn check_with_conclusion(evidence: Evidence<'_>) -> CheckResult {
    let mut result = check_history(evidence);
    result.errors.extend(recount_totals(evidence));
    let concluded = evidence
        .entries
        .iter()
        .rev()
        .find_map(|entry| match &entry.event {
            Event::Concluded { verdict, reasons } => Some((entry.seq, *verdict, reasons)),
            _ => None,
        });
    if let Some((seq, verdict, reasons)) = concluded {
        apply_conclusion(&mut result, seq, verdict, reasons);
    }
    result.verdict = Verdict::from_result(&result);
    result
}

/// Adds the result of the steps to `result`.
fn apply_conclusion(result: &mut CheckResult, seq: u64, verdict: Conclusion, reasons: &[String]) {
    let description = if reasons.is_empty() {
        "no reason was recorded".to_owned()
    } else {
        reasons.join("; ")
    };
    let finding = |kind| Finding::new(kind, &description, vec![seq]);
    match verdict {
        Conclusion::Passed => {}
        // If the harness may have missed events, a failed step is an error and not a violation.
        Conclusion::Failed if result.ambiguities.is_empty() => result.violations.push(Violation {
            rule: Rule::StepFailed,
            text: description,
            evidence: vec![seq],
        }),
        Conclusion::Failed | Conclusion::Error | Conclusion::Invalid => {
            result.errors.push(finding(FindingKind::ScenarioError));
        }
        Conclusion::Inconclusive | Conclusion::Interrupted => {
            result
                .inconclusive
                .push(finding(FindingKind::ScenarioInconclusive));
        }
    }
}

/// Recomputes each observed total from the history, and reports those that differ from their last
/// recorded value.
fn recount_totals(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut errors = Vec::new();
    let observed = last_snapshot(evidence)
        .into_iter()
        .filter_map(|(total, mut sources)| Some((total, sources.remove(&CountSource::Observed)?)))
        .flat_map(|(total, labels)| labels.into_iter().map(move |label| (total, label)));
    for (total, (label, (value, seq))) in observed {
        let declared = evidence.manifest.totals.get(total);
        let Some(counter) = declared.and_then(|total| total.observed.as_ref()) else {
            continue;
        };
        let before = evidence.entries.partition_point(|entry| entry.seq < seq);
        let earlier = Evidence {
            entries: &evidence.entries[..before],
            ..evidence
        };
        let sum = count(earlier, counter)
            .get(label)
            .copied()
            .unwrap_or_default();
        if sum != value {
            let text = format!(
                "entry {seq} records {value} for `{total}`, but the earlier entries add up to \
                 {sum}; the history was modified, or it was recorded with a different \
                 manifest"
            );
            errors.push(Finding::new(FindingKind::HistoryAltered, text, vec![seq]));
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};

    #[test]
    fn detects_altered_total() {
        let counted = |value| {
            let event = Event::Counted {
                total: "shipments".to_owned(),
                label: None,
                source: CountSource::Observed,
                value,
            };
            check_concluded(
                &HistoryBuilder::new().shipped("M1").idle().then(event),
                Conclusion::Passed,
            )
        };
        assert_eq!(counted(1).verdict, Verdict::Passed);
        assert_eq!(counted(99).verdict, Verdict::Error);
        assert_eq!(counted(99).errors[0].kind, FindingKind::HistoryAltered);
    }

    fn check_concluded(history: &HistoryBuilder, verdict: Conclusion) -> CheckResult {
        let history = history.clone().then(Event::Concluded {
            verdict,
            reasons: vec!["reason".to_owned()],
        });
        check_with_conclusion(Evidence {
            manifest: &MANIFEST,
            entries: &history.entries(),
        })
    }

    #[test]
    fn clean_history_takes_verdict_of_steps() {
        let history = HistoryBuilder::new().shipped("M1").idle();
        for (conclusion, verdict) in [
            (Conclusion::Passed, Verdict::Passed),
            (Conclusion::Failed, Verdict::Failed),
            (Conclusion::Error, Verdict::Error),
            (Conclusion::Invalid, Verdict::Error),
            (Conclusion::Inconclusive, Verdict::Inconclusive),
            (Conclusion::Interrupted, Verdict::Inconclusive),
        ] {
            assert_eq!(
                check_concluded(&history, conclusion).verdict,
                verdict,
                "{conclusion:?}"
            );
        }
        let errors = check_concluded(&history, Conclusion::Error).errors;
        assert_eq!(errors.len(), 1);
        assert_eq!(
            (errors[0].kind, &*errors[0].text),
            (FindingKind::ScenarioError, "reason")
        );
    }

    #[test]
    fn violation_overrides_result_of_steps() {
        let history = HistoryBuilder::new()
            .shipped("M1")
            .reached("shipped", "M1")
            .idle();
        for conclusion in [
            Conclusion::Passed,
            Conclusion::Error,
            Conclusion::Inconclusive,
        ] {
            assert_eq!(
                check_concluded(&history, conclusion).verdict,
                Verdict::Failed,
                "{conclusion:?}"
            );
        }
    }
}
