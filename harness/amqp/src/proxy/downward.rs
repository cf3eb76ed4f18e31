//! From the broker to the client: replies and deliveries, in the order in which they came.

use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::boundary::Extent;
use rehearsal_proxy::call::QueueEffect;
use rehearsal_proxy::tap::{After, Before, Call, Reply};

use super::call::{AmqpReply, AmqpRequest, Operation};
use super::connection::{AmqpConnection, Decision, Peer};
use super::ending::AmqpEnding;
use super::frame::{self, AmqpCommand, HEARTBEAT};
use super::method::{DELIVER, Method, Source, id};

/// Something on its way to the client.
pub(super) enum Down {
    Bytes(Bytes),
    /// The place of a reply that is held.
    Reply,
    Delivery(Box<Delivery>),
}

pub(super) struct Delivery {
    command: AmqpCommand,
    /// Set if it comes from a queue of the manifest.
    pub(super) receipt: Option<String>,
    no_ack: bool,
}

impl Peer {
    /// Takes a command on a channel that the tap has closed; gives the answer, if it needs one.
    pub(super) fn while_closing(&mut self, command: &AmqpCommand) -> Option<Bytes> {
        if command.id == id::CHANNEL_CLOSE_OK {
            self.closing.remove(&command.channel);
        }
        let closes_too = command.id == id::CHANNEL_CLOSE;
        closes_too.then(|| frame::method(command.channel, id::CHANNEL_CLOSE_OK, |none| none))
    }
}

impl AmqpConnection {
    pub(super) async fn read_broker(&mut self) -> Result<(), AmqpEnding> {
        if self.broker.side.buffer.is_empty() && self.broker.is_there() {
            return Ok(());
        }
        let view = Arc::clone(&self.view);
        let mut in_order = None;
        let strange = |fault| AmqpEnding::Broker(format!("does not speak AMQP 0-9-1: {fault}"));
        while let Some(command) = self
            .broker
            .commands
            .next(&mut self.broker.side.buffer)
            .map_err(strange)?
        {
            let is_beat = command.method == Method::Heartbeat;
            // A confirm tells of its own connection's publish, which is noted by now.
            let is_confirm = matches!(command.method, Method::Settle { .. });
            if !is_beat && !is_confirm && in_order.is_none() {
                in_order = Some(view.order.write().await);
            }
            if is_beat || (self.beats && command.channel != 0 && self.client.lacks_a_beat()) {
                self.out.extend_from_slice(HEARTBEAT);
            }
            if self.broker.closing.contains(&command.channel) {
                // A call that was under way there still gets its outcome.
                self.takes_answer(&command);
                if let Some(answer) = self.broker.while_closing(&command) {
                    self.forward(&answer).await?;
                }
                if command.id == id::CHANNEL_CLOSE_OK
                    && self.awaited_channel() == Some(command.channel)
                {
                    self.broken("its channel was closed");
                }
            } else if !is_beat {
                self.take(command);
            }
        }
        if let Some(reason) = self.broker.side.left.clone() {
            let _in_order = match in_order {
                Some(held) => held,
                None => view.order.write().await,
            };
            self.release(0);
            self.broken(&reason);
        }
        Ok(())
    }

    fn take(&mut self, command: AmqpCommand) {
        if let Method::Close { .. } = command.method {
            self.release(command.channel);
        }
        if command.id == id::CONNECTION_CLOSE {
            self.broker.closing.clear();
        }
        if self.takes_answer(&command) {
            return;
        }
        let Method::Delivery {
            consumer: Some(consumer),
            ..
        } = &command.method
        else {
            return self.down.push_back(Down::Bytes(command.bytes));
        };
        // On a channel that the client is closing the broker takes it back.
        let Some(channel) = self.channels.get(&command.channel) else {
            return;
        };
        let source = channel.consumers.get(consumer).cloned().unwrap_or_default();
        let receipt = self.receive(&source, &command);
        let delivery = Delivery {
            command,
            receipt,
            no_ack: source.no_ack,
        };
        self.down.push_back(Down::Delivery(Box::new(delivery)));
    }

    /// A message has left its queue; gives its receipt if the manifest lists that queue.
    pub(super) fn receive(&mut self, source: &Source, command: &AmqpCommand) -> Option<String> {
        let Method::Delivery {
            tag,
            redelivered,
            key,
            ..
        } = &command.method
        else {
            return None;
        };
        let channel = self.channels.get_mut(&command.channel)?;
        let (from, message) = (
            (source.queue.as_str(), key.as_str()),
            command.message.as_ref()?,
        );
        let receipt = self
            .view
            .queues()
            .deliver(from, message, *redelivered, &self.link);
        if !source.no_ack {
            channel.unacknowledged.insert(*tag, receipt.clone());
        }
        receipt
    }

    /// A channel ends, or with 0 all: the broker requeues what was not acknowledged there.
    pub(super) fn release(&mut self, channel: u16) {
        for (call, receipt) in self.forget(channel) {
            self.director()
                .queue_effects(&call, &[QueueEffect::Released(receipt)]);
        }
    }

    /// Like [`Self::release`], without recording it. Gives the deliveries that were recorded.
    pub(super) fn forget(&mut self, channel: u16) -> Vec<(Arc<Call>, String)> {
        let ended: Vec<_> = match channel {
            0 => std::mem::take(&mut self.channels).into_values().collect(),
            _ => self.channels.remove(&channel).into_iter().collect(),
        };
        let receipts = ended
            .into_iter()
            .flat_map(|it| it.unacknowledged.into_values());
        let mut queues = self.view.queues();
        receipts
            .flatten()
            .filter_map(|receipt| Some((queues.release(&receipt)?, receipt)))
            .collect()
    }

    /// Lets go what is free to go, up to the next delivery.
    pub(super) fn next_delivery(&mut self) {
        while self.held_delivery.is_none() && self.client.is_there() {
            match self.down.front() {
                Some(Down::Bytes(bytes)) => self.out.extend_from_slice(bytes),
                Some(Down::Delivery(delivery)) if !self.context.tap.gate.is_closed() => {
                    if let Some(request) = self.request_of(delivery) {
                        self.held_delivery = Some(self.before(request));
                        return;
                    }
                }
                _ => return,
            }
            self.down.pop_front();
        }
    }

    /// Nothing if the broker has taken the delivery back while it waited.
    fn request_of(&self, delivery: &Delivery) -> Option<AmqpRequest> {
        let item = match &delivery.receipt {
            Some(receipt) => self.view.queues().held(receipt)?,
            None => delivery.command.message.as_ref()?.item("", ""),
        };
        let operation = Operation {
            method: DELIVER,
            queues: Vec::from_iter(delivery.receipt.is_some().then(|| item.queue.clone())),
            item: Some(item),
            receipt: None,
        };
        Some(AmqpRequest {
            method: DELIVER,
            operations: vec![operation],
        })
    }

    pub(super) async fn go_on_with_delivery(
        &mut self,
        call: &Arc<Call>,
        decision: Decision,
    ) -> Result<(), AmqpEnding> {
        let Some(Down::Delivery(delivery)) = self.down.front_mut() else {
            unreachable!("a held delivery is the first that waits");
        };
        match decision {
            Decision::Before(Before::Discard(how)) | Decision::After(After::Discard(how)) => {
                return Err(AmqpEnding::Discarded(how));
            }
            Decision::Before(Before::Answer(reply)) | Decision::After(After::Replace(reply)) => {
                let (channel, receipt) = (delivery.command.channel, delivery.receipt.clone());
                self.refuse(channel, &reply).await?;
                // One that needs no acknowledgement is not among those of its channel.
                receipt.and_then(|receipt| self.view.queues().release(&receipt));
            }
            Decision::After(After::Deliver) => self.out.extend_from_slice(&delivery.command.bytes),
            Decision::Before(_) => {
                let effects = match &delivery.receipt {
                    Some(receipt) => self.view.queues().hand_over(receipt, call, delivery.no_ack),
                    None => Some(Vec::new()),
                };
                let reply = if let Some(effects) = effects {
                    Reply::new(AmqpReply {
                        effects,
                        ..AmqpReply::default()
                    })
                } else {
                    delivery.command.bytes.clear();
                    Reply::Broken {
                        reason: "its channel was closed".to_owned(),
                    }
                };
                self.director().forwarded(call, Extent::Whole);
                self.held_delivery = Some(self.after(call, reply, true));
                return Ok(());
            }
        }
        self.down.pop_front();
        Ok(())
    }
}
