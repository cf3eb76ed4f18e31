//! Rule `redelivery`: reports a message that was delivered again while it was still in flight. Such
//! a redelivery means that the work takes longer than the visibility timeout. The rule ignores
//! redeliveries that a fault may have caused.
//!
//! Many consumers retry a message by letting the timeout expire, which is not a violation. The rule
//! assumes that the receiving process (the *owner*) gave up on the message in two cases:
//!
//! - The owner polled again, and has not made a call or reached a stage for the message since then.
//! - The owner's last action on the message was to set the visibility timeout.
//!
//! If the owner later uses the receipt handle of its delivery, it had not given up after all, and
//! the rule reports a violation.
//!
//! In a queue table, an expired lease looks like a release. The rule recognizes it because the row
//! became available during a call that changed nothing. It reports the next delivery of that row,
//! unless the owner has had a failed call and may be waiting to retry.

use std::time::Duration;

use rehearsal_core::ids::{CallId, Caller, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::ReceiveMode;
use rustc_hash::{FxHashMap, FxHashSet};

use super::super::disturbance::Disturbance;
use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::{Entry, Event};
use crate::model::{Deliveries, DeliveryRecord};

/// A delivery of a queue message, and what the receiving process (`owner`) last did with the
/// message.
struct Hold<'e> {
    delivery: &'e DeliveryRecord,
    owner: &'e Incarnation,
    at_us: u64,
    /// The entry at which the receive call started.
    polled_at: u64,
    /// The entry at which the owner last made a call or reached a stage for the message.
    last_used: u64,
    /// Whether the owner's last action was to set the visibility timeout. A process does that to
    /// get more time or to release the message.
    timeout_set: bool,
    /// Whether the lease on a row expired, although the owner had not released the row.
    lease_expired: bool,
}

impl Hold<'_> {
    fn mark_used(&mut self, at: u64, timeout_set: bool) {
        self.last_used = at;
        self.timeout_set = timeout_set;
    }
}

/// A delivery that was followed by another delivery of the same queue message.
struct Redelivered<'e> {
    name: &'e str,
    /// The sequence number and the receiver of the first delivery.
    earlier: (u64, &'e Incarnation),
    later: (u64, &'e Incarnation),
    elapsed: Duration,
    /// Whether the first receiver appeared to have given up on the message.
    abandoned: bool,
}

impl Redelivered<'_> {
    fn violation(&self) -> Violation {
        Violation {
            rule: Rule::Redelivery,
            text: format!(
                "{} was delivered again to {} after {:.1} s while {} still held it; raise or \
                 extend the visibility timeout or lease",
                self.name,
                self.later.1,
                self.elapsed.as_secs_f64(),
                self.earlier.1
            ),
            evidence: vec![self.earlier.0, self.later.0],
        }
    }
}

/// Tracks which process holds which message, one entry at a time.
#[derive(Default)]
struct Tracker<'e> {
    /// Maps the sequence number of each delivery to the name of the delivered message.
    message_names: FxHashMap<u64, &'e str>,
    /// The state of all deliveries at the current entry. Ignores visibility changes by processes
    /// other than the owner.
    table: Deliveries,
    /// The latest delivery of each queue message. `table` says whether the delivery is still in
    /// flight.
    holds: FxHashMap<&'e str, Hold<'e>>,
    /// The redeliveries so far. Each key is the receipt handle of the earlier delivery.
    redelivered: FxHashMap<&'e str, Redelivered<'e>>,
    callers: FxHashMap<CallId, (u64, &'e Incarnation)>,
    /// Maps each message name, such as M1, to the IDs of its queue messages. The IDs are keys of
    /// `holds`, which may be too large to scan.
    ids_by_message: FxHashMap<&'e str, Vec<&'e str>>,
    /// The entry of each owner's latest poll.
    last_polls: FxHashMap<&'e Incarnation, u64>,
    /// The entry of each process's latest failed call.
    last_failures: FxHashMap<&'e Incarnation, u64>,
    /// The calls to databases with queue tables that have not changed anything.
    table_reads: FxHashSet<CallId>,
    disturbance: Disturbance,
    violations: Vec<Violation>,
}

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    if !ledger.deliveries().has_redelivery() {
        return Vec::new();
    }
    let message_names = ledger.accounts.iter().flat_map(|(message, account)| {
        let delivered = account.delivered.iter();
        delivered.map(move |at| (*at, message.as_str()))
    });
    let mut tracker = Tracker {
        message_names: message_names.collect(),
        ..Tracker::default()
    };
    for entry in evidence.entries {
        // `track_leases` must come first. It looks up a released delivery, which `apply` removes.
        tracker.track_leases(entry, evidence.manifest);
        tracker.apply(entry, ledger.deliveries());
    }
    let mut violations = tracker.violations;
    violations.sort_by(|one, other| one.evidence.cmp(&other.evidence));
    violations
}

impl<'e> Tracker<'e> {
    fn apply(&mut self, entry: &'e Entry, all_deliveries: &'e Deliveries) {
        self.disturbance.apply(entry);
        match &entry.event {
            Event::Called { .. } => self.on_call(entry),
            Event::Delivered { deliverable, .. } => {
                if let Some(delivery) = all_deliveries.at(entry.seq) {
                    self.on_delivery(entry, delivery, *deliverable);
                }
            }
            Event::Stage {
                incarnation,
                message: Some(message),
                ..
            } => {
                let sets_timeout = false;
                self.record_use(message, incarnation, entry.seq, sets_timeout);
            }
            Event::Receiving { incarnation, .. } => {
                self.last_polls.insert(incarnation, entry.seq);
            }
            Event::Released { call, receipt, .. }
            | Event::VisibilityChanged { call, receipt, .. } => {
                // Ignore a visibility change by a process other than the owner, because the owner
                // may still be working on the message.
                let process = self.callers.get(call).map(|(_, process)| *process);
                let owner = self.table.get(receipt).map(|delivery| &delivery.owner);
                if process.is_some() && process != owner {
                    return;
                }
            }
            _ => {}
        }
        self.table.apply(entry);
    }

    /// Detects the expiry of a lease on a row.
    fn track_leases(&mut self, entry: &Entry, manifest: &Manifest) {
        match &entry.event {
            Event::Called {
                call, dependency, ..
            } => {
                let declared = manifest.dependencies.get(dependency);
                if declared.and_then(|declared| declared.protocol.receive_mode())
                    == Some(ReceiveMode::Claimed)
                {
                    self.table_reads.insert(*call);
                }
            }
            Event::Replied {
                call,
                ok,
                wrote,
                transaction,
                ..
            } => {
                if *wrote || !ok || transaction.is_some() {
                    self.table_reads.remove(call);
                }
                if let Some((_, process)) = self.callers.get(call)
                    && !ok
                {
                    self.last_failures.insert(process, entry.seq);
                }
            }
            Event::Released { call, receipt, .. } if self.table_reads.contains(call) => {
                let id = self
                    .table
                    .get(receipt)
                    .map(|delivery| delivery.message_id.as_str());
                if let Some(hold) = id.and_then(|id| self.holds.get_mut(id)) {
                    // An owner with a failed call since the delivery may be waiting to retry, so
                    // the expiry does not count. `None`, for no failure, is less than any `Some`.
                    hold.lease_expired =
                        self.last_failures.get(hold.owner) < Some(&hold.delivery.at);
                }
            }
            _ => {}
        }
    }

    fn on_call(&mut self, entry: &'e Entry) {
        let Event::Called {
            call,
            caller: Caller::Process(process),
            messages,
            receipts,
            actions,
            ..
        } = &entry.event
        else {
            return;
        };
        self.callers.insert(*call, (entry.seq, process));
        for receipt in receipts {
            // If this receipt handle is from before a redelivery, its owner had not given up on the
            // message after all.
            if let Some(late) = self.redelivered.remove(receipt.as_str())
                && late.abandoned
            {
                self.violations.push(late.violation());
            }
        }
        if actions.iter().any(|action| action == "ReceiveMessage") {
            self.last_polls.insert(process, entry.seq);
        }
        let sets_timeout = actions
            .iter()
            .any(|action| action.starts_with("ChangeMessageVisibility"));
        for receipt in receipts {
            let id = self
                .table
                .get(receipt)
                .map(|delivery| delivery.message_id.as_str());
            let hold = id.and_then(|id| self.holds.get_mut(id));
            if let Some(hold) = hold.filter(|hold| hold.owner == process) {
                hold.mark_used(entry.seq, sets_timeout);
            }
        }
        for message in messages {
            self.record_use(message, process, entry.seq, sets_timeout);
        }
    }

    /// Records that a process used `message`. This updates every queue message that the process
    /// holds for `message`.
    fn record_use(
        &mut self,
        message: &MessageName,
        process: &Incarnation,
        at: u64,
        sets_timeout: bool,
    ) {
        for id in self
            .ids_by_message
            .get(message.as_str())
            .into_iter()
            .flatten()
        {
            if let Some(hold) = self.holds.get_mut(id)
                && hold.owner == process
                && self.message_names.get(&hold.delivery.at) == Some(&message.as_str())
            {
                hold.mark_used(at, sets_timeout);
            }
        }
    }

    /// Checks whether the previous receiver still held the message, and then starts a new `Hold`.
    /// If that receiver seems to have given up, the redelivery is only remembered. `on_call`
    /// reports it if the old receipt handle is used later.
    fn on_delivery(&mut self, entry: &Entry, delivery: &'e DeliveryRecord, deliverable: bool) {
        let Some(owner) = delivery.receiver.incarnation() else {
            return;
        };
        let message_id = &delivery.message_id;
        let earlier = self.holds.remove(message_id.as_str());
        let is_in_flight = self.table.in_flight(message_id).is_some();
        // Ignore a redelivery from another queue, and one that a fault may have caused (see
        // `Disturbance`).
        if let Some(earlier) = earlier
            && (earlier.lease_expired || is_in_flight)
            && earlier.delivery.queue == delivery.queue
            && !self.disturbance.has_occurred_since(earlier.polled_at)
        {
            // If the owner itself receives the message again, it must have polled again, which
            // counts as giving up on the earlier delivery.
            let last_poll = self.last_polls.get(earlier.owner);
            let abandoned = !earlier.lease_expired
                && (earlier.owner == owner
                    || earlier.timeout_set
                    || last_poll > Some(&earlier.last_used));
            let redelivered = Redelivered {
                name: self
                    .message_names
                    .get(&entry.seq)
                    .copied()
                    .unwrap_or(message_id),
                earlier: (earlier.delivery.at, earlier.owner),
                later: (entry.seq, owner),
                elapsed: Duration::from_micros(entry.at_us.saturating_sub(earlier.at_us)),
                abandoned,
            };
            if !abandoned {
                self.violations.push(redelivered.violation());
            }
            self.redelivered
                .insert(&earlier.delivery.receipt, redelivered);
        }
        if deliverable {
            let hold = Hold {
                delivery,
                owner,
                at_us: entry.at_us,
                polled_at: self
                    .callers
                    .get(&delivery.call)
                    .map_or(entry.seq, |(at, _)| *at),
                last_used: entry.seq,
                timeout_set: false,
                lease_expired: false,
            };
            if let Some(message) = self.message_names.get(&entry.seq) {
                let ids = self.ids_by_message.entry(message).or_default();
                if !ids.contains(&message_id.as_str()) {
                    ids.push(message_id);
                }
            }
            self.holds.insert(message_id, hold);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};
    use crate::history::ExitCause;
    use rehearsal_core::ids::FaultId;

    fn received() -> HistoryBuilder {
        HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
    }

    fn with_poll(history: HistoryBuilder) -> HistoryBuilder {
        let call = CallId(history.last_call().0 + 50);
        history.then(Event::Receiving {
            call,
            incarnation: packer(1),
            max_messages: 1,
            visibility_timeout: None,
        })
    }

    /// Appends a delivery of M1 to another process.
    fn deliver_to_other(history: &HistoryBuilder) -> HistoryBuilder {
        let other = Incarnation {
            instance: 2,
            ..packer(1)
        };
        let delivered = history.clone().delivered("M1", "copy");
        let mut events = delivered.events().to_vec();
        for event in events.iter_mut().rev().take(2) {
            if let Event::Called { caller, .. } | Event::Delivered { caller, .. } = event {
                *caller = Caller::Process(other.clone());
            }
        }
        HistoryBuilder::from_events(events).with_last_call_id(delivered.last_call().0)
    }

    fn warning_texts(history: &HistoryBuilder) -> Vec<String> {
        let violations = history.check().warnings.into_iter();
        violations
            .filter(|warning| warning.rule == Rule::Redelivery)
            .map(|warning| warning.text)
            .collect()
    }

    #[test]
    fn warns_about_redelivery_in_flight() {
        let history = deliver_to_other(&received().reached("tried", "M1"));
        let texts = warning_texts(&history);
        assert_eq!(texts.len(), 1, "{texts:?}");
        insta::assert_snapshot!(texts[0], @"M1 was delivered again to packer-2#1 after 0.0 s while packer-1#1 still held it; raise or \
         extend the visibility timeout or lease");
        assert!(!history.violated_rules().contains(&Rule::Redelivery));
    }

    #[test]
    fn polling_abandons_message_unless_receipt_is_reused() {
        let receipt = format!("copy-{}", received().last_call().0);
        let history = with_poll(received().reached("tried", "M1")).delivered("M1", "copy");
        assert!(warning_texts(&history).is_empty());
        let late = history.called(&packer(1), "DeleteMessage orders");
        let mut events = late.events().to_vec();
        if let Some(Event::Called { receipts, .. }) = events.last_mut() {
            *receipts = vec![receipt].into();
        }
        assert_eq!(warning_texts(&HistoryBuilder::from_events(events)).len(), 1);
    }

    #[test]
    fn accepts_redelivery_after_release_crash_or_fault() {
        let receipt = format!("copy-{}", received().last_call().0);
        let released = received().then(Event::Released {
            call: CallId(900),
            receipt: receipt.into(),
            message: Some("M1".into()),
        });
        let lost = received().exited(ExitCause::Requested, &["M1"]);
        let faulted = received().triggered(1).confirmed(1);
        for history in [released, lost, faulted] {
            assert!(warning_texts(&history.delivered("M1", "copy")).is_empty());
        }
    }

    #[test]
    fn warns_about_expired_lease_but_not_about_release() {
        let warnings = |wrote: bool| {
            let receipt = format!("copy-{}", received().last_call().0);
            let history = received().called(&packer(1), "select");
            let call = history.last_call();
            let mut events = history.events().to_vec();
            if let Some(Event::Called { dependency, .. }) = events.last_mut() {
                *dependency = "database".into();
            }
            events.push(Event::Replied {
                call,
                summary: "ok".into(),
                status: None,
                wrote,
                deliverable: true,
                ok: true,
                transaction: None,
                content: None,
            });
            events.push(Event::Released {
                call,
                receipt: receipt.into(),
                message: Some("M1".into()),
            });
            let history = HistoryBuilder::from_events(events).with_last_call_id(call.0);
            warning_texts(&history.delivered("M1", "copy")).len()
        };
        assert_eq!((warnings(false), warnings(true)), (1, 0));
    }

    #[test]
    fn only_active_outage_excuses_redelivery() {
        let outage = Event::Armed {
            fault: FaultId(1),
            text: "the database hangs".to_owned(),
            expected: 1,
            outage: Some("database".into()),
        };
        let during_outage = HistoryBuilder::new().then(outage).triggered(1).confirmed(1);
        let redeliver = |history: HistoryBuilder| {
            let history = history
                .accepted("M1")
                .sent("M1", "copy")
                .delivered("M1", "copy");
            deliver_to_other(&history)
        };
        assert!(warning_texts(&redeliver(during_outage.clone())).is_empty());
        let after_outage = during_outage.then(Event::Disarmed { fault: FaultId(1) });
        assert_eq!(warning_texts(&redeliver(after_outage)).len(), 1);
    }
}
