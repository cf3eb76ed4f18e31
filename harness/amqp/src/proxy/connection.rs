//! One proxied AMQP connection. Each direction preserves its order and keeps flowing while the
//! other is held.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use rehearsal_core::boundary::{Extent, Side as Boundary};
use rehearsal_core::ids::CallId;
use rehearsal_proxy::call::{Answers, QueueEffect};
use rehearsal_proxy::protocol::ORDERED;
use rehearsal_proxy::tap::wire::{self, BufferedSocket, Stopped, ended};
use rehearsal_proxy::tap::{
    After, Before, Call, ConnectionContext, Director, Discard, Reply, Request,
};
use rehearsal_proxy::tls::Stream;

use super::call::{AmqpReply, AmqpRequest, Operation};
use super::frame::{self, AmqpCommand, AmqpCommands, GREETING, HEARTBEAT, MalformedAmqp};
use super::method::{self, DELIVER, Method, Source, id};
use super::refusal::{AmqpRefusal, INTERNAL_ERROR, NACK};
use super::session::{Channel, Moved};
use super::view::{BrokerView, Disconnector};

/// The maximum number of bytes buffered in one direction. Further bytes stay in the socket.
const LARGEST_AHEAD: usize = 16 << 20;

/// The maximum number of broker commands queued for the client.
const MOST_AHEAD: usize = 4096;

/// The interval of the proxy's own heartbeats: half of the shortest heartbeat timeout.
const SILENCE: Duration = Duration::from_millis(500);

pub(super) enum Decision {
    Before(Before),
    After(After),
}

/// A call that is waiting for the `Director`'s decision.
pub(super) struct Held {
    pub(super) call: Arc<Call>,
    pub(super) side: Boundary,
    pub(super) decision: BoxFuture<'static, Decision>,
}

/// Waits for the decision on the held call, or forever if there is none. This is cancel safe.
async fn decided(slot: &mut Option<Held>) -> (Arc<Call>, Decision) {
    let Some(held) = slot else {
        return std::future::pending().await;
    };
    let decided = (Arc::clone(&held.call), (&mut held.decision).await);
    *slot = None;
    decided
}

/// Resolves when a black-hole fault drops a held call.
///
/// This future registers no waker. It must be polled after the decisions, which wake the task.
fn swallowed(director: &dyn Director, held: [Option<CallId>; 2]) -> impl Future<Output = ()> {
    poll_fn(move |_| {
        if held
            .iter()
            .flatten()
            .any(|call| director.is_swallowed(*call))
        {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
}

/// One end of the connection.
pub(super) struct Peer {
    pub(super) side: BufferedSocket,
    pub(super) commands: AmqpCommands,
    /// Channels that the proxy has closed and this peer has not yet confirmed as closed.
    pub(super) closing: BTreeSet<u16>,
    /// The time of the last write to this peer.
    served: Instant,
}

impl Peer {
    fn new(side: BufferedSocket) -> Self {
        Self {
            side,
            commands: AmqpCommands::default(),
            closing: BTreeSet::new(),
            served: Instant::now(),
        }
    }

    /// Returns `true` and resets the timer if the proxy should send this peer a heartbeat.
    ///
    /// The other peer sends no heartbeats while it sends frames. Those frames may never arrive
    /// here, because they are held or are replies to barriers.
    fn lacks_a_beat(&mut self) -> bool {
        let lacks = self.served.elapsed() >= SILENCE;
        if lacks {
            self.served = Instant::now();
        }
        lacks
    }

    fn is_there(&self) -> bool {
        self.side.left.is_none()
    }

    /// Handles a command on a channel that the proxy has closed. Returns the reply, if one is
    /// needed.
    fn while_closing(&mut self, command: &AmqpCommand) -> Option<Bytes> {
        if command.id == id::CHANNEL_CLOSE_OK {
            self.closing.remove(&command.channel);
        }
        let closes_too = command.id == id::CHANNEL_CLOSE;
        closes_too.then(|| frame::method(command.channel, id::CHANNEL_CLOSE_OK, |none| none))
    }
}

pub(super) struct AmqpConnection {
    pub(super) context: ConnectionContext,
    pub(super) view: Arc<BrokerView>,
    pub(super) link: Disconnector,
    pub(super) client: Peer,
    pub(super) broker: Peer,
    pub(super) channels: BTreeMap<u16, Channel>,
    /// Whether the client enabled heartbeats.
    pub(super) beats: bool,
    /// Client commands that are waiting to be processed.
    pub(super) up: VecDeque<AmqpCommand>,
    pub(super) up_bytes: usize,
    pub(super) current: Option<Box<Current>>,
    pub(super) held_call: Option<Held>,
    /// Frames that are waiting to go to the client. A held delivery stays at the front.
    pub(super) down: VecDeque<Down>,
    pub(super) held_delivery: Option<Held>,
    /// Bytes that are released to the client but not yet written to its socket.
    pub(super) out: BytesMut,
    /// Output that is already encoded for the transport, such as TLS records, but not yet written.
    pub(super) unsent: BytesMut,
    wrote: bool,
}

/// Serves a connection until both sides are closed, and returns the reason.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    view: Arc<BrokerView>,
) -> String {
    let mut client = BufferedSocket::new(client);
    let broker = tokio::select! {
        connected = context.tap.connect() => connected,
        reason = client.gone(LARGEST_AHEAD) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let broker = match broker {
        Ok(broker) => broker,
        Err(error) => {
            // A reset is the closest thing to "connection refused" once a connection is accepted.
            let _ = client.stream.set_zero_linger();
            return format!("the dependency could not be reached: {error}");
        }
    };
    let mut connection = Box::new(AmqpConnection {
        context,
        view,
        link: Disconnector::default(),
        client: Peer::new(client),
        broker: Peer::new(BufferedSocket::new(broker)),
        channels: BTreeMap::new(),
        beats: false,
        up: VecDeque::new(),
        up_bytes: 0,
        current: None,
        held_call: None,
        down: VecDeque::new(),
        held_delivery: None,
        out: BytesMut::new(),
        unsent: BytesMut::new(),
        wrote: false,
    });
    let Err(ending) = connection.run().await;
    connection.end(&ending).await;
    ending.to_string()
}

impl AmqpConnection {
    fn director(&self) -> &dyn Director {
        self.context.tap.director.as_ref()
    }

    async fn run(&mut self) -> Result<Infallible, AmqpEnding> {
        self.greeting().await?;
        let tokens = (self.context.closing.clone(), self.link.revoked.clone());
        let (mut closing, mut revoked) = (pin!(tokens.0.cancelled()), pin!(tokens.1.cancelled()));
        loop {
            self.catch_up().await?;
            self.next_delivery();
            let over = self.is_over();
            let reads_client = self.client.is_there() && self.up_bytes < LARGEST_AHEAD;
            let unwritten = self.out.len() + self.unsent.len();
            let has_room = self.down.len() < MOST_AHEAD && unwritten < LARGEST_AHEAD;
            let reads_broker = self.broker.is_there() && (has_room || self.awaits_broker());
            let held = [&self.held_call, &self.held_delivery].map(|it| Some(it.as_ref()?.call.id));
            let BufferedSocket { stream, buffer, .. } = &mut self.client.side;
            tokio::select! {
                biased;
                _ = stream.write_buffered(&mut self.out, &mut self.unsent), if unwritten > 0 => {
                    // If the write failed, the next read detects that the client is gone.
                    self.out.clear();
                    self.unsent.clear();
                    self.client.served = Instant::now();
                }
                (_, decision) = decided(&mut self.held_call) => {
                    if let Some(current) = self.go_on_with_call(decision).await? {
                        self.send(current).await?;
                    }
                }
                (call, decision) = decided(&mut self.held_delivery) => {
                    self.go_on_with_delivery(&call, decision).await?;
                }
                Some(ending) = std::future::ready(over) => return Err(ending),
                () = &mut closing => return Err(AmqpEnding::Closing),
                () = &mut revoked => return Err(AmqpEnding::Revoked),
                () = swallowed(&*self.context.tap.director, held) => return Err(AmqpEnding::Swallowed),
                read = stream.read(buffer), if reads_client => self.client.side.left = ended(read),
                read = self.broker.side.fill(), if reads_broker => self.broker.side.left = ended(read),
            }
        }
    }

    /// Processes all buffered input. It loops because a blocked write reads more input while it
    /// waits.
    async fn catch_up(&mut self) -> Result<(), AmqpEnding> {
        loop {
            self.wrote = false;
            self.read_client().await?;
            self.read_broker().await?;
            self.next_call().await?;
            if !self.wrote {
                return Ok(());
            }
        }
    }

    /// Returns the reason to close the connection, if it is finished.
    ///
    /// Commands that a client sent before it disconnected are still forwarded unless they are held,
    /// just as they would arrive without a proxy.
    fn is_over(&self) -> Option<AmqpEnding> {
        if let Some(reason) = &self.client.side.left {
            let is_late = |held: &Held| self.director().is_late(&held.call);
            let goes_on = self.awaits_broker() || self.held_call.as_ref().is_some_and(is_late);
            return (!goes_on).then(|| AmqpEnding::Client(reason.clone()));
        }
        let is_held = self.held_call.is_some() || self.held_delivery.is_some();
        self.broker
            .side
            .left
            .clone()
            .filter(|_| !is_held)
            .map(AmqpEnding::Broker)
    }

    async fn greeting(&mut self) -> Result<(), AmqpEnding> {
        while self.client.side.buffer.len() < GREETING.len() {
            tokio::select! {
                read = self.client.side.fill() => if let Some(reason) = ended(read) {
                    return Err(AmqpEnding::Client(reason));
                },
                () = self.context.closing.cancelled() => return Err(AmqpEnding::Closing),
            }
        }
        if self.client.side.buffer.split_to(GREETING.len()) != GREETING {
            self.out.extend_from_slice(GREETING);
            return Err(AmqpEnding::Malformed(MalformedAmqp::Greeting));
        }
        self.forward(GREETING).await
    }

    async fn read_client(&mut self) -> Result<(), AmqpEnding> {
        let mut beat = false;
        let Peer { side, commands, .. } = &mut self.client;
        while let Some(command) = commands
            .next(&mut side.buffer)
            .map_err(AmqpEnding::Malformed)?
        {
            if command.method == Method::Heartbeat {
                beat = true;
                continue;
            }
            beat |= self.beats && self.current.is_some() && self.broker.lacks_a_beat();
            self.up_bytes += command.bytes.len();
            self.up.push_back(command);
        }
        if beat {
            self.forward(HEARTBEAT).await?;
        }
        Ok(())
    }

    /// Forwards bytes that are not a call.
    ///
    /// The future is boxed because it is large. It would otherwise be copied with the futures of
    /// all its callers on every loop iteration.
    fn forward<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), AmqpEnding>> {
        let passed =
            |(_, stopped): (_, Option<Stopped>)| stopped.map_or(Ok(()), |it| Err(it.into()));
        self.pass(bytes).map(passed).boxed()
    }

    /// Writes to the broker through the gate.
    pub(super) fn pass(&mut self, bytes: &[u8]) -> impl Future<Output = (Extent, Option<Stopped>)> {
        self.wrote = true;
        self.broker.served = Instant::now();
        let (broker, client) = (&mut self.broker.side, &mut self.client.side);
        wire::pass(bytes, &self.context, broker, client, LARGEST_AHEAD)
    }

    pub(super) fn before(&self, request: AmqpRequest) -> Held {
        let call = Arc::new(Call {
            id: self.director().next_call(),
            author: self.context.tap.author.clone(),
            dependency: self.context.tap.dependency.clone(),
            connection: self.context.id,
            request: Request::new(request),
        });
        let decision = self.director().before(Arc::clone(&call));
        Held {
            call,
            side: Boundary::Before,
            decision: decision.map(Decision::Before).boxed(),
        }
    }

    fn after(&self, call: &Arc<Call>, reply: Reply, deliverable: bool) -> Held {
        let decision = self
            .director()
            .after(Arc::clone(call), Arc::new(reply), deliverable);
        Held {
            call: Arc::clone(call),
            side: Boundary::After,
            decision: decision.map(Decision::After).boxed(),
        }
    }

    fn awaits_broker(&self) -> bool {
        self.awaited_channel().is_some()
    }

    fn awaited_channel(&self) -> Option<u16> {
        let current = self.current.as_ref().filter(|it| it.awaited.is_some());
        current.map(|current| current.command.channel)
    }

    /// Forwards queued client commands until it reaches one that is a call.
    async fn next_call(&mut self) -> Result<(), AmqpEnding> {
        // Wait for pending channel closes, because the client may reopen a channel that the broker
        // is still closing.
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

    /// Starts a call and asks the `Director` about it. Returns the command if it is not a call.
    fn begin(&mut self, mut command: AmqpCommand) -> Option<AmqpCommand> {
        // The broker ignores commands on a channel that it has closed.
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

    /// Applies a decision to the current call. Returns the call if it should be sent now.
    async fn go_on_with_call(
        &mut self,
        decision: Decision,
    ) -> Result<Option<Box<Current>>, AmqpEnding> {
        let mut current = self.current.take().expect("a held call should be the current call");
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
            // If the broker closed the channel, the client must receive that close instead of the
            // replacement.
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
                        .misbehaved(&current.call, Err("this protocol mutation is not supported for this AMQP call"));
                }
                return Ok(Some(current));
            }
        };
        // Fill the reply's placeholder. Search from the back, because only frames that arrived
        // during the hold follow it.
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

    /// Reports an error the way a broker does, by closing the channel or the connection.
    async fn refuse(&mut self, channel: u16, reply: &Reply) -> Result<(), AmqpEnding> {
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

    /// Ends the awaited call because no reply can arrive. It is unknown whether the broker accepted
    /// a publish.
    fn broken(&mut self, reason: &str) {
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
        let mut current = self.current.take().expect("a call should be awaiting its reply");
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

    /// Consumes a broker command if it belongs to the awaited call, and returns whether it did.
    fn takes_answer(&mut self, answer: &AmqpCommand) -> bool {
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

    /// Updates the channel and the view after the broker has accepted a command.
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

    async fn read_broker(&mut self) -> Result<(), AmqpEnding> {
        if self.broker.side.buffer.is_empty() && self.broker.is_there() {
            return Ok(());
        }
        let view = Arc::clone(&self.view);
        let mut in_order = None;
        let strange = |fault| AmqpEnding::Broker(format!("sent invalid AMQP 0-9-1: {fault}"));
        while let Some(command) = self
            .broker
            .commands
            .next(&mut self.broker.side.buffer)
            .map_err(strange)?
        {
            let is_beat = command.method == Method::Heartbeat;
            // A confirm needs no lock. It refers to a publish on this connection, which is already
            // recorded.
            let is_confirm = matches!(command.method, Method::Settle { .. });
            if !is_beat && !is_confirm && in_order.is_none() {
                in_order = Some(view.order.write().await);
            }
            if is_beat || (self.beats && command.channel != 0 && self.client.lacks_a_beat()) {
                self.out.extend_from_slice(HEARTBEAT);
            }
            if self.broker.closing.contains(&command.channel) {
                // A call that was in flight on this channel still gets its reply.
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
        // The broker requeues a delivery on a channel that the client is closing.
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

    /// Records that a message left its queue. Returns its receipt if the queue is in the manifest.
    fn receive(&mut self, source: &Source, command: &AmqpCommand) -> Option<String> {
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

    /// Removes a channel, or all channels if `channel` is 0, and records that the broker requeues
    /// their unacknowledged deliveries.
    pub(super) fn release(&mut self, channel: u16) {
        for (call, receipt) in self.forget(channel) {
            self.director()
                .queue_effects(&call, &[QueueEffect::Released(receipt)]);
        }
    }

    /// Works like [`Self::release`], but returns the recorded deliveries instead of reporting their
    /// release.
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

    /// Moves queued frames to the output buffer until it reaches a delivery or a held reply.
    fn next_delivery(&mut self) {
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

    /// Builds the request for a delivery. Returns `None` if the broker requeued it in the meantime.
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

    async fn go_on_with_delivery(
        &mut self,
        call: &Arc<Call>,
        decision: Decision,
    ) -> Result<(), AmqpEnding> {
        let Some(Down::Delivery(delivery)) = self.down.front_mut() else {
            unreachable!("a held delivery should be at the front of the queue");
        };
        match decision {
            Decision::Before(Before::Discard(how)) | Decision::After(After::Discard(how)) => {
                return Err(AmqpEnding::Discarded(how));
            }
            Decision::Before(Before::Answer(reply)) | Decision::After(After::Replace(reply)) => {
                let (channel, receipt) = (delivery.command.channel, delivery.receipt.clone());
                self.refuse(channel, &reply).await?;
                // The channel does not track `no_ack` deliveries, so release this one explicitly.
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

    async fn end(&mut self, ending: &AmqpEnding) {
        let _over = self.link.over.clone().drop_guard();
        if let AmqpEnding::Revoked = ending {
            // Close the broker side first. The fault that requested the close may be holding a call
            // on this connection.
            self.end_broker(false).await;
            self.finish_decisions().await;
            return self.end_client(ending).await;
        }
        if let AmqpEnding::Swallowed = ending {
            // Without heartbeats, neither side ever notices that traffic is being dropped.
            tokio::select! {
                () = tokio::time::sleep(MISSED_HEARTBEATS), if self.beats => {}
                () = self.client.side.drained() => {}
                () = self.link.revoked.cancelled() => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        let is_gated = self.context.tap.gate.is_closed();
        if is_gated {
            self.finish_decisions().await;
        }
        self.abandon();
        if let AmqpEnding::GateClosed = ending {
            // A client that is about to be killed must not see its connection close first.
            tokio::select! {
                () = self.client.side.drained() => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        self.end_broker(is_gated || matches!(ending, AmqpEnding::Client(_)))
            .await;
        self.end_client(ending).await;
    }

    /// Waits for the decisions on held calls, unless the client disconnects first.
    async fn finish_decisions(&mut self) {
        while self.held_call.is_some() || self.held_delivery.is_some() {
            tokio::select! {
                biased;
                _ = decided(&mut self.held_call) => {}
                _ = decided(&mut self.held_delivery) => {}
                () = self.client.side.drained() => self.abandon(),
                () = self.context.closing.cancelled() => self.abandon(),
            }
        }
    }

    fn abandon(&mut self) {
        for held in [self.held_call.take(), self.held_delivery.take()]
            .into_iter()
            .flatten()
        {
            // Poll the decision once, because a reply's stage hits are recorded on the first poll.
            if held.side == Boundary::Before || held.decision.now_or_never().is_none() {
                self.director().abandoned(&held.call, held.side);
            }
        }
    }

    async fn end_broker(&mut self, may_be_dead: bool) {
        self.client.side.left.get_or_insert_default();
        self.last_answer().await;
        let mut unacknowledged = self
            .channels
            .values()
            .flat_map(|it| it.unacknowledged.values());
        let has_in_hand = unacknowledged.any(Option::is_some);
        // The history must show which messages the process had in flight when it exited. Wait for
        // the exit before the broker requeues them.
        if has_in_hand && may_be_dead && self.director().died(&self.context.tap.author).await {
            self.forget(0);
        }
        self.release(0);
        for down in self.down.drain(..) {
            if let Down::Delivery(delivery) = down {
                delivery
                    .receipt
                    .and_then(|receipt| self.view.queues().release(&receipt));
            }
        }
        self.broker.side.finish().await;
        self.broker.side.drained().await;
        self.link.over.cancel();
    }

    /// Waits for the reply to a call that already reached the broker, and records it.
    async fn last_answer(&mut self) {
        let Some(current) = self.current.as_ref().filter(|_| self.awaits_broker()) else {
            return;
        };
        self.director().abandoned(&current.call, Boundary::After);
        while self.read_broker().await.is_ok() && self.awaits_broker() {
            self.broker.side.left = ended(self.broker.side.fill().await);
        }
        if let Some(held) = self.held_call.take() {
            held.decision.await;
        }
    }

    async fn end_client(&mut self, ending: &AmqpEnding) {
        self.current = None;
        if self.context.cut.is_cancelled()
            || matches!(ending, AmqpEnding::Discarded(Discard::Reset))
        {
            // With `SO_LINGER` set to zero, closing the socket sends a reset.
            let _ = self.client.side.stream.set_zero_linger();
            return;
        }
        let in_order = async {
            let stream = &self.client.side.stream;
            let _ = stream.write_buffered(&mut self.out, &mut self.unsent).await;
            self.client.side.finish().await;
            // Unread bytes would turn the close into a reset.
            self.client.side.drained().await;
        };
        let _ = tokio::time::timeout(FAREWELL, self.context.closing.run_until_cancelled(in_order))
            .await;
    }
}

/// The tag of the nonexistent consumer that a barrier cancels.
pub(super) const BARRIER: &str = "rehearsal.barrier";

/// The client call that is in progress.
pub(super) struct Current {
    pub(super) call: Arc<Call>,
    command: AmqpCommand,
    /// The sequence number that the client expects in the confirm. After a fault, the broker's
    /// number can differ.
    confirm: Option<u64>,
    /// Whether this is the first send of a duplicated request. Its reply is hidden from the client.
    first_of_two: bool,
    /// The pending queue effects. Set only while the broker's reply is awaited.
    awaited: Option<Moved>,
    /// Whether the broker returned the message with `basic.return`.
    returned: bool,
    /// Whether the reply can be delivered to the client.
    heard: bool,
    /// The reply bytes, which are sent once the `Director` releases them.
    answer: Bytes,
    moving: Option<Arc<()>>,
}

fn confirm(channel: u16, id: method::Id, number: u64) -> Bytes {
    frame::method(channel, id, |fields| fields.u64(number).u8(0))
}

/// An entry in the queue of frames for the client.
pub(super) enum Down {
    Bytes(Bytes),
    /// A placeholder for a held reply.
    Reply,
    Delivery(Box<Delivery>),
}

pub(super) struct Delivery {
    command: AmqpCommand,
    /// The receipt, if the message comes from a manifest queue.
    pub(super) receipt: Option<String>,
    no_ack: bool,
}

/// How long a client has to read the remaining bytes and close its side. An idle client may never
/// do so.
const FAREWELL: Duration = Duration::from_secs(1);

/// A short substitute for the negotiated heartbeat timeout, which is often a minute.
const MISSED_HEARTBEATS: Duration = Duration::from_secs(2);

/// The reason why a connection closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum AmqpEnding {
    #[error("the client {0}")]
    Client(String),
    #[error("the dependency {0}")]
    Broker(String),
    #[error("the proxy was closed")]
    Closing,
    #[error("{} by a fault", if *.0 == Discard::Reset { "reset" } else { "closed" })]
    Discarded(Discard),
    #[error("closed to requeue its deliveries")]
    Revoked,
    #[error("closed after a black-hole fault dropped a call")]
    Swallowed,
    #[error("the gate was closed")]
    GateClosed,
    #[error("the client sent invalid data: {0}")]
    Malformed(MalformedAmqp),
}

impl From<Stopped> for AmqpEnding {
    fn from(stopped: Stopped) -> Self {
        match stopped {
            Stopped::GateClosed => Self::GateClosed,
            Stopped::Client(reason) => Self::Client(reason),
            Stopped::Closing => Self::Closing,
        }
    }
}
