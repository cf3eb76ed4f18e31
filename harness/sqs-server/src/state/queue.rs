//! One queue, with its messages indexed by delivery state.
//!
//! A message has a *key*, which grows in order of arrival and never changes within a queue. A
//! visible message also has a *position* in the order of delivery. The indexes are not saved in the
//! journal, because they can be rebuilt from the messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Outgoing;
use super::counts::{Counts, LifetimeTotals};
use super::fifo::{Fifo, Sent};
use super::message::{Message, MessageState};
use super::outcome::{Deletion, Delivery, VisibilityError};
use crate::content::Content;
use crate::receipt::Receipt;
use crate::settings::Settings;
use crate::time::Timestamp;

/// The maximum time that a message can stay invisible after a receive.
const MAX_VISIBILITY_TIMEOUT: Duration = Duration::from_hours(12);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Queue {
    pub(crate) number: u64,
    pub(crate) name: String,
    pub(crate) created: Timestamp,
    pub(crate) modified: Timestamp,
    pub(crate) settings: Settings,
    pub(crate) tags: BTreeMap<String, String>,
    pub(super) purged: Option<Timestamp>,
    pub(crate) tally: LifetimeTotals,
    pub(super) messages: BTreeMap<u64, Message>,
    /// The ordering and deduplication state, if this is a FIFO queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fifo: Option<Fifo>,
    /// The keys of messages that moved to another queue.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    moved: BTreeSet<u64>,
    next_message: u64,
    /// The position of the next message that becomes visible in a standard queue.
    next_ticket: u64,
    /// Maps the position of each visible message to its key.
    #[serde(skip)]
    visible: BTreeMap<u64, u64>,
    /// When each delayed or in-flight message becomes visible, with its key.
    #[serde(skip)]
    timers: BTreeSet<(Timestamp, u64)>,
    /// When each message was sent, with its key. The first entry is the next to expire.
    #[serde(skip)]
    ages: BTreeSet<(Timestamp, u64)>,
    #[serde(skip)]
    in_flight: usize,
    /// The number of messages that became visible since long polls were last woken.
    #[serde(skip)]
    pub(super) newly_visible: usize,
}

impl Queue {
    pub(super) fn new(
        number: u64,
        name: &str,
        settings: Settings,
        tags: BTreeMap<String, String>,
        now: Timestamp,
    ) -> Self {
        Self {
            number,
            name: name.into(),
            created: now,
            modified: now,
            fifo: settings.fifo.map(|_| Fifo::default()),
            settings,
            tags,
            purged: None,
            tally: LifetimeTotals::default(),
            messages: BTreeMap::new(),
            moved: BTreeSet::new(),
            next_message: 1,
            next_ticket: 1,
            visible: BTreeMap::new(),
            timers: BTreeSet::new(),
            ages: BTreeSet::new(),
            in_flight: 0,
            newly_visible: 0,
        }
    }

    /// Rebuilds the indexes after the queue was read from a journal.
    pub(super) fn rebuild_indexes(&mut self) {
        for (&key, message) in &self.messages {
            if let Some(fifo) = &mut self.fifo {
                fifo.add_member(message.group(), key);
            }
            self.ages.insert((message.sent, key));
            match message.state {
                MessageState::Visible(position) => {
                    self.visible.insert(position, key);
                }
                MessageState::Delayed(until) => {
                    self.timers.insert((until, key));
                }
                MessageState::InFlight(until) => {
                    self.timers.insert((until, key));
                    self.in_flight += 1;
                    if let Some(fifo) = &mut self.fifo {
                        fifo.increment_in_flight(message.group());
                    }
                }
            }
        }
        // Whether a group can deliver depends on all of its members, so this needs a second pass.
        let keys: Vec<u64> = self.messages.keys().copied().collect();
        for key in keys {
            self.refresh_message_group(key);
        }
    }

    /// Returns the number of messages in each state.
    pub(crate) fn counts(&self) -> Counts {
        Counts {
            visible: self.visible.len() as u64,
            in_flight: self.in_flight as u64,
            delayed: (self.timers.len() - self.in_flight) as u64,
        }
    }

    /// Returns the body of every message, oldest first.
    pub(crate) fn contents(&self) -> impl Iterator<Item = &Content> {
        self.messages.values().map(|message| &*message.content)
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Returns the next time at which a delay or visibility timeout ends.
    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// Ends the delays, visibility timeouts and retention periods that are due by `now`, in
    /// chronological order.
    pub(super) fn advance(&mut self, now: Timestamp) {
        let retention = self.settings.retention();
        loop {
            let timer = self.timers.first().copied();
            let age = self
                .ages
                .first()
                .map(|(sent, key)| (sent.plus(retention), *key));
            let timer_is_next = match (timer, age) {
                (Some((due, _)), Some((end, _))) => due <= end,
                (timer, _) => timer.is_some(),
            };
            let next = if timer_is_next { timer } else { age };
            let Some((_, key)) = next.filter(|(at, _)| *at <= now) else {
                return;
            };
            if timer_is_next {
                self.make_visible(key);
            } else {
                self.remove(key);
                self.tally.expired += 1;
            }
        }
    }

    /// Adds a message and returns its identifiers. If the message is a duplicate, a FIFO queue
    /// drops it and returns the identifiers of the original message.
    pub(super) fn send(&mut self, outgoing: &Outgoing, now: Timestamp) -> Sent {
        let mut message = Message::new(outgoing.id, Arc::clone(&outgoing.content), now);
        if let Some(fifo) = &mut self.fifo {
            let id = outgoing.deduplication.clone().unwrap_or_default();
            let by_group = self.settings.fifo.is_some_and(|fifo| fifo.scope_is_group);
            let scoped = if by_group {
                format!("{} {id}", message.group())
            } else {
                id.clone()
            };
            if let Some(sent) = fifo.sent_before(&scoped, now) {
                return sent;
            }
            message.sequence = Some(fifo.next_sequence());
            message.deduplication = Some(id);
            let sent = message.as_sent();
            fifo.remember_sent(scoped, sent, now);
        }
        let sent = message.as_sent();
        let delay = outgoing.delay.unwrap_or(self.settings.delay);
        let key = self.insert(message);
        if delay > 0 {
            let until = now.plus(Duration::from_secs(u64::from(delay)));
            self.make_invisible(key, MessageState::Delayed(until));
        } else {
            self.make_visible(key);
        }
        self.tally.sent += 1;
        sent
    }

    /// Adds a message that was removed from another queue.
    pub(super) fn add_moved(&mut self, mut message: Message) {
        message.receives_before = message.receives;
        if let Some(fifo) = &mut self.fifo {
            message.sequence = Some(fifo.next_sequence());
        }
        let key = self.insert(message);
        self.make_visible(key);
        self.tally.moved_in += 1;
    }

    /// Delivers up to `max` messages. Messages that were already received `limit` times are removed
    /// and returned separately as dead letters.
    pub(super) fn receive(
        &mut self,
        max: usize,
        visibility: Option<u32>,
        limit: Option<u32>,
        now: Timestamp,
    ) -> (Vec<Delivery>, Vec<Message>) {
        let timeout =
            Duration::from_secs(u64::from(visibility.unwrap_or(self.settings.visibility)));
        let mut batch = ReceiveBatch::default();
        while batch.deliveries.len() < max {
            let next = match &self.fifo {
                None => self.visible.first_key_value().map(|(_, key)| *key),
                Some(_) => self.next_in_order(&mut batch),
            };
            let Some(key) = next else { break };
            let exhausted =
                |message: &Message| limit.is_some_and(|limit| message.receives_here() >= limit);
            if self.messages.get(&key).is_some_and(exhausted) {
                batch.dead.extend(self.move_out(key));
                self.tally.dead_lettered += 1;
            } else {
                self.deliver(key, timeout, now, &mut batch);
            }
        }
        // Messages with a visibility timeout of zero become visible only after the loop, so that
        // one receive never returns a message twice.
        for key in batch.visible_again {
            self.make_visible(key);
        }
        (batch.deliveries, batch.dead)
    }

    fn deliver(&mut self, key: u64, timeout: Duration, now: Timestamp, batch: &mut ReceiveBatch) {
        let Some(message) = self.messages.get_mut(&key) else {
            return;
        };
        message.receives += 1;
        message.first_received.get_or_insert(now);
        message.last_received = now;
        let receipt = Receipt {
            queue: self.number,
            message: key,
            receive: message.receives,
        };
        let delivery = Delivery {
            receipt,
            message: message.clone(),
        };
        if timeout.is_zero() {
            batch.visible_again.push(key);
            self.unindex(key);
        } else {
            self.make_invisible(key, MessageState::InFlight(now.plus(timeout)));
        }
        self.tally.received += 1;
        batch.deliveries.push(delivery);
    }

    /// Deletes the message that a receipt refers to.
    ///
    /// A receipt is *stale* once the message has been received again. With `stale_deletes`, a
    /// standard queue still honors it.
    pub(super) fn delete(&mut self, receipt: Receipt, stale_deletes: bool) -> Deletion {
        let key = receipt.message;
        let Some(message) = self.messages.get(&key) else {
            return if self.moved.contains(&key) {
                Deletion::Moved
            } else {
                Deletion::Gone
            };
        };
        if self.fifo.is_some() {
            let in_flight = matches!(message.state, MessageState::InFlight(_));
            if receipt.receive != message.receives || !in_flight {
                return Deletion::Expired;
            }
        } else if receipt.receive < message.receives && !stale_deletes {
            return Deletion::Stale;
        }
        self.remove(key);
        self.tally.deleted += 1;
        Deletion::Deleted
    }

    /// Makes a message invisible for `seconds` from now, or visible if `seconds` is 0. As on Amazon SQS, that
    /// works after the timeout too, until the message is received again.
    pub(super) fn change_visibility(
        &mut self,
        receipt: Receipt,
        seconds: u32,
        now: Timestamp,
    ) -> Result<(), VisibilityError> {
        let key = receipt.message;
        let message = self.messages.get(&key).ok_or(VisibilityError::Gone)?;
        if receipt.receive < message.receives {
            return Err(VisibilityError::Stale);
        }
        let until = now.plus(Duration::from_secs(u64::from(seconds)));
        if until.since(message.last_received) > MAX_VISIBILITY_TIMEOUT {
            return Err(VisibilityError::TooLong);
        }
        if seconds == 0 {
            self.make_visible(key);
        } else {
            self.make_invisible(key, MessageState::InFlight(until));
        }
        Ok(())
    }

    fn find(&self, id: Uuid) -> Option<(u64, &Message)> {
        let mut messages = self.messages.iter();
        let found = messages.find(|(_, message)| message.id == id);
        found.map(|(key, message)| (*key, message))
    }

    /// Returns `true` if the message is in this queue and delayed.
    pub(super) fn is_delayed(&self, id: Uuid) -> bool {
        let found = self.find(id);
        found.is_some_and(|(_, message)| matches!(message.state, MessageState::Delayed(_)))
    }

    /// Ends the delay of a message. Returns `false` if it is not delayed.
    pub(super) fn make_due(&mut self, id: Uuid) -> bool {
        let Some((key, _)) = self.find(id).filter(|_| self.is_delayed(id)) else {
            return false;
        };
        self.make_visible(key);
        true
    }

    pub(super) fn purge(&mut self, now: Timestamp) {
        let keys: Vec<u64> = self.messages.keys().copied().collect();
        for key in keys {
            self.remove(key);
            self.tally.purged += 1;
        }
        self.purged = Some(now);
    }

    /// Returns the message that would be received next.
    pub(super) fn front(&self) -> Option<&Message> {
        let (_, key) = self.visible.first_key_value()?;
        self.messages.get(key)
    }

    /// Removes the next message in order to move it to another queue.
    pub(super) fn take_front(&mut self) -> Option<Message> {
        let (_, &key) = self.visible.first_key_value()?;
        self.tally.moved_out += 1;
        self.move_out(key)
    }

    /// Removes a message in order to move it to another queue.
    fn move_out(&mut self, key: u64) -> Option<Message> {
        self.moved.insert(key);
        self.remove(key)
    }

    fn insert(&mut self, mut message: Message) -> u64 {
        let key = self.next_message;
        self.next_message += 1;
        if let Some(fifo) = &mut self.fifo {
            fifo.add_member(message.group(), key);
        }
        self.ages.insert((message.sent, key));
        // The caller sets the real state, which removes this position from the index. Positions start
        // at 1, so no other message has it.
        message.state = MessageState::Visible(0);
        self.messages.insert(key, message);
        key
    }

    fn remove(&mut self, key: u64) -> Option<Message> {
        self.unindex(key);
        let message = self.messages.remove(&key)?;
        self.ages.remove(&(message.sent, key));
        if let Some(fifo) = &mut self.fifo {
            fifo.remove_member(message.group(), key);
            self.newly_visible += Self::refresh_group(fifo, message.group(), &self.messages);
        }
        Some(message)
    }

    /// Removes a message from `visible` or `timers`, depending on its current state.
    fn unindex(&mut self, key: u64) {
        let Some(message) = self.messages.get(&key) else {
            return;
        };
        match message.state {
            MessageState::Visible(position) => {
                self.visible.remove(&position);
            }
            MessageState::Delayed(until) => {
                self.timers.remove(&(until, key));
            }
            MessageState::InFlight(until) => {
                if self.timers.remove(&(until, key)) {
                    self.in_flight -= 1;
                    if let Some(fifo) = &mut self.fifo {
                        fifo.decrement_in_flight(message.group());
                    }
                }
            }
        }
    }

    /// Makes a message visible at the back of the queue, or at its original position in a FIFO
    /// queue.
    pub(super) fn make_visible(&mut self, key: u64) {
        self.unindex(key);
        let Some(message) = self.messages.get_mut(&key) else {
            return;
        };
        let position = if self.fifo.is_some() {
            key
        } else {
            self.next_ticket += 1;
            self.next_ticket - 1
        };
        message.state = MessageState::Visible(position);
        self.visible.insert(position, key);
        self.newly_visible += 1;
        self.refresh_message_group(key);
    }

    pub(super) fn make_invisible(&mut self, key: u64, state: MessageState) {
        self.unindex(key);
        let (MessageState::Delayed(until) | MessageState::InFlight(until)) = state else {
            return;
        };
        let Some(message) = self.messages.get_mut(&key) else {
            return;
        };
        message.state = state;
        self.timers.insert((until, key));
        if matches!(state, MessageState::InFlight(_)) {
            self.in_flight += 1;
            if let Some(fifo) = &mut self.fifo {
                fifo.increment_in_flight(message.group());
            }
        }
        self.refresh_message_group(key);
    }

    /// Returns the next FIFO message to deliver.
    ///
    /// Takes messages from the current group for as long as possible. Then switches to the
    /// unblocked group that has the oldest first message.
    pub(super) fn next_in_order(&self, batch: &mut ReceiveBatch) -> Option<u64> {
        loop {
            let fifo = self.fifo.as_ref()?;
            if let Some((group, last)) = &mut batch.current_group
                && let Some(key) = fifo.member_after(group, *last)
                // A message that is not visible yet blocks the rest of its group.
                && is_visible(&self.messages, key)
            {
                *last = key;
                return Some(key);
            }
            // The current group has no more to give, so move on. A group that this receive has
            // already visited leaves `current_group` empty, and the next pass skips it.
            let (first_key, group) = fifo.open_after(batch.after)?;
            batch.after = first_key;
            // Keys start at 1, so 0 comes before the first member.
            batch.current_group = batch
                .visited
                .insert(group.to_owned())
                .then(|| (group.to_owned(), 0));
        }
    }

    /// Recomputes whether the group of message `key` can deliver messages.
    pub(super) fn refresh_message_group(&mut self, key: u64) {
        if let (Some(fifo), Some(message)) = (&mut self.fifo, self.messages.get(&key)) {
            self.newly_visible += Self::refresh_group(fifo, message.group(), &self.messages);
        }
    }

    /// Returns the size of the group if it can deliver a new first message, and otherwise 0.
    pub(super) fn refresh_group(
        fifo: &mut Fifo,
        group: &str,
        messages: &BTreeMap<u64, Message>,
    ) -> usize {
        fifo.refresh(group, |key| is_visible(messages, key))
    }

    /// Repeats the deliveries of an earlier receive that had the same attempt ID, and restarts
    /// their visibility timeouts.
    ///
    /// Returns `None` if any of those messages is no longer in flight or has been received again.
    pub(super) fn repeat_attempt(
        &mut self,
        id: &str,
        visibility: Option<u32>,
        now: Timestamp,
    ) -> Option<Vec<Delivery>> {
        let receipts = self.fifo.as_mut()?.attempt(id, now)?;
        let repeat = |receipt: &Receipt| {
            let message = self.messages.get(&receipt.message)?;
            let is_in_flight = message.receives == receipt.receive
                && matches!(message.state, MessageState::InFlight(_));
            is_in_flight.then(|| Delivery {
                receipt: *receipt,
                message: message.clone(),
            })
        };
        let deliveries: Vec<Delivery> = receipts.iter().map(repeat).collect::<Option<_>>()?;
        let seconds = visibility.unwrap_or(self.settings.visibility);
        let until = now.plus(Duration::from_secs(u64::from(seconds)));
        for receipt in receipts {
            self.make_invisible(receipt.message, MessageState::InFlight(until));
        }
        Some(deliveries)
    }

    /// Records the deliveries of a receive attempt.
    pub(super) fn remember_attempt(&mut self, id: String, deliveries: &[Delivery], now: Timestamp) {
        if let Some(fifo) = self.fifo.as_mut()
            && !deliveries.is_empty()
        {
            let receipts = deliveries.iter().map(|delivery| delivery.receipt);
            fifo.remember_attempt(id, receipts.collect(), now);
        }
    }

    /// Applies the queue's current delay to all delayed messages, counted from their send times. In
    /// a FIFO queue, changing the delay also affects messages that were already sent.
    pub(super) fn reapply_delay(&mut self) {
        let delay = Duration::from_secs(u64::from(self.settings.delay));
        let delayed = |(key, message): (&u64, &Message)| {
            matches!(message.state, MessageState::Delayed(_)).then_some((*key, message.sent))
        };
        let delayed: Vec<(u64, Timestamp)> = self.messages.iter().filter_map(delayed).collect();
        for (key, sent) in delayed {
            self.make_invisible(key, MessageState::Delayed(sent.plus(delay)));
        }
    }

    /// Ends the deduplication window of a message. Returns `false` if it has no active window.
    pub(super) fn forget_sent(&mut self, message: Uuid) -> bool {
        let fifo = self.fifo.as_mut();
        fifo.is_some_and(|fifo| fifo.forget_sent(message))
    }
}

/// The state of a receive in progress.
#[derive(Default)]
pub(super) struct ReceiveBatch {
    pub(super) deliveries: Vec<Delivery>,
    pub(super) dead: Vec<Message>,
    /// Messages that were delivered with a visibility timeout of zero.
    pub(super) visible_again: Vec<u64>,
    /// The group that messages are being taken from, and the key of the last message taken.
    current_group: Option<(String, u64)>,
    /// The groups that this receive has already visited.
    visited: BTreeSet<String>,
    /// The search for the next group starts after this message key.
    after: u64,
}

fn is_visible(messages: &BTreeMap<u64, Message>, key: u64) -> bool {
    let message = messages.get(&key);
    message.is_some_and(|message| matches!(message.state, MessageState::Visible(_)))
}
