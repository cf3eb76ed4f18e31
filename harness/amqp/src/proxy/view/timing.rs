//! Decides when a clock may skip, although the broker stays in real time.
//!
//! The broker must not owe a consumer a delivery, and none of its own timers may be running.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_clock::Obstacle;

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
        // Expect a delivery only if the queue has a consumer, which holds a second reference. A
        // queue can be in the topology without one, such as the event queue of a dead worker, which
        // the broker has deleted.
        let consumers = self.consumers.get(queue);
        if consumers.is_some_and(|token| Arc::strong_count(token) > 1) {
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
            || self.unlisted.values().any(|count| *count > 0)
                && is_recent(self.unlisted_changed, now)
    }
}

/// Checks the skipped time in which a client with this heartbeat `timeout` has sent nothing.
///
/// # Errors
/// Fails if a broker on the same clock would have closed the connection and requeued its messages.
pub(in crate::proxy) fn check_silence(
    silence: Duration,
    timeout: Duration,
    is_consumer: bool,
) -> Result<(), Obstacle> {
    if is_consumer && silence > 2 * timeout {
        return Err(Obstacle::BrokerTimer("the heartbeat timeout of a consumer"));
    }
    Ok(())
}

fn is_recent(change: Option<Instant>, now: Instant) -> bool {
    change.is_some_and(|changed_at| now - changed_at < DELIVERY_TIME)
}

#[cfg(test)]
mod tests {
    use rehearsal_manifest::protocol::amqp::AmqpQueue;

    use super::*;
    use crate::proxy::message::AmqpMessage;
    use crate::proxy::routing::{Route, TopologyChange};
    use crate::proxy::view::{Disconnector, QueueTracker};

    /// Returns a tracker whose queue `jobs` is in the manifest, after `queue` was declared.
    fn tracker(queue: &str, argument: &str) -> QueueTracker {
        let jobs = AmqpQueue {
            name: "jobs".to_owned(),
            dead_letter: None,
            unconsumed: false,
            declare: false,
        };
        let mut tracker = QueueTracker::default();
        tracker.listed.insert("jobs".to_owned(), jobs);
        tracker.topology.apply(TopologyChange::Queue {
            name: queue.to_owned(),
            passive: false,
            temporary: false,
            arguments: vec![(argument.to_owned().into(), "1000".into())],
        });
        tracker
    }

    fn publish(tracker: &mut QueueTracker, queue: &str) -> Arc<AmqpMessage> {
        let route = Route {
            queues: [queue.to_owned()].into(),
            ..Route::default()
        };
        let message = Arc::new(AmqpMessage::json("{}"));
        tracker.publish(&route, &message);
        message
    }

    #[test]
    fn a_timer_runs_only_for_a_message_that_can_expire() {
        for (queue, argument, is_running) in [
            ("jobs", "x-message-ttl", true),
            ("jobs", "x-max-length", false),
            ("delay", "x-dead-letter-exchange", true),
            ("events", "x-max-length", false),
        ] {
            let mut tracker = tracker(queue, argument);
            assert_eq!(tracker.running_timer(), None);
            publish(&mut tracker, queue);
            assert_eq!(tracker.running_timer().is_some(), is_running, "{argument}");
        }
    }

    #[test]
    fn a_message_in_an_unlisted_delay_queue_waits_for_the_queue_behind_it() {
        let mut tracker = tracker("jobs", "x-max-length");
        for (name, next) in [("long", "short"), ("short", "jobs"), ("loop", "loop")] {
            let arguments = [
                ("x-message-ttl", "1000"),
                ("x-dead-letter-exchange", ""),
                ("x-dead-letter-routing-key", next),
            ];
            tracker.topology.apply(TopologyChange::Queue {
                name: name.to_owned(),
                passive: false,
                temporary: false,
                arguments: arguments
                    .map(|(name, value)| (name.into(), value.into()))
                    .into(),
            });
        }
        let message = publish(&mut tracker, "long");
        assert_eq!(tracker.ready(), 1);
        assert!(tracker.unlisted.is_empty());
        assert_eq!(Vec::from_iter(&tracker.detours), ["long", "short"]);
        assert!(tracker.running_timer().is_some());
        tracker.deliver("jobs", "jobs", &message, false, &Disconnector::default());
        assert_eq!(tracker.ready(), 0);
        assert_eq!(tracker.running_timer(), None);

        publish(&mut tracker, "loop");
        assert_eq!(tracker.ready(), 0);
        assert!(tracker.unlisted["loop"]);
    }

    #[test]
    fn a_delivery_stops_the_clock_when_its_acknowledgement_is_overdue() {
        let mut tracker = tracker("jobs", "x-message-ttl");
        let message = publish(&mut tracker, "jobs");
        let receipt = tracker.deliver("jobs", "jobs", &message, false, &Disconnector::default());
        assert_eq!(tracker.running_timer(), None);
        let delivery = tracker.deliveries.get_mut(&receipt.unwrap()).unwrap();
        delivery.delivered -= CONSUMER_TIMEOUT;
        assert!(tracker.running_timer().is_some());
    }

    #[test]
    fn only_a_consumer_that_misses_two_heartbeats_stops_the_clock() {
        let timeout = Duration::from_mins(1);
        assert!(check_silence(2 * timeout, timeout, true).is_ok());
        assert!(check_silence(3 * timeout, timeout, true).is_err());
        assert!(check_silence(3 * timeout, timeout, false).is_ok());
    }

    #[test]
    fn a_waiting_message_is_expected_only_for_a_while() {
        let mut expected = Expectations::default();
        let now = Instant::now();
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
        let mut expected = Expectations::default();
        let now = Instant::now();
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
