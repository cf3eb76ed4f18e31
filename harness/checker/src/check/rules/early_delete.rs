//! Rule `early-delete`: reports a queue message that was deleted too early. Before the deletion,
//! the job must have reached a terminal state, been parked, or been forwarded to a queue. Each
//! subscriber is checked separately.

use std::cell::LazyCell;

use crate::check::account::{Account, Deletion};
use crate::check::ambiguity::Fork;
use crate::check::hops::Hops;
use crate::check::{Evidence, Ledger, Rule, SubscriberAccount, Violation};

pub(super) fn check<'l>(evidence: Evidence<'_>, ledger: &'l Ledger) -> Vec<Violation> {
    // The rule does not apply if the manifest defines no terminal states.
    if evidence.manifest.terminal.is_empty() {
        return Vec::new();
    }
    let hops = LazyCell::new(|| Hops::new(evidence, ledger));
    // Selects the account to search for a forwarding send. If `view` has no subscriber, any send
    // counts, so search the whole job.
    let forwarding_account = |view: &SubscriberAccount<'l>| match view.subscriber {
        Some(_) => view.account,
        None => &ledger.accounts[view.message],
    };
    // A *view* has one job's events for one subscriber, or those that belong to no subscriber. The
    // latter view comes first, so `skip(1)` leaves the subscribers. A job that was fanned out also
    // counts as finished once all its subscribers have finished.
    let is_finished = |view: &SubscriberAccount<'_>, deletion: &Deletion| {
        let subscribers = || ledger.subscriber_accounts_of(view.message).skip(1);
        has_finished(view.account, deletion)
            || (view.is_fanned_out
                && subscribers().all(|subscriber| has_finished(subscriber.account, deletion)))
    };
    // Deleting an unfinished job is early if the job had not been forwarded yet. It is also early
    // if the job had been forwarded to some subscribers, and another one got it only afterward.
    let is_early = |view: &SubscriberAccount<'l>, deletion: &Deletion| {
        let mut subscribers = ledger.subscriber_accounts_of(view.message).skip(1);
        !is_finished(view, deletion)
            && (!hops.is_forwarded(view.message, forwarding_account(view), deletion)
                || view.is_fanned_out
                    && subscribers.any(|subscriber| {
                        hops.is_fanned_out_late(subscriber, forwarding_account(view), deletion)
                    }))
    };
    let is_forwarded_late = |view: &SubscriberAccount<'l>, deletion: &Deletion| {
        hops.is_forwarded_late(view.message, forwarding_account(view), deletion)
    };
    // If the checker cannot tell which subscriber an event belongs to, it reports an ambiguity
    // instead of a violation.
    let is_ambiguous = |view: &SubscriberAccount<'l>| {
        ledger.ambiguous_entry(view.message).is_some()
            || (view.subscriber.is_none()
                && Fork::find(evidence, ledger, &hops, view.message).is_some())
    };
    let has_early = |view: &SubscriberAccount<'l>| {
        let mut deletions = view.account.deletions.iter();
        deletions.any(|delete| is_early(view, delete)) && !is_ambiguous(view)
    };
    let mut views: Vec<SubscriberAccount<'l>> =
        ledger.subscriber_accounts().filter(has_early).collect();
    // If an early delete lost a job, omit the jobs that survived through a late forward. They have
    // the same bug, and the lost job shows it best.
    let is_lost =
        |view: &SubscriberAccount<'_>| view.is_unsettled() && view.account.undeleted().is_empty();
    if views.iter().any(is_lost) {
        views.retain(|view| {
            let mut deletions = view.account.deletions.iter();
            view.is_unsettled()
                || !deletions
                    .all(|delete| is_finished(view, delete) || is_forwarded_late(view, delete))
        });
    }
    let mut violations = Vec::new();
    for view in &views {
        let deletions = view.account.deletions.iter();
        for deletion in deletions.filter(|delete| is_early(view, delete)) {
            let before = if is_forwarded_late(view, deletion) {
                "the job was forwarded; send the new message before you delete the old one"
            } else {
                "the job reached a terminal state; commit the result before you delete the message"
            };
            violations.push(Violation {
                rule: Rule::EarlyDelete,
                text: format!("{view} was deleted from the queue before {before}"),
                evidence: vec![deletion.started_at, deletion.at],
            });
        }
    }
    violations
}

/// Returns whether the job was finished or parked before the deletion. Finishing in the same
/// transaction as the deletion also counts.
///
/// If a replay came before the send, terminal states from before the replay do not count.
fn has_finished(account: &Account, deletion: &Deletion) -> bool {
    if account.terminal_calls.contains(&deletion.call) {
        return true;
    }
    let message_id = deletion.message_id.as_ref();
    let sent = message_id.and_then(|message_id| account.sent.get(message_id));
    let generation = account.generation_at(sent.copied().unwrap_or_default());
    let terminals = account.terminals.iter().map(|(seq, _)| *seq);
    terminals
        .chain(account.parked_at)
        .any(|seq| seq < deletion.started_at && account.generation_at(seq) >= generation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};

    /// Builds a history in which M1 has just been received from `orders`.
    fn received() -> HistoryBuilder {
        HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "first")
            .delivered("M1", "first")
    }

    fn violation_texts(history: &HistoryBuilder) -> Vec<String> {
        let result = history.check();
        let violations = result.violations.into_iter();
        let matching = violations.filter(|violation| violation.rule == Rule::EarlyDelete);
        matching.map(|violation| violation.text).collect()
    }

    fn assert_no_violation(history: &HistoryBuilder) {
        assert_eq!(violation_texts(history), Vec::<String>::new());
    }

    fn finished(history: HistoryBuilder, message_id: &str) -> HistoryBuilder {
        history
            .reached("tried", "M1")
            .wrote("M1")
            .reached("shipped", "M1")
            .deleted("M1", message_id)
    }

    #[test]
    fn accepts_send_before_delete() {
        let history = received()
            .sent_by(&packer(1), "second", "M1", "onward")
            .deleted("M1", "first")
            .delivered_from("second", "M1", "onward");
        assert_no_violation(&finished(history.clone(), "onward"));
        // The job is still in the second queue.
        assert!(history.idle().violated_rules().is_empty());
    }

    #[test]
    fn accepts_delete_only_after_parking() {
        let mut manifest = crate::check::story::MANIFEST.clone();
        manifest.parked = vec!["weighing".into()];
        let violation_count = |history: HistoryBuilder| {
            let entries = history.entries();
            let evidence = Evidence {
                manifest: &manifest,
                entries: &entries,
            };
            check(evidence, &Ledger::new(evidence)).len()
        };
        let park = |history: HistoryBuilder| history.reached("weighing", "M1");
        assert_eq!(
            violation_count(park(park(received()).deleted("M1", "first"))),
            0
        );
        assert_eq!(violation_count(park(received().deleted("M1", "first"))), 1);
    }

    #[test]
    fn accepts_finish_and_delete_in_one_transaction() {
        let history = received().called(&packer(1), "EXEC orders");
        let call = history.last_call();
        let history = history.deleted_by(call, "M1", "first");
        assert_eq!(violation_texts(&history).len(), 1);
        let ended = crate::history::Event::Stage {
            stage: "shipped".into(),
            incarnation: packer(1),
            call,
            message: Some("M1".into()),
            captured: std::collections::BTreeMap::new().into(),
            repeats: false,
        };
        assert_no_violation(&history.then(ended));
    }

    #[test]
    fn rejects_delete_before_send_even_without_loss() {
        let history = received()
            .deleted("M1", "first")
            .sent_by(&packer(1), "second", "M1", "onward")
            .delivered_from("second", "M1", "onward");
        let texts = violation_texts(&finished(history, "onward"));
        insta::assert_snapshot!(texts.join("\n"), @"M1 was deleted from the queue before the job \
            was forwarded; send the new message before you \
         delete the old one");
    }

    #[test]
    fn reports_only_the_lost_message() {
        let survivor = received()
            .deleted("M1", "first")
            .sent_by(&packer(1), "second", "M1", "onward")
            .delivered_from("second", "M1", "onward");
        let history = finished(survivor, "onward")
            .accepted("M2")
            .sent("M2", "other")
            .delivered("M2", "other")
            .deleted("M2", "other")
            .idle();
        insta::assert_snapshot!(violation_texts(&history).join("\n"), @"M2 was deleted from the \
            queue before the job reached a terminal state; commit the result \
         before you delete the message");
    }

    #[test]
    fn accepts_repeated_retries_by_resending() {
        let mut history = received();
        for (message_id, next) in [("first", "again"), ("again", "once-more")] {
            history = history
                .sent_by(&packer(1), "orders", "M1", next)
                .deleted("M1", message_id)
                .delivered("M1", next);
        }
        assert_no_violation(&finished(history, "once-more"));
    }

    #[test]
    fn last_message_of_chain_needs_terminal_state() {
        let history = received()
            .sent_by(&packer(1), "orders", "M1", "again")
            .deleted("M1", "first")
            .delivered("M1", "again")
            .deleted("M1", "again")
            .idle();
        assert_eq!(violation_texts(&history).len(), 1);
        assert!(history.violated_rules().contains(&Rule::MessageLost));
    }

    #[test]
    fn publisher_duplicate_is_not_forwarding() {
        let publisher = rehearsal_core::ids::Incarnation {
            role: "shop".into(),
            instance: 1,
            start: 1,
        };
        let history = received()
            .sent_by(&publisher, "orders", "M1", "twin")
            .deleted("M1", "first");
        assert_eq!(violation_texts(&history).len(), 1);
    }

    #[test]
    fn send_before_receive_is_not_forwarding() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "first")
            .sent_by(&packer(1), "second", "M1", "early")
            .delivered("M1", "first")
            .deleted("M1", "first");
        assert_eq!(violation_texts(&history).len(), 1);
    }

    #[test]
    fn accepts_manual_redrive() {
        let history = received()
            .delivered_from("orders-dead", "M1", "first")
            .sent("M1", "redriven")
            .deleted("M1", "first")
            .delivered("M1", "redriven");
        assert_no_violation(&finished(history, "redriven"));
    }
}
