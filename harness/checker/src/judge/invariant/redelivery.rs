//! Rule `redelivery`: a message is not delivered again while it is in flight, unless a fault
//! explains it. A violation means that the work takes longer than the visibility timeout.
//!
//! Many consumers retry by letting the timeout expire, so an owner counts as having abandoned a
//! message in two cases:
//!
//! - It polled again and has not used the message since.
//! - Its last action on the message was to set the visibility timeout.
//!
//! If the owner later uses the old receipt, it had not abandoned the message after all.

use std::time::Duration;

use rehearsal_core::ids::{Author, CallId, Incarnation, MessageName};
use rustc_hash::FxHashMap;

use super::super::disturbance::Disturbance;
use crate::history::{Entry, Event};
use crate::judge::{Evidence, Ledger, Rule, Violation};
use crate::model::{Deliveries, DeliveryRecord};

/// An owner's use of one delivery.
struct Hold<'e> {
    delivery: &'e DeliveryRecord,
    owner: &'e Incarnation,
    at_us: u64,
    /// The entry at which the receive call started.
    asked: u64,
    /// The entry at which the owner last used the message.
    used: u64,
    /// Whether the last use set the visibility timeout. That can be an extension or a release.
    hidden: bool,
}

impl Hold<'_> {
    fn mark_used(&mut self, at: u64, hidden: bool) {
        self.used = at;
        self.hidden = hidden;
    }
}

/// A delivery that was followed by another delivery of the same queue message.
struct Followed<'e> {
    name: &'e str,
    /// The sequence number and the receiver of the first delivery.
    earlier: (u64, &'e Incarnation),
    later: (u64, &'e Incarnation),
    gone: Duration,
    /// Whether the first owner appeared to have abandoned the message.
    let_go: bool,
}

impl Followed<'_> {
    fn violation(&self) -> Violation {
        Violation {
            rule: Rule::Redelivery,
            text: format!(
                "{} was redelivered to {} after {:.1} s while {} still held it; raise or extend \
                 the visibility timeout",
                self.name,
                self.later.1,
                self.gone.as_secs_f64(),
                self.earlier.1
            ),
            evidence: vec![self.earlier.0, self.later.0],
        }
    }
}

/// Tracks which process holds which message, one entry at a time.
#[derive(Default)]
struct Watch<'e> {
    /// The message of each delivery, by sequence number.
    whose: FxHashMap<u64, &'e str>,
    /// The state as of the current entry. It ignores releases by a process other than the owner.
    table: Deliveries,
    /// The latest delivery of each queue message. `table` says whether it is still in flight.
    holds: FxHashMap<&'e str, Hold<'e>>,
    /// The redeliveries, by the receipt of the earlier delivery.
    followed: FxHashMap<&'e str, Followed<'e>>,
    callers: FxHashMap<CallId, (u64, &'e Incarnation)>,
    /// The queue messages that were ever held for each message. This avoids scanning `holds`, which
    /// can have thousands of entries.
    of_message: FxHashMap<&'e str, Vec<&'e str>>,
    /// The entry of each owner's latest poll.
    asked_for_more: FxHashMap<&'e Incarnation, u64>,
    disturbance: Disturbance,
    found: Vec<Violation>,
}

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    if !ledger.deliveries().has_redelivery() {
        return Vec::new();
    }
    let whose = ledger.accounts.iter().flat_map(|(message, account)| {
        let delivered = account.delivered.iter();
        delivered.map(move |at| (*at, message.as_str()))
    });
    let mut watch = Watch {
        whose: whose.collect(),
        ..Watch::default()
    };
    for entry in evidence.entries {
        watch.feed(entry, ledger.deliveries());
    }
    let mut found = watch.found;
    found.sort_by(|one, other| one.evidence.cmp(&other.evidence));
    found
}

impl<'e> Watch<'e> {
    fn feed(&mut self, entry: &'e Entry, all: &'e Deliveries) {
        self.disturbance.feed(entry);
        match &entry.event {
            Event::Called { .. } => self.called(entry),
            Event::Delivered { deliverable, .. } => {
                if let Some(delivery) = all.at(entry.seq) {
                    self.delivered(entry, delivery, *deliverable);
                }
            }
            Event::Stage {
                incarnation,
                message: Some(message),
                ..
            } => {
                self.used_for(message, incarnation, entry.seq, false);
            }
            Event::Receiving { incarnation, .. } => {
                self.asked_for_more.insert(incarnation, entry.seq);
            }
            Event::VisibilityChanged { call, receipt, .. } => {
                // If another process releases the message, its owner may still be working on it.
                let by = self.callers.get(call).map(|(_, by)| *by);
                let owner = self.table.get(receipt).map(|delivery| &delivery.owner);
                if by.is_some() && by != owner {
                    return;
                }
            }
            _ => {}
        }
        self.table.apply(entry);
    }

    fn called(&mut self, entry: &'e Entry) {
        let Event::Called {
            call,
            author: Author::Process(by),
            messages,
            receipts,
            actions,
            ..
        } = &entry.event
        else {
            return;
        };
        self.callers.insert(*call, (entry.seq, by));
        for receipt in receipts {
            // The owner used the old receipt, so it had not abandoned the message.
            if let Some(late) = self.followed.remove(receipt.as_str())
                && late.let_go
            {
                self.found.push(late.violation());
            }
        }
        if actions.iter().any(|action| action == "ReceiveMessage") {
            self.asked_for_more.insert(by, entry.seq);
        }
        let hides = actions
            .iter()
            .any(|action| action.starts_with("ChangeMessageVisibility"));
        for receipt in receipts {
            let copy = self.table.get(receipt).map(|it| it.message_id.as_str());
            let hold = copy.and_then(|copy| self.holds.get_mut(copy));
            if let Some(hold) = hold.filter(|hold| hold.owner == by) {
                hold.mark_used(entry.seq, hides);
            }
        }
        for message in messages {
            self.used_for(message, by, entry.seq, hides);
        }
    }

    /// Records that a process used a message. This counts for each of its queue messages that the
    /// process holds.
    fn used_for(&mut self, message: &MessageName, by: &Incarnation, at: u64, hides: bool) {
        for copy in self.of_message.get(message.as_str()).into_iter().flatten() {
            if let Some(hold) = self.holds.get_mut(copy)
                && hold.owner == by
                && self.whose.get(&hold.delivery.at) == Some(&message.as_str())
            {
                hold.mark_used(at, hides);
            }
        }
    }

    fn delivered(&mut self, entry: &Entry, delivery: &'e DeliveryRecord, deliverable: bool) {
        let Some(owner) = delivery.receiver.incarnation() else {
            return;
        };
        let message_id = &delivery.message_id;
        if let Some(earlier) = self.holds.remove(message_id.as_str())
            && self.table.in_flight(message_id).is_some()
            && earlier.delivery.queue == delivery.queue
            && !self.disturbance.is_since(earlier.asked)
        {
            // An owner that gets the message again must have been polling.
            let asked = self.asked_for_more.get(earlier.owner);
            let let_go = earlier.owner == owner || earlier.hidden || asked > Some(&earlier.used);
            let followed = Followed {
                name: self.whose.get(&entry.seq).copied().unwrap_or(message_id),
                earlier: (earlier.delivery.at, earlier.owner),
                later: (entry.seq, owner),
                gone: Duration::from_micros(entry.at_us.saturating_sub(earlier.at_us)),
                let_go,
            };
            if !let_go {
                self.found.push(followed.violation());
            }
            self.followed.insert(&earlier.delivery.receipt, followed);
        }
        if deliverable {
            let hold = Hold {
                delivery,
                owner,
                at_us: entry.at_us,
                asked: self
                    .callers
                    .get(&delivery.call)
                    .map_or(entry.seq, |(at, _)| *at),
                used: entry.seq,
                hidden: false,
            };
            if let Some(message) = self.whose.get(&entry.seq) {
                let copies = self.of_message.entry(message).or_default();
                if !copies.contains(&message_id.as_str()) {
                    copies.push(message_id);
                }
            }
            self.holds.insert(message_id, hold);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::DeathCause;
    use crate::judge::story::{Story, packer};
    use rehearsal_core::ids::FaultId;

    fn received() -> Story {
        Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
    }

    fn asks(story: Story) -> Story {
        let call = CallId(story.last_call().0 + 50);
        story.then(Event::Receiving {
            call,
            incarnation: packer(1),
            at_most: 1,
            hides: None,
        })
    }

    /// Appends a delivery of M1 to another process.
    fn to_another(story: &Story) -> Story {
        let other = Incarnation {
            instance: 2,
            ..packer(1)
        };
        let told = story.clone().delivered("M1", "copy");
        let mut events = told.events().to_vec();
        for event in events.iter_mut().rev().take(2) {
            if let Event::Called { author, .. } | Event::Delivered { author, .. } = event {
                *author = Author::Process(other.clone());
            }
        }
        Story::of(events).calling_from(told.last_call().0)
    }

    fn told(story: &Story) -> Vec<String> {
        let found = story.judged().warnings.into_iter();
        found
            .filter(|one| one.rule == Rule::Redelivery)
            .map(|one| one.text)
            .collect()
    }

    #[test]
    fn a_message_that_comes_again_while_its_owner_works_is_told() {
        let story = to_another(&received().passed("tried", "M1"));
        let told = told(&story);
        assert_eq!(told.len(), 1, "{told:?}");
        insta::assert_snapshot!(told[0], @"M1 was redelivered to packer-2#1 after 0.0 s while packer-1#1 still held it; raise or \
         extend the visibility timeout");
        assert!(!story.broken_rules().contains(&Rule::Redelivery));
    }

    #[test]
    fn an_owner_that_asks_for_more_has_let_go_unless_it_uses_the_receipt_again() {
        let receipt = format!("copy-{}", received().last_call().0);
        let story = asks(received().passed("tried", "M1")).delivered("M1", "copy");
        assert!(told(&story).is_empty());
        let late = story.called(&packer(1), "DeleteMessage orders");
        let mut events = late.events().to_vec();
        if let Some(Event::Called { receipts, .. }) = events.last_mut() {
            *receipts = vec![receipt].into();
        }
        assert_eq!(told(&Story::of(events)).len(), 1);
    }

    #[test]
    fn what_was_given_back_or_lost_or_struck_comes_again_by_right() {
        let receipt = format!("copy-{}", received().last_call().0);
        let given_back = received().then(Event::VisibilityChanged {
            call: CallId(900),
            receipt: receipt.into(),
            message: Some("M1".into()),
            seconds: 0,
        });
        let lost = received().exited(DeathCause::Ordered, &["M1"]);
        let struck = received().triggered(1).landed(1);
        for story in [given_back, lost, struck] {
            assert!(told(&story.delivered("M1", "copy")).is_empty());
        }
    }

    #[test]
    fn an_outage_that_is_at_work_explains_it_and_one_that_is_over_does_not() {
        let outage = Event::Armed {
            fault: FaultId(1),
            text: "the database hangs".to_owned(),
            expected: 1,
            outage: Some("database".into()),
        };
        let at_work = Story::new().then(outage).triggered(1).landed(1);
        let comes_again = |story: Story| {
            let story = story
                .accepted("M1")
                .sent("M1", "copy")
                .delivered("M1", "copy");
            to_another(&story)
        };
        assert!(told(&comes_again(at_work.clone())).is_empty());
        let over = at_work.then(Event::Disarmed { fault: FaultId(1) });
        assert_eq!(told(&comes_again(over)).len(), 1);
    }
}
