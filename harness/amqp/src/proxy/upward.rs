//! From the client to the broker: one call at a time, each until its outcome is known.

use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::boundary::Extent;
use rehearsal_proxy::call::{Answers, QueueEffect};
use rehearsal_proxy::protocol::ORDERED;
use rehearsal_proxy::tap::{After, Before, Call, Discard, Reply};

use super::call::{AmqpReply, AmqpRequest, Operation};
use super::connection::{AmqpConnection, Decision};
use super::downward::Down;
use super::ending::AmqpEnding;
use super::frame::{self, AmqpCommand};
use super::method::{self, Method, id};
use super::refusal::{AmqpRefusal, INTERNAL_ERROR, NACK};
use super::session::Moved;

/// The consumer that a barrier cancels.
pub(super) const BARRIER: &str = "rehearsal.barrier";

/// The client's call that is under way.
pub(super) struct Current {
    pub(super) call: Arc<Call>,
    command: AmqpCommand,
    /// The number by which the client expects a confirm. Faults make the broker's differ.
    confirm: Option<u64>,
    /// Whether this is the first of two times, of which the client hears nothing.
    first_of_two: bool,
    /// Set while the broker's answer is awaited.
    awaited: Option<Moved>,
    /// Whether the broker has returned the message.
    returned: bool,
    /// Whether the client was there when the answer came.
    heard: bool,
    /// What the client gets once the director lets it.
    answer: Bytes,
    moving: Option<Arc<()>>,
}

fn confirm(channel: u16, id: method::Id, number: u64) -> Bytes {
    frame::method(channel, id, |fields| fields.u64(number).u8(0))
}

impl AmqpConnection {
    pub(super) fn awaits_broker(&self) -> bool {
        self.awaited_channel().is_some()
    }

    pub(super) fn awaited_channel(&self) -> Option<u16> {
        let current = self.current.as_ref().filter(|it| it.awaited.is_some());
        current.map(|current| current.command.channel)
    }

    /// Passes on what is no call, up to the next call.
    pub(super) async fn next_call(&mut self) -> Result<(), AmqpEnding> {
        // The client may open a channel again that is still closing at the broker.
        while self.current.is_none()
            && self.broker.is_there()
            && self.broker.closing.is_empty()
            && let Some(command) = self.up.pop_front()
        {
            self.up_bytes -= command.bytes.len();
            if self.context.tap.gate.is_closed() {
                return Err(AmqpEnding::GateClosed);
            }
            if self.client.closing.contains(&command.channel) {
                let answer = self.client.while_closing(&command);
                self.down.extend(answer.map(Down::Bytes));
            } else if let Some(command) = self.begin(command) {
                self.aside(command).await?;
            }
        }
        Ok(())
    }

    /// Asks the director, or gives the command back if it is no call.
    fn begin(&mut self, mut command: AmqpCommand) -> Option<AmqpCommand> {
        // A broker ignores what comes on a channel that it has closed.
        let channel = self.channels.get_mut(&command.channel);
        let (Some(channel), Some(method)) = (channel, method::name(command.id)) else {
            return Some(command);
        };
        if let Some(waiting) = &mut channel.transaction
            && (command.id == id::PUBLISH || method::settles(method))
        {
            waiting.push(command.clone());
            return Some(command);
        }
        let queues = self.view.queues();
        let queue = command.method.queue_mut().and_then(|queue| {
            if queue.is_empty() && command.id != id::QUEUE_DECLARE {
                queue.clone_from(&channel.last_queue);
            }
            queues.listed_as(queue)
        });
        let mut operations = channel.operations(&command, &queues);
        drop(queues);
        if operations.is_empty() {
            operations.push(Operation {
                method,
                queues: Vec::from_iter(queue),
                ..Operation::default()
            });
        }
        let published = channel
            .published
            .as_mut()
            .filter(|_| command.id == id::PUBLISH);
        let confirm = published.map(|count| {
            *count += 1;
            *count
        });
        let held = self.before(AmqpRequest { method, operations });
        self.current = Some(Box::new(Current {
            call: Arc::clone(&held.call),
            command,
            confirm,
            first_of_two: false,
            awaited: None,
            returned: false,
            heard: true,
            answer: Bytes::new(),
            moving: None,
        }));
        self.held_call = Some(held);
        None
    }

    async fn aside(&mut self, command: AmqpCommand) -> Result<(), AmqpEnding> {
        match (&command.method, &self.view.vhost) {
            (Method::Open { vhost }, Some(own)) if vhost != own => {
                let instead = frame::open(own);
                return self.forward(&instead).await;
            }
            (Method::Tune { heartbeat, .. }, _) => self.beats = *heartbeat > 0,
            (Method::Close { .. }, _) => self.release(command.channel),
            _ if command.id == id::CHANNEL_OPEN => {
                self.channels.entry(command.channel).or_default();
            }
            _ => {}
        }
        self.forward(&command.bytes).await
    }

    /// Gives the call back if it is to be sent now.
    pub(super) async fn go_on_with_call(
        &mut self,
        decision: Decision,
    ) -> Result<Option<Box<Current>>, AmqpEnding> {
        let mut current = self.current.take().expect("a held call is the current one");
        let (answer, instead) = match decision {
            Decision::After(_) if current.first_of_two => {
                current.first_of_two = false;
                return Ok(Some(current));
            }
            Decision::After(_) if !current.heard => (Bytes::new(), None),
            Decision::After(After::Deliver) => (current.answer.clone(), None),
            Decision::Before(Before::Discard(how)) | Decision::After(After::Discard(how)) => {
                return Err(AmqpEnding::Discarded(how));
            }
            // The broker's own close of the channel must reach the client.
            Decision::After(After::Replace(_))
                if !self.channels.contains_key(&current.command.channel) =>
            {
                (current.answer.clone(), None)
            }
            Decision::Before(Before::Answer(reply)) | Decision::After(After::Replace(reply)) => {
                (Bytes::new(), Some(reply))
            }
            Decision::Before(before) => {
                current.first_of_two =
                    matches!(before, Before::ForwardTwice) && current.command.id == id::PUBLISH;
                if !current.first_of_two && !matches!(before, Before::Forward) {
                    self.director()
                        .misbehaved(&current.call, Err("no such call of AMQP misbehaves so"));
                }
                return Ok(Some(current));
            }
        };
        // Only an answer has a place, and behind it is only what came while it was held.
        let mut from_last = self.down.iter_mut().rev();
        if current.heard
            && !current.answer.is_empty()
            && let Some(place) = from_last.find(|down| matches!(down, Down::Reply))
        {
            *place = Down::Bytes(answer);
        }
        let Some(reply) = instead else {
            return Ok(None);
        };
        let AmqpCommand { channel, id, .. } = current.command;
        let outcome = match reply.get() {
            Some(AmqpReply { error: None, .. }) => id::ACK,
            Some(AmqpReply {
                error: Some(error), ..
            }) if error == NACK && id == id::PUBLISH => id::NACK,
            _ => return self.refuse(channel, &reply).await.map(|()| None),
        };
        let confirmed = current
            .confirm
            .map(|number| confirm(channel, outcome, number));
        self.down.extend(confirmed.map(Down::Bytes));
        Ok(None)
    }

    /// Answers with an error as a broker does: it closes the channel or the connection.
    pub(super) async fn refuse(&mut self, channel: u16, reply: &Reply) -> Result<(), AmqpEnding> {
        let Some(AmqpReply {
            error: Some(name), ..
        }) = reply.get()
        else {
            return Err(AmqpEnding::Discarded(Discard::Close));
        };
        let reason = format!("{name} - {ORDERED} {name}");
        let code = match AmqpRefusal::named(name) {
            Some(AmqpRefusal::Channel(_)) if !self.channels.contains_key(&channel) => return Ok(()),
            Some(AmqpRefusal::Channel(code)) => {
                self.release(channel);
                self.client.closing.insert(channel);
                self.broker.closing.insert(channel);
                let close = frame::close(channel, code, &reason);
                self.down.push_back(Down::Bytes(close.clone()));
                return self.forward(&close).await;
            }
            Some(AmqpRefusal::Connection(code)) => code,
            Some(AmqpRefusal::Nack) | None => INTERNAL_ERROR,
        };
        self.out.extend_from_slice(&frame::close(0, code, &reason));
        Err(AmqpEnding::Discarded(Discard::Close))
    }

    pub(super) async fn send(&mut self, mut current: Box<Current>) -> Result<(), AmqpEnding> {
        let Current { call, command, .. } = &*current;
        let view = Arc::clone(&self.view);
        let _in_order = view.order.read().await;
        let channel = self.channels.get(&command.channel);
        let (extent, stopped) = match channel.map(|channel| channel.is_answered(command)) {
            None => (Extent::Nothing, None),
            Some(true) => self.pass(&command.bytes).await,
            Some(false) => {
                let barrier =
                    frame::method(command.channel, id::CANCEL, |it| it.name(BARRIER).u8(0));
                self.pass(&[&command.bytes[..], &barrier].concat()).await
            }
        };
        self.director().forwarded(call, extent);
        if let Some(stopped) = stopped {
            return Err(stopped.into());
        }
        let mut moved = Moved::default();
        let channel = self
            .channels
            .get_mut(&command.channel)
            .filter(|_| extent == Extent::Whole);
        if let Some(channel) = channel {
            let moving = Arc::clone(&view.moving);
            channel.forwarded(command, &mut view.queues(), &mut moved);
            if !moved.effects.is_empty() {
                self.director().queue_effects(call, &moved.effects);
            }
            let is_moving = !moved.effects.is_empty() || !moved.unconfirmed.is_empty();
            current.moving = is_moving.then_some(moving);
        }
        current.awaited = Some(moved);
        self.current = Some(current);
        if extent == Extent::Nothing {
            self.broken("its channel was closed");
        }
        Ok(())
    }

    /// No answer can come any more. Whether the broker took a publish stays open.
    pub(super) fn broken(&mut self, reason: &str) {
        if self
            .current
            .as_mut()
            .and_then(|it| it.awaited.take())
            .is_some()
        {
            let reason = reason.to_owned();
            self.conclude(Reply::Broken { reason }, Bytes::new());
        }
    }

    fn conclude(&mut self, reply: Reply, answer: Bytes) {
        let mut current = self.current.take().expect("a call was awaited");
        current.first_of_two &= reply.is_success();
        current.heard = self.client.is_there() && !current.first_of_two;
        let is_open = !self.broker.closing.contains(&current.command.channel);
        if current.heard && is_open && !answer.is_empty() {
            self.down.push_back(Down::Reply);
        }
        current.answer = answer;
        self.held_call = Some(self.after(&current.call, reply, current.heard));
        self.current = Some(current);
    }

    /// Takes a command of the broker if it belongs to the call that is awaited.
    pub(super) fn takes_answer(&mut self, answer: &AmqpCommand) -> bool {
        let Some(current) = self.current.as_mut().filter(|it| it.awaited.is_some()) else {
            return false;
        };
        let asked = &current.command;
        if answer.channel != asked.channel && answer.id != id::CONNECTION_CLOSE {
            return false;
        }
        let (mut reply, mut bytes) = (AmqpReply::default(), answer.bytes.clone());
        match (&answer.method, current.confirm) {
            (Method::Close { reason, .. }, _) => reply.error = Some(reason.clone()),
            (Method::Consumer(consumer), _) if consumer == BARRIER => bytes.clear(),
            _ if answer.id == id::RETURN => {
                current.returned = asked.id == id::PUBLISH;
                return current.first_of_two;
            }
            _ if !method::answers(asked.id, answer.id) => return false,
            (Method::Settle { tag, .. }, Some(number)) => {
                reply.error = (answer.id == id::NACK).then(|| NACK.to_owned());
                if *tag != number {
                    bytes = confirm(asked.channel, answer.id, number);
                }
            }
            _ => {}
        }
        reply.empty = current.returned || answer.id == id::GET_EMPTY;
        let moved = current.awaited.take().unwrap_or_default();
        let teaches = !matches!(asked.method, Method::Publish { .. } | Method::Settle { .. });
        let asked = teaches.then(|| (Arc::clone(&current.call), asked.clone()));
        for copy in moved.unconfirmed {
            let mut queues = self.view.queues();
            if reply.took_place() {
                reply.effects.push(QueueEffect::Sent(queues.item(copy)));
            } else {
                queues.withdraw(copy);
            }
            queues.awaits_confirm(copy, false);
        }
        if reply.took_place() {
            reply.effects.extend(moved.doubts);
            let learnt = asked.and_then(|(call, asked)| self.accepted(&call, asked, answer));
            reply.effects.extend(learnt.into_iter().flatten());
        }
        self.conclude(Reply::new(reply), bytes);
        true
    }

    /// Learns from a command that the broker has accepted.
    fn accepted(
        &mut self,
        call: &Arc<Call>,
        asked: AmqpCommand,
        answer: &AmqpCommand,
    ) -> Option<Vec<QueueEffect>> {
        let channel = self.channels.get_mut(&asked.channel)?;
        match (asked.method, &answer.method) {
            (
                Method::Consume {
                    source,
                    no_wait: false,
                    ..
                },
                Method::Consumer(consumer),
            ) => {
                channel.consumers.insert(consumer.clone(), source);
                None
            }
            (Method::Get(source), _) => {
                let receipt = self.receive(&source, answer)?;
                self.view.queues().hand_over(&receipt, call, source.no_ack)
            }
            (Method::Topology { mut change, .. }, answered) => {
                if let Some(name) = change.queue_mut().filter(|_| asked.id == id::QUEUE_DECLARE) {
                    if let Method::Declared { queue, .. } = answered {
                        name.clone_from(queue);
                    }
                    channel.last_queue.clone_from(name);
                }
                Some(vec![
                    self.view.queues().change(change, method::name(asked.id)?)?,
                ])
            }
            _ => None,
        }
    }
}
