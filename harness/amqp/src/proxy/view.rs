//! Tracks the messages in the queues that the manifest lists. All proxies for one broker report
//! their traffic to the same `BrokerView`.
//!
//! A queue message is identified by its queue and its content. Identical messages are assumed to be
//! delivered in the order in which they were published.
//!
//! A *receipt* is the ID that the harness gives to one delivery. To *settle* a delivery is to ack,
//! nack or reject it.

mod table;
pub(super) mod timing;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use indexmap::IndexMap;
use rehearsal_clock::{Obstacle, Time};
use rehearsal_core::state::{Record, Store};
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::intercept::Call;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use self::table::{MessageState, MessageTable, QueuedMessage};
use self::timing::{CONSUMER_TIMEOUT, Expectations};
use super::field::get;
use super::message::AmqpMessage;
use super::method::Settlement;
use super::routing::{BindingTarget, DEAD_LETTER_EXCHANGE, Route, Topology, TopologyChange};

/// The state shared by all proxies for one virtual host.
#[derive(Default)]
pub(crate) struct BrokerView {
    /// The virtual host that every connection is redirected to.
    pub(super) vhost: Option<String>,
    /// The time that the clients see.
    pub(super) time: Time,
    /// Ensures that a redelivery is never recorded before the nack that caused it.
    ///
    /// A proxy takes the read lock before it forwards a method, and releases the lock once the
    /// method's changes are recorded. It takes the write lock to process broker frames, except for
    /// confirms and heartbeats.
    pub(super) order: tokio::sync::RwLock<()>,
    /// Counts the unfinished calls that add or remove queue messages. Each call holds a clone of
    /// this `Arc` until its outcome is recorded.
    pub(super) in_transit: Arc<()>,
    queues: Mutex<QueueTracker>,
    /// The channels on which the connections are asked to cancel their consumers.
    connections: Mutex<Vec<mpsc::UnboundedSender<Cancellation>>>,
}

/// A request to cancel the consumers of a connection, which answers with their number.
pub(super) type Cancellation = oneshot::Sender<usize>;

impl BrokerView {
    pub(super) fn new(
        dependency: &str,
        vhost: &str,
        listed: IndexMap<String, AmqpQueue>,
        time: Time,
    ) -> Self {
        let queues = QueueTracker {
            time: time.clone(),
            dependency: dependency.to_owned(),
            listed,
            ..QueueTracker::default()
        };
        Self {
            vhost: Some(vhost.to_owned()),
            time,
            queues: Mutex::new(queues),
            ..Self::default()
        }
    }

    pub(super) fn register_connection(&self) -> mpsc::UnboundedReceiver<Cancellation> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut connections = self
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        connections.retain(|connection| !connection.is_closed());
        connections.push(sender);
        receiver
    }

    /// Cancels every consumer of the manifest's queues, and returns their number.
    pub(crate) async fn cancel_consumers(&self) -> usize {
        let connections = self
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut count = 0;
        for connection in connections {
            let (request, reply) = oneshot::channel();
            // A connection that has closed drops the request.
            let _ = connection.send(request);
            count += reply.await.unwrap_or_default();
        }
        count
    }

    /// See [`Lease::is_ready_to_skip`](rehearsal_proxy::dependency::Lease::is_ready_to_skip).
    pub(crate) fn is_ready_to_skip(&self) -> Result<bool, Obstacle> {
        let queues = self.queues();
        if let Some(timer) = queues.running_timer() {
            return Err(Obstacle::BrokerTimer(timer));
        }
        Ok(!(queues.expectations).is_delivering(queues.ready() > 0, Instant::now()))
    }

    pub(super) fn queues(&self) -> MutexGuard<'_, QueueTracker> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle for closing a consumer's connection, which makes the broker requeue the consumer's
/// unacknowledged messages.
#[derive(Clone, Default)]
pub(super) struct Disconnector {
    pub(super) revoked: CancellationToken,
    /// The proxy cancels this token once the broker has noticed that the connection is closed.
    pub(super) closed: CancellationToken,
}

/// A delivery that has not been acknowledged yet.
struct Unacknowledged {
    index: usize,
    /// The routing key, which is reused if the message is dead-lettered.
    key: String,
    /// The time of the delivery on the clients' clock.
    delivered: Instant,
    disconnector: Disconnector,
    /// The call that delivered the message, or `None` until `record_delivery` has run.
    call: Option<Arc<Call>>,
    /// The receipt of the previous delivery, if the redelivery arrived before the harness saw the
    /// requeue.
    displaced: Option<String>,
}

#[derive(Default)]
pub(super) struct QueueTracker {
    dependency: String,
    pub(super) listed: IndexMap<String, AmqpQueue>,
    pub(super) topology: Topology,
    messages: MessageTable,
    deliveries: HashMap<String, Unacknowledged>,
    /// Queues that are not in the manifest, except for exclusive and auto-delete queues. The value
    /// is `true` if a consumer has received from the queue or the queue has a dead-letter exchange.
    pub(super) unlisted: BTreeMap<String, bool>,
    /// Incremented whenever a message is added or changes state.
    pub(super) version: u64,
    time: Time,
    pub(super) expectations: Expectations,
    /// Whether a message went where the broker may keep it for some time, unseen by the harness.
    has_untracked_delay: bool,
    /// The delay queues outside the manifest through which messages travel to a queue of the manifest.
    pub(super) detours: BTreeSet<String>,
    /// The indexes of the messages that were sent on such a detour.
    detoured: Vec<usize>,
}

impl QueueTracker {
    /// Returns the manifest's name for a broker queue.
    pub(super) fn manifest_name(&self, queue: &str) -> Option<String> {
        let found = self.listed.iter().find(|(_, listed)| listed.name == queue);
        found.map(|(name, _)| name.clone())
    }

    fn record_unlisted(&mut self, queue: &str, consumed: bool) {
        if self
            .topology
            .queues
            .get(queue)
            .is_some_and(|declared| !declared.temporary)
        {
            let has_dead_letter_exchange = self
                .topology
                .argument(queue, DEAD_LETTER_EXCHANGE)
                .is_some();
            *self.unlisted.entry(queue.to_owned()).or_default() |=
                consumed || has_dead_letter_exchange;
        }
    }

    /// Returns the queues of `route` that are in the manifest, and adds the other queues to
    /// `unlisted`.
    fn manifest_queues_on(&mut self, route: &Route) -> Vec<String> {
        // The usual exchange of an unknown type is the plugin for delayed messages.
        self.has_untracked_delay |= route.unknown.is_some();
        let mut listed = Vec::new();
        for queue in &route.queues {
            if let Some(name) = self.manifest_name(queue) {
                listed.push(name);
                continue;
            }
            let is_consumed = false;
            self.record_unlisted(queue, is_consumed);
            self.expectations.publish_unlisted(queue, Instant::now());
            self.has_untracked_delay |= self
                .topology
                .argument(queue, DEAD_LETTER_EXCHANGE)
                .is_some();
        }
        listed
    }

    /// If the unlisted `queue` only delays a message, returns the manifest's queues in which the message ends up.
    /// Celery has a chain of 28 such queues, one for each bit of the delay.
    fn follow_delay(&mut self, queue: &str, key: &str, message: &AmqpMessage) -> Vec<String> {
        let expires = get(&message.fields, "expiration").is_some();
        let mut passed = BTreeSet::new();
        let mut listed = Vec::new();
        let mut pending = vec![(queue.to_owned(), key.to_owned())];
        while let Some((queue, key)) = pending.pop() {
            if let Some(name) = self.manifest_name(&queue) {
                listed.push(name);
                continue;
            }
            let has_ttl = self.topology.argument(&queue, "x-message-ttl").is_some();
            // The broker removes a message's own TTL when it expires.
            let delays = has_ttl || expires && passed.is_empty();
            let route = self.topology.dead_letter(&queue, &key, &message.fields);
            if !delays || route.unknown.is_some() || !passed.insert(queue) {
                return Vec::new();
            }
            pending.extend(
                route
                    .queues
                    .into_iter()
                    .map(|next| (next, route.key.clone())),
            );
        }
        if !listed.is_empty() {
            self.detours.append(&mut passed);
        }
        listed
    }

    pub(super) fn add(&mut self, queue: String, message: &Arc<AmqpMessage>) -> usize {
        self.record_change();
        self.messages.add(queue, message)
    }

    fn set_state(&mut self, index: usize, state: MessageState) {
        self.messages.update(index, |index| index.state = state);
        self.record_change();
    }

    fn record_change(&mut self) {
        self.version += 1;
        self.expectations.change_listed(Instant::now());
    }

    /// Describes a timer of the broker that the clients could notice, if one is running.
    fn running_timer(&self) -> Option<&'static str> {
        let may_expire = |(name, queue): (&String, &AmqpQueue)| {
            let totals = self.messages.totals(name);
            let has_ttl = || {
                self.topology
                    .argument(&queue.name, "x-message-ttl")
                    .is_some()
            };
            totals.expiring > 0 || totals.waiting > 0 && has_ttl()
        };
        let is_overdue =
            |delivery: &Unacknowledged| self.time.now() - delivery.delivered >= CONSUMER_TIMEOUT;
        let is_on_detour = |index: &usize| self.messages[*index].state == MessageState::Fresh;
        if self.has_untracked_delay
            || self.detoured.iter().any(is_on_detour)
            || self.listed.iter().any(may_expire)
        {
            Some("the delay or TTL of a message")
        } else {
            (self.deliveries.values().any(is_overdue)).then_some("the timeout for acknowledging")
        }
    }

    pub(super) fn item(&self, index: usize) -> Item {
        let QueuedMessage { queue, message, .. } = &self.messages[index];
        message.item(queue, &format!("{}#{}", self.dependency, index + 1))
    }

    /// Adds a copy of `message` to each queue of `route` that is in the manifest. Returns the
    /// indexes of the copies.
    pub(super) fn publish(&mut self, route: &Route, message: &Arc<AmqpMessage>) -> Vec<usize> {
        let mut direct = route.clone();
        let mut indexes = Vec::new();
        for queue in &route.queues {
            if self.manifest_name(queue).is_none() {
                for target in self.follow_delay(queue, &route.key, message) {
                    direct.queues.remove(queue);
                    indexes.push(self.add(target, message));
                }
            }
        }
        self.detoured.extend(&indexes);
        let queues = self.manifest_queues_on(&direct).into_iter();
        indexes.extend(queues.map(|queue| self.add(queue, message)));
        indexes
    }

    /// Sets whether a message is waiting for its publisher confirm. The tracker normally drops the
    /// body of a consumed message. It keeps the body until the confirm arrives, because the publish
    /// is recorded with its body at that point.
    pub(super) fn set_unconfirmed(&mut self, index: usize, unconfirmed: bool) {
        self.messages
            .update(index, |index| index.unconfirmed = unconfirmed);
    }

    /// Removes a message that the broker did not accept.
    pub(super) fn withdraw(&mut self, index: usize) {
        if self.messages[index].state == MessageState::Fresh {
            self.set_state(index, MessageState::Gone);
        }
    }

    /// Returns `QueueEffect::Unobservable` if the harness cannot tell where `route` leads. Returns
    /// `None` if the route is known or the manifest lists no queues.
    pub(super) fn ambiguous_effect(&self, route: &Route) -> Option<QueueEffect> {
        Some(QueueEffect::Unobservable {
            command: format!(
                "a publish to exchange `{}` (routing unknown)",
                route.unknown.as_ref()?
            ),
            queue: self.listed.keys().next()?.clone(),
        })
    }

    /// Applies a change that the broker accepted. Purging or deleting a non-empty queue returns
    /// `QueueEffect::Unobservable`, because the broker does not name the dropped messages.
    pub(super) fn apply_change(
        &mut self,
        change: TopologyChange,
        method: &str,
    ) -> Option<QueueEffect> {
        let emptied = match &change {
            TopologyChange::Purge(queue) | TopologyChange::Delete(BindingTarget::Queue(queue)) => {
                self.manifest_name(queue)
            }
            _ => None,
        };
        self.topology.apply(change);
        let queue = emptied.filter(|queue| self.messages.totals(queue).waiting > 0)?;
        Some(QueueEffect::Unobservable {
            queue,
            command: method.to_owned(),
        })
    }

    /// Records a delivery from `queue`, which is the queue's name on the broker. Returns the
    /// delivery's receipt if the queue is in the manifest. `key` is the routing key.
    pub(super) fn deliver(
        &mut self,
        queue: &str,
        key: &str,
        message: &Arc<AmqpMessage>,
        redelivered: bool,
        disconnector: &Disconnector,
    ) -> Option<String> {
        let Some(queue) = self.manifest_name(queue) else {
            let is_consumed = true;
            self.record_unlisted(queue, is_consumed);
            self.expectations.deliver_unlisted(queue);
            return None;
        };
        let matched = self.best_match(&queue, message, redelivered);
        let index = matched.unwrap_or_else(|| self.add(queue.clone(), message));
        // If the message still counts as in flight, this delivery ends the previous one. That
        // release needs to be reported only if the previous delivery was recorded with a call.
        let displaced = match &self.messages[index].state {
            MessageState::InFlight(receipt) => self.deliveries.remove_entry(receipt),
            _ => None,
        };
        let displaced = displaced.and_then(|(receipt, delivery)| delivery.call.and(Some(receipt)));
        let receipt = format!("{}@{}", self.dependency, self.version);
        self.set_state(index, MessageState::InFlight(receipt.clone()));
        self.messages.update(index, |index| {
            index.queue = queue;
            index.message = Arc::clone(message);
        });
        let delivery = Unacknowledged {
            index,
            key: key.to_owned(),
            delivered: self.time.now(),
            disconnector: disconnector.clone(),
            call: None,
            displaced,
        };
        self.deliveries.insert(receipt.clone(), delivery);
        Some(receipt)
    }

    /// Returns the index of the tracked message that a delivery from `queue` most likely carries.
    ///
    /// Only messages with the same content are candidates. The lowest rank wins, and then the
    /// lowest index. Rank 0 is a message that waits in `queue` and agrees with the broker's
    /// `redelivered` flag. Rank 1 is one that waits there but disagrees with the flag.
    fn best_match(&self, queue: &str, message: &AmqpMessage, redelivered: bool) -> Option<usize> {
        let is_dead_lettered = get(&message.fields, "x-death").is_some();
        let rank = |index: &QueuedMessage| match (&index.state, index.queue == queue) {
            (MessageState::Fresh, true) => Some(u8::from(redelivered)),
            (MessageState::Requeued, true) => Some(u8::from(!redelivered)),
            // The message was last seen in another queue. The broker dead-lettered it from there,
            // because it expired or exceeded the delivery limit.
            (MessageState::Fresh | MessageState::Requeued, false) if is_dead_lettered => {
                let from = &self.listed[&index.queue].name;
                self.topology
                    .argument(from, DEAD_LETTER_EXCHANGE)
                    .and(Some(2))
            }
            // The broker closed the previous consumer's channel, but that consumer's proxy has not
            // seen the close yet.
            (MessageState::InFlight(_), true) if redelivered => Some(3),
            // The message was already acknowledged, but the broker crashed before it saved the
            // acknowledgement.
            (MessageState::Gone, true) if redelivered => Some(4),
            _ => None,
        };
        let candidates = self.messages.first_per_state(message.fingerprint());
        let ranked = candidates.filter_map(|index| Some((rank(&self.messages[index])?, index)));
        ranked.min().map(|(_, index)| index)
    }

    /// Returns the message of an unsettled delivery.
    pub(super) fn in_flight_item(&self, receipt: &str) -> Option<Item> {
        Some(self.item(self.deliveries.get(receipt)?.index))
    }

    pub(super) fn disconnector(&self, receipt: &str) -> Option<Disconnector> {
        Some(self.deliveries.get(receipt)?.disconnector.clone())
    }

    /// Records that `call` delivers a message to the consumer. Returns `None` if the delivery was
    /// already settled or requeued.
    pub(super) fn record_delivery(
        &mut self,
        receipt: &str,
        call: &Arc<Call>,
        no_ack: bool,
    ) -> Option<Vec<QueueEffect>> {
        let item = self.in_flight_item(receipt)?;
        let delivery = self.deliveries.get_mut(receipt)?;
        delivery.call = Some(Arc::clone(call));
        let mut effects = Vec::from_iter(delivery.displaced.take().map(QueueEffect::Released));
        effects.push(QueueEffect::Delivered(item, receipt.to_owned()));
        if no_ack {
            effects.extend(self.settle(receipt, Settlement::Acknowledged));
        }
        Some(effects)
    }

    /// Requeues a delivery. Returns the call that delivered it, if one was recorded.
    pub(super) fn release(&mut self, receipt: &str) -> Option<Arc<Call>> {
        let delivery = self.deliveries.remove(receipt)?;
        self.set_state(delivery.index, MessageState::Requeued);
        delivery.call
    }

    /// Settles a delivery. If this moves the message to a dead-letter queue, the message keeps its
    /// ID, as it would in SQS.
    pub(super) fn settle(&mut self, receipt: &str, settlement: Settlement) -> Vec<QueueEffect> {
        let released = QueueEffect::Released(receipt.to_owned());
        if settlement == Settlement::Requeued {
            return Vec::from_iter(self.release(receipt).and(Some(released)));
        }
        let Some(Unacknowledged { index, key, .. }) = self.deliveries.remove(receipt) else {
            return Vec::new();
        };
        let message = Arc::clone(&self.messages[index].message);
        let from = &self.listed[&self.messages[index].queue].name;
        let route = match settlement {
            Settlement::Rejected => self.topology.dead_letter(from, &key, &message.fields),
            _ => Route::default(),
        };
        if let Some(ambiguous_effect) = self.ambiguous_effect(&route) {
            self.set_state(index, MessageState::Fresh);
            return vec![released, ambiguous_effect];
        }
        // The message moves to the first dead-letter queue that is in the manifest, and each
        // further one gets a copy. If there is no such queue, the message counts as deleted.
        let mut queues = self.manifest_queues_on(&route).into_iter();
        let Some(first) = queues.next() else {
            let item = self.item(index);
            self.set_state(index, MessageState::Gone);
            return vec![QueueEffect::Deleted(item, receipt.to_owned())];
        };
        self.messages.update(index, |index| index.queue = first);
        self.set_state(index, MessageState::Fresh);
        let additional = queues.map(|queue| {
            let index = self.add(queue, &message);
            QueueEffect::Sent(self.item(index))
        });
        additional.chain([released]).collect()
    }

    /// Returns the number of messages that should be waiting for delivery, summed over all queues.
    pub(super) fn ready(&self) -> usize {
        self.messages.waiting()
    }

    pub(super) fn unacknowledged(&self, queue: &str) -> usize {
        self.messages.totals(queue).in_flight
    }

    /// Returns `true` if `queue` is a *delay queue*. Messages in such a queue expire after a set
    /// time, and the broker then moves them to another queue through the dead-letter exchange.
    pub(super) fn is_delay_queue(&self, queue: &str) -> bool {
        let has = |name| {
            self.topology
                .argument(&self.listed[queue].name, name)
                .is_some()
        };
        let expires = self.messages.totals(queue).expiring > 0;
        has(DEAD_LETTER_EXCHANGE) && (has("x-message-ttl") || expires)
    }

    /// Returns the broker's names of the queues in the manifest, and of all other queues except for
    /// exclusive and auto-delete ones.
    pub(super) fn lasting_queues(&self) -> BTreeSet<String> {
        let declared = self
            .topology
            .queues
            .iter()
            .filter(|(_, queue)| !queue.temporary);
        let listed = self.listed.values().map(|queue| &queue.name);
        declared
            .map(|(name, _)| name)
            .chain(listed)
            .cloned()
            .collect()
    }

    /// Returns the bindings of the queues in the manifest, if they have any. Libraries often set up
    /// other queues only when they need them, for example at the first retry.
    pub(super) fn schema(&self) -> Option<Store> {
        let records = self.listed.iter().flat_map(|(name, queue)| {
            let bindings = self.topology.bindings_of(&queue.name);
            bindings.map(move |binding| Record::object("binding", name, &binding))
        });
        let store = Store::schema(self.dependency.clone(), records.collect());
        (!store.records.is_empty()).then_some(store)
    }

    /// Returns the messages of each queue. `ready` holds the broker's count of waiting messages for
    /// each queue, which overrides the number that the proxies have seen.
    pub(super) fn stores(&self, ready: &BTreeMap<String, usize>) -> Vec<Store> {
        let mut in_flight: HashMap<&str, Vec<&AmqpMessage>> = HashMap::new();
        let mut waiting: BTreeMap<&str, Vec<&AmqpMessage>> = BTreeMap::new();
        for queued in self.messages.iter() {
            let queue = self.listed[&queued.queue].name.as_str();
            let messages = match queued.state {
                MessageState::Gone => continue,
                MessageState::InFlight(_) => in_flight.entry(queue).or_default(),
                MessageState::Fresh | MessageState::Requeued => waiting.entry(queue).or_default(),
            };
            messages.push(&queued.message);
        }
        // The broker expires the oldest messages by itself, and may dead-letter them.
        let mut dead_lettered: HashMap<String, Vec<&AmqpMessage>> = HashMap::new();
        for (queue, messages) in &mut waiting {
            let remaining = ready.get(*queue).copied().unwrap_or(0);
            for message in messages.drain(..messages.len().saturating_sub(remaining)) {
                for target in self
                    .topology
                    .dead_letter(queue, queue, &message.fields)
                    .queues
                {
                    dead_lettered.entry(target).or_default().push(message);
                }
            }
        }
        // List the messages in flight, and then exactly as many waiting ones as the broker counts.
        // The proxies may not have seen the body of a waiting message.
        let store = |(queue, count): (&String, &usize)| {
            let record = |message: &&AmqpMessage| message.to_record();
            let known = waiting.get(queue.as_str()).into_iter();
            let known = known.chain(dead_lettered.get(queue)).flatten().map(record);
            let waiting = known
                .chain(std::iter::repeat(Record::message(None)))
                .take(*count);
            let in_flight = in_flight.get(queue.as_str()).into_iter().flatten();
            let name = self.manifest_name(queue).unwrap_or_else(|| queue.clone());
            let name = format!("{}/{name}", self.dependency);
            Store::queue(name, in_flight.map(record).chain(waiting))
        };
        ready.iter().map(store).collect()
    }

    /// Returns the first message that had this body, including its headers and properties.
    pub(super) fn find_by_body(&self, body: &str) -> Option<Arc<AmqpMessage>> {
        self.messages.find_by_body(body)
    }
}
