//! Tracks the state of one AMQP channel, and how the commands on that channel change the queues.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_proxy::call::QueueEffect;

use super::call::Operation;
use super::frame::AmqpCommand;
use super::method::{self, Method, Source, id};
use super::view::QueueTracker;

/// An open channel.
#[derive(Default)]
pub(super) struct Channel {
    /// The number of messages that the client has published, or `None` if publisher confirms are
    /// off.
    pub(super) published: Option<u64>,
    /// The commands that are waiting for `tx.commit`, or `None` if the channel does not use
    /// transactions.
    pub(super) transaction: Option<Vec<AmqpCommand>>,
    pub(super) consumers: HashMap<String, Source>,
    /// Tells the `QueueTracker` which queues have a consumer, until the channel is closed.
    subscriptions: Vec<Arc<()>>,
    /// Unacknowledged deliveries by delivery tag. The value is the harness's ID for the delivery
    /// (its *receipt*), or `None` if the queue is not in the manifest.
    pub(super) unacknowledged: BTreeMap<u64, Option<String>>,
    /// The most recently declared queue, which AMQP uses when a method has an empty queue name.
    pub(super) last_queue: String,
}

/// The changes that a forwarded command makes to queues.
#[derive(Default)]
pub(super) struct ForwardedEffects {
    /// Changes that apply immediately.
    pub(super) effects: Vec<QueueEffect>,
    /// The published messages that count as sent only after the broker confirms them. Each is an
    /// index into the `QueueTracker`'s messages.
    pub(super) unconfirmed: Vec<usize>,
    /// Publishes for which the harness cannot tell which queues receive the message. They are
    /// recorded only if the broker accepts the command.
    pub(super) ambiguous: Vec<QueueEffect>,
}

impl Channel {
    pub(super) fn add_consumer(&mut self, tag: String, source: Source, queues: &mut QueueTracker) {
        let subscription = queues.expectations.subscribe(&source.queue, Instant::now());
        self.subscriptions.push(subscription);
        self.consumers.insert(tag, source);
    }

    /// Returns `true` if the broker replies to `command`.
    pub(super) fn expects_reply(&self, command: &AmqpCommand) -> bool {
        match &command.method {
            Method::Publish { .. } => self.published.is_some(),
            Method::Settle { .. } => command.id == id::RECOVER,
            Method::Topology { no_wait, .. }
            | Method::Consume { no_wait, .. }
            | Method::Other { no_wait } => !no_wait,
            _ => true,
        }
    }

    /// Returns the delivery tags that an ack, nack or reject applies to. The result is empty for an
    /// unknown `tag`, because the broker treats such a tag as an error.
    ///
    /// If `multiple` is set, tags below `from` are skipped.
    fn tags(&self, tag: u64, multiple: bool, from: u64) -> Vec<u64> {
        let range = match (tag, multiple) {
            (0, true) => from..=u64::MAX,
            _ if !self.unacknowledged.contains_key(&tag) => return Vec::new(),
            (_, true) => from.min(tag)..=tag,
            (_, false) => tag..=tag,
        };
        self.unacknowledged
            .range(range)
            .map(|(tag, _)| *tag)
            .collect()
    }

    /// Returns the operations that a command would perform, one per message.
    pub(super) fn operations(
        &self,
        command: &AmqpCommand,
        queues: &QueueTracker,
    ) -> Vec<Operation> {
        let method = method::name(command.id).unwrap_or_default();
        match (&command.method, &command.message) {
            (Method::Publish { exchange, key }, Some(message)) => {
                let route = queues.topology.route(exchange, key, &message.fields);
                vec![Operation {
                    method,
                    queues: route
                        .queues
                        .iter()
                        .filter_map(|queue| queues.manifest_name(queue))
                        .collect(),
                    item: Some(message.item("", "")),
                    receipt: None,
                }]
            }
            (Method::Settle { tag, multiple, .. }, _) => {
                let tags = self.tags(*tag, *multiple, 0).into_iter();
                tags.filter_map(|tag| self.settle_operation(command, tag, queues))
                    .collect()
            }
            _ if command.id == id::TX_COMMIT => self.commit_operations(queues),
            _ => Vec::new(),
        }
    }

    fn settle_operation(
        &self,
        command: &AmqpCommand,
        tag: u64,
        queues: &QueueTracker,
    ) -> Option<Operation> {
        let receipt = self.unacknowledged[&tag].clone()?;
        let item = queues.in_flight_item(&receipt)?;
        Some(Operation {
            method: method::name(command.id).unwrap_or_default(),
            queues: vec![item.queue.clone()],
            item: Some(item),
            receipt: Some(receipt),
        })
    }

    fn commit_operations(&self, queues: &QueueTracker) -> Vec<Operation> {
        let mut operations = Vec::new();
        // Remember which deliveries the transaction has already acked, nacked or rejected. A later
        // command with the `multiple` flag can include them again, and they must count only once.
        let mut settled = HashSet::new();
        let mut settled_up_to = 0;
        for command in self.transaction.iter().flatten() {
            let Method::Settle { tag, multiple, .. } = command.method else {
                operations.extend(self.operations(command, queues));
                continue;
            };
            for tag in self.tags(tag, multiple, settled_up_to) {
                if multiple {
                    settled_up_to = settled_up_to.max(tag);
                }
                if settled.insert(tag) {
                    operations.extend(self.settle_operation(command, tag, queues));
                }
            }
        }
        operations
    }

    /// Updates the channel and the queues after a command was forwarded to the broker.
    pub(super) fn on_forwarded(
        &mut self,
        command: &AmqpCommand,
        queues: &mut QueueTracker,
        outcome: &mut ForwardedEffects,
    ) {
        match (&command.method, &command.message) {
            (Method::Publish { exchange, key }, Some(message)) => {
                let route = queues.topology.route(exchange, key, &message.fields);
                outcome.ambiguous.extend(queues.ambiguous_effect(&route));
                let indexes = queues.publish(&route, message).into_iter();
                if self.published.is_some() {
                    for index in indexes {
                        queues.set_unconfirmed(index, true);
                        outcome.unconfirmed.push(index);
                    }
                } else {
                    outcome
                        .effects
                        .extend(indexes.map(|index| QueueEffect::Sent(queues.item(index))));
                }
            }
            (
                Method::Settle {
                    tag,
                    multiple,
                    settlement,
                },
                _,
            ) => {
                for tag in self.tags(*tag, *multiple, 0) {
                    if let Some(receipt) = self.unacknowledged.remove(&tag).flatten() {
                        outcome.effects.extend(queues.settle(&receipt, *settlement));
                    }
                }
            }
            (
                Method::Consume {
                    source,
                    consumer,
                    no_wait: true,
                },
                _,
            ) => {
                self.add_consumer(consumer.clone(), source.clone(), queues);
            }
            _ => {}
        }
        match command.id {
            id::CONFIRM_SELECT => _ = self.published.get_or_insert(0),
            id::TX_SELECT => _ = self.transaction.get_or_insert_default(),
            id::TX_ROLLBACK => self.transaction.iter_mut().for_each(Vec::clear),
            id::TX_COMMIT => {
                let waiting = self.transaction.as_mut().map(std::mem::take);
                for command in waiting.iter().flatten() {
                    self.on_forwarded(command, queues, outcome);
                }
            }
            _ => {}
        }
    }
}
