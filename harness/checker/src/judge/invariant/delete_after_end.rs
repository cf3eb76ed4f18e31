//! Rule `early-delete`: a queue message is deleted only after its job has reached a terminal state,
//! has been parked, or has been forwarded to a queue. This applies to each subscriber separately.

use std::cell::LazyCell;

use crate::judge::account::{Account, Deletion};
use crate::judge::hops::Hops;
use crate::judge::sight::Fork;
use crate::judge::{Evidence, Ledger, Rule, Share, Violation};

pub(super) fn check<'l>(evidence: Evidence<'_>, ledger: &'l Ledger) -> Vec<Violation> {
    // Without terminal states in the manifest, no job can be missing one.
    if evidence.manifest.terminal.is_empty() {
        return Vec::new();
    }
    let hops = LazyCell::new(|| Hops::of(evidence, ledger));
    // Before the fan-out, a send to any subscriber also counts as forwarding.
    let carriers = |share: &Share<'l>| match share.subscriber {
        Some(_) => share.account,
        None => &ledger.accounts[share.message],
    };
    let is_ended = |share: &Share<'_>, deletion: &Deletion| {
        let subscribers = || ledger.shares_of(share.message).skip(1);
        has_ended(share.account, deletion)
            || (share.is_handed_on && subscribers().all(|it| has_ended(it.account, deletion)))
    };
    let is_early = |share: &Share<'l>, deletion: &Deletion| {
        let mut subscribers = ledger.shares_of(share.message).skip(1);
        !is_ended(share, deletion)
            && (!hops.carried_on(share.message, carriers(share), deletion)
                || share.is_handed_on
                    && subscribers.any(|it| hops.served_late(it, carriers(share), deletion)))
    };
    let is_carried_late = |share: &Share<'l>, deletion: &Deletion| {
        hops.carried_on_late(share.message, carriers(share), deletion)
    };
    // If terminal states cannot be assigned to subscribers, that is reported as an ambiguity
    // instead.
    let is_doubted = |share: &Share<'l>| {
        ledger.unclear(share.message).is_some()
            || (share.subscriber.is_none()
                && Fork::of(evidence, ledger, &hops, share.message).is_some())
    };
    let has_early = |share: &Share<'l>| {
        let mut deletions = share.account.deletions.iter();
        deletions.any(|one| is_early(share, one)) && !is_doubted(share)
    };
    let mut shares: Vec<Share<'l>> = ledger.shares().filter(has_early).collect();
    // If a delete before the forward actually lost a message, report only that one. The other
    // messages have the same bug and were lucky.
    let is_lost = |share: &Share<'_>| share.is_unsettled() && share.account.left().is_empty();
    if shares.iter().any(is_lost) {
        shares.retain(|share| {
            let mut deletions = share.account.deletions.iter();
            share.is_unsettled()
                || !deletions.all(|one| is_ended(share, one) || is_carried_late(share, one))
        });
    }
    let mut violations = Vec::new();
    for share in &shares {
        let deletions = share.account.deletions.iter();
        for deletion in deletions.filter(|one| is_early(share, one)) {
            let before = if is_carried_late(share, deletion) {
                "it was forwarded; send the new message before you delete the old one"
            } else {
                "it reached a terminal state; commit the result before you delete the message"
            };
            violations.push(Violation {
                rule: Rule::EarlyDelete,
                text: format!("{share} was deleted from the queue before {before}"),
                evidence: vec![deletion.began, deletion.at],
            });
        }
    }
    violations
}

/// Returns whether the job was finished or parked before the deletion or in the same transaction.
///
/// A queue message belongs to the generation in which it was sent, so a terminal state from an
/// earlier generation does not count.
fn has_ended(account: &Account, deletion: &Deletion) -> bool {
    if account.ended_at.contains(&deletion.call) {
        return true;
    }
    let copy = deletion.copy.as_ref();
    let sent = copy.and_then(|copy| account.sent.get(copy));
    let series = account.series_at(sent.copied().unwrap_or_default());
    let ends = account.ends.iter().map(|(seq, _)| *seq);
    ends.chain(account.rests)
        .any(|seq| seq < deletion.began && account.series_at(seq) >= series)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::{Story, packer};

    /// Builds a history in which M1 has just been received from `orders`.
    fn received() -> Story {
        Story::new()
            .accepted("M1")
            .sent("M1", "first")
            .delivered("M1", "first")
    }

    fn told(story: &Story) -> Vec<String> {
        let judged = story.judged();
        let violations = judged.violations.into_iter();
        let of_rule = violations.filter(|violation| violation.rule == Rule::EarlyDelete);
        of_rule.map(|violation| violation.text).collect()
    }

    fn right(story: &Story) {
        assert_eq!(told(story), Vec::<String>::new());
    }

    fn finished(story: Story, copy: &str) -> Story {
        story
            .passed("tried", "M1")
            .wrote("M1")
            .passed("shipped", "M1")
            .deleted("M1", copy)
    }

    #[test]
    fn a_relay_that_sends_before_it_deletes_is_right() {
        let story = received()
            .sent_by(&packer(1), "second", "M1", "onward")
            .deleted("M1", "first")
            .delivered_from("second", "M1", "onward");
        right(&finished(story.clone(), "onward"));
        // The job is still in the second queue.
        assert!(story.quiet().broken_rules().is_empty());
    }

    #[test]
    fn what_came_to_rest_may_be_deleted_and_not_before() {
        let mut manifest = crate::judge::story::MANIFEST.clone();
        manifest.resting = vec!["weighing".into()];
        let broken = |story: Story| {
            let entries = story.entries();
            let evidence = Evidence {
                manifest: &manifest,
                entries: &entries,
            };
            check(evidence, &Ledger::of(evidence)).len()
        };
        let rests = |story: Story| story.passed("weighing", "M1");
        assert_eq!(broken(rests(rests(received()).deleted("M1", "first"))), 0);
        assert_eq!(broken(rests(received().deleted("M1", "first"))), 1);
    }

    #[test]
    fn an_end_in_the_transaction_that_deletes_is_no_later_end() {
        let story = received().called(&packer(1), "EXEC orders");
        let call = story.last_call();
        let story = story.deleted_by(call, "M1", "first");
        assert_eq!(told(&story).len(), 1);
        let ended = crate::history::Event::Stage {
            stage: "shipped".into(),
            incarnation: packer(1),
            call,
            message: Some("M1".into()),
            captured: std::collections::BTreeMap::new().into(),
            repeats: false,
        };
        right(&story.then(ended));
    }

    #[test]
    fn a_relay_that_deletes_first_is_wrong_also_where_nothing_was_lost() {
        let story = received()
            .deleted("M1", "first")
            .sent_by(&packer(1), "second", "M1", "onward")
            .delivered_from("second", "M1", "onward");
        let told = told(&finished(story, "onward"));
        insta::assert_snapshot!(told.join("\n"), @"M1 was deleted from the queue before it was forwarded; send the new message before you \
         delete the old one");
    }

    #[test]
    fn the_message_that_was_lost_tells_it_for_those_that_came_through() {
        let through = received()
            .deleted("M1", "first")
            .sent_by(&packer(1), "second", "M1", "onward")
            .delivered_from("second", "M1", "onward");
        let story = finished(through, "onward")
            .accepted("M2")
            .sent("M2", "other")
            .delivered("M2", "other")
            .deleted("M2", "other")
            .quiet();
        insta::assert_snapshot!(told(&story).join("\n"), @"M2 was deleted from the queue before it reached a terminal state; commit the result \
         before you delete the message");
    }

    #[test]
    fn a_retry_by_a_new_copy_is_right_as_often_as_it_takes() {
        let mut story = received();
        for (copy, next) in [("first", "again"), ("again", "once-more")] {
            story = story
                .sent_by(&packer(1), "orders", "M1", next)
                .deleted("M1", copy)
                .delivered("M1", next);
        }
        right(&finished(story, "once-more"));
    }

    #[test]
    fn the_last_copy_of_a_chain_needs_an_end() {
        let story = received()
            .sent_by(&packer(1), "orders", "M1", "again")
            .deleted("M1", "first")
            .delivered("M1", "again")
            .deleted("M1", "again")
            .quiet();
        assert_eq!(told(&story).len(), 1);
        assert!(story.broken_rules().contains(&Rule::MessageLost));
    }

    #[test]
    fn what_a_publisher_sends_twice_carries_nothing_on() {
        let publisher = rehearsal_core::ids::Incarnation {
            role: "shop".into(),
            instance: 1,
            start: 1,
        };
        let story = received()
            .sent_by(&publisher, "orders", "M1", "twin")
            .deleted("M1", "first");
        assert_eq!(told(&story).len(), 1);
    }

    #[test]
    fn what_was_sent_before_the_copy_was_received_carries_nothing_on() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "first")
            .sent_by(&packer(1), "second", "M1", "early")
            .delivered("M1", "first")
            .deleted("M1", "first");
        assert_eq!(told(&story).len(), 1);
    }

    #[test]
    fn an_operator_who_redrives_by_hand_loses_nothing() {
        let story = received()
            .delivered_from("orders-dead", "M1", "first")
            .sent("M1", "redriven")
            .deleted("M1", "first")
            .delivered("M1", "redriven");
        right(&finished(story, "redriven"));
    }
}
