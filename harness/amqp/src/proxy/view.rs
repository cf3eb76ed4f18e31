//! What becomes of the messages in the queues of the manifest, as all taps of a broker see it.
//!
//! A copy is known by its queue and its content. Equal copies are taken in the order in which
//! they were published.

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

/// What the taps of one virtual host share.
#[derive(Default)]
pub(crate) struct BrokerView {
    /// Every connection is led to this virtual host.
    pub(super) vhost: Option<String>,
    /// Shared from forwarding a method until its effects are recorded; held alone while the
    /// broker's frames are taken in, confirms and heartbeats aside. So a redelivery is never
    /// recorded before the nack that caused it.
    pub(super) order: tokio::sync::RwLock<()>,
    /// Each call that moves messages holds a clone until its outcome is recorded.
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

/// How the harness ends a connection to get its deliveries back.
#[derive(Clone, Default)]
pub(super) struct Disconnector {
    pub(super) revoked: CancellationToken,
    /// Cancelled once the broker has seen the connection end.
    pub(super) over: CancellationToken,
}

/// A delivery that is not acknowledged.
struct Unacknowledged {
    copy: usize,
    /// Its routing key, which a dead letter keeps.
    key: String,
    link: Disconnector,
    /// The call that handed it over, once that is recorded.
    call: Option<Arc<Call>>,
    /// An earlier delivery of the copy, which the broker has taken back by itself.
    displaced: Option<String>,
}

#[derive(Default)]
pub(super) struct Queues {
    dependency: String,
    pub(super) listed: IndexMap<String, AmqpQueue>,
    pub(super) topology: Topology,
    copies: Copies,
    holds: HashMap<String, Unacknowledged>,
    /// Lasting queues that the manifest lacks, and whether messages go on from there.
    pub(super) unlisted: BTreeMap<String, bool>,
    /// Goes up with every change of a copy.
    pub(super) version: u64,
}

impl Queues {
    /// What the manifest calls a queue of the broker.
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

    /// The queues of the manifest on a route that a message takes.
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

    /// One new copy for each queue of the manifest on the route.
    pub(super) fn publish(&mut self, route: &Routing, message: &Arc<AmqpMessage>) -> Vec<usize> {
        let queues = self.reached(route).into_iter();
        queues.map(|queue| self.add(queue, message)).collect()
    }

    /// A copy's confirm tells what it holds, and may come when the copy is gone.
    pub(super) fn awaits_confirm(&mut self, copy: usize, awaits: bool) {
        self.copies.change(copy, |copy| copy.unconfirmed = awaits);
    }

    /// The broker did not take this copy after all.
    pub(super) fn withdraw(&mut self, copy: usize) {
        if self.copies[copy].state == CopyState::Fresh {
            self.set(copy, CopyState::Gone);
        }
    }

    /// A doubt, if a route cannot be followed and may end in a queue of the manifest.
    pub(super) fn doubt(&self, route: &Routing) -> Option<QueueEffect> {
        Some(QueueEffect::Unseen {
            command: format!(
                "the exchange `{}`, whose routing is not known, with a message",
                route.unknown.as_ref()?
            ),
            queue: self.listed.keys().next()?.clone(),
        })
    }

    /// The broker has accepted a change. Gives a doubt if it drops messages without naming them.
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

    /// A message comes from a queue of the broker; gives its receipt if the manifest lists it.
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
            // The broker moved it: its time was over, or it was delivered too often.
            (CopyState::Fresh | CopyState::Requeued, false) if died => {
                let from = &self.listed[&copy.queue].name;
                self.topology
                    .argument(from, DEAD_LETTER_EXCHANGE)
                    .and(Some(2))
            }
            // The broker closed its owner's channel, and that tap has not read it yet.
            (CopyState::Held(_), true) if redelivered => Some(3),
            // The broker died before the acknowledgement was on its disk.
            (CopyState::Gone, true) if redelivered => Some(4),
            _ => None,
        };
        let equal = self.copies.firsts(message.fingerprint());
        let ranked = equal.filter_map(|copy| Some((rank(&self.copies[copy])?, copy)));
        ranked.min().map(|(_, copy)| copy)
    }

    /// The message of a delivery that is not over.
    pub(super) fn held(&self, receipt: &str) -> Option<Item> {
        Some(self.item(self.holds.get(receipt)?.copy))
    }

    pub(super) fn link(&self, receipt: &str) -> Option<Disconnector> {
        Some(self.holds.get(receipt)?.link.clone())
    }

    /// A call hands a delivery to its consumer, unless the delivery is over.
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

    /// The channel of a delivery has ended. Gives the call that had handed it over.
    pub(super) fn release(&mut self, receipt: &str) -> Option<Arc<Call>> {
        let hold = self.holds.remove(receipt)?;
        self.set(hold.copy, CopyState::Requeued);
        hold.call
    }

    /// A consumer ends a delivery. A dead letter stays the same copy, as in SQS.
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

    /// How many messages should be ready in all queues together.
    pub(super) fn ready(&self) -> usize {
        self.copies.waiting()
    }

    pub(super) fn unacknowledged(&self, queue: &str) -> usize {
        self.copies.tally(queue).held
    }

    /// Whether messages wait in this queue for a time, after which the broker sends them on.
    pub(super) fn delays(&self, queue: &str) -> bool {
        let has = |name| {
            self.topology
                .argument(&self.listed[queue].name, name)
                .is_some()
        };
        let expires = self.copies.tally(queue).expiring > 0;
        has(DEAD_LETTER_EXCHANGE) && (has("x-message-ttl") || expires)
    }

    /// The first message that had this body, with its headers and properties.
    pub(super) fn with_body(&self, body: &str) -> Option<Arc<AmqpMessage>> {
        self.copies.with_body(body)
    }
}
