//! Rule `group-out-of-order`: reports messages in a FIFO group that finished in the wrong order.
//!
//! The queue delivers messages in order, but it can deliver several in one batch. The consumer must
//! then finish them in that order. The rule does not compare messages from different batches.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{CallId, MessageName};
use rustc_hash::FxHashMap;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::{Entry, Event};

/// The position of a message in its group.
struct GroupPosition<'e> {
    sequence: u128,
    message_id: &'e str,
    message: &'e MessageName,
}

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let is_sequenced = |entry: &Entry| matches!(entry.event, Event::Sequenced { .. });
    if !evidence.entries.iter().any(is_sequenced) {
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
    let calls = stage_calls(evidence);
    let first_terminal = |position: &GroupPosition<'_>| {
        let mut views = ledger.subscriber_accounts_of(position.message);
        let own = views.find(|view| view.account.sent.get(position.message_id).is_some())?;
        let terminals = own.account.terminals.iter();
        terminals.min_by_key(|(seq, _)| *seq)
    };
    let mut violations = Vec::new();
    for ((queue, group), positions) in groups(evidence) {
        let numbers: FxHashMap<&str, usize> = positions
            .iter()
            .map(|position| position.message_id)
            .zip(0..)
            .collect();
        for (number, later) in positions.iter().enumerate() {
            let Some((finished_at, terminal)) = first_terminal(later) else {
                continue;
            };
            let Some(receive) = table.latest_before(later.message_id, *finished_at) else {
                continue;
            };
            // Compare `later` only with the messages in its own batch. Scanning the whole group
            // would be slow, because a group may have thousands of messages.
            let same_batch = batches[&receive.call]
                .iter()
                .filter_map(|id| numbers.get(id));
            let same_batch: BTreeSet<usize> = same_batch.copied().collect();
            for earlier in same_batch.range(..number).map(|number| &positions[*number]) {
                let before = first_terminal(earlier);
                // The order is right if `earlier` finished first, or if one call finished both.
                let in_order = before.is_some_and(|(seq, _)| {
                    seq <= finished_at
                        || calls
                            .get(seq)
                            .is_some_and(|call| calls.get(finished_at) == Some(call))
                });
                // If `earlier` was deleted before `later` finished, it was no longer ahead in the
                // group. Another rule reports a message that was deleted without finishing.
                let account = ledger.accounts.get(earlier.message);
                let deleted = account.and_then(|account| account.deleted.get(earlier.message_id));
                let gone = deleted.is_some_and(|seq| seq < finished_at);
                if in_order || gone || earlier.message == later.message {
                    continue;
                }
                // Skip `earlier` if it has been delivered again since, in another batch.
                let other = table.latest_before(earlier.message_id, *finished_at);
                if other.is_none_or(|other| other.call != receive.call) {
                    continue;
                }
                violations.push(Violation {
                    rule: Rule::GroupOutOfOrder,
                    text: format!(
                        "{} finished as `{terminal}` before {}, which was ahead of it in group \
                         `{group}` of `{queue}` and in the same batch",
                        later.message, earlier.message
                    ),
                    evidence: vec![receive.at, *finished_at],
                });
            }
        }
    }
    violations
}

/// Returns the messages of each group in queue order.
fn groups(evidence: Evidence<'_>) -> BTreeMap<(&str, &str), Vec<GroupPosition<'_>>> {
    let mut messages: BTreeMap<&str, &MessageName> = BTreeMap::new();
    let mut sequenced = Vec::new();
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
            Event::Sequenced {
                queue,
                message_id,
                group,
                sequence,
                ..
            } => sequenced.push((queue, group, message_id, sequence)),
            _ => {}
        }
    }
    let mut groups: BTreeMap<(&str, &str), Vec<GroupPosition<'_>>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (queue, group, id, sequence) in sequenced {
        // A FIFO queue ignores a message that is sent again within the deduplication window, and
        // returns the original ID. `seen` makes sure that each ID is added only once.
        if let Some(message) = messages.get(id.as_str())
            && let Ok(sequence) = sequence.parse()
            && seen.insert((queue, id))
        {
            let position = GroupPosition {
                sequence,
                message_id: id,
                message,
            };
            groups.entry((queue, group)).or_default().push(position);
        }
    }
    for positions in groups.values_mut() {
        positions.sort_by_key(|position| position.sequence);
    }
    groups
}

/// Maps the sequence number of each `Stage` entry to the call that reached the stage.
fn stage_calls(evidence: Evidence<'_>) -> BTreeMap<u64, CallId> {
    let entries = evidence.entries.iter();
    let hits = entries.filter_map(|entry| match &entry.event {
        Event::Stage { call, .. } => Some((entry.seq, *call)),
        _ => None,
    });
    hits.collect()
}

#[cfg(test)]
mod tests {
    use super::Rule;
    use crate::check::story::{HistoryBuilder, packer};
    use crate::history::Event;
    use rehearsal_core::ids::{CallId, Caller};

    /// Builds a history in which M1 and then M2 are sent to the given groups of a FIFO queue.
    fn sequenced(groups: [&str; 2]) -> HistoryBuilder {
        let mut history = HistoryBuilder::new().accepted("M1").accepted("M2");
        for (number, (message, group)) in ["M1", "M2"].into_iter().zip(groups).enumerate() {
            let id = format!("copy-of-{message}");
            history = history.sent(message, &id).then(Event::Sequenced {
                call: CallId(90),
                queue: "orders.fifo".into(),
                message_id: id,
                group: group.to_owned(),
                sequence: format!("1884949646046769{number}"),
            });
        }
        history
    }

    fn received(history: HistoryBuilder, call: u64, messages: &[&str]) -> HistoryBuilder {
        messages.iter().fold(history, |history, message| {
            history.then(Event::Delivered {
                via: (rehearsal_core::ids::ConnectionId(1), "queue".into()),
                call: CallId(call),
                caller: Caller::Process(packer(1)),
                queue: "orders.fifo".into(),
                message_id: format!("copy-of-{message}").into(),
                receipt: format!("{message}-{call}").into(),
                message: Some((*message).into()),
                deliverable: true,
                body: None,
            })
        })
    }

    fn shipped(history: HistoryBuilder, message: &str) -> HistoryBuilder {
        history
            .reached("tried", message)
            .wrote(message)
            .reached("shipped", message)
    }

    fn is_violated(history: &HistoryBuilder) -> bool {
        history.violated_rules().contains(&Rule::GroupOutOfOrder)
    }

    #[test]
    fn rejects_later_message_finishing_first() {
        let both = received(sequenced(["g", "g"]), 91, &["M1", "M2"]);
        assert!(is_violated(&shipped(both.clone(), "M2")));
        let later = shipped(shipped(both.clone(), "M2"), "M1");
        assert!(is_violated(&later));
        assert!(!is_violated(&shipped(shipped(both, "M1"), "M2")));
    }

    #[test]
    fn groups_are_independent() {
        let both = received(sequenced(["g", "h"]), 91, &["M1", "M2"]);
        assert!(!is_violated(&shipped(both, "M2")));
    }

    #[test]
    fn accepts_message_from_separate_batch() {
        let first = received(sequenced(["g", "g"]), 91, &["M1"]);
        let second = received(first, 92, &["M2"]);
        assert!(
            !is_violated(&shipped(second, "M2")),
            "the earlier one left the group"
        );
    }

    #[test]
    fn accepts_finishing_in_one_call() {
        let both = received(sequenced(["g", "g"]), 91, &["M1", "M2"]);
        let mut history = both
            .reached("tried", "M1")
            .reached("tried", "M2")
            .wrote("M1")
            .wrote("M2");
        for message in ["M2", "M1"] {
            history = history.then(Event::Stage {
                stage: "shipped".into(),
                incarnation: packer(1),
                call: CallId(95),
                message: Some(message.into()),
                captured: std::collections::BTreeMap::new().into(),
                repeats: false,
            });
        }
        assert!(!is_violated(&history));
    }
}
