//! Rule `finished-dead-letter`: a dead-letter queue holds no message of a finished job. An operator
//! who found one might run the job again.
//!
//! A queue reports how many messages it holds, but not which. The rule therefore fires only if
//! there are more dead letters than the unfinished jobs can account for.

use rehearsal_core::text::plural;
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;

use super::super::totals::last_counted;
use crate::history::CountSource;
use crate::judge::{Evidence, Ledger, Rule, Share, Violation};

/// The maximum number of jobs to name in the violation.
const NAMED: usize = 5;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let figures = last_counted(evidence);
    let dead = figures
        .get(DEAD_LETTERS)
        .and_then(|of| of.get(&CountSource::Claim));
    let Some((dead, counted)) = dead.and_then(|of| of.get("")).copied() else {
        return Vec::new();
    };
    let is_finished = |share: &Share<'_>| {
        let subscribers = || ledger.shares_of(share.message).skip(1);
        let has_got_it = |name: &str| subscribers().any(|it| it.subscriber == Some(name));
        let mut owed = evidence
            .manifest
            .subscribers
            .iter()
            .filter(|it| it.every_job);
        share.account.is_finished()
            || (share.is_handed_on
                && subscribers().all(|it| it.account.is_finished())
                && owed.all(|it| has_got_it(&it.name)))
    };
    let finished: Vec<Share<'_>> = ledger
        .shares()
        .filter(|share| is_finished(share) && !share.account.left().is_empty())
        .collect();
    let of_finished: usize = finished.iter().map(|it| it.account.left().len()).sum();
    let of_finished = i64::try_from(of_finished).unwrap_or(i64::MAX);
    let (_, copies) = ledger.copies_left();
    let certain = (dead - (copies - of_finished)).min(of_finished);
    if certain <= 0 {
        return Vec::new();
    }
    let names: Vec<String> = finished.iter().map(Share::to_string).collect();
    let more = names.len().saturating_sub(NAMED);
    let mut shown = names[..names.len().min(NAMED)].join(", ");
    if more > 0 {
        shown = format!("{shown} and {more} more");
    }
    let text = if certain == of_finished {
        format!("{shown} finished but ended up in a dead-letter queue; delete messages once their job is done")
    } else {
        format!(
            "a dead-letter queue holds {} for finished jobs (among {shown}); \
             delete messages once their job is done",
            plural(certain, "message")
        )
    };
    let ends = finished
        .iter()
        .filter_map(|share| share.account.ends.last());
    vec![Violation {
        rule: Rule::FinishedDeadLetter,
        text,
        evidence: ends
            .map(|(at, _)| *at)
            .take(NAMED)
            .chain([counted])
            .collect(),
    }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::{MANIFEST, Story};

    fn told(story: &Story) -> Vec<String> {
        let entries = story.entries();
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        let found = check(evidence, &Ledger::of(evidence)).into_iter();
        found.map(|violation| violation.text).collect()
    }

    fn ended_and_kept(message: &str) -> Story {
        Story::new()
            .accepted(message)
            .sent(message, "copy")
            .delivered(message, "copy")
            .passed("tried", message)
            .wrote(message)
            .passed("shipped", message)
    }

    #[test]
    fn a_copy_of_a_finished_job_among_the_dead_is_named() {
        let story = ended_and_kept("M1").quiet();
        let dead = story
            .clone()
            .counted(DEAD_LETTERS, None, CountSource::Claim, 1);
        insta::assert_snapshot!(told(&dead).join("\n"), @"M1 finished but ended up in a dead-letter queue; delete messages once their job is done");
        // The message is still in its source queue, which this rule does not cover.
        assert!(told(&story.counted(DEAD_LETTERS, None, CountSource::Claim, 0)).is_empty());
    }

    #[test]
    fn dead_letters_that_may_be_another_s_tell_nothing() {
        let story = ended_and_kept("M1")
            .accepted("M2")
            .sent("M2", "other")
            .delivered("M2", "other")
            .quiet();
        assert!(
            told(
                &story
                    .clone()
                    .counted(DEAD_LETTERS, None, CountSource::Claim, 1)
            )
            .is_empty()
        );
        let both = told(&story.counted(DEAD_LETTERS, None, CountSource::Claim, 2));
        insta::assert_snapshot!(both.join("\n"), @"M1 finished but ended up in a dead-letter queue; delete messages once their job is done");
    }

    #[test]
    fn it_is_a_warning_and_breaks_no_rule() {
        let story = ended_and_kept("M1")
            .quiet()
            .counted(DEAD_LETTERS, None, CountSource::Claim, 1);
        let judged = story.judged();
        assert!(
            !judged
                .violations
                .iter()
                .any(|one| one.rule == Rule::FinishedDeadLetter)
        );
        assert!(
            judged
                .warnings
                .iter()
                .any(|one| one.rule == Rule::FinishedDeadLetter)
        );
    }
}
