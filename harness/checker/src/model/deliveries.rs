//! Tracks which process holds which queue message, and when and why each delivery ended. The
//! process that received a message is called the *owner* of that delivery. The engine updates one
//! [`Deliveries`] table during a run. The checker builds a second table from the history, and uses
//! it for the rules and the timeline.
//!
//! The table keeps a [`DeliveryRecord`] for every delivery. For every receipt handle (*receipt* for
//! short), it also lists the events that ended the delivery. Which of these events matter depends
//! on the question, so each question has its own method. For example, [`Deliveries::in_flight`]
//! treats a delivery as ended once its owner exits, but the receipt is still valid according to
//! `is_stale`.
//!
//! A delivery is **orphaned** if its owner never got the message or can no longer work on it.
//!
//! A delivery is **unsettled** while the engine may still have to make its message visible again. A
//! new delivery is unsettled until one of these things happens:
//!
//! - The message is deleted, released or delivered again.
//! - The delivery is orphaned.
//! - The owner is suspended permanently.
//! - The owner has exited and all its connections are closed.
//!
//! An unsettled delivery is also **in flight**, unless its owner has exited or the harness has made
//! the message visible again. If the owner changes the visibility timeout, or a scenario step ends
//! that timeout early, the delivery stays in flight because the owner may still be working.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName, Incarnation, MessageName};
use rehearsal_core::index::Index;
use rehearsal_core::iter::sole;
use rustc_hash::FxHashMap;

use crate::history::{Entry, Event, ExitCause, Text};

/// An unsettled delivery to a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub dependency: DependencyName,
    pub queue: String,
    pub message_id: String,
    pub receipt: String,
    pub message: Option<MessageName>,
    pub owner: Incarnation,
    /// The call that delivered the message.
    pub call: CallId,
    pub connection: ConnectionId,
    pub state: DeliveryState,
}

impl Delivery {
    /// Converts a `Delivered` event into a `Delivery`. Returns `None` for other events, or if the
    /// receiver is not a process. The boolean is true if the process was still connected and could
    /// receive the message.
    pub fn from_event(event: &Event) -> Option<(Self, bool)> {
        let Event::Delivered {
            call,
            via: (connection, dependency),
            caller,
            queue,
            message_id,
            receipt,
            message,
            deliverable,
            ..
        } = event
        else {
            return None;
        };
        let delivery = Self {
            dependency: dependency.clone(),
            queue: queue.to_string(),
            message_id: message_id.to_string(),
            receipt: receipt.to_string(),
            message: message.clone(),
            owner: caller.incarnation()?.clone(),
            call: *call,
            connection: *connection,
            state: DeliveryState::Held,
        };
        Some((delivery, *deliverable))
    }

    /// Returns the name of the message, such as `M1`. If the name is unknown, returns the ID that
    /// the queue assigned to the message.
    pub fn describe(&self) -> String {
        let message = self.message.as_ref();
        message.map_or_else(|| self.message_id.clone(), ToString::to_string)
    }
}

/// The state of an unsettled delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// The owner holds the message.
    Held,
    /// The visibility timeout was changed. The owner either wants more time or wants a delayed
    /// retry. If the owner polls again, the harness assumes that it gave up the message.
    VisibilityChanged,
}

/// A delivery to a process or to the client. The record is kept after the delivery has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeliveryRecord {
    /// The sequence number of the `Delivered` entry.
    pub at: u64,
    pub call: CallId,
    pub receiver: Caller,
    pub queue: Text,
    pub message_id: Text,
    pub receipt: Text,
    pub message: Option<MessageName>,
}

/// A history entry that ended a delivery. One receipt can have several such entries. For example,
/// the harness may make the message visible again, and the owner may then try to delete it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DeliveryEnd {
    at: u64,
    cause: EndCause,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum EndCause {
    /// The queue replied that a delete succeeded. If the receipt was stale, the queue may have kept
    /// the message anyway.
    Deleted { call: CallId, by: Caller },
    /// The visibility timeout was set to 0.
    Released { call: CallId },
    /// The harness made the message visible again.
    Expired,
    /// The queue delivered the same message again.
    Redelivered,
    /// The owner never got the message or can no longer work on it.
    Orphaned,
}

/// The deliveries that used one receipt, and how they ended. `records` is empty if the harness saw
/// the receipt being used but never saw it in a delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ReceiptLog {
    /// Positions in `Deliveries::records`. There are several positions only if a queue reuses the
    /// receipt.
    records: Vec<usize>,
    ends: Vec<DeliveryEnd>,
}

/// All deliveries in a rehearsal. The methods that the engine calls use indexes, so they do not get
/// slower as the history grows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deliveries {
    /// All deliveries, in history order.
    records: Vec<DeliveryRecord>,
    /// Positions in `records`, keyed by the ID that the queue assigned to the message.
    records_by_message_id: FxHashMap<Text, Vec<usize>>,
    /// Positions in `records`, by the process that received the message.
    records_by_process: FxHashMap<Incarnation, Vec<usize>>,
    receipts: FxHashMap<Text, ReceiptLog>,
    /// The unsettled deliveries, by receipt.
    open: BTreeMap<Text, Delivery>,
    by_owner: Index<Incarnation, Text>,
    /// The receipts of the unsettled deliveries whose state is [`DeliveryState::Held`], by owner.
    held_by: Index<Incarnation, Text>,
    /// The receipts of the unsettled deliveries whose message the harness made visible again, by
    /// owner.
    expired: Index<Incarnation, Text>,
    by_message: Index<MessageName, Text>,
    /// When and why each process exited. After a process exits, its deliveries stay unsettled until
    /// all its connections are closed.
    exits: BTreeMap<Incarnation, (u64, ExitCause)>,
    /// The first entry at which each process exited or had a child process killed.
    first_exits: BTreeMap<Incarnation, u64>,
    /// The processes that are suspended permanently.
    left_suspended: BTreeSet<Incarnation>,
}

/// The facts about a delivery that remain known after it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDelivery {
    pub message_id: Text,
    pub message: Option<MessageName>,
}

impl Deliveries {
    /// Updates the table with the next entry of a history.
    pub(crate) fn apply(&mut self, entry: &Entry) {
        let at = entry.seq;
        match &entry.event {
            Event::Delivered { .. } => self.deliver(entry),
            Event::Attributed { entry, message } => self.attribute(*entry, message),
            Event::Deleted {
                call,
                caller,
                receipt,
                ..
            } => {
                let call = *call;
                let by = caller.clone();
                self.end_delivery(receipt, at, EndCause::Deleted { call, by });
            }
            Event::Released { call, receipt, .. } => {
                self.end_delivery(receipt, at, EndCause::Released { call: *call });
            }
            Event::VisibilityChanged { receipt, .. } => self.mark_visibility_changed(receipt),
            Event::Expired { receipt, .. } => self.end_delivery(receipt, at, EndCause::Expired),
            Event::Orphaned { receipts } => {
                for receipt in receipts {
                    self.end_delivery(&receipt.as_str().into(), at, EndCause::Orphaned);
                }
            }
            Event::Evicted { receipts, .. } => {
                for receipt in receipts {
                    self.end_delivery(&receipt.as_str().into(), at, EndCause::Expired);
                    self.mark_visibility_changed(receipt);
                }
            }
            Event::Revoked { receipts } => receipts
                .iter()
                .for_each(|receipt| self.mark_visibility_changed(receipt)),
            Event::LeftSuspended { incarnation } => {
                self.left_suspended.insert(incarnation.clone());
                for receipt in self.by_owner.get(incarnation).clone() {
                    self.end_delivery(&receipt, at, EndCause::Orphaned);
                }
            }
            Event::Exited {
                incarnation, cause, ..
            } => {
                self.left_suspended.remove(incarnation);
                self.exits.insert(incarnation.clone(), (at, *cause));
                self.first_exits.entry(incarnation.clone()).or_insert(at);
            }
            Event::ChildKilled { incarnation, .. } => {
                self.first_exits.entry(incarnation.clone()).or_insert(at);
            }
            Event::Drained { incarnation } => {
                for receipt in self.by_owner.get(incarnation).clone() {
                    self.settle(&receipt);
                }
            }
            _ => {}
        }
    }

    fn deliver(&mut self, entry: &Entry) {
        let Event::Delivered {
            call,
            caller,
            queue,
            message_id,
            receipt,
            message,
            ..
        } = &entry.event
        else {
            return;
        };
        let latest = self.by_message_id(message_id).next_back();
        if let Some(earlier) = latest.map(|record| record.receipt.clone()) {
            self.end_delivery(&earlier, entry.seq, EndCause::Redelivered);
        }
        if let Some((delivery, deliverable)) = Delivery::from_event(&entry.event) {
            let is_lost = self.is_lost(&delivery.owner, deliverable);
            // This looks up the previous delivery in `records`, so it must precede the push below.
            self.open(receipt, delivery);
            if is_lost {
                self.end_delivery(receipt, entry.seq, EndCause::Orphaned);
            }
        }
        let position = self.records.len();
        self.records.push(DeliveryRecord {
            at: entry.seq,
            call: *call,
            receiver: caller.clone(),
            queue: queue.clone(),
            message_id: message_id.clone(),
            receipt: receipt.clone(),
            message: message.clone(),
        });
        let message_positions = self
            .records_by_message_id
            .entry(message_id.clone())
            .or_default();
        message_positions.push(position);
        if let Some(process) = caller.incarnation() {
            let process_positions = self.records_by_process.entry(process.clone()).or_default();
            process_positions.push(position);
        }
        let log = self.receipts.entry(receipt.clone()).or_default();
        log.records.push(position);
    }

    fn end_delivery(&mut self, receipt: &Text, at: u64, cause: EndCause) {
        match cause {
            EndCause::Deleted { .. } | EndCause::Released { .. } | EndCause::Orphaned => {
                self.settle(receipt);
            }
            EndCause::Expired => {
                if let Some(delivery) = self.open.get(receipt.as_str()) {
                    self.expired.insert(delivery.owner.clone(), receipt.clone());
                }
            }
            // Nothing to do here. If the new delivery goes to a process, `Self::open` settles the
            // earlier delivery.
            EndCause::Redelivered => {}
        }
        let ends = &mut self.receipts.entry(receipt.clone()).or_default().ends;
        // Most receipts have only one `DeliveryEnd`, so avoid allocating room for more.
        if ends.is_empty() {
            ends.reserve_exact(1);
        }
        ends.push(DeliveryEnd { at, cause });
    }

    /// Returns whether a new delivery is orphaned immediately, because `owner` has disconnected or
    /// is suspended permanently. Returns `false` if `owner` has exited. In that case, the delivery
    /// is settled later, when all of the owner's connections are closed.
    pub fn is_lost(&self, owner: &Incarnation, deliverable: bool) -> bool {
        (!deliverable || self.is_left_suspended(owner)) && !self.exits.contains_key(owner)
    }

    pub(super) fn is_left_suspended(&self, incarnation: &Incarnation) -> bool {
        self.left_suspended.contains(incarnation)
    }

    /// Adds an unsettled delivery. If the same queue message was delivered before, settles the
    /// earlier delivery.
    fn open(&mut self, receipt: &Text, delivery: Delivery) {
        if let Some(earlier) = self.unsettled(&delivery.message_id) {
            self.settle(&Text::from(earlier.receipt.as_str()));
        }
        // A queue may reuse a receipt, whose old delivery must then leave the indexes.
        self.settle(receipt);
        self.by_owner
            .insert(delivery.owner.clone(), receipt.clone());
        self.held_by.insert(delivery.owner.clone(), receipt.clone());
        if let Some(message) = &delivery.message {
            self.by_message.insert(message.clone(), receipt.clone());
        }
        self.open.insert(receipt.clone(), delivery);
    }

    /// Returns the unsettled delivery with this receipt.
    pub fn get(&self, receipt: &str) -> Option<&Delivery> {
        self.open.get(receipt)
    }

    /// Returns the in-flight delivery of a queue message, if any.
    pub fn in_flight(&self, message_id: &str) -> Option<&Delivery> {
        let delivery = self.unsettled(message_id)?;
        let has_ended = self.exits.contains_key(&delivery.owner)
            || self
                .expired
                .get(&delivery.owner)
                .contains(delivery.receipt.as_str());
        (!has_ended).then_some(delivery)
    }

    /// Returns the number of deliveries that `owner` has in flight.
    pub(crate) fn in_flight_count(&self, owner: &Incarnation) -> usize {
        if self.exits.contains_key(owner) {
            return 0;
        }
        // `settle` removes a receipt from both indexes, so `expired` is always a subset.
        self.by_owner.get(owner).len() - self.expired.get(owner).len()
    }

    /// Returns the message that a receipt belongs to, even if the delivery has ended.
    pub fn lookup(&self, receipt: &str) -> Option<KnownDelivery> {
        let mut records = self.by_receipt(receipt);
        let record = records.rfind(|record| record.receiver.incarnation().is_some())?;
        Some(KnownDelivery {
            message_id: record.message_id.clone(),
            message: record.message.clone(),
        })
    }

    /// Records that the delivery in history entry number `entry` belongs to `message`.
    fn attribute(&mut self, entry: u64, message: &MessageName) {
        let record = self.position(entry).map(|at| &mut self.records[at]);
        let Some(record) = record.filter(|record| record.message.is_none()) else {
            return;
        };
        record.message = Some(message.clone());
        if let Some(open) = self.open.get_mut(record.receipt.as_str()) {
            let attributed = open.message.get_or_insert_with(|| message.clone());
            self.by_message
                .insert(attributed.clone(), record.receipt.clone());
        }
    }

    fn settle(&mut self, receipt: &str) {
        let Some(delivery) = self.open.remove(receipt) else {
            return;
        };
        self.by_owner.remove(&delivery.owner, receipt);
        self.expired.remove(&delivery.owner, receipt);
        self.held_by.remove(&delivery.owner, receipt);
        if let Some(message) = &delivery.message {
            self.by_message.remove(message, receipt);
        }
    }

    /// Records that the visibility timeout of a delivery changed.
    fn mark_visibility_changed(&mut self, receipt: &str) {
        if let Some(delivery) = self.open.get_mut(receipt) {
            delivery.state = DeliveryState::VisibilityChanged;
            self.held_by.remove(&delivery.owner, receipt);
        }
    }

    /// Returns the deliveries to `owner` whose state is [`DeliveryState::Held`].
    fn held_by(&self, owner: &Incarnation) -> impl Iterator<Item = &Delivery> + use<'_> {
        self.held_by
            .get(owner)
            .iter()
            .map(|receipt| &self.open[receipt])
    }

    /// Returns all unsettled deliveries to `owner`, including those whose visibility timeout was
    /// changed. If `owner` crashed, their messages would stay invisible until the timeout expired.
    pub fn unsettled_by_owner(
        &self,
        owner: &Incarnation,
    ) -> impl Iterator<Item = &Delivery> + use<'_> {
        self.by_owner
            .get(owner)
            .iter()
            .map(|receipt| &self.open[receipt])
    }

    /// Returns the only delivery to `owner` whose state is [`DeliveryState::Held`], or `None` if
    /// there are several. If no delivery is in that state, applies the same test to all unsettled
    /// deliveries to `owner`.
    ///
    /// This method looks at no more than two deliveries, because it must be fast. It runs for every
    /// call that contains no ID, and a process may hold thousands of messages.
    pub fn sole_delivery(&self, owner: &Incarnation) -> Option<&Delivery> {
        let mut first: Vec<&Delivery> = self.held_by(owner).take(2).collect();
        if first.is_empty() {
            first.extend(self.unsettled_by_owner(owner).take(2));
        }
        sole(first)
    }

    /// Returns the unsettled deliveries of `message`. There can be several if the message was sent
    /// to a queue more than once.
    pub fn unsettled_by_message(&self, message: &MessageName) -> Vec<Delivery> {
        let receipts = self.by_message.get(message).iter();
        receipts.map(|receipt| self.open[receipt].clone()).collect()
    }

    /// Returns the unsettled deliveries whose visibility timeout was changed.
    pub fn visibility_changed(&self) -> Vec<Delivery> {
        let visibility_changed =
            |delivery: &&Delivery| delivery.state == DeliveryState::VisibilityChanged;
        self.open
            .values()
            .filter(visibility_changed)
            .cloned()
            .collect()
    }

    /// Returns all deliveries whose state is [`DeliveryState::Held`].
    pub fn held(&self) -> impl Iterator<Item = &Delivery> {
        let held = |delivery: &&Delivery| delivery.state == DeliveryState::Held;
        self.open.values().filter(held)
    }

    /// Returns how often `message` was delivered.
    pub fn count_of(&self, message: &MessageName) -> usize {
        let records = self.records.iter();
        records
            .filter(|record| record.message.as_ref() == Some(message))
            .count()
    }

    /// Returns the processes that exited by themselves, although nothing expected them to.
    pub fn unexpected_exits(&self) -> impl Iterator<Item = &Incarnation> {
        let exits = self.exits.iter();
        exits.filter_map(|(process, (_, cause))| {
            (*cause == ExitCause::Unexpected).then_some(process)
        })
    }

    /// Returns all deliveries in history order.
    pub(crate) fn records(&self) -> &[DeliveryRecord] {
        &self.records
    }

    /// Returns the delivery that history entry `seq` recorded, if any.
    pub(crate) fn at(&self, seq: u64) -> Option<&DeliveryRecord> {
        Some(&self.records[self.position(seq)?])
    }

    fn position(&self, seq: u64) -> Option<usize> {
        self.records
            .binary_search_by_key(&seq, |record| record.at)
            .ok()
    }

    /// Returns the deliveries of a queue message, oldest first.
    pub(crate) fn by_message_id<'t>(
        &'t self,
        message_id: &str,
    ) -> impl DoubleEndedIterator<Item = &'t DeliveryRecord> + use<'t> {
        let positions = self
            .records_by_message_id
            .get(message_id)
            .into_iter()
            .flatten();
        positions.map(|position| &self.records[*position])
    }

    /// Returns the deliveries with this receipt, oldest first.
    pub(crate) fn by_receipt<'t>(
        &'t self,
        receipt: &str,
    ) -> impl DoubleEndedIterator<Item = &'t DeliveryRecord> + use<'t> {
        let log = self.receipts.get(receipt).into_iter();
        log.flat_map(|log| &log.records)
            .map(|position| &self.records[*position])
    }

    /// Returns the last delivery of a queue message before the entry `seq`.
    pub(crate) fn latest_before(&self, message_id: &str, seq: u64) -> Option<&DeliveryRecord> {
        let positions = self.records_by_message_id.get(message_id)?;
        let before = positions.partition_point(|position| self.records[*position].at < seq);
        Some(&self.records[positions[before.checked_sub(1)?]])
    }

    /// Returns the unsettled delivery of a queue message. The lookup is by receipt, and a queue may
    /// reuse a receipt for another message, so the message ID is checked again.
    fn unsettled(&self, message_id: &str) -> Option<&Delivery> {
        self.get(&self.latest_to_process(message_id)?.receipt)
            .filter(|delivery| delivery.message_id == message_id)
    }

    fn latest_to_process(&self, message_id: &str) -> Option<&DeliveryRecord> {
        self.by_message_id(message_id)
            .rfind(|record| record.receiver.incarnation().is_some())
    }

    /// Returns whether any queue message was delivered more than once.
    pub(crate) fn has_redelivery(&self) -> bool {
        self.records.len() > self.records_by_message_id.len()
    }

    fn ends<'t>(&'t self, receipt: &str) -> impl Iterator<Item = &'t DeliveryEnd> + use<'t> {
        let log = self.receipts.get(receipt).into_iter();
        log.flat_map(|log| &log.ends)
    }

    /// Returns whether the queue may ignore a delete request that uses this receipt. That is the
    /// case once the message has become visible again or has been redelivered. A receipt stays
    /// valid if its owner exits or never gets the message, because the queue does not know about
    /// either event.
    pub(crate) fn is_stale(&self, receipt: &str) -> bool {
        self.ends(receipt).any(|end| {
            matches!(
                end.cause,
                EndCause::Released { .. } | EndCause::Expired | EndCause::Redelivered
            )
        })
    }

    /// Returns the calls that used this receipt to delete or release a message. Each call is paired
    /// with the sequence number of the entry that recorded the deletion or release.
    pub(crate) fn settling_calls(&self, receipt: &str) -> impl Iterator<Item = (u64, CallId)> {
        self.ends(receipt).filter_map(|end| match end.cause {
            EndCause::Deleted { call, .. } | EndCause::Released { call } => Some((end.at, call)),
            _ => None,
        })
    }

    /// Returns the deliveries that `owner` received before the entry `seq` and had not deleted by
    /// then. Deliveries that ended in another way are included, because the process may still be
    /// working on the message.
    pub(crate) fn undeleted_by(
        &self,
        owner: &Incarnation,
        seq: u64,
    ) -> impl Iterator<Item = &DeliveryRecord> {
        let positions = self.records_by_process.get(owner).into_iter().flatten();
        let received = positions.map(|position| &self.records[*position]);
        let earlier_records = received.take_while(move |record| record.at < seq);
        earlier_records.filter(move |record| {
            let is_own_delete = |end: &DeliveryEnd| {
                (record.at..seq).contains(&end.at)
                    && matches!(&end.cause, EndCause::Deleted { by, .. } if *by == record.receiver)
            };
            !self.ends(&record.receipt).any(is_own_delete)
        })
    }

    /// Returns the sequence number at which a delivery's bar ends in the timeline. A redelivery
    /// with a new receipt does not end the bar, so two bars can overlap. Being orphaned does not
    /// end the bar either.
    pub(crate) fn held_until(&self, record: &DeliveryRecord) -> Option<u64> {
        let ends = self
            .ends(&record.receipt)
            .filter(|end| !matches!(end.cause, EndCause::Redelivered | EndCause::Orphaned));
        let reuses = self.by_receipt(&record.receipt).map(|reuse| reuse.at);
        let owner = record.receiver.incarnation();
        let exit = owner
            .and_then(|owner| self.exits.get(owner))
            .map(|(at, _)| *at);
        let end_seqs = ends.map(|end| end.at).chain(reuses).chain(exit);
        // A reused receipt also has the ends of its earlier deliveries.
        end_seqs.filter(|at| *at > record.at).min()
    }

    /// Returns whether `owner` exited, or one of its child processes was killed, before entry
    /// `seq`.
    pub(crate) fn exited_before(&self, owner: &Incarnation, seq: u64) -> bool {
        self.first_exits.get(owner).is_some_and(|at| *at < seq)
    }

    /// Returns the process that had a queue message in flight when the harness shut the system
    /// down.
    pub(crate) fn holder_at_shutdown(&self, message_id: &str) -> Option<&Incarnation> {
        let record = self.latest_to_process(message_id)?;
        let owner = record.receiver.incarnation()?;
        let exit = self.exits.get(owner);
        // A delivery that was recorded after the exit never reached the process.
        let is_gone =
            exit.is_some_and(|(at, cause)| *cause != ExitCause::Shutdown || *at < record.at);
        let mut ends = self.ends(&record.receipt);
        let has_ended = ends.any(|end| end.at >= record.at && end.cause != EndCause::Redelivered);
        (!is_gone && !has_ended).then_some(owner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};

    fn delivered(receipt: &str, message_id: &str, start: u32) -> Event {
        Event::Delivered {
            call: CallId(1),
            via: (ConnectionId(1), "queue".into()),
            caller: Caller::Process(packer(start)),
            queue: "jobs".into(),
            message_id: message_id.into(),
            receipt: receipt.into(),
            message: None,
            deliverable: true,
            body: None,
        }
    }

    fn deleted(receipt: &str, start: u32) -> Event {
        Event::Deleted {
            call: CallId(2),
            caller: Caller::Process(packer(start)),
            receipt: receipt.into(),
            message_id: None,
            message: None,
            kept: None,
        }
    }

    fn visibility(seconds: i64) -> Event {
        Event::VisibilityChanged {
            call: CallId(2),
            receipt: "r1".into(),
            message: None,
            seconds,
        }
    }

    fn exited(cause: ExitCause) -> Event {
        Event::Exited {
            incarnation: packer(1),
            code: Some(1),
            signal: None,
            cause,
            in_flight: Vec::new(),
        }
    }

    fn table(events: impl IntoIterator<Item = Event>) -> Deliveries {
        let mut table = Deliveries::default();
        for entry in HistoryBuilder::from_events(events.into_iter().collect()).entries() {
            table.apply(&entry);
        }
        table
    }

    /// Delivers a message with receipt `r1` and then applies `event`. Returns a label for each
    /// method that still treats the delivery as active.
    fn remaining(event: Event) -> String {
        let table = table([delivered("r1", "m", 1), event]);
        let owner = packer(1);
        let in_flight = table
            .in_flight("m")
            .is_some_and(|delivery| delivery.receipt == "r1");
        assert_eq!(table.in_flight_count(&owner), usize::from(in_flight));
        let answers = [
            ("in-flight", in_flight),
            ("unsettled", table.get("r1").is_some()),
            ("valid", !table.is_stale("r1")),
            ("undeleted", table.undeleted_by(&owner, 3).next().is_some()),
            ("drawn", table.held_until(&table.records[0]).is_none()),
            ("holder", table.holder_at_shutdown("m") == Some(&owner)),
        ];
        let names = answers
            .into_iter()
            .filter(|answer| answer.1)
            .map(|answer| answer.0);
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_query_counts_its_own_ends() {
        let receipts = || vec!["r1".to_owned()];
        let revoked = Event::Revoked {
            receipts: receipts(),
        };
        let orphaned = Event::Orphaned {
            receipts: receipts(),
        };
        let suspended = Event::LeftSuspended {
            incarnation: packer(1),
        };
        let drained = Event::Drained {
            incarnation: packer(1),
        };
        let expired = Event::Expired {
            receipt: "r1".into(),
            message_id: "m".into(),
            message: None,
            owner: packer(1),
            allowed: None,
        };
        let all = "in-flight unsettled valid undeleted drawn holder";
        for (event, expected) in [
            (visibility(30), all),
            (revoked, all),
            (expired, "unsettled undeleted"),
            (exited(ExitCause::Requested), "unsettled valid undeleted"),
            (
                exited(ExitCause::Shutdown),
                "unsettled valid undeleted holder",
            ),
            (drained, "valid undeleted drawn holder"),
            (
                Event::Released {
                    call: CallId(2),
                    receipt: "r1".into(),
                    message: None,
                },
                "undeleted",
            ),
            (orphaned, "valid undeleted drawn"),
            (suspended, "valid undeleted drawn"),
            (deleted("r1", 1), "valid"),
            (deleted("r1", 2), "valid undeleted"),
            (delivered("r2", "m", 2), "undeleted drawn"),
        ] {
            assert_eq!(remaining(event.clone()), expected, "{event:?}");
            let again = table([delivered("r1", "m", 1), event, delivered("r3", "m", 3)]);
            assert_eq!(again.in_flight("m").unwrap().receipt, "r3");
            assert_eq!(again.in_flight_count(&packer(1)), 0);
        }
    }

    #[test]
    fn visibility_change_leaves_delivery_unsettled() {
        let table = table([delivered("r1", "m", 1), visibility(30)]);
        assert!(table.held_by(&packer(1)).next().is_none());
        assert_eq!(table.unsettled_by_owner(&packer(1)).count(), 1);
    }

    #[test]
    fn settled_delivery_keeps_only_its_record() {
        let table = table([delivered("r1", "m", 1), deleted("r1", 1), visibility(30)]);
        assert_eq!(table.lookup("r1").unwrap().message_id.as_str(), "m");
        assert!(table.open.is_empty());
        assert_eq!(table.by_owner, Index::default());
        assert_eq!(table.held_by, Index::default());
    }

    #[test]
    fn ending_earlier_delivery_keeps_later_one() {
        let twice = [delivered("r1", "m", 1), delivered("r2", "m", 1)];
        let events = || twice.clone().into_iter().chain([deleted("r1", 1)]);
        assert_eq!(table(events()).held().count(), 1);
        let third = table(events().chain([delivered("r3", "m", 1)]));
        assert!(third.get("r2").is_none());
    }

    #[test]
    fn late_attribution_updates_record_and_delivery() {
        let message = MessageName::new("M1");
        let named = Event::Attributed {
            entry: 1,
            message: message.clone(),
        };
        let table = table([delivered("r1", "m", 1), named]);
        assert_eq!(table.unsettled_by_message(&message).len(), 1);
        assert_eq!(table.lookup("r1").unwrap().message, Some(message));
    }
}
