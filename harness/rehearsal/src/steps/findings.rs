//! Converts the checker's result into a scenario's evidence, warnings and history excerpt.

use indexmap::IndexMap;
use rehearsal_checker::history::{Conclusion, Entry};
use rehearsal_checker::judge::{Finding, Judgement, Rule, Verdict, Violation};
use rehearsal_checker::timeline;
use rehearsal_gherkin::{Evidence, Exit, ScenarioOutcome, Warning};

/// Converts the verdict of the steps to its form in the history.
pub(super) fn conclusion(verdict: Exit) -> Conclusion {
    match verdict {
        Exit::Passed => Conclusion::Passed,
        Exit::Failed => Conclusion::Failed,
        Exit::Invalid => Conclusion::Invalid,
        Exit::Broken => Conclusion::Error,
        Exit::Unproven => Conclusion::Unproven,
        Exit::Interrupted => Conclusion::Interrupted,
    }
}

/// Returns the checker's findings that the steps have not already reported.
pub(super) fn evidence_of(judgement: &Judgement, outcome: &ScenarioOutcome) -> Vec<Evidence> {
    let mut evidence: Vec<Evidence> = counted(&judgement.violations)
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
            let doubted = judgement.is_in_doubt(violation);
            let exit = if doubted { Exit::Broken } else { Exit::Failed };
            Evidence::new(exit, message)
                .with_rule(violation.rule.id())
                .shown_by(violation.evidence.clone())
        })
        .collect();
    let errors = judgement.errors.iter();
    // Harness errors come first because they may explain the violations.
    let found = |exit, finding: &Finding| {
        Evidence::new(exit, &finding.text)
            .with_finding(finding.kind.id())
            .shown_by(finding.evidence.clone())
    };
    let errors = errors.map(|error| found(Exit::Broken, error));
    evidence.splice(0..0, errors);
    // A missing event is only significant if the scenario ran to completion.
    if judgement.verdict == Verdict::Unproven && outcome.verdict == Exit::Passed {
        evidence.extend(
            judgement
                .unproven
                .iter()
                .map(|reason| found(Exit::Unproven, reason)),
        );
    }
    // The error that ended a step may also be in the history.
    let told = |message: &str| outcome.evidence.iter().any(|one| one.message == message);
    evidence.retain(|one| !told(&one.message));
    once(evidence)
}

/// Returns the checker's warnings.
pub(super) fn warnings_of(judgement: &Judgement) -> Vec<Warning> {
    let warnings = counted(&judgement.warnings).into_iter();
    warnings
        .map(|(warning, _)| Warning {
            rule: warning.rule.id().to_owned(),
            message: format!("{}: {}", warning.rule, warning.text),
            entries: warning.evidence,
        })
        .collect()
}

/// Merges evidence with identical messages, keeping a count and all history entries.
fn once(evidence: Vec<Evidence>) -> Vec<Evidence> {
    let mut told: IndexMap<(Exit, String), (Evidence, usize)> = IndexMap::new();
    for one in evidence {
        let words = (one.verdict, one.message.clone());
        if let Some((other, times)) = told.get_mut(&words) {
            other.entries.extend(one.entries);
            *times += 1;
        } else {
            told.insert(words, (one, 1));
        }
    }
    let counted = told.into_values().map(|(mut one, times)| {
        if times > 1 {
            one.message = format!("{} ({times} times)", one.message);
        }
        one
    });
    counted.collect()
}

/// Merges identical violations, keeping a count and all history entries.
fn counted(violations: &[Violation]) -> Vec<(Violation, usize)> {
    let mut counted: IndexMap<(Rule, &str), (Violation, usize)> = IndexMap::new();
    for violation in violations {
        counted
            .entry((violation.rule, &violation.text))
            .and_modify(|(one, times)| {
                one.evidence.extend(&violation.evidence);
                *times += 1;
            })
            .or_insert_with(|| (violation.clone(), 1));
    }
    first_of_each_rule(counted.into_values())
}

/// Limits the violations per rule, since every message may violate the same one. The last violation
/// that is kept says how many were omitted.
fn first_of_each_rule(all: impl Iterator<Item = (Violation, usize)>) -> Vec<(Violation, usize)> {
    const MOST: usize = 20;
    let mut told = Vec::new();
    // For each rule: the number of violations, and the index of the last one kept.
    let mut of_rule: IndexMap<Rule, (usize, usize)> = IndexMap::new();
    for one in all {
        let (count, last) = of_rule.entry(one.0.rule).or_default();
        *count += 1;
        if *count <= MOST {
            *last = told.len();
            told.push(one);
        }
    }
    for (count, last) in of_rule.into_values().filter(|(count, _)| *count > MOST) {
        let more = count - MOST;
        let text = &mut told[last].0.text;
        *text = format!("{text}; {more} more omitted (run `rehearse analyze` to list them)");
    }
    told
}

/// Returns the history lines that the most severe findings cite, and the events leading up to them.
pub(super) fn convicting(
    entries: &[Entry],
    outcome: &ScenarioOutcome,
    judged: &[Evidence],
) -> Vec<String> {
    let all = || outcome.evidence.iter().chain(judged);
    let Some(gravest) = all().map(|evidence| evidence.verdict).max() else {
        return Vec::new();
    };
    let cited: Vec<u64> = all()
        .filter(|evidence| evidence.verdict == gravest)
        .flat_map(|evidence| &evidence.entries)
        .copied()
        .collect();
    timeline::leading_to(entries, &cited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::history::Event;
    use rehearsal_checker::judge::story::Story;

    #[test]
    fn of_a_rule_that_is_broken_for_every_message_the_first_are_told() {
        let broken = |rule, number| Violation {
            rule,
            text: format!("M{number}"),
            evidence: vec![number],
        };
        let mut all: Vec<_> = (1..=500)
            .map(|number| broken(Rule::MessageLost, number))
            .collect();
        all.push(broken(Rule::EarlyDelete, 7));
        let told = counted(&all);
        assert_eq!(told.len(), 21);
        insta::assert_snapshot!(told[19].0.text);
        assert_eq!(told[20].0, broken(Rule::EarlyDelete, 7));
    }

    #[test]
    fn what_is_found_again_and_again_is_told_once_with_all_its_entries() {
        let trouble = || Event::Trouble {
            reason: "a connection was lost".to_owned(),
        };
        let story = Story::new().shipped("M1").then(trouble()).then(trouble());
        let story = story.quiet().then(trouble());
        let judgement = story.judged();
        let outcome = ScenarioOutcome::left_out();
        let evidence = evidence_of(&judgement, &outcome);
        let of_trouble: Vec<_> = evidence
            .iter()
            .filter(|one| one.message.starts_with("a connection was lost"))
            .collect();
        assert_eq!(of_trouble.len(), 1, "{evidence:?}");
        assert_eq!(of_trouble[0].message, "a connection was lost (3 times)");
        assert_eq!(of_trouble[0].entries.len(), 3);
    }

    #[test]
    fn the_excerpt_marks_what_is_cited_and_shows_what_led_there() {
        let story = Story::new().shipped("M1").passed("shipped", "M1").quiet();
        let judgement = story.judged();
        let outcome = ScenarioOutcome::left_out();
        let evidence = evidence_of(&judgement, &outcome);
        let lines = convicting(&story.entries(), &outcome, &evidence);
        assert!(lines.len() > 2 && lines.len() <= 10, "{lines:?}");
        assert!(lines.iter().any(|line| line.starts_with('▶')), "{lines:?}");
        assert!(lines.iter().all(|line| line.contains("M1")), "{lines:?}");
    }
}
