//! Rule `visibility-too-long`: after its owner exits, a message becomes visible again within the
//! queue's visibility timeout.
//!
//! The harness expires such messages immediately to save time, so this rule computes how long they
//! would have stayed invisible.

use std::collections::BTreeSet;
use std::time::Duration;

use rehearsal_core::ids::{CallId, Incarnation};
use rustc_hash::FxHashMap;

use crate::history::Event;
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    // By call: the timeout that a receive requested, and the timeout that a fault substituted.
    let mut receives: FxHashMap<CallId, u64> = FxHashMap::default();
    let mut lengthened: FxHashMap<CallId, u64> = FxHashMap::default();
    // By receipt: the time at which the timeout was set, and its length in seconds.
    let mut hides: FxHashMap<&str, (u64, u64)> = FxHashMap::default();
    let mut dead: BTreeSet<&Incarnation> = BTreeSet::new();
    let mut violations = Vec::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Receiving {
                call,
                hides: Some(seconds),
                ..
            } => {
                receives.insert(*call, *seconds);
            }
            Event::Lengthened { call, seconds } => {
                lengthened.insert(*call, *seconds);
            }
            Event::Delivered { call, receipt, .. } => {
                if let Some(seconds) = lengthened.get(call).or(receives.get(call)) {
                    hides.insert(receipt, (entry.at_us, *seconds));
                }
            }
            Event::VisibilityChanged {
                call,
                receipt,
                seconds,
                ..
            } => {
                let asked = u64::try_from(*seconds).unwrap_or_default();
                let seconds = lengthened.get(call).copied().unwrap_or(asked);
                hides.insert(receipt, (entry.at_us, seconds));
            }
            Event::Exited { incarnation, .. } | Event::ChildKilled { incarnation, .. } => {
                dead.insert(incarnation);
            }
            Event::Expired {
                receipt,
                message_id,
                message,
                owner,
                allowed: Some(allowed),
            } if dead.contains(owner) => {
                let Some((asked, seconds)) = hides.get(receipt.as_str()) else {
                    continue;
                };
                let gone = Duration::from_micros(entry.at_us.saturating_sub(*asked));
                let left = Duration::from_secs(*seconds).saturating_sub(gone);
                if left > Duration::from_secs(*allowed) {
                    let whose = message.as_ref().map_or(message_id.as_str(), |m| m.as_str());
                    violations.push(Violation {
                        rule: Rule::VisibilityTooLong,
                        text: format!(
                            "{whose} would have stayed invisible for {} s after {owner} exited, \
                             but the limit for its queue is {allowed} s",
                            left.as_secs()
                        ),
                        evidence: vec![entry.seq],
                    });
                }
            }
            _ => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::DeathCause;
    use crate::judge::story::{Story, packer};

    /// Builds a history in which the owner of M1 sets this visibility timeout and optionally
    /// crashes.
    fn hidden(seconds: i64, dies: bool) -> Story {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy");
        let receipt = format!("copy-{}", story.last_call().0);
        let story = story.then(Event::VisibilityChanged {
            call: CallId(90),
            receipt: receipt.as_str().into(),
            message: Some("M1".into()),
            seconds,
        });
        let story = if dies {
            story.exited(DeathCause::Ordered, &["M1"])
        } else {
            story
        };
        story.then(Event::Expired {
            receipt: receipt.into(),
            message_id: "copy".into(),
            message: Some("M1".into()),
            owner: packer(1),
            allowed: Some(30),
        })
    }

    #[test]
    fn ten_hours_after_its_owner_is_too_long() {
        let told = hidden(36_000, true).judged().violations;
        assert_eq!(told[0].rule, Rule::VisibilityTooLong);
        insta::assert_snapshot!(told[0].text, @"M1 would have stayed invisible for 35999 s after packer-1#1 exited, but the limit for \
         its queue is 30 s");
    }

    #[test]
    fn as_long_as_the_queue_hides_is_right_and_so_is_what_a_living_owner_does() {
        assert!(hidden(30, true).broken_rules().is_empty());
        assert!(hidden(36_000, false).broken_rules().is_empty());
    }

    #[test]
    fn what_a_fault_made_of_a_call_counts_and_not_what_it_asked_for() {
        let mut events = hidden(30, true).events().to_vec();
        let (call, seconds) = (CallId(90), 43_200);
        events.insert(1, Event::Lengthened { call, seconds });
        assert_eq!(Story::of(events).broken_rules(), [Rule::VisibilityTooLong]);
    }

    #[test]
    fn a_receive_may_hide_for_too_long_too() {
        let asked = Story::new().accepted("M1").sent("M1", "copy");
        let told = asked.delivered("M1", "copy");
        let call = told.last_call();
        let mut events = told.events().to_vec();
        let delivered = events.pop().expect("the last event is the delivery");
        let story = Story::of(events)
            .then(Event::Receiving {
                call,
                incarnation: packer(1),
                at_most: 1,
                hides: Some(43_200),
            })
            .then(delivered)
            .exited(DeathCause::Ordered, &["M1"])
            .then(Event::Expired {
                receipt: format!("copy-{}", call.0).into(),
                message_id: "copy".into(),
                message: Some("M1".into()),
                owner: packer(1),
                allowed: Some(30),
            });
        assert_eq!(story.broken_rules(), [Rule::VisibilityTooLong]);
    }
}
