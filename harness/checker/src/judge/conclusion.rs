//! Combines the checker's result with the result of the scenario's steps, for when only the history
//! file is available.

use super::totals::last_counted;
use super::{Evidence, Finding, FindingKind, Judgement, Rule, Verdict, Violation, count, judge};
use crate::history::{Conclusion, CountSource, Event};

/// Checks a complete history, including the recorded result of its steps. A violation takes
/// precedence over an error, and an error over an inconclusive result.
pub fn judge_concluded(evidence: Evidence<'_>) -> Judgement {
    let mut judgement = judge(evidence);
    judgement.errors.extend(miscounted(evidence));
    let concluded = evidence
        .entries
        .iter()
        .rev()
        .find_map(|entry| match &entry.event {
            Event::Concluded { verdict, reasons } => Some((entry.seq, *verdict, reasons)),
            _ => None,
        });
    if let Some((seq, verdict, reasons)) = concluded {
        conclude(&mut judgement, seq, verdict, reasons);
    }
    judgement.verdict = Verdict::of(&judgement);
    judgement
}

/// Adds the result of the steps to `result`.
fn conclude(judgement: &mut Judgement, seq: u64, verdict: Conclusion, reasons: &[String]) {
    let told = if reasons.is_empty() {
        "no reason was recorded".to_owned()
    } else {
        reasons.join("; ")
    };
    let found = |kind| Finding::new(kind, &told, vec![seq]);
    match verdict {
        Conclusion::Passed => {}
        // If the harness may have missed events, a failed step is an error and not a violation.
        Conclusion::Failed if judgement.doubts.is_empty() => judgement.violations.push(Violation {
            rule: Rule::StepFailed,
            text: told,
            evidence: vec![seq],
        }),
        Conclusion::Failed | Conclusion::Error | Conclusion::Invalid => {
            judgement.errors.push(found(FindingKind::ScenarioError));
        }
        Conclusion::Unproven | Conclusion::Interrupted => {
            judgement
                .unproven
                .push(found(FindingKind::ScenarioUnproven));
        }
    }
}

/// Recounts the observed totals of the last snapshot, and reports those that differ from the
/// recorded values.
fn miscounted(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut errors = Vec::new();
    let witnessed = last_counted(evidence)
        .into_iter()
        .filter_map(|(total, mut sources)| Some((total, sources.remove(&CountSource::Witness)?)))
        .flat_map(|(total, labels)| labels.into_iter().map(move |label| (total, label)));
    for (total, (label, (value, seq))) in witnessed {
        let total_of_manifest = evidence.manifest.totals.get(total);
        let Some(witness) = total_of_manifest.and_then(|total| total.witness.as_ref()) else {
            continue;
        };
        let before = evidence.entries.partition_point(|entry| entry.seq < seq);
        let earlier = Evidence {
            entries: &evidence.entries[..before],
            ..evidence
        };
        let counted = count(earlier, witness)
            .get(label)
            .copied()
            .unwrap_or_default();
        if counted != value {
            let text = format!(
                "entry {seq} records {value} for `{total}`, but the earlier entries add up to \
                 {counted}; the history was modified, or it was recorded with a different \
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
    use crate::judge::story::{MANIFEST, Story};

    #[test]
    fn a_figure_that_its_own_entries_do_not_come_to_was_altered() {
        let counted = |value| {
            let event = Event::Counted {
                total: "shipments".to_owned(),
                label: None,
                source: CountSource::Witness,
                value,
            };
            judged(
                &Story::new().shipped("M1").quiet().then(event),
                Conclusion::Passed,
            )
        };
        assert_eq!(counted(1).verdict, Verdict::Passed);
        assert_eq!(counted(99).verdict, Verdict::Error);
        assert_eq!(counted(99).errors[0].kind, FindingKind::HistoryAltered);
    }

    fn judged(story: &Story, verdict: Conclusion) -> Judgement {
        let story = story.clone().then(Event::Concluded {
            verdict,
            reasons: vec!["reason".to_owned()],
        });
        judge_concluded(Evidence {
            manifest: &MANIFEST,
            entries: &story.entries(),
        })
    }

    #[test]
    fn a_history_without_blemish_is_no_better_than_its_run() {
        let story = Story::new().shipped("M1").quiet();
        for (word, verdict) in [
            (Conclusion::Passed, Verdict::Passed),
            (Conclusion::Failed, Verdict::Failed),
            (Conclusion::Error, Verdict::Error),
            (Conclusion::Invalid, Verdict::Error),
            (Conclusion::Unproven, Verdict::Unproven),
            (Conclusion::Interrupted, Verdict::Unproven),
        ] {
            assert_eq!(judged(&story, word).verdict, verdict, "{word:?}");
        }
        let told = judged(&story, Conclusion::Error).errors;
        assert_eq!(told.len(), 1);
        assert_eq!(
            (told[0].kind, &*told[0].text),
            (FindingKind::ScenarioError, "reason")
        );
    }

    #[test]
    fn a_broken_rule_outweighs_what_the_run_came_to() {
        let story = Story::new().shipped("M1").passed("shipped", "M1").quiet();
        for word in [Conclusion::Passed, Conclusion::Error, Conclusion::Unproven] {
            assert_eq!(judged(&story, word).verdict, Verdict::Failed, "{word:?}");
        }
    }
}
