//! Rule `concurrency-not-restored`: reports a live consumer that has not returned to its configured
//! concurrency by the end of the run.
//!
//! A system can report a consumption mode, such as throttled. The rule applies only if the run ends
//! in the normal mode (`consumption.normal`).
//!
//! A consumer's concurrency is the number of messages that it requested in its last poll, plus the
//! number of messages that it already had in flight.

use std::collections::BTreeSet;

use rehearsal_core::ids::Incarnation;
use rehearsal_core::text::plural;

use crate::check::{Evidence, InFlightHistory, Ledger, Rule, Violation};
use crate::history::Event;

/// The maximum batch size of an SQS receive.
const MAX_BATCH_SIZE: u32 = 10;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let Some(consumption) = &evidence.manifest.consumption else {
        return Vec::new();
    };
    let last = evidence
        .entries
        .iter()
        .rposition(|entry| matches!(entry.event, Event::Consumption { .. }));
    let Some(last) = last else { return Vec::new() };
    let Event::Consumption {
        mode,
        configured: Some(configured),
        overridden,
    } = &evidence.entries[last].event
    else {
        return Vec::new();
    };
    if *mode != consumption.normal {
        return Vec::new();
    }
    let before = Evidence {
        entries: &evidence.entries[..last],
        ..evidence
    };
    let live_consumers = live_consumers(before);
    let in_flight = InFlightHistory::new(before);
    live_consumers
        .into_iter()
        .filter(|incarnation| incarnation.role == consumption.role)
        .filter_map(|incarnation| {
            let own = overridden.iter().find(|(instance, _)| *instance == incarnation.instance);
            let configured = own.map_or(configured, |(_, limit)| limit);
            let poll = in_flight
                .polls
                .iter()
                .rev()
                .find(|poll| poll.incarnation == *incarnation)?;
            // The process learns of a deletion later than the harness does, so it may still count a
            // deleted message. Use `peak_in_flight` to allow for this delay.
            let concurrency = poll.max_messages as usize + poll.peak_in_flight;
            let is_wrong = poll.max_messages > *configured
                || (concurrency < *configured as usize && poll.max_messages < MAX_BATCH_SIZE);
            is_wrong.then(|| Violation {
                rule: Rule::ConcurrencyNotRestored,
                text: format!(
                    "{incarnation} polls for {} at a time in mode `{mode}`, but its configured concurrency is {configured}",
                    plural(poll.max_messages, "message")
                ),
                evidence: vec![poll.at, evidence.entries[last].seq],
            })
        })
        .collect()
}

fn live_consumers(evidence: Evidence<'_>) -> BTreeSet<&Incarnation> {
    let mut live_consumers = BTreeSet::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Receiving { incarnation, .. } => {
                live_consumers.insert(incarnation);
            }
            Event::Exited { incarnation, .. } => {
                live_consumers.remove(incarnation);
            }
            _ => {}
        }
    }
    live_consumers
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{consumption_manifest, ended_in, with_poll};
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};
    use crate::history::ExitCause;

    fn violation_count(history: &HistoryBuilder) -> usize {
        let manifest = consumption_manifest();
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        check(evidence, &Ledger::new(evidence)).len()
    }

    #[test]
    fn accepts_configured_concurrency() {
        let history = ended_in(with_poll(HistoryBuilder::new(), &packer(1), 5), "open", 5);
        assert_eq!(violation_count(&history), 0);
    }

    #[test]
    fn counts_in_flight_messages() {
        let mut history = HistoryBuilder::new();
        for message_id in ["a", "b", "c", "d"] {
            history = history.delivered("M1", message_id);
        }
        let history = ended_in(with_poll(history, &packer(1), 1), "open", 5);
        assert_eq!(violation_count(&history), 0);
    }

    #[test]
    fn rejects_low_concurrency_only_in_normal_mode() {
        let history = with_poll(HistoryBuilder::new(), &packer(1), 1);
        assert_eq!(violation_count(&ended_in(history.clone(), "open", 5)), 1);
        assert_eq!(violation_count(&ended_in(history, "narrow", 5)), 0);
    }

    #[test]
    fn rejects_excess_concurrency() {
        let history = ended_in(with_poll(HistoryBuilder::new(), &packer(1), 6), "open", 5);
        assert_eq!(violation_count(&history), 1);
    }

    #[test]
    fn ignores_exited_consumers() {
        let history =
            with_poll(HistoryBuilder::new(), &packer(1), 1).exited(ExitCause::Requested, &[]);
        assert_eq!(violation_count(&ended_in(history, "open", 5)), 0);
    }
}
