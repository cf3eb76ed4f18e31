//! Tracks the state of one channel and the effects of its methods on queues.

use std::collections::{BTreeMap, HashMap, HashSet};

use rehearsal_proxy::call::QueueEffect;

use super::call::Operation;
use super::frame::AmqpCommand;
use super::method::{self, Method, Source, id};
use super::view::Queues;

/// An open channel.
#[derive(Default)]
pub(super) struct Channel {
    /// The number of messages that the client has published, if confirm mode is on.
    pub(super) published: Option<u64>,
    /// The commands that are waiting for the commit, if transaction mode is on.
    pub(super) transaction: Option<Vec<AmqpCommand>>,
    pub(super) consumers: HashMap<String, Source>,
    /// Unacknowledged deliveries by tag. Those from a manifest queue have a receipt.
    pub(super) unacknowledged: BTreeMap<u64, Option<String>>,
    /// The most recently declared queue. An empty queue name refers to it.
    pub(super) last_queue: String,
}

/// The queue effects of a forwarded command.
#[derive(Default)]
pub(super) struct Moved {
    /// Effects that apply immediately.
    pub(super) effects: Vec<QueueEffect>,
    /// Indexes of queue messages that count as sent once the broker confirms them.
    pub(super) unconfirmed: Vec<usize>,
    /// Ambiguous observations to record if the broker accepts the command.
    pub(super) doubts: Vec<QueueEffect>,
}

impl Channel {
    /// Returns `true` if the broker replies to `command`.
    pub(super) fn is_answered(&self, command: &AmqpCommand) -> bool {
        match &command.method {
            Method::Publish { .. } => self.published.is_some(),
            Method::Settle { .. } => command.id == id::RECOVER,
            Method::Topology { no_wait, .. }
            | Method::Consume { no_wait, .. }
            | Method::Other { no_wait } => !no_wait,
            _ => true,
        }
    }

    /// Returns the delivery tags that an acknowledgement covers, or none if `tag` is unknown,
    /// because the broker rejects it.
    ///
    /// With `multiple`, earlier tags below `from` are skipped.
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
    pub(super) fn operations(&self, command: &AmqpCommand, queues: &Queues) -> Vec<Operation> {
        let method = method::name(command.id).unwrap_or_default();
        match (&command.method, &command.message) {
            (Method::Publish { exchange, key }, Some(message)) => {
                let route = queues.topology.route(exchange, key, &message.fields);
                vec![Operation {
                    method,
                    queues: route
                        .queues
                        .iter()
                        .filter_map(|it| queues.listed_as(it))
                        .collect(),
                    item: Some(message.item("", "")),
                    receipt: None,
                }]
            }
            (Method::Settle { tag, multiple, .. }, _) => {
                let tags = self.tags(*tag, *multiple, 0).into_iter();
                tags.filter_map(|tag| self.settling(command, tag, queues))
                    .collect()
            }
            _ if command.id == id::TX_COMMIT => self.committing(queues),
            _ => Vec::new(),
        }
    }

    fn settling(&self, command: &AmqpCommand, tag: u64, queues: &Queues) -> Option<Operation> {
        let receipt = self.unacknowledged[&tag].clone()?;
        let item = queues.held(&receipt)?;
        Some(Operation {
            method: method::name(command.id).unwrap_or_default(),
            queues: vec![item.queue.clone()],
            item: Some(item),
            receipt: Some(receipt),
        })
    }

    fn committing(&self, queues: &Queues) -> Vec<Operation> {
        let mut all = Vec::new();
        // An ack with `multiple` also covers deliveries that the transaction has already settled.
        let (mut ended, mut all_up_to) = (HashSet::new(), 0);
        for command in self.transaction.iter().flatten() {
            let Method::Settle { tag, multiple, .. } = command.method else {
                all.extend(self.operations(command, queues));
                continue;
            };
            for tag in self.tags(tag, multiple, all_up_to) {
                if multiple {
                    all_up_to = all_up_to.max(tag);
                }
                if ended.insert(tag) {
                    all.extend(self.settling(command, tag, queues));
                }
            }
        }
        all
    }

    /// Updates the channel and the queues after a command was forwarded to the broker.
    pub(super) fn forwarded(
        &mut self,
        command: &AmqpCommand,
        queues: &mut Queues,
        moved: &mut Moved,
    ) {
        match (&command.method, &command.message) {
            (Method::Publish { exchange, key }, Some(message)) => {
                let route = queues.topology.route(exchange, key, &message.fields);
                moved.doubts.extend(queues.doubt(&route));
                let copies = queues.publish(&route, message).into_iter();
                if self.published.is_some() {
                    for copy in copies {
                        queues.awaits_confirm(copy, true);
                        moved.unconfirmed.push(copy);
                    }
                } else {
                    moved
                        .effects
                        .extend(copies.map(|copy| QueueEffect::Sent(queues.item(copy))));
                }
            }
            (
                Method::Settle {
                    tag,
                    multiple,
                    fate,
                },
                _,
            ) => {
                for tag in self.tags(*tag, *multiple, 0) {
                    if let Some(receipt) = self.unacknowledged.remove(&tag).flatten() {
                        moved.effects.extend(queues.settle(&receipt, *fate));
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
                self.consumers.insert(consumer.clone(), source.clone());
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
                    self.forwarded(command, queues, moved);
                }
            }
            _ => {}
        }
    }
}
