//! Tracks the messages in the manifest's queues, based on the traffic of all proxies for a broker.
//!
//! A queue message is identified by its queue and its content. Identical messages are assumed to be
//! delivered in the order in which they were published.

mod copies;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use indexmap::IndexMap;
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::tap::Call;
use tokio_util::sync::CancellationToken;

use self::copies::{BrokerCopy, Copies, CopyState};
use super::field::get;
use super::message::AmqpMessage;
use super::method::Fate;
use super::routing::{BindingTarget, Change, DEAD_LETTER_EXCHANGE, Routing, Topology};

/// The state shared by all proxies for one virtual host.
#[derive(Default)]
pub(crate) struct BrokerView {
    /// The virtual host that every connection is redirected to.
    pub(super) vhost: Option<String>,
    /// Ensures that a redelivery is never recorded before the nack that caused it.
    ///
    /// The read lock is held from forwarding a method until its effects are recorded. The write
    /// lock is held while processing broker frames other than confirms and heartbeats.
    pub(super) order: tokio::sync::RwLock<()>,
    /// A counter of calls that move messages. Each holds a clone until its outcome is recorded.
    pub(super) moving: Arc<()>,
    queues: Mutex<Queues>,
}

impl BrokerView {
    pub(super) fn new(dependency: &str, vhost: &str, listed: IndexMap<String, AmqpQueue>) -> Self {
        let queues = Queues {
            dependency: dependency.to_owned(),
            listed,
            ..Queues::default()
        };
        Self {
            vhost: Some(vhost.to_owned()),
            queues: Mutex::new(queues),
            ..Self::default()
        }
    }

    pub(super) fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle for closing a connection so that the broker requeues its deliveries.
#[derive(Clone, Default)]
pub(super) struct Disconnector {
    pub(super) revoked: CancellationToken,
    /// Canceled once the broker has seen the connection close.
    pub(super) over: CancellationToken,
}

/// A delivery that has not been acknowledged yet.
struct Unacknowledged {
    copy: usize,
    /// The routing key, which is reused if the message is dead-lettered.
    key: String,
    link: Disconnector,
    /// The call that delivered the message, once it is recorded.
    call: Option<Arc<Call>>,
    /// The receipt of an earlier delivery of this message that the broker requeued by itself.
    displaced: Option<String>,
}

#[derive(Default)]
pub(super) struct Queues {
    dependency: String,
    pub(super) listed: IndexMap<String, AmqpQueue>,
    pub(super) topology: Topology,
    copies: Copies,
    holds: HashMap<String, Unacknowledged>,
    /// Non-temporary queues that are not in the manifest. The value is `true` if messages are
    /// consumed or dead-lettered from the queue.
    pub(super) unlisted: BTreeMap<String, bool>,
    /// Incremented whenever a message is added or changes state.
    pub(super) version: u64,
}

impl Queues {
    /// Returns the manifest's name for a broker queue.
    pub(super) fn listed_as(&self, queue: &str) -> Option<String> {
        let found = self.listed.iter().find(|(_, listed)| listed.name == queue);
        found.map(|(name, _)| name.clone())
    }

    fn note_unlisted(&mut self, queue: &str, taken: bool) {
        if self
            .topology
            .queues
            .get(queue)
            .is_some_and(|it| !it.temporary)
        {
            let passes_on = self
                .topology
                .argument(queue, DEAD_LETTER_EXCHANGE)
                .is_some();
            *self.unlisted.entry(queue.to_owned()).or_default() |= taken || passes_on;
        }
    }

    /// Returns the manifest queues on a route, and records any other queues as unlisted.
    fn reached(&mut self, route: &Routing) -> Vec<String> {
        let mut listed = Vec::new();
        for queue in &route.queues {
            match self.listed_as(queue) {
                Some(name) => listed.push(name),
                None => self.note_unlisted(queue, false),
            }
        }
        listed
    }

    pub(super) fn add(&mut self, queue: String, message: &Arc<AmqpMessage>) -> usize {
        self.version += 1;
        self.copies.add(queue, message)
    }

    fn set(&mut self, copy: usize, state: CopyState) {
        self.copies.change(copy, |copy| copy.state = state);
        self.version += 1;
    }

    pub(super) fn item(&self, copy: usize) -> Item {
        let BrokerCopy { queue, message, .. } = &self.copies[copy];
        message.item(queue, &format!("{}#{}", self.dependency, copy + 1))
    }

    /// Adds one message to each manifest queue on the route, and returns their indexes.
    pub(super) fn publish(&mut self, route: &Routing, message: &Arc<AmqpMessage>) -> Vec<usize> {
        let queues = self.reached(route).into_iter();
        queues.map(|queue| self.add(queue, message)).collect()
    }

    /// Marks whether a message awaits its confirm. The confirm is recorded with the body and can
    /// arrive after the message was consumed, so the body is kept until then.
    pub(super) fn awaits_confirm(&mut self, copy: usize, awaits: bool) {
        self.copies.change(copy, |copy| copy.unconfirmed = awaits);
    }

    /// Removes a message that the broker did not accept.
    pub(super) fn withdraw(&mut self, copy: usize) {
        if self.copies[copy].state == CopyState::Fresh {
            self.set(copy, CopyState::Gone);
        }
    }

    /// Returns an ambiguous observation if the route is unknown and could lead to a manifest queue.
    pub(super) fn doubt(&self, route: &Routing) -> Option<QueueEffect> {
        Some(QueueEffect::Unseen {
            command: format!(
                "a publish to exchange `{}` (routing unknown)",
                route.unknown.as_ref()?
            ),
            queue: self.listed.keys().next()?.clone(),
        })
    }

    /// Applies a change that the broker accepted. Returns an ambiguous observation if the change
    /// drops messages without identifying them.
    pub(super) fn change(&mut self, change: Change, method: &str) -> Option<QueueEffect> {
        let emptied = match &change {
            Change::Purge(queue) | Change::Delete(BindingTarget::Queue(queue)) => {
                self.listed_as(queue)
            }
            _ => None,
        };
        self.topology.apply(change);
        let queue = emptied.filter(|queue| self.copies.tally(queue).waiting > 0)?;
        Some(QueueEffect::Unseen {
            queue,
            command: method.to_owned(),
        })
    }

    /// Records a delivery from a broker queue. Returns its receipt if the queue is in the manifest.
    pub(super) fn deliver(
        &mut self,
        (queue, key): (&str, &str),
        message: &Arc<AmqpMessage>,
        redelivered: bool,
        link: &Disconnector,
    ) -> Option<String> {
        let Some(queue) = self.listed_as(queue) else {
            self.note_unlisted(queue, true);
            return None;
        };
        let known = self.likeliest(&queue, message, redelivered);
        let copy = known.unwrap_or_else(|| self.add(queue.clone(), message));
        let displaced = match &self.copies[copy].state {
            CopyState::Held(receipt) => self.holds.remove_entry(receipt),
            _ => None,
        };
        let displaced = displaced.and_then(|(receipt, hold)| hold.call.and(Some(receipt)));
        let receipt = format!("{}@{}", self.dependency, self.version);
        self.set(copy, CopyState::Held(receipt.clone()));
        self.copies.change(copy, |copy| {
            copy.queue = queue;
            copy.message = Arc::clone(message);
        });
        let hold = Unacknowledged {
            copy,
            key: key.to_owned(),
            link: link.clone(),
            call: None,
            displaced,
        };
        self.holds.insert(receipt.clone(), hold);
        Some(receipt)
    }

    fn likeliest(&self, queue: &str, message: &AmqpMessage, redelivered: bool) -> Option<usize> {
        let died = get(&message.fields, "x-death").is_some();
        let rank = |copy: &BrokerCopy| match (&copy.state, copy.queue == queue) {
            (CopyState::Fresh, true) => Some(u8::from(redelivered)),
            (CopyState::Requeued, true) => Some(u8::from(!redelivered)),
            // The broker dead-lettered it because it expired or exceeded the delivery limit.
            (CopyState::Fresh | CopyState::Requeued, false) if died => {
                let from = &self.listed[&copy.queue].name;
                self.topology
                    .argument(from, DEAD_LETTER_EXCHANGE)
                    .and(Some(2))
            }
            // The broker closed the previous consumer's channel, but that proxy has not seen the
            // close yet.
            (CopyState::Held(_), true) if redelivered => Some(3),
            // The broker crashed before it persisted the acknowledgement.
            (CopyState::Gone, true) if redelivered => Some(4),
            _ => None,
        };
        let equal = self.copies.firsts(message.fingerprint());
        let ranked = equal.filter_map(|copy| Some((rank(&self.copies[copy])?, copy)));
        ranked.min().map(|(_, copy)| copy)
    }

    /// Returns the message of an unsettled delivery.
    pub(super) fn held(&self, receipt: &str) -> Option<Item> {
        Some(self.item(self.holds.get(receipt)?.copy))
    }

    pub(super) fn link(&self, receipt: &str) -> Option<Disconnector> {
        Some(self.holds.get(receipt)?.link.clone())
    }

    /// Records that `call` passes a delivery to its consumer. Returns `None` if the delivery has
    /// already ended.
    pub(super) fn hand_over(
        &mut self,
        receipt: &str,
        call: &Arc<Call>,
        no_ack: bool,
    ) -> Option<Vec<QueueEffect>> {
        let item = self.held(receipt)?;
        let hold = self.holds.get_mut(receipt)?;
        hold.call = Some(Arc::clone(call));
        let mut effects = Vec::from_iter(hold.displaced.take().map(QueueEffect::Released));
        effects.push(QueueEffect::Delivered(item, receipt.to_owned()));
        if no_ack {
            effects.extend(self.settle(receipt, Fate::Done));
        }
        Some(effects)
    }

    /// Requeues a delivery. Returns the call that delivered it, if one was recorded.
    pub(super) fn release(&mut self, receipt: &str) -> Option<Arc<Call>> {
        let hold = self.holds.remove(receipt)?;
        self.set(hold.copy, CopyState::Requeued);
        hold.call
    }

    /// Settles a delivery. A dead-lettered message keeps its ID, as in SQS.
    pub(super) fn settle(&mut self, receipt: &str, fate: Fate) -> Vec<QueueEffect> {
        let released = QueueEffect::Released(receipt.to_owned());
        if fate == Fate::Requeued {
            return Vec::from_iter(self.release(receipt).and(Some(released)));
        }
        let Some(Unacknowledged { copy, key, .. }) = self.holds.remove(receipt) else {
            return Vec::new();
        };
        let message = Arc::clone(&self.copies[copy].message);
        let from = &self.listed[&self.copies[copy].queue].name;
        let route = match fate {
            Fate::Rejected => self.topology.dead_letter(from, &key, &message.fields),
            _ => Routing::default(),
        };
        if let Some(doubt) = self.doubt(&route) {
            self.set(copy, CopyState::Fresh);
            return vec![released, doubt];
        }
        let mut queues = self.reached(&route).into_iter();
        let Some(first) = queues.next() else {
            let item = self.item(copy);
            self.set(copy, CopyState::Gone);
            return vec![QueueEffect::Deleted(item, receipt.to_owned())];
        };
        self.copies.change(copy, |copy| copy.queue = first);
        self.set(copy, CopyState::Fresh);
        let further = queues.map(|queue| {
            let copy = self.add(queue, &message);
            QueueEffect::Sent(self.item(copy))
        });
        further.chain([released]).collect()
    }

    /// Returns the expected total of ready messages across all queues.
    pub(super) fn ready(&self) -> usize {
        self.copies.waiting()
    }

    pub(super) fn unacknowledged(&self, queue: &str) -> usize {
        self.copies.tally(queue).held
    }

    /// Returns `true` if this is a delay queue, whose messages are dead-lettered when their TTL
    /// expires.
    pub(super) fn delays(&self, queue: &str) -> bool {
        let has = |name| {
            self.topology
                .argument(&self.listed[queue].name, name)
                .is_some()
        };
        let expires = self.copies.tally(queue).expiring > 0;
        has(DEAD_LETTER_EXCHANGE) && (has("x-message-ttl") || expires)
    }

    /// Returns the first message that had this body, including its headers and properties.
    pub(super) fn with_body(&self, body: &str) -> Option<Arc<AmqpMessage>> {
        self.copies.with_body(body)
    }
}
