//! Tracks how many messages each process had in flight over time, and how many it polled for.

use std::collections::BTreeMap;

use rehearsal_core::ids::{Author, Incarnation, RoleName};

use super::Evidence;
use crate::history::Event;
use crate::model::Deliveries;

/// One poll by a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    pub at: u64,
    pub incarnation: Incarnation,
    /// The maximum number of messages that the poll requested.
    pub at_most: u32,
    /// The highest in-flight count since the previous poll.
    pub had: usize,
}

/// The in-flight counts and polls of a whole history.
#[derive(Clone, Debug, Default)]
pub struct Hands {
    /// Each change, as the sequence number, the process and its new count.
    changes: Vec<(u64, Incarnation, usize)>,
    pub(crate) asked: Vec<Asked>,
}

impl Hands {
    pub fn of(evidence: Evidence<'_>) -> Self {
        let mut hands = Self::default();
        let mut table = Deliveries::default();
        // The processes that have messages in flight, each with its latest count.
        let mut busy: BTreeMap<&Incarnation, usize> = BTreeMap::new();
        // The highest count of each process since its last poll.
        let mut had: BTreeMap<&Incarnation, usize> = BTreeMap::new();
        for entry in evidence.entries {
            table.apply(entry);
            match &entry.event {
                Event::Delivered {
                    author: Author::Process(owner),
                    deliverable: true,
                    ..
                } => {
                    let now = table.in_flight_count(owner);
                    busy.insert(owner, now);
                    hands.changes.push((entry.seq, owner.clone(), now));
                    let most = had.entry(owner).or_default();
                    *most = now.max(*most);
                }
                Event::Receiving {
                    incarnation,
                    at_most,
                    ..
                } => {
                    let now = table.in_flight_count(incarnation);
                    let most = had.insert(incarnation, now).unwrap_or_default();
                    hands.asked.push(Asked {
                        at: entry.seq,
                        incarnation: incarnation.clone(),
                        at_most: *at_most,
                        had: most.max(now),
                    });
                }
                // These events make up most of a history and never change a delivery.
                Event::Called { .. } | Event::Replied { .. } | Event::Stage { .. } => continue,
                _ => {}
            }
            busy.retain(|owner, count| {
                let now = table.in_flight_count(owner);
                if std::mem::replace(count, now) != now {
                    hands.changes.push((entry.seq, (*owner).clone(), now));
                }
                now > 0
            });
        }
        hands
    }

    /// Returns the highest in-flight count of any one process of `role`, strictly between the
    /// entries `from` and `to`.
    pub fn most(&self, role: &RoleName, from: u64, to: u64) -> usize {
        self.changes
            .iter()
            .filter(|(at, owner, _)| owner.role == *role && *at > from && *at < to)
            .map(|(_, _, count)| *count)
            .max()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::{MANIFEST, Story, packer};
    use rehearsal_core::ids::CallId;

    fn hands(story: &Story) -> Hands {
        Hands::of(Evidence {
            manifest: &MANIFEST,
            entries: &story.entries(),
        })
    }

    #[test]
    fn what_is_delivered_is_in_hand_until_its_owner_ends() {
        let story = Story::new()
            .delivered("M1", "one")
            .delivered("M2", "two")
            .exited(crate::history::DeathCause::Ordered, &["M1", "M2"])
            .delivered("M2", "two")
            .delivered("M1", "one");
        // Of the last two deliveries, the first goes to the exited process and the second to a live
        // one.
        let mut events = story.events().to_vec();
        if let Some(Event::Delivered { author, .. }) = events.last_mut() {
            *author = Author::Process(packer(2));
        }
        let hands = hands(&Story::of(events));
        let counts: Vec<usize> = hands.changes.iter().map(|(_, _, count)| *count).collect();
        assert_eq!(counts, [1, 2, 0, 0, 1]);
        assert_eq!(hands.most(&"packer".into(), 0, u64::MAX), 2);
        let death = hands.changes[2].0;
        assert_eq!(hands.most(&"packer".into(), death, u64::MAX), 1);
    }

    #[test]
    fn a_receive_knows_the_most_in_hand_since_the_one_before() {
        let asks = |call| Event::Receiving {
            call: CallId(call),
            incarnation: packer(1),
            at_most: 2,
            hides: None,
        };
        let story = Story::new()
            .then(asks(1))
            .delivered("M1", "one")
            .then(Event::VisibilityChanged {
                call: CallId(9),
                receipt: "one-1".into(),
                message: None,
                seconds: 0,
            })
            .then(asks(2))
            .then(asks(3));
        let had: Vec<usize> = hands(&story).asked.iter().map(|asked| asked.had).collect();
        assert_eq!(had, [0, 1, 0]);
    }
}
