//! Turns the attempts at a test into its outcome.

use std::time::Duration;

use rehearsal_core::text::plural;

use crate::behavior::Behavior;
use crate::judge::confirm::{weigh, with_earlier_damage};
use crate::judge::miss::Miss;
use crate::judge::retry::substitution_note;
use crate::judge::test::{Judge, Judgment, Need, available};
use crate::model::error::JudgeError;
use crate::model::fault_kind::FaultKind;
use crate::model::mark::Mark;
use crate::model::outcome::{MarkReason, Outcome, ReasonId};
use crate::model::point::{CrashPoint, Phase, Site, TestCase};
use crate::model::trace::Trace;
use crate::plan::pairs::{second_faults, second_faults_of_race};
use crate::recording::test::{Attempt, RecordedTest};

/// Returns the outcome of `recorded`, whose test the plan has as `test`.
pub(crate) fn of_test(
    behavior: &Behavior,
    test: &TestCase,
    recorded: &RecordedTest,
) -> Result<Outcome, Need> {
    let outcome = match &recorded.confirmation {
        None => of_attempt(behavior, test, &recorded.first)?,
        Some(careful) => {
            let careful = of_attempt(behavior, test, careful)?;
            match of_attempt(behavior, test, &recorded.first) {
                Ok(fast) => weigh(&fast, careful),
                Err(need) if careful.mark == Mark::Inconclusive => return Err(need),
                // The first attempt has stopped at damage that no longer counts.
                Err(_) => careful,
            }
        }
    };
    Ok(Outcome {
        duration: recorded.duration,
        is_reused: recorded.is_reused,
        ..outcome
    })
}

fn of_attempt(behavior: &Behavior, test: &TestCase, attempt: &Attempt) -> Result<Outcome, Need> {
    let attempted = attempted(test, attempt.substitute.as_ref());
    let judge = match available(Judge::new(behavior, &attempted))? {
        Ok(judge) => judge,
        Err(error) => return Ok(without_controls(test, &error)),
    };
    let outcome = match &attempt.run {
        Ok(run) => of_judgment(behavior, test, attempt, judge.judge(run)?),
        Err(error) => Outcome::error(test, error),
    };
    let earlier = attempt.damaged.as_ref();
    let earlier = earlier.and_then(|earlier| of_attempt(behavior, test, earlier).ok());
    Ok(
        match earlier.filter(|earlier| !earlier.differences.is_empty()) {
            Some(earlier) => with_earlier_damage(outcome, &earlier),
            None => outcome,
        },
    )
}

/// Returns `test` with its fault at the `substitute`, if there is one.
pub fn attempted(test: &TestCase, substitute: Option<&CrashPoint>) -> TestCase {
    TestCase {
        site: substitute
            .cloned()
            .map_or_else(|| test.site.clone(), Site::Call),
        ..test.clone()
    }
}

/// Returns the outcome of `test`, if the run of `attempt` has got `result`.
pub fn of_judgment(
    behavior: &Behavior,
    test: &TestCase,
    attempt: &Attempt,
    result: Judgment,
) -> Outcome {
    let (mark, reasons) = conclude(&result, attempt.number);
    let has_passed = mark == Mark::Survived;
    let mut notes = result.notes;
    let substitute = attempt.substitute.as_ref();
    notes.extend(substitute.and_then(|point| substitution_note(test, point)));
    let failed_run = attempt.run.as_ref().ok().filter(|_| !has_passed);
    Outcome {
        test: test.clone(),
        mark,
        reasons,
        is_untouched: result.comparison.is_untouched,
        differences: result.comparison.differences,
        second_chance: result.second_chance,
        fates: result.fates,
        hits: result.hits,
        outlasted: result.outlasted,
        has_abandoned_job: result.has_abandoned_job,
        notes,
        follow_up: result.follow_up,
        recovery: result.recovery.filter(|_| has_passed),
        is_reused: false,
        attempts: attempt.number,
        duration: Duration::ZERO,
        history: Some(result.history),
        excerpt: failed_run.map_or_default(|run| run.excerpt.clone()),
        is_cut_short: result.is_cut_short,
        awaited_sweeper: result.awaited_sweeper,
        sequence: result.sequence,
        second_faults: if has_passed {
            next_faults(behavior, test, &result.trace)
        } else {
            Vec::new()
        },
    }
}

/// Returns the mark and the reasons of the last of `attempts`. A test that did not happen is inconclusive,
/// unless it cannot happen.
fn conclude(result: &Judgment, attempts: u32) -> (Mark, Vec<MarkReason>) {
    let mark = result.assessment.mark();
    let mut reasons = result.assessment.reasons().to_vec();
    let missed = reasons
        .iter_mut()
        .rfind(|reason| matches!(reason.id, ReasonId::NotReached | ReasonId::FaultIncomplete));
    match (mark, result.miss.zip(missed)) {
        (
            Mark::Unreached,
            Some((Miss::Impossible(evidence) | Miss::Optional(evidence), reason)),
        ) => {
            evidence.clone_into(&mut reason.text);
            (Mark::Unreached, reasons)
        }
        (Mark::Unreached | Mark::Inconclusive, Some((Miss::Chance(remedy), reason))) => {
            let attempts = plural(attempts as usize, "attempt");
            reason.text = format!("{} ({attempts}); {remedy}", reason.text);
            (Mark::Inconclusive, reasons)
        }
        _ => (mark, reasons),
    }
}

/// Returns the faults that can follow that of `test` in the `recovery`, if pairs were requested.
fn next_faults(behavior: &Behavior, test: &TestCase, recovery: &Trace) -> Vec<(bool, TestCase)> {
    let has_pairs = behavior.request.pairs.is_some()
        && test.then.is_none()
        && !test.races_its_repeat()
        && !test.races_its_job
        && !test.fault.dooms_job()
        && !test.fault.is_system_wide()
        && test
            .site
            .crash_point()
            .is_some_and(|point| point.phase == Phase::Work);
    if !has_pairs {
        Vec::new()
    } else if test.fault == FaultKind::Race {
        let other = test.against.as_ref().or(test.kind.as_ref());
        let flows = [test.kind.as_ref(), other].map(|kind| behavior.flow_of(kind));
        second_faults_of_race(behavior.scope(), test, recovery, flows)
    } else {
        second_faults(
            behavior.scope(),
            test,
            recovery,
            behavior.traces_of(&test.load()),
        )
    }
}

/// Returns the outcome of a test with several messages whose serial runs ended with `error`.
pub fn without_controls(test: &TestCase, error: &JudgeError) -> Outcome {
    let outcome = Outcome::error(test, error);
    if error.is_harness_error() {
        return outcome;
    }
    // A system may have room for only a few messages, which says nothing against it. Neither does a sample
    // that needs other rows than those of its rival.
    let load = test.load();
    if !load.is_race || load.is_sample() && load.against.is_some() {
        let reason = format!(
            "a control run with {} messages did not pass: {error}",
            test.messages
        );
        return Outcome {
            mark: Mark::Unreached,
            reasons: vec![MarkReason::new(ReasonId::NotReached, reason)],
            ..outcome
        };
    }
    let reason = format!("a control run with a second message did not pass: {error}");
    Outcome {
        mark: Mark::Inconclusive,
        reasons: vec![MarkReason::new(ReasonId::NotReached, reason)],
        ..outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::test;

    #[test]
    fn a_sample_need_not_work_on_the_rows_of_another() {
        let mark = |kind: &str, against: Option<&str>| {
            let race = TestCase {
                kind: Some(kind.to_owned()),
                against: against.map(str::to_owned),
                messages: 2,
                ..test(FaultKind::Race, "insert a")
            };
            without_controls(&race, &JudgeError::Unstable(Vec::new())).mark
        };
        assert_eq!(mark("pay#1", Some("refund#1")), Mark::Unreached);
        assert_eq!(mark("pay#1", None), Mark::Inconclusive);
        assert_eq!(mark("pay", Some("refund")), Mark::Inconclusive);
    }
}
