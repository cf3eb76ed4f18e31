//! Tracks how many messages each process had in flight over time, and how many messages each poll
//! requested.

use std::collections::BTreeMap;

use rehearsal_core::ids::{Caller, Incarnation, RoleName};

use super::Evidence;
use crate::history::Event;
use crate::model::Deliveries;

/// One request by a consumer to receive messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Poll {
    pub at: u64,
    pub incarnation: Incarnation,
    /// The maximum number of messages that the poll requested.
    pub max_messages: u32,
    /// The largest number of messages that the process had in flight since its previous poll.
    pub peak_in_flight: usize,
}

/// The in-flight counts and polls of a whole history.
#[derive(Clone, Debug, Default)]
pub struct InFlightHistory {
    /// One element for each time that a process's number of in-flight messages changed. An element
    /// contains the sequence number, the process and the new count.
    changes: Vec<(u64, Incarnation, usize)>,
    pub(crate) polls: Vec<Poll>,
}

impl InFlightHistory {
    pub fn new(evidence: Evidence<'_>) -> Self {
        let mut in_flight = Self::default();
        let mut table = Deliveries::default();
        // The processes that have messages in flight, each with its latest count.
        let mut busy: BTreeMap<&Incarnation, usize> = BTreeMap::new();
        // The largest number of messages that each process had in flight since its last poll.
        let mut peaks: BTreeMap<&Incarnation, usize> = BTreeMap::new();
        for entry in evidence.entries {
            table.apply(entry);
            match &entry.event {
                Event::Delivered {
                    caller: Caller::Process(owner),
                    deliverable: true,
                    ..
                } => {
                    let now = table.in_flight_count(owner);
                    busy.insert(owner, now);
                    in_flight.changes.push((entry.seq, owner.clone(), now));
                    let peak = peaks.entry(owner).or_default();
                    *peak = now.max(*peak);
                }
                Event::Receiving {
                    incarnation,
                    max_messages,
                    ..
                } => {
                    let now = table.in_flight_count(incarnation);
                    let peak = peaks.insert(incarnation, now).unwrap_or_default();
                    in_flight.polls.push(Poll {
                        at: entry.seq,
                        incarnation: incarnation.clone(),
                        max_messages: *max_messages,
                        peak_in_flight: peak.max(now),
                    });
                }
                // Skip the update below for these events. They make up most of a history and never
                // change the number of messages in flight.
                Event::Called { .. } | Event::Replied { .. } | Event::Stage { .. } => continue,
                _ => {}
            }
            busy.retain(|owner, count| {
                let now = table.in_flight_count(owner);
                if std::mem::replace(count, now) != now {
                    in_flight.changes.push((entry.seq, (*owner).clone(), now));
                }
                now > 0
            });
        }
        in_flight
    }

    /// Returns the largest number of messages that a single process of `role` had in flight at
    /// once. Only entries after `from` and before `to` are considered.
    pub fn peak(&self, role: &RoleName, from: u64, to: u64) -> usize {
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
    use crate::check::story::{HistoryBuilder, MANIFEST, packer};
    use rehearsal_core::ids::CallId;

    fn in_flight(history: &HistoryBuilder) -> InFlightHistory {
        InFlightHistory::new(Evidence {
            manifest: &MANIFEST,
            entries: &history.entries(),
        })
    }

    #[test]
    fn message_is_in_flight_until_owner_exits() {
        let history = HistoryBuilder::new()
            .delivered("M1", "one")
            .delivered("M2", "two")
            .exited(crate::history::ExitCause::Requested, &["M1", "M2"])
            .delivered("M2", "two")
            .delivered("M1", "one");
        // Change the last delivery so that it goes to a running process. The delivery before it
        // still goes to the process that has exited.
        let mut events = history.events().to_vec();
        if let Some(Event::Delivered { caller, .. }) = events.last_mut() {
            *caller = Caller::Process(packer(2));
        }
        let in_flight = in_flight(&HistoryBuilder::from_events(events));
        let counts: Vec<usize> = in_flight
            .changes
            .iter()
            .map(|(_, _, count)| *count)
            .collect();
        assert_eq!(counts, [1, 2, 0, 0, 1]);
        assert_eq!(in_flight.peak(&"packer".into(), 0, u64::MAX), 2);
        let exit = in_flight.changes[2].0;
        assert_eq!(in_flight.peak(&"packer".into(), exit, u64::MAX), 1);
    }

    #[test]
    fn poll_records_peak_since_previous_poll() {
        let poll_event = |call| Event::Receiving {
            call: CallId(call),
            incarnation: packer(1),
            max_messages: 2,
            visibility_timeout: None,
        };
        let history = HistoryBuilder::new()
            .then(poll_event(1))
            .delivered("M1", "one")
            .then(Event::Released {
                call: CallId(9),
                receipt: "one-1".into(),
                message: None,
            })
            .then(poll_event(2))
            .then(poll_event(3));
        let peaks: Vec<usize> = in_flight(&history)
            .polls
            .iter()
            .map(|poll| poll.peak_in_flight)
            .collect();
        assert_eq!(peaks, [0, 1, 0]);
    }
}
