//! Decides when a clock may skip, although the broker stays in real time.
//!
//! The broker must not owe a consumer a delivery, and none of its own timers may be running.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The broker does not say whether it will deliver a waiting message. If it has not done so after
/// this much real time, the queue has no consumer with room for the message.
const DELIVERY_TIME: Duration = Duration::from_secs(1);
/// The default of `RabbitMQ`'s `consumer_timeout`, after which it closes a consumer's channel.
pub(super) const CONSUMER_TIMEOUT: Duration = Duration::from_mins(30);

/// The deliveries that the broker may be about to make.
#[derive(Default)]
pub(in crate::proxy) struct Expectations {
    /// Each consumer holds a clone of the value for its queue.
    consumers: HashMap<String, Arc<()>>,
    /// The number of undelivered messages in each queue that is not in the manifest.
    unlisted: HashMap<String, usize>,
    unlisted_changed: Option<Instant>,
    /// When a queue of the manifest last changed or got a consumer.
    listed_changed: Option<Instant>,
}

impl Expectations {
    /// Adds a consumer to `queue` until the result is dropped.
    pub(in crate::proxy) fn subscribe(&mut self, queue: &str, now: Instant) -> Arc<()> {
        self.change_listed(now);
        Arc::clone(self.consumers.entry(queue.to_owned()).or_default())
    }

    pub(super) fn change_listed(&mut self, now: Instant) {
        self.listed_changed = Some(now);
    }

    pub(super) fn publish_unlisted(&mut self, queue: &str, now: Instant) {
        // The broker deletes the event queue of a dead worker, but the topology still has it.
        let consumers = self.consumers.get(queue);
        if consumers.is_some_and(|it| Arc::strong_count(it) > 1) {
            if !is_recent(self.unlisted_changed, now) {
                self.unlisted.clear();
            }
            *self.unlisted.entry(queue.to_owned()).or_default() += 1;
            self.unlisted_changed = Some(now);
        }
    }

    pub(super) fn deliver_unlisted(&mut self, queue: &str) {
        if let Some(count) = self.unlisted.get_mut(queue) {
            *count = count.saturating_sub(1);
        }
    }

    /// Returns whether a delivery may be on its way. `has_waiting` is whether a queue of the
    /// manifest has a message that waits for a consumer.
    pub(super) fn is_delivering(&self, has_waiting: bool, now: Instant) -> bool {
        has_waiting && is_recent(self.listed_changed, now)
            || self.unlisted.values().any(|it| *it > 0) && is_recent(self.unlisted_changed, now)
    }
}

fn is_recent(change: Option<Instant>, now: Instant) -> bool {
    change.is_some_and(|it| now - it < DELIVERY_TIME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_message_is_expected_only_for_a_while() {
        let (mut expected, now) = (Expectations::default(), Instant::now());
        expected.change_listed(now);
        assert!(expected.is_delivering(true, now));
        assert!(!expected.is_delivering(false, now));
        let later = now + DELIVERY_TIME;
        assert!(!expected.is_delivering(true, later));
        let _consumer = expected.subscribe("jobs", later);
        assert!(expected.is_delivering(true, later));
    }

    #[test]
    fn a_broadcast_is_expected_only_by_live_consumers() {
        let (mut expected, now) = (Expectations::default(), Instant::now());
        let consumer = expected.subscribe("events", now);
        expected.publish_unlisted("events", now);
        assert!(expected.is_delivering(false, now));
        expected.deliver_unlisted("events");
        assert!(!expected.is_delivering(false, now));
        drop(consumer);
        expected.publish_unlisted("events", now);
        assert!(!expected.is_delivering(false, now));
    }
}
