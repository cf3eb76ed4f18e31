//! Rule `finished-dead-letter`: reports a message that is in a dead-letter queue although its job
//! has finished. An operator who finds that message might run the job again.
//!
//! A queue reports how many messages it holds, but not which ones. The rule therefore applies only
//! if unfinished jobs cannot account for all the dead letters.

use rehearsal_core::text::plural;
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;

use super::super::totals::last_snapshot;
use crate::check::{Evidence, Ledger, Rule, SubscriberAccount, Violation};
use crate::history::CountSource;

/// The maximum number of jobs to name in the violation.
const MAX_NAMED: usize = 5;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let snapshot = last_snapshot(evidence);
    let dead_letters = snapshot
        .get(DEAD_LETTERS)
        .and_then(|values| values.get(&CountSource::Reported));
    let Some((dead_letters, counted_at)) = dead_letters.and_then(|values| values.get("")).copied()
    else {
        return Vec::new();
    };
    // A job that was fanned out is also finished once every subscriber has finished its copy.
    let is_finished = |view: &SubscriberAccount<'_>| {
        let subscribers = || ledger.subscriber_accounts_of(view.message).skip(1);
        let has_received =
            |name: &str| subscribers().any(|account| account.subscriber == Some(name));
        let mut required = evidence
            .manifest
            .subscribers
            .iter()
            .filter(|subscriber| subscriber.every_job);
        view.account.is_finished()
            || (view.is_fanned_out
                && subscribers().all(|subscriber| subscriber.account.is_finished())
                && required.all(|subscriber| has_received(&subscriber.name)))
    };
    let finished: Vec<SubscriberAccount<'_>> = ledger
        .subscriber_accounts()
        .filter(|view| is_finished(view) && !view.account.undeleted().is_empty())
        .collect();
    let finished_count: usize = finished
        .iter()
        .map(|view| view.account.undeleted().len())
        .sum();
    let finished_count = i64::try_from(finished_count).unwrap_or(i64::MAX);
    let (_, remaining) = ledger.remaining_queue_messages();
    // The queue only reports a count. Even if every other remaining message is a dead letter, this
    // many belong to finished jobs.
    let certain = (dead_letters - (remaining - finished_count)).min(finished_count);
    if certain <= 0 {
        return Vec::new();
    }
    let names: Vec<String> = finished.iter().map(SubscriberAccount::to_string).collect();
    let more = names.len().saturating_sub(MAX_NAMED);
    let mut shown = names[..names.len().min(MAX_NAMED)].join(", ");
    if more > 0 {
        shown = format!("{shown} and {more} more");
    }
    let text = if certain == finished_count {
        format!(
            "{shown} finished but ended up in a dead-letter queue; delete messages once their job is done"
        )
    } else {
        format!(
            "a dead-letter queue holds {} for finished jobs (among {shown}); \
             delete messages once their job is done",
            plural(certain, "message")
        )
    };
    let terminals = finished
        .iter()
        .filter_map(|view| view.account.terminals.last());
    vec![Violation {
        rule: Rule::FinishedDeadLetter,
        text,
        evidence: terminals
            .map(|(at, _)| *at)
            .take(MAX_NAMED)
            .chain([counted_at])
            .collect(),
    }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};

    fn violation_texts(history: &HistoryBuilder) -> Vec<String> {
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        let found = check(evidence, &Ledger::new(evidence)).into_iter();
        found.map(|violation| violation.text).collect()
    }

    fn finished_but_not_deleted(message: &str) -> HistoryBuilder {
        HistoryBuilder::new()
            .accepted(message)
            .sent(message, "copy")
            .delivered(message, "copy")
            .reached("tried", message)
            .wrote(message)
            .reached("shipped", message)
    }

    #[test]
    fn names_finished_job_in_dead_letter_queue() {
        let history = finished_but_not_deleted("M1").idle();
        let dead_letters = history
            .clone()
            .counted(DEAD_LETTERS, None, CountSource::Reported, 1);
        insta::assert_snapshot!(violation_texts(&dead_letters).join("\n"), @"M1 finished but ended up in a dead-letter queue; delete messages once their job is done");
        // The dead-letter queue is empty, so the undeleted message is still in its original queue.
        // This rule allows that.
        assert!(
            violation_texts(&history.counted(DEAD_LETTERS, None, CountSource::Reported, 0))
                .is_empty()
        );
    }

    #[test]
    fn ignores_dead_letters_of_possibly_unfinished_jobs() {
        let history = finished_but_not_deleted("M1")
            .accepted("M2")
            .sent("M2", "other")
            .delivered("M2", "other")
            .idle();
        assert!(
            violation_texts(
                &history
                    .clone()
                    .counted(DEAD_LETTERS, None, CountSource::Reported, 1)
            )
            .is_empty()
        );
        let both = violation_texts(&history.counted(DEAD_LETTERS, None, CountSource::Reported, 2));
        insta::assert_snapshot!(both.join("\n"), @"M1 finished but ended up in a dead-letter queue; delete messages once their job is done");
    }

    #[test]
    fn is_warning_by_default() {
        let history = finished_but_not_deleted("M1").idle().counted(
            DEAD_LETTERS,
            None,
            CountSource::Reported,
            1,
        );
        let result = history.check();
        assert!(
            !result
                .violations
                .iter()
                .any(|violation| violation.rule == Rule::FinishedDeadLetter)
        );
        assert!(
            result
                .warnings
                .iter()
                .any(|violation| violation.rule == Rule::FinishedDeadLetter)
        );
    }
}
