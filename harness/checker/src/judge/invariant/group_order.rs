//! Rule `group-out-of-order`: the messages of a FIFO group finish in queue order.
//!
//! The queue never delivers a later message before an earlier one, but it can deliver both in one
//! batch. The consumer must then finish the earlier one first. A message that is delivered after
//! the earlier one has left the group is not constrained.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{CallId, MessageName};
use rustc_hash::FxHashMap;

use crate::history::{Entry, Event};
use crate::judge::{Evidence, Ledger, Rule, Violation};

/// The position of a message in its group.
struct GroupPosition<'e> {
    sequence: u128,
    copy: &'e str,
    message: &'e MessageName,
}

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let is_placed = |entry: &Entry| matches!(entry.event, Event::Placed { .. });
    if !evidence.entries.iter().any(is_placed) {
        return Vec::new();
    }
    let table = ledger.deliveries();
    let mut batches: FxHashMap<CallId, Vec<&str>> = FxHashMap::default();
    for delivery in table.records() {
        batches
            .entry(delivery.call)
            .or_default()
            .push(&delivery.message_id);
    }
    let calls = calls_of_ends(evidence);
    let first_end = |place: &GroupPosition<'_>| {
        let mut shares = ledger.shares_of(place.message);
        let own = shares.find(|it| it.account.sent.get(place.copy).is_some())?;
        let ends = own.account.ends.iter();
        ends.min_by_key(|(seq, _)| *seq)
    };
    let mut violations = Vec::new();
    for ((queue, group), places) in groups(evidence) {
        let numbers: FxHashMap<&str, usize> = places.iter().map(|it| it.copy).zip(0..).collect();
        for (number, later) in places.iter().enumerate() {
            let Some((ended, end)) = first_end(later) else {
                continue;
            };
            let Some(receive) = table.latest_before(later.copy, *ended) else {
                continue;
            };
            // Only messages in the same batch can be overtaken, and a group may have thousands.
            let with_it = batches[&receive.call]
                .iter()
                .filter_map(|copy| numbers.get(copy));
            let with_it: BTreeSet<usize> = with_it.copied().collect();
            for earlier in with_it.range(..number).map(|number| &places[*number]) {
                let before = first_end(earlier);
                let in_order = before.is_some_and(|(seq, _)| {
                    seq <= ended
                        || calls
                            .get(seq)
                            .is_some_and(|call| calls.get(ended) == Some(call))
                });
                // A deleted message has left the group. If it never finished, another rule reports
                // that.
                let account = ledger.accounts.get(earlier.message);
                let deleted = account.and_then(|account| account.deleted.get(earlier.copy));
                let gone = deleted.is_some_and(|seq| seq < ended);
                if in_order || gone || earlier.message == later.message {
                    continue;
                }
                let other = table.latest_before(earlier.copy, *ended);
                if other.is_none_or(|other| other.call != receive.call) {
                    continue;
                }
                violations.push(Violation {
                    rule: Rule::GroupOutOfOrder,
                    text: format!(
                        "{} finished as `{end}` before {}, which was ahead of it in group \
                         `{group}` of `{queue}` and in the same batch",
                        later.message, earlier.message
                    ),
                    evidence: vec![receive.at, *ended],
                });
            }
        }
    }
    violations
}

/// Returns the messages of each group in queue order.
fn groups(evidence: Evidence<'_>) -> BTreeMap<(&str, &str), Vec<GroupPosition<'_>>> {
    let mut messages: BTreeMap<&str, &MessageName> = BTreeMap::new();
    let mut placed = Vec::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Sent {
                message_id,
                message: Some(message),
                ..
            }
            | Event::Delivered {
                message_id,
                message: Some(message),
                ..
            } => {
                messages.entry(message_id).or_insert(message);
            }
            Event::Placed {
                queue,
                message_id,
                group,
                sequence,
                ..
            } => placed.push((queue, group, message_id, sequence)),
            _ => {}
        }
    }
    let mut groups: BTreeMap<(&str, &str), Vec<GroupPosition<'_>>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (queue, group, copy, sequence) in placed {
        // A resend within the deduplication window is the same message at the same position.
        if let Some(message) = messages.get(copy.as_str())
            && let Ok(sequence) = sequence.parse()
            && seen.insert((queue, copy))
        {
            let place = GroupPosition {
                sequence,
                copy,
                message,
            };
            groups.entry((queue, group)).or_default().push(place);
        }
    }
    for places in groups.values_mut() {
        places.sort_by_key(|place| place.sequence);
    }
    groups
}

/// Returns the call of each stage hit, by sequence number.
fn calls_of_ends(evidence: Evidence<'_>) -> BTreeMap<u64, CallId> {
    let entries = evidence.entries.iter();
    let passages = entries.filter_map(|entry| match &entry.event {
        Event::Stage { call, .. } => Some((entry.seq, *call)),
        _ => None,
    });
    passages.collect()
}

#[cfg(test)]
mod tests {
    use super::Rule;
    use crate::history::Event;
    use crate::judge::story::{Story, packer};
    use rehearsal_core::ids::{Author, CallId};

    /// Builds a history in which M1 and then M2 are sent to the given groups of a FIFO queue.
    fn placed(groups: [&str; 2]) -> Story {
        let mut story = Story::new().accepted("M1").accepted("M2");
        for (number, (message, group)) in ["M1", "M2"].into_iter().zip(groups).enumerate() {
            let copy = format!("copy-of-{message}");
            story = story.sent(message, &copy).then(Event::Placed {
                call: CallId(90),
                queue: "orders.fifo".into(),
                message_id: copy,
                group: group.to_owned(),
                sequence: format!("1884949646046769{number}"),
            });
        }
        story
    }

    fn received(story: Story, call: u64, messages: &[&str]) -> Story {
        messages.iter().fold(story, |story, message| {
            story.then(Event::Delivered {
                via: (rehearsal_core::ids::ConnectionId(1), "queue".into()),
                call: CallId(call),
                author: Author::Process(packer(1)),
                queue: "orders.fifo".into(),
                message_id: format!("copy-of-{message}").into(),
                receipt: format!("{message}-{call}").into(),
                message: Some((*message).into()),
                deliverable: true,
                body: None,
            })
        })
    }

    fn shipped(story: Story, message: &str) -> Story {
        story
            .passed("tried", message)
            .wrote(message)
            .passed("shipped", message)
    }

    fn breaks(story: &Story) -> bool {
        story.broken_rules().contains(&Rule::GroupOutOfOrder)
    }

    #[test]
    fn a_later_one_that_ends_first_is_wrong() {
        let both = received(placed(["g", "g"]), 91, &["M1", "M2"]);
        assert!(breaks(&shipped(both.clone(), "M2")));
        let later = shipped(shipped(both.clone(), "M2"), "M1");
        assert!(breaks(&later));
        assert!(!breaks(&shipped(shipped(both, "M1"), "M2")));
    }

    #[test]
    fn of_two_groups_either_may_end_first() {
        let both = received(placed(["g", "h"]), 91, &["M1", "M2"]);
        assert!(!breaks(&shipped(both, "M2")));
    }

    #[test]
    fn one_that_came_without_the_earlier_is_right() {
        let first = received(placed(["g", "g"]), 91, &["M1"]);
        let second = received(first, 92, &["M2"]);
        assert!(
            !breaks(&shipped(second, "M2")),
            "the earlier one left the group"
        );
    }

    #[test]
    fn both_in_one_call_end_at_once() {
        let both = received(placed(["g", "g"]), 91, &["M1", "M2"]);
        let mut story = both
            .passed("tried", "M1")
            .passed("tried", "M2")
            .wrote("M1")
            .wrote("M2");
        for message in ["M2", "M1"] {
            story = story.then(Event::Stage {
                stage: "shipped".into(),
                incarnation: packer(1),
                call: CallId(95),
                message: Some(message.into()),
                captured: std::collections::BTreeMap::new().into(),
                repeats: false,
            });
        }
        assert!(!breaks(&story));
    }
}
