//! The state of one channel, and what its methods do to queues.

use std::collections::{BTreeMap, HashMap, HashSet};

use rehearsal_proxy::call::QueueEffect;

use super::call::Operation;
use super::frame::AmqpCommand;
use super::method::{self, Method, Source, id};
use super::view::Queues;

/// An open channel.
#[derive(Default)]
pub(super) struct Channel {
    /// In confirm mode, how many messages the client has published.
    pub(super) published: Option<u64>,
    /// In transaction mode, what waits for the commit.
    pub(super) transaction: Option<Vec<AmqpCommand>>,
    pub(super) consumers: HashMap<String, Source>,
    /// By delivery tag; with a receipt if it comes from a queue of the manifest.
    pub(super) unacknowledged: BTreeMap<u64, Option<String>>,
    /// The queue that was declared last, which an empty name means.
    pub(super) last_queue: String,
}

/// What a command that was forwarded does to queues.
#[derive(Default)]
pub(super) struct Moved {
    /// What counts from now on.
    pub(super) effects: Vec<QueueEffect>,
    /// Copies that count once the broker confirms them.
    pub(super) unconfirmed: Vec<usize>,
    /// Doubts that count if the broker accepts the command.
    pub(super) doubts: Vec<QueueEffect>,
}

impl Channel {
    /// Whether the broker answers a command.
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

    /// The deliveries that an acknowledgement means. A broker refuses a tag that it does not know.
    /// One of several leaves out the earlier ones below `from`.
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

    /// What a command would do, for each message.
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
        // An acknowledgement of several covers those that an earlier one has ended.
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

    /// A command has gone to the broker.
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
