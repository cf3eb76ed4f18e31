//! The extra state of a FIFO queue: message order within groups, blocked groups, and deduplication.
//!
//! A group is *open* if its first message is visible and none of its messages is in flight. A
//! receive only takes messages from open groups, starting with each group's first message.
//!
//! A message's *key* is its number in the queue. Later messages have higher keys.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::super::receipt::Receipt;
use super::super::time::Timestamp;

/// How long a deduplication ID or a receive attempt ID is remembered.
pub(super) const DEDUPLICATION_WINDOW: Duration = Duration::from_mins(5);

/// The base value for sequence numbers. It has twenty digits, like the sequence numbers that AWS
/// assigns.
const FIRST_SEQUENCE: u128 = 18_849_496_460_467_696_128;

/// The ordering and deduplication state of one queue.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Fifo {
    /// The recently sent messages, by deduplication ID.
    sent: ExpiringMap<Sent>,
    /// The receipts of recent receives, by receive attempt ID.
    attempts: ExpiringMap<Vec<Receipt>>,
    /// How many sequence numbers have been allocated.
    numbered: u64,
    #[serde(skip)]
    groups: BTreeMap<String, Group>,
    /// The names of the open groups, by the key of their first message.
    #[serde(skip)]
    open: BTreeMap<u64, String>,
}

/// The identifiers that are returned to the sender of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sent {
    pub(crate) id: Uuid,
    /// The sequence number. FIFO queues only.
    pub(crate) sequence: Option<String>,
}

#[derive(Debug, Default)]
struct Group {
    /// The keys of the group's messages.
    members: BTreeSet<u64>,
    in_flight: usize,
    /// The key under which `Fifo::open` lists the group, or `None` if the group is not open.
    open_key: Option<u64>,
}

impl Fifo {
    /// Allocates the next sequence number.
    pub(super) fn next_sequence(&mut self) -> String {
        self.numbered += 1;
        (FIRST_SEQUENCE + u128::from(self.numbered) * 256).to_string()
    }

    /// Returns the message that was sent with this deduplication ID during the last
    /// [`DEDUPLICATION_WINDOW`].
    pub(super) fn sent_before(&mut self, id: &str, now: Timestamp) -> Option<Sent> {
        self.sent.get(id, now).cloned()
    }

    pub(super) fn remember_sent(&mut self, id: String, sent: Sent, now: Timestamp) {
        self.sent.put(id, sent, now);
    }

    /// Ends the deduplication window of a message early. Returns `false` if it has no active
    /// window.
    pub(super) fn forget_sent(&mut self, message: Uuid) -> bool {
        self.sent.forget(|sent| sent.id == message)
    }

    /// If a receive used this attempt ID during the last [`DEDUPLICATION_WINDOW`], returns the
    /// receipts that it issued.
    pub(super) fn attempt(&mut self, id: &str, now: Timestamp) -> Option<Vec<Receipt>> {
        self.attempts.get(id, now).cloned()
    }

    pub(super) fn remember_attempt(&mut self, id: String, receipts: Vec<Receipt>, now: Timestamp) {
        self.attempts.put(id, receipts, now);
    }

    pub(super) fn add_member(&mut self, group: &str, key: u64) {
        let group = self.groups.entry(group.to_owned()).or_default();
        group.members.insert(key);
    }

    pub(super) fn remove_member(&mut self, group: &str, key: u64) {
        if let Some(found) = self.groups.get_mut(group) {
            found.members.remove(&key);
        }
    }

    pub(super) fn increment_in_flight(&mut self, group: &str) {
        if let Some(group) = self.groups.get_mut(group) {
            group.in_flight += 1;
        }
    }

    pub(super) fn decrement_in_flight(&mut self, group: &str) {
        if let Some(group) = self.groups.get_mut(group) {
            group.in_flight = group.in_flight.saturating_sub(1);
        }
    }

    /// Recomputes whether a group is open.
    ///
    /// If the group just opened, or is open with a new first message, returns the number of
    /// messages in it. Otherwise returns 0.
    pub(super) fn refresh(&mut self, name: &str, is_visible: impl Fn(u64) -> bool) -> usize {
        let Some(group) = self.groups.get_mut(name) else {
            return 0;
        };
        let first = group.members.first().copied();
        let new_key = first.filter(|key| group.in_flight == 0 && is_visible(*key));
        let old_key = std::mem::replace(&mut group.open_key, new_key);
        let members = group.members.len();
        if members == 0 {
            self.groups.remove(name);
        }
        if old_key == new_key {
            return 0;
        }
        if let Some(key) = old_key {
            self.open.remove(&key);
        }
        new_key.map_or(0, |key| {
            self.open.insert(key, name.to_owned());
            members
        })
    }

    /// Returns the next open group after `key`, as `(first message's key, group name)`.
    pub(super) fn open_after(&self, key: u64) -> Option<(u64, &str)> {
        let mut following = self.open.range((Excluded(key), Unbounded));
        following.next().map(|(key, group)| (*key, group.as_str()))
    }

    /// Returns the key of the next message in `group` after the message `key`.
    pub(super) fn member_after(&self, group: &str, key: u64) -> Option<u64> {
        let members = &self.groups.get(group)?.members;
        members.range((Excluded(key), Unbounded)).next().copied()
    }
}

/// A map whose entries expire after [`DEDUPLICATION_WINDOW`].
#[derive(Debug, Serialize, Deserialize)]
struct ExpiringMap<T> {
    by_id: BTreeMap<String, (Timestamp, T)>,
    /// The time and ID of each insertion, oldest first. Reinserting an ID leaves a stale entry
    /// here. An entry is stale if its time differs from the time in `by_id`.
    ages: VecDeque<(Timestamp, String)>,
}

impl<T> Default for ExpiringMap<T> {
    fn default() -> Self {
        Self {
            by_id: BTreeMap::new(),
            ages: VecDeque::new(),
        }
    }
}

impl<T> ExpiringMap<T> {
    fn get(&mut self, id: &str, now: Timestamp) -> Option<&T> {
        self.remove_expired(now);
        self.by_id.get(id).map(|(_, value)| value)
    }

    fn put(&mut self, id: String, value: T, now: Timestamp) {
        self.remove_expired(now);
        self.ages.push_back((now, id.clone()));
        self.by_id.insert(id, (now, value));
    }

    fn forget(&mut self, predicate: impl Fn(&T) -> bool) -> bool {
        let before = self.by_id.len();
        self.by_id.retain(|_, (_, value)| !predicate(value));
        self.by_id.len() < before
    }

    fn remove_expired(&mut self, now: Timestamp) {
        while let Some((at, id)) = self.ages.front() {
            if at.plus(DEDUPLICATION_WINDOW) > now {
                return;
            }
            if self.by_id.get(id).is_some_and(|(since, _)| since == at) {
                self.by_id.remove(id);
            }
            self.ages.pop_front();
        }
    }
}
