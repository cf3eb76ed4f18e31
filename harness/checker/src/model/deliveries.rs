//! The delivery table: which process holds which queue message. The engine keeps one up to date
//! during a run. Rules and the timeline replay the history into their own.
//!
//! A delivery is **unsettled** until it is deleted, released (visibility 0), orphaned or followed
//! by another delivery of the same queue message, or until its owner is drained or suspended
//! permanently. The engine uses this to find the messages that it must make visible again.
//!
//! An unsettled delivery is **in flight** until its owner exits or the harness expires it. A
//! changed or revoked visibility timeout does not end this, because the owner may still be working.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use rehearsal_core::ids::{CallId, ConnectionId, DependencyName, Incarnation, MessageName};
use rehearsal_core::index::Index;

use crate::history::{Entry, Event, Text};

/// One receive of one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub dependency: DependencyName,
    pub queue: String,
    pub message_id: String,
    pub receipt: String,
    pub message: Option<MessageName>,
    pub owner: Incarnation,
    /// The call that handed it over, and its connection.
    pub call: CallId,
    pub connection: ConnectionId,
    pub state: DeliveryState,
}

impl Delivery {
    /// What an entry tells of a delivery to a process, and whether a caller was there to get it.
    pub fn of(event: &Event) -> Option<(Self, bool)> {
        let Event::Delivered {
            call,
            via: (connection, dependency),
            author,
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
            owner: author.incarnation()?.clone(),
            call: *call,
            connection: *connection,
            state: DeliveryState::Held,
        };
        Some((delivery, *deliverable))
    }

    /// Its message, or the id of its copy where nobody knows the message.
    pub fn describe(&self) -> String {
        let message = self.message.as_ref();
        message.map_or_else(|| self.message_id.clone(), ToString::to_string)
    }
}

/// What has become of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// Its owner has it in hand.
    Held,
    /// Its owner set its visibility: an extension, or a release with back-off. It
    /// counts as released once the owner asks for more.
    Touched,
}

/// All deliveries of a rehearsal. Only those that are not over are ever searched, each by
/// its owner or its copy: a call costs the same however many came before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deliveries {
    /// By receipt.
    open: BTreeMap<String, Delivery>,
    of_owner: Index<Incarnation, String>,
    /// Those of them that are not [`DeliveryState::Touched`].
    held_by: Index<Incarnation, String>,
    /// Those of them that the harness made visible again.
    expired: Index<Incarnation, String>,
    of_message: Index<MessageName, String>,
    of_copy: HashMap<String, String>,
    /// By receipt, for good: a receiver may still speak of a delivery that is over.
    known: HashMap<Text, DeliveredCopy>,
    /// Receipts by the entry of their delivery, while nobody knows whose it is.
    unnamed: HashMap<u64, String>,
    /// Those that were reaped: what they had is settled when they are drained.
    exited: BTreeSet<Incarnation>,
    /// Those that are stopped and never go on.
    left_standing: BTreeSet<Incarnation>,
}

/// What is known of a delivery for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveredCopy {
    pub message_id: Text,
    pub message: Option<MessageName>,
}

impl Deliveries {
    /// Updates the table with the next entry of a history.
    pub fn apply(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Delivered { .. } => self.apply_delivered(entry),
            Event::Named { entry, message } => self.name(*entry, message),
            Event::Deleted { receipt, .. }
            | Event::VisibilityChanged {
                receipt,
                seconds: 0,
                ..
            } => self.end(receipt),
            Event::VisibilityChanged { receipt, .. } => self.touch(receipt),
            Event::Expired { receipt, .. } => {
                if let Some(delivery) = self.open.get(receipt.as_str()) {
                    self.expired
                        .insert(delivery.owner.clone(), delivery.receipt.clone());
                }
            }
            Event::Orphaned { receipts } => receipts.iter().for_each(|it| self.end(it)),
            Event::Revoked { receipts } => receipts.iter().for_each(|it| self.touch(it)),
            Event::LeftStanding { incarnation } => {
                self.left_standing.insert(incarnation.clone());
                self.end_all_of(incarnation);
            }
            Event::Exited { incarnation, .. } => {
                self.left_standing.remove(incarnation);
                self.exited.insert(incarnation.clone());
            }
            Event::Drained { incarnation } => self.end_all_of(incarnation),
            _ => {}
        }
    }

    fn apply_delivered(&mut self, entry: &Entry) {
        let Some((delivery, deliverable)) = Delivery::of(&entry.event) else {
            return;
        };
        if let Event::Delivered {
            receipt,
            message_id,
            message,
            ..
        } = &entry.event
        {
            let copy = DeliveredCopy {
                message_id: message_id.clone(),
                message: message.clone(),
            };
            self.known.insert(receipt.clone(), copy);
        }
        let receipt = delivery.receipt.clone();
        if delivery.message.is_none() {
            self.unnamed.insert(entry.seq, receipt.clone());
        }
        let is_lost = self.is_lost(&delivery.owner, deliverable);
        self.deliver(delivery);
        if is_lost {
            self.end(&receipt);
        }
    }

    /// Whether what is handed over now is nobody's at once: its caller lives and went away, or
    /// never goes on. What a dead one had is settled with its death.
    pub fn is_lost(&self, owner: &Incarnation, deliverable: bool) -> bool {
        (!deliverable || self.is_left_standing(owner)) && !self.exited.contains(owner)
    }

    pub(super) fn is_left_standing(&self, incarnation: &Incarnation) -> bool {
        self.left_standing.contains(incarnation)
    }

    /// A copy was handed over; an earlier delivery of the same copy is over.
    fn deliver(&mut self, delivery: Delivery) {
        if let Some(earlier) = self.of_copy.get(&delivery.message_id).cloned() {
            self.end(&earlier);
        }
        let receipt = delivery.receipt.clone();
        self.end(&receipt);
        self.of_copy
            .insert(delivery.message_id.clone(), receipt.clone());
        self.of_owner
            .insert(delivery.owner.clone(), receipt.clone());
        self.held_by.insert(delivery.owner.clone(), receipt.clone());
        if let Some(message) = &delivery.message {
            self.of_message.insert(message.clone(), receipt.clone());
        }
        self.open.insert(receipt, delivery);
    }

    /// A delivery that is not over.
    pub fn get(&self, receipt: &str) -> Option<&Delivery> {
        self.open.get(receipt)
    }

    /// The delivery of this queue message that is in flight, if any.
    pub fn in_flight(&self, message_id: &str) -> Option<&Delivery> {
        let delivery = &self.open[self.of_copy.get(message_id)?];
        let is_over = self.exited.contains(&delivery.owner)
            || self
                .expired
                .get(&delivery.owner)
                .contains(&delivery.receipt);
        (!is_over).then_some(delivery)
    }

    /// The number of deliveries that are in flight in this process.
    pub fn in_flight_count(&self, owner: &Incarnation) -> usize {
        if self.exited.contains(owner) {
            return 0;
        }
        self.of_owner.get(owner).len() - self.expired.get(owner).len()
    }

    /// What is known of a delivery, also if it is over.
    pub fn known(&self, receipt: &str) -> Option<DeliveredCopy> {
        self.known.get(receipt).cloned()
    }

    /// It became known whose delivery an entry told of.
    fn name(&mut self, entry: u64, message: &MessageName) {
        let Some(receipt) = self.unnamed.remove(&entry) else {
            return;
        };
        if let Some(known) = self.known.get_mut(receipt.as_str()) {
            known.message.get_or_insert_with(|| message.clone());
        }
        if let Some(open) = self.open.get_mut(&receipt) {
            let whose = open.message.get_or_insert_with(|| message.clone());
            self.of_message.insert(whose.clone(), receipt);
        }
    }

    /// Deleted, or given back at once.
    fn end(&mut self, receipt: &str) {
        let Some(delivery) = self.open.remove(receipt) else {
            return;
        };
        self.of_owner.remove(&delivery.owner, receipt);
        self.expired.remove(&delivery.owner, receipt);
        self.held_by.remove(&delivery.owner, receipt);
        if let Some(message) = &delivery.message {
            self.of_message.remove(message, receipt);
        }
        self.of_copy.remove(&delivery.message_id);
    }

    fn end_all_of(&mut self, owner: &Incarnation) {
        for receipt in self.of_owner.get(owner).clone() {
            self.end(&receipt);
        }
    }

    /// Its owner changed its visibility.
    fn touch(&mut self, receipt: &str) {
        if let Some(delivery) = self.open.get_mut(receipt) {
            delivery.state = DeliveryState::Touched;
            self.held_by.remove(&delivery.owner, receipt);
        }
    }

    /// What an incarnation surely has in hand.
    fn held_by(&self, owner: &Incarnation) -> impl Iterator<Item = &Delivery> + use<'_> {
        self.held_by
            .get(owner)
            .iter()
            .map(|receipt| &self.open[receipt])
    }

    /// What an incarnation has, or gave back for a while: what would stay invisible
    /// after its death.
    pub fn unsettled_of(&self, owner: &Incarnation) -> impl Iterator<Item = &Delivery> + use<'_> {
        self.of_owner
            .get(owner)
            .iter()
            .map(|receipt| &self.open[receipt])
    }

    /// The one that an incarnation has in hand or, with none in hand, gave back for a while.
    /// Every call that names no message asks this, and a hand may hold thousands.
    pub fn sole_of(&self, owner: &Incarnation) -> Option<&Delivery> {
        let mut first: Vec<&Delivery> = self.held_by(owner).take(2).collect();
        if first.is_empty() {
            first.extend(self.unsettled_of(owner).take(2));
        }
        first.pop().filter(|_| first.is_empty())
    }

    /// The latest delivery of each copy of a message that was not settled.
    pub fn unsettled_for(&self, message: &MessageName) -> Vec<Delivery> {
        let receipts = self.of_message.get(message).iter();
        receipts.map(|receipt| self.open[receipt].clone()).collect()
    }

    /// What was given back for a while.
    pub fn touched(&self) -> Vec<Delivery> {
        let touched = |delivery: &&Delivery| delivery.state == DeliveryState::Touched;
        self.open.values().filter(touched).cloned().collect()
    }

    /// Everything that somebody holds for sure.
    pub fn held(&self) -> impl Iterator<Item = &Delivery> {
        let held = |delivery: &&Delivery| delivery.state == DeliveryState::Held;
        self.open.values().filter(held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(receipt: &str, message_id: &str, start: u32) -> Delivery {
        Delivery {
            dependency: "queue".into(),
            queue: "jobs".to_owned(),
            message_id: message_id.to_owned(),
            receipt: receipt.to_owned(),
            message: None,
            owner: Incarnation {
                role: "worker".into(),
                instance: 1,
                start,
            },
            call: CallId(1),
            connection: ConnectionId(1),
            state: DeliveryState::Held,
        }
    }

    #[test]
    fn a_later_delivery_of_a_copy_ends_the_earlier_one() {
        let mut deliveries = Deliveries::default();
        let (first, second) = (delivery("r1", "m", 1), delivery("r2", "m", 2));
        deliveries.deliver(first.clone());
        assert_eq!(deliveries.held_by(&first.owner).count(), 1);
        deliveries.deliver(second.clone());
        assert!(deliveries.held_by(&first.owner).next().is_none());
        assert_eq!(deliveries.held_by(&second.owner).count(), 1);
    }

    #[test]
    fn events_end_flight_and_settle_deliveries() {
        let one = delivery("r1", "m", 1);
        let owner = || one.owner.clone();
        let receipts = || vec!["r1".to_owned()];
        let visibility = |seconds| Event::VisibilityChanged {
            call: CallId(2),
            receipt: "r1".into(),
            message: None,
            seconds,
        };
        let expired = Event::Expired {
            receipt: "r1".into(),
            message_id: "m".into(),
            message: None,
            owner: owner(),
            allowed: None,
        };
        let exited = Event::Exited {
            incarnation: owner(),
            code: Some(1),
            signal: None,
            cause: crate::history::DeathCause::Ordered,
            in_hand: Vec::new(),
        };
        for (event, in_flight, unsettled) in [
            (visibility(30), true, true),
            (
                Event::Revoked {
                    receipts: receipts(),
                },
                true,
                true,
            ),
            (expired, false, true),
            (exited, false, true),
            (visibility(0), false, false),
            (
                Event::Orphaned {
                    receipts: receipts(),
                },
                false,
                false,
            ),
            (
                Event::LeftStanding {
                    incarnation: owner(),
                },
                false,
                false,
            ),
            (
                Event::Drained {
                    incarnation: owner(),
                },
                false,
                false,
            ),
        ] {
            let mut table = Deliveries::default();
            table.deliver(one.clone());
            let entry = Entry {
                seq: 1,
                at_us: 0,
                event,
            };
            table.apply(&entry);
            let seen = (
                table.in_flight("m").is_some(),
                table.in_flight_count(&one.owner),
                table.get("r1").is_some(),
            );
            assert_eq!(
                seen,
                (in_flight, usize::from(in_flight), unsettled),
                "{entry:?}"
            );
            table.deliver(delivery("r2", "m", 2));
            assert_eq!(table.in_flight("m").unwrap().receipt, "r2");
            assert_eq!(table.in_flight_count(&one.owner), 0);
        }
    }

    #[test]
    fn a_touched_delivery_is_unsettled_and_not_surely_held() {
        let mut deliveries = Deliveries::default();
        let one = delivery("r1", "m", 1);
        deliveries.deliver(one.clone());
        deliveries.touch("r1");
        assert!(deliveries.held_by(&one.owner).next().is_none());
        assert_eq!(deliveries.unsettled_of(&one.owner).count(), 1);
        deliveries.end("r1");
        assert!(deliveries.unsettled_of(&one.owner).next().is_none());
    }

    #[test]
    fn what_is_over_is_known_and_searched_no_more() {
        let mut deliveries = Deliveries::default();
        let owner = delivery("", "", 1).owner;
        for number in 0..1_000 {
            let (receipt, copy) = (format!("r{number}"), format!("m{number}"));
            let event = Event::Delivered {
                call: CallId(1),
                via: (ConnectionId(1), "queue".into()),
                author: rehearsal_core::ids::Author::Process(owner.clone()),
                queue: "jobs".into(),
                message_id: copy.into(),
                receipt: receipt.into(),
                message: None,
                deliverable: true,
                body: None,
            };
            let (seq, at_us) = (number + 1, 0);
            deliveries.apply(&Entry { seq, at_us, event });
            if number > 0 {
                deliveries.end(&format!("r{}", number - 1));
            }
            assert_eq!(deliveries.open.len(), 1);
            assert_eq!(deliveries.unsettled_of(&owner).count(), 1);
        }
        assert_eq!(deliveries.of_copy.len(), 1);
        assert!(deliveries.get("r1").is_none());
        assert_eq!(deliveries.known("r1").unwrap().message_id.as_str(), "m1");
        deliveries.touch("r1");
        assert!(deliveries.get("r1").is_none());
        deliveries.end("r999");
        assert_eq!(deliveries.of_owner, Index::default());
    }

    #[test]
    fn the_end_of_an_earlier_delivery_leaves_the_later_one_alone() {
        let mut deliveries = Deliveries::default();
        deliveries.deliver(delivery("r1", "m", 1));
        deliveries.deliver(delivery("r2", "m", 1));
        deliveries.end("r1");
        assert_eq!(deliveries.held().count(), 1);
        deliveries.deliver(delivery("r3", "m", 1));
        assert!(deliveries.get("r2").is_none());
    }
}
