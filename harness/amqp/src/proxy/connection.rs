//! One proxied AMQP connection.
//!
//! The proxy *holds* (pauses) each call until the `Interceptor` has decided whether to inject a
//! fault. It holds the reply in the same way. Frames stay in order in each direction. While the
//! proxy holds a frame in one direction, frames still flow in the other direction.
//!
//! Each process has a *gate*. The harness closes the gate to stop all traffic from the process, for
//! example just before it kills the process. A *receipt* is the ID that the harness gives to one
//! delivery.
//!
//! `run` is the event loop. A client's call goes through `begin_call`, `resume_call` (the decision
//! before the call), `send`, `consume_reply` and `resume_call` again (the decision on the reply).
//! A pushed delivery goes through `handle_broker_command`, `next_delivery` and `resume_delivery`.
//!
//! Channel 0 stands for the connection as a whole. A method whose name ends in `-ok` is the reply
//! to the method without that suffix.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use rehearsal_clock::Hold;
use rehearsal_core::call::{Extent, Side};
use rehearsal_core::ids::CallId;
use rehearsal_proxy::call::{ProtocolResponse, QueueEffect};
use rehearsal_proxy::intercept::socket::{self, BufferedSocket, Interrupted, close_reason};
use rehearsal_proxy::intercept::{
    Call, CloseMode, ConnectionContext, Interceptor, ProxyEvent, Reply, ReplyAction, Request,
    RequestAction,
};
use rehearsal_proxy::protocol::INJECTED_ERROR_TEXT;
use rehearsal_proxy::tls::Stream;

use super::call::{AmqpReply, AmqpRequest, Operation};
use super::client::AmqpCredentials;
use super::errors::{INTERNAL_ERROR, InjectedError, NACK};
use super::frame::{self, AmqpCommand, CommandParser, HEARTBEAT, MalformedAmqp, PROTOCOL_HEADER};
use super::method::{self, DELIVER, Method, Source, id};
use super::session::{Channel, ForwardedEffects};
use super::view::timing::check_silence;
use super::view::{BrokerView, Disconnector};

/// The maximum number of bytes buffered in one direction. Further bytes stay in the socket.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// The maximum number of commands from the broker that can wait to be sent to the client.
const MAX_QUEUED_COMMANDS: usize = 4096;

/// The interval at which the proxy sends its own heartbeats. It is half of one second, the shortest
/// heartbeat timeout that AMQP allows.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

pub(super) enum Decision {
    Before(RequestAction),
    After(ReplyAction),
}

/// A call that is waiting for the `Interceptor`'s decision.
pub(super) struct HeldCall {
    pub(super) call: Arc<Call>,
    pub(super) side: Side,
    pub(super) decision: BoxFuture<'static, Decision>,
}

/// Waits for the `Interceptor`'s decision on the call in `slot`. Never resolves if `slot` is empty.
/// This function is cancel safe.
async fn next_decision(slot: &mut Option<HeldCall>) -> (Arc<Call>, Decision) {
    let Some(held) = slot else {
        return std::future::pending().await;
    };
    let decided = (Arc::clone(&held.call), (&mut held.decision).await);
    *slot = None;
    decided
}

/// Resolves when one of the `held` calls is *black-holed*, which means that a fault blocks the call
/// forever.
///
/// This future registers no waker and relies on the futures from `next_decision` to wake the task.
/// It must therefore be polled after those futures.
fn black_holed(
    interceptor: &dyn Interceptor,
    held: [Option<CallId>; 2],
) -> impl Future<Output = ()> {
    poll_fn(move |_| {
        if held
            .iter()
            .flatten()
            .any(|call| interceptor.is_black_holed(*call))
        {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
}

/// The proxy's connection to either the client or the broker.
pub(super) struct Peer {
    pub(super) socket: BufferedSocket,
    pub(super) commands: CommandParser,
    /// Channels that the proxy has closed and that are waiting for this peer's `channel.close-ok`.
    pub(super) closing: BTreeSet<u16>,
    /// The time of the last write to this peer.
    last_write: Instant,
}

impl Peer {
    fn new(socket: BufferedSocket) -> Self {
        Self {
            socket,
            commands: CommandParser::default(),
            closing: BTreeSet::new(),
            last_write: Instant::now(),
        }
    }

    /// Returns `true` if the proxy should send this peer a heartbeat now. In that case, the method
    /// also resets `last_write`.
    ///
    /// The proxy needs its own heartbeats because an AMQP peer sends none while it is sending other
    /// frames. If the proxy holds or drops those frames, the opposite peer receives nothing and
    /// would time out.
    fn claim_heartbeat(&mut self) -> bool {
        let is_due = self.last_write.elapsed() >= HEARTBEAT_INTERVAL;
        if is_due {
            self.last_write = Instant::now();
        }
        is_due
    }

    fn is_connected(&self) -> bool {
        self.socket.close_reason.is_none()
    }

    /// Handles a command on a channel that the proxy has closed. Returns the reply, if one is
    /// needed.
    fn handle_while_closing(&mut self, command: &AmqpCommand) -> Option<Bytes> {
        if command.id == id::CHANNEL_CLOSE_OK {
            self.closing.remove(&command.channel);
        }
        let is_close = command.id == id::CHANNEL_CLOSE;
        is_close.then(|| frame::method(command.channel, id::CHANNEL_CLOSE_OK, |fields| fields))
    }
}

pub(super) struct AmqpConnection {
    pub(super) context: ConnectionContext,
    pub(super) view: Arc<BrokerView>,
    pub(super) disconnector: Disconnector,
    pub(super) client: Peer,
    pub(super) broker: Peer,
    pub(super) channels: BTreeMap<u16, Channel>,
    /// The login that replaces the client's own.
    login: Option<AmqpCredentials>,
    /// The heartbeat timeout, if the client enabled heartbeats.
    heartbeat: Option<Duration>,
    /// The time that had been skipped when the client last sent a frame.
    skipped: Duration,
    /// The part of `skipped` that was not leaped over.
    stepped: Duration,
    /// Set while the broker opens or closes the connection or a channel, which is not a call.
    handshake: Option<Hold>,
    /// Client commands that are waiting to be processed.
    pub(super) from_client: VecDeque<AmqpCommand>,
    pub(super) from_client_bytes: usize,
    pub(super) current: Option<Box<CurrentCall>>,
    pub(super) held_call: Option<HeldCall>,
    /// Frames that are waiting to be sent to the client. While a delivery is held, it stays at the
    /// front of this queue.
    pub(super) to_client: VecDeque<Outbound>,
    pub(super) held_delivery: Option<HeldCall>,
    /// Bytes that are ready to be written to the client's socket.
    pub(super) output: BytesMut,
    /// Output that is already encoded for the transport, such as TLS records, but not yet written.
    pub(super) unsent: BytesMut,
    wrote_to_broker: bool,
    /// Set while the broker hangs. The future resolves when the outage ends.
    hang: Option<BoxFuture<'static, ()>>,
    /// Whether a heartbeat must be sent to the broker on the client's behalf.
    is_heartbeat_due: bool,
}

/// Serves a connection until both sides are closed. Returns the reason why the connection closed.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    view: Arc<BrokerView>,
    mut login: Option<AmqpCredentials>,
) -> String {
    if !context.accepts_any_login(&client).await {
        login = None;
    }
    let mut client = BufferedSocket::new(client);
    let broker = tokio::select! {
        connected = context.proxy.connect() => connected,
        reason = client.wait_closed(MAX_BUFFERED_BYTES) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let broker = match broker {
        Ok(broker) => broker,
        Err(error) => {
            // The proxy has already accepted the client's connection and can no longer refuse it,
            // so reset the connection instead.
            let _ = client.stream.reset_on_close();
            return format!("the dependency could not be reached: {error}");
        }
    };
    let mut connection = Box::new(AmqpConnection {
        context,
        login,
        skipped: view.time.skipped(),
        stepped: view.time.stepped(),
        handshake: view.time.hold(),
        view,
        disconnector: Disconnector::default(),
        client: Peer::new(client),
        broker: Peer::new(BufferedSocket::new(broker)),
        channels: BTreeMap::new(),
        heartbeat: None,
        from_client: VecDeque::new(),
        from_client_bytes: 0,
        current: None,
        held_call: None,
        to_client: VecDeque::new(),
        held_delivery: None,
        output: BytesMut::new(),
        unsent: BytesMut::new(),
        wrote_to_broker: false,
        hang: None,
        is_heartbeat_due: false,
    });
    let Err(cause) = connection.run().await;
    connection.close(&cause).await;
    cause.to_string()
}

impl AmqpConnection {
    fn interceptor(&self) -> &dyn Interceptor {
        self.context.proxy.interceptor.as_ref()
    }

    /// Relays traffic until the connection must close, and returns the reason as the error. Each
    /// iteration processes the buffered input, and then waits for one event.
    async fn run(&mut self) -> Result<Infallible, CloseReason> {
        self.read_protocol_header().await?;
        let tokens = (
            self.context.closing.clone(),
            self.disconnector.revoked.clone(),
        );
        let mut closing = pin!(tokens.0.cancelled());
        let mut revoked = pin!(tokens.1.cancelled());
        let mut cancellations = self.view.register_connection();
        loop {
            if self.hang.is_none() {
                self.hang = self.context.proxy.hold_traffic();
            }
            let is_hanging = self.hang.is_some();
            self.process_input().await?;
            self.next_delivery();
            let finished = self.close_reason();
            let reads_client =
                self.client.is_connected() && self.from_client_bytes < MAX_BUFFERED_BYTES;
            let unwritten = self.output.len() + self.unsent.len();
            let has_room =
                self.to_client.len() < MAX_QUEUED_COMMANDS && unwritten < MAX_BUFFERED_BYTES;
            // An awaited reply can be behind any number of deliveries, so keep reading even without
            // room.
            let reads_broker =
                self.broker.is_connected() && (has_room || self.is_awaiting_broker());
            let held =
                [&self.held_call, &self.held_delivery].map(|held| Some(held.as_ref()?.call.id));
            let BufferedSocket { stream, buffer, .. } = &mut self.client.socket;
            tokio::select! {
                // The order matters. Ready output and decisions come before a close, and
                // `black_holed` must be polled after the decisions.
                biased;
                _ = stream.write_buffered(&mut self.output, &mut self.unsent), if unwritten > 0 && !is_hanging => {
                    // If the write failed, the next read detects that the client is gone.
                    self.output.clear();
                    self.unsent.clear();
                    self.client.last_write = Instant::now();
                }
                (_, decision) = next_decision(&mut self.held_call) => {
                    if let Some(current) = self.resume_call(decision).await? {
                        self.send(current).await?;
                    }
                }
                (call, decision) = next_decision(&mut self.held_delivery) => {
                    self.resume_delivery(&call, decision).await?;
                }
                Some(cause) = std::future::ready(finished) => return Err(cause),
                Some(()) = OptionFuture::from(self.hang.as_mut()) => self.hang = None,
                () = &mut closing => return Err(CloseReason::Closing),
                () = &mut revoked => return Err(CloseReason::Revoked),
                Some(reply) = cancellations.recv() => {
                    let _ = reply.send(self.cancel_consumers().await?);
                }
                () = black_holed(&*self.context.proxy.interceptor, held) => return Err(CloseReason::BlackHoled),
                read = stream.read(buffer), if reads_client => self.client.socket.close_reason = close_reason(read),
                read = self.broker.socket.fill(), if reads_broker => self.broker.socket.close_reason = close_reason(read),
            }
        }
    }

    /// Tells both sides that the consumers of the manifest's queues are canceled. Unlike deleting a
    /// queue, that keeps its messages and bindings.
    async fn cancel_consumers(&mut self) -> Result<usize, CloseReason> {
        let mut frames = Vec::new();
        for (number, channel) in &self.channels {
            for (tag, source) in &channel.consumers {
                if self.view.queues().manifest_name(&source.queue).is_some() {
                    // The flag is `no-wait`, so neither side replies.
                    frames.push(frame::method(*number, id::CANCEL, |fields| {
                        fields.name(tag).u8(1)
                    }));
                }
            }
        }
        self.forward(&frames.concat()).await?;
        self.to_client
            .extend(frames.iter().cloned().map(Outbound::Bytes));
        Ok(frames.len())
    }

    /// Processes all buffered input. More input can arrive during a write to the broker, so this
    /// method repeats until a pass writes nothing.
    async fn process_input(&mut self) -> Result<(), CloseReason> {
        loop {
            self.wrote_to_broker = false;
            self.read_client().await?;
            self.read_broker().await?;
            self.next_call().await?;
            if !self.wrote_to_broker {
                return Ok(());
            }
        }
    }

    /// Returns the reason to close the connection, or `None` if the connection should stay open.
    ///
    /// If the client disconnects, the commands that it already sent are still forwarded, as they
    /// would be without a proxy. However, a call that is being held is dropped, unless the hold
    /// simulates network delay.
    fn close_reason(&self) -> Option<CloseReason> {
        if let Some(reason) = &self.client.socket.close_reason {
            let is_delayed = |held: &HeldCall| self.interceptor().is_delayed(&held.call);
            let is_pending =
                self.is_awaiting_broker() || self.held_call.as_ref().is_some_and(is_delayed);
            return (!is_pending).then(|| CloseReason::Client(reason.clone()));
        }
        let is_held =
            self.held_call.is_some() || self.held_delivery.is_some() || self.hang.is_some();
        self.broker
            .socket
            .close_reason
            .clone()
            .filter(|_| !is_held)
            .map(CloseReason::Broker)
    }

    async fn read_protocol_header(&mut self) -> Result<(), CloseReason> {
        while self.client.socket.buffer.len() < PROTOCOL_HEADER.len() {
            tokio::select! {
                read = self.client.socket.fill() => if let Some(reason) = close_reason(read) {
                    return Err(CloseReason::Client(reason));
                },
                () = self.context.closing.cancelled() => return Err(CloseReason::Closing),
            }
        }
        let header = self.client.socket.buffer.split_to(PROTOCOL_HEADER.len());
        if header != PROTOCOL_HEADER && !frame::OLDER_HEADERS.contains(&&header[..]) {
            self.context
                .proxy
                .report_refusal(&MalformedAmqp::ProtocolHeader);
            // AMQP requires a server to answer an unsupported header with the one that it supports.
            self.output.extend_from_slice(PROTOCOL_HEADER);
            return Err(CloseReason::Malformed(MalformedAmqp::ProtocolHeader));
        }
        self.forward(&header).await
    }

    /// Makes up for the time that was skipped since the client's previous frame. The broker has sent
    /// no heartbeats in that time, so the proxy answers the client's frame with one.
    fn bridge_skipped_time(&mut self) {
        let skipped_before = std::mem::replace(&mut self.skipped, self.view.time.skipped());
        let stepped_before = std::mem::replace(&mut self.stepped, self.view.time.stepped());
        let (Some(timeout), Some(clock)) = (self.heartbeat, self.view.time.clock()) else {
            return;
        };
        let is_consumer = self
            .channels
            .values()
            .any(|channel| !channel.consumers.is_empty());
        if self.skipped > skipped_before {
            self.output.extend_from_slice(HEARTBEAT);
        }
        // Not even a healthy client can send a heartbeat during a leap.
        let silence = self.stepped.saturating_sub(stepped_before);
        if let Err(obstacle) = check_silence(silence, timeout, is_consumer) {
            clock.block(obstacle);
        }
    }

    async fn read_client(&mut self) -> Result<(), CloseReason> {
        if !self.client.socket.buffer.is_empty() {
            self.bridge_skipped_time();
        }
        let Peer {
            socket, commands, ..
        } = &mut self.client;
        while let Some(command) = commands
            .next(&mut socket.buffer)
            .map_err(CloseReason::Malformed)?
        {
            // Heartbeats bypass the queue, so that a held call does not make the broker time out.
            if command.method == Method::Heartbeat {
                self.is_heartbeat_due = true;
                continue;
            }
            // This command has to wait behind the current call, so the broker would hear nothing
            // from the client. See `Peer::claim_heartbeat`.
            self.is_heartbeat_due |=
                self.heartbeat.is_some() && self.current.is_some() && self.broker.claim_heartbeat();
            self.from_client_bytes += command.bytes.len();
            self.from_client.push_back(command);
        }
        if self.hang.is_none() && std::mem::take(&mut self.is_heartbeat_due) {
            self.forward(HEARTBEAT).await?;
        }
        Ok(())
    }

    /// Forwards bytes that are not part of a call.
    ///
    /// The future is boxed because it is large. Without the box, it would be embedded in the future
    /// of every caller and copied on each iteration of the loop in `run`.
    fn forward<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), CloseReason>> {
        let to_result = |(_, interrupted): (_, Option<Interrupted>)| {
            interrupted.map_or(Ok(()), |interrupted| Err(interrupted.into()))
        };
        self.write_to_broker(bytes).map(to_result).boxed()
    }

    /// Writes to the broker, unless the gate is closed.
    pub(super) fn write_to_broker(
        &mut self,
        bytes: &[u8],
    ) -> impl Future<Output = (Extent, Option<Interrupted>)> {
        self.wrote_to_broker = true;
        self.broker.last_write = Instant::now();
        let broker = &mut self.broker.socket;
        let client = &mut self.client.socket;
        socket::forward(bytes, &self.context, broker, client, MAX_BUFFERED_BYTES)
    }

    pub(super) fn hold_before(&self, request: AmqpRequest) -> HeldCall {
        let call = if request.method == DELIVER {
            self.context.new_pushed_call(Request::new(request))
        } else {
            let unread = self.from_client_bytes + self.client.socket.buffer.len();
            self.context.new_call(Request::new(request), unread)
        };
        let decision = self.interceptor().before(Arc::clone(&call));
        HeldCall {
            call,
            side: Side::Before,
            decision: decision.map(Decision::Before).boxed(),
        }
    }

    fn hold_after(&self, call: &Arc<Call>, reply: Reply, deliverable: bool) -> HeldCall {
        let decision = self
            .interceptor()
            .after(Arc::clone(call), Arc::new(reply), deliverable);
        HeldCall {
            call: Arc::clone(call),
            side: Side::After,
            decision: decision.map(Decision::After).boxed(),
        }
    }

    fn is_awaiting_broker(&self) -> bool {
        self.awaited_channel().is_some()
    }

    fn awaited_channel(&self) -> Option<u16> {
        let current = self
            .current
            .as_ref()
            .filter(|current| current.awaited.is_some());
        current.map(|current| current.command.channel)
    }

    /// Forwards queued client commands, and stops at the first command that counts as a call.
    async fn next_call(&mut self) -> Result<(), CloseReason> {
        // Forward nothing while the broker is still closing a channel, because the next command
        // might reopen that channel.
        while self.current.is_none()
            && self.broker.is_connected()
            && self.broker.closing.is_empty()
            // While the broker hangs, only a call may start. Other commands stay queued.
            && (self.hang.is_none() || self.is_call_next())
            && let Some(command) = self.from_client.pop_front()
        {
            self.from_client_bytes -= command.bytes.len();
            if self.context.proxy.gate.is_closed() {
                return Err(CloseReason::GateClosed);
            }
            if self.client.closing.contains(&command.channel) {
                let reply_frame = self.client.handle_while_closing(&command);
                self.to_client.extend(reply_frame.map(Outbound::Bytes));
            } else if let Some(command) = self.begin_call(command) {
                self.forward_non_call(command).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the next client command is a method that the `Interceptor` decides on.
    fn is_call_next(&self) -> bool {
        self.from_client.front().is_some_and(|command| {
            self.channels.contains_key(&command.channel) && method::name(command.id).is_some()
        })
    }

    /// Starts a call for `command` and asks the `Interceptor` for a decision. If `command` does not
    /// count as a call, it is returned to the caller instead.
    fn begin_call(&mut self, mut command: AmqpCommand) -> Option<AmqpCommand> {
        // A command on a closed channel does not count as a call, because the broker ignores it.
        let channel = self.channels.get_mut(&command.channel);
        let (Some(channel), Some(method)) = (channel, method::name(command.id)) else {
            return Some(command);
        };
        // In a transaction, these methods take effect only at `tx.commit`.
        if let Some(waiting) = &mut channel.transaction
            && (command.id == id::PUBLISH || method::is_settlement(method))
        {
            waiting.push(command.clone());
            return Some(command);
        }
        let queues = self.view.queues();
        let queue = command.method.queue_mut().and_then(|queue| {
            // An empty name means the channel's last declared queue. In `queue.declare`, it asks
            // the broker to choose a name.
            if queue.is_empty() && command.id != id::QUEUE_DECLARE {
                queue.clone_from(&channel.last_queue);
            }
            queues.manifest_name(queue)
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
        let held = self.hold_before(AmqpRequest { method, operations });
        self.current = Some(Box::new(CurrentCall {
            call: Arc::clone(&held.call),
            command,
            confirm,
            is_first_of_duplicate: false,
            awaited: None,
            returned: false,
            is_deliverable: true,
            reply_bytes: Bytes::new(),
            in_transit: None,
        }));
        self.held_call = Some(held);
        None
    }

    /// Forwards a command that is not a call, and tracks the channels and the heartbeat timeout.
    /// Replaces the client's login and virtual host if the harness has assigned others.
    async fn forward_non_call(&mut self, command: AmqpCommand) -> Result<(), CloseReason> {
        let is_answered = matches!(command.method, Method::Open { .. } | Method::Close { .. })
            || [id::START_OK, id::CHANNEL_OPEN].contains(&command.id);
        if is_answered {
            self.handshake = self.view.time.hold();
        }
        if let Some(login) = self.login.as_ref()
            && command.id == id::START_OK
            && let Some(replacement) =
                frame::with_login(&command.bytes, &login.user, &login.password)
        {
            return self.forward(&replacement).await;
        }
        match (&command.method, &self.view.vhost) {
            (Method::Open { vhost }, Some(assigned_vhost)) if vhost != assigned_vhost => {
                let replacement = frame::open(assigned_vhost);
                return self.forward(&replacement).await;
            }
            (Method::Tune { heartbeat, .. }, _) => {
                self.heartbeat = (*heartbeat > 0).then(|| Duration::from_secs((*heartbeat).into()));
            }
            (Method::Close { .. }, _) => self.release(command.channel),
            _ if command.id == id::CHANNEL_OPEN => {
                self.channels.entry(command.channel).or_default();
            }
            _ => {}
        }
        self.forward(&command.bytes).await
    }

    /// Applies the `Interceptor`'s decision to the current call. Returns the call if it should now
    /// be sent to the broker.
    async fn resume_call(
        &mut self,
        decision: Decision,
    ) -> Result<Option<Box<CurrentCall>>, CloseReason> {
        let mut current = self
            .current
            .take()
            .expect("a held call should be the current call");
        // `reply_frame` is the part of the broker's reply that the client gets. `replacement` is
        // the reply that a fault injects instead.
        let (reply_frame, replacement) = match decision {
            // The first copy of a duplicated publish is done, so send the second copy.
            Decision::After(_) if current.is_first_of_duplicate => {
                current.is_first_of_duplicate = false;
                return Ok(Some(current));
            }
            Decision::After(_) if !current.is_deliverable => (Bytes::new(), None),
            Decision::After(ReplyAction::Deliver) => (current.reply_bytes.clone(), None),
            Decision::Before(RequestAction::Disconnect(mode))
            | Decision::After(ReplyAction::Disconnect(mode)) => {
                return Err(CloseReason::Discarded(mode));
            }
            // A fault wants to replace the reply, but the broker has closed the channel. Send the
            // broker's `channel.close` anyway, so that the client knows about the close.
            Decision::After(ReplyAction::Replace(_))
                if !self.channels.contains_key(&current.command.channel) =>
            {
                (current.reply_bytes.clone(), None)
            }
            Decision::Before(RequestAction::Respond(reply))
            | Decision::After(ReplyAction::Replace(reply)) => (Bytes::new(), Some(reply)),
            Decision::Before(before) => {
                current.is_first_of_duplicate = matches!(before, RequestAction::ForwardTwice)
                    && current.command.id == id::PUBLISH;
                return Ok(Some(current));
            }
        };
        // `complete_call` left an `Outbound::Reply` placeholder near the end of the queue, so
        // search from the back.
        let mut from_back = self.to_client.iter_mut().rev();
        if current.is_deliverable
            && !current.reply_bytes.is_empty()
            && let Some(placeholder) = from_back.find(|entry| matches!(entry, Outbound::Reply))
        {
            *placeholder = Outbound::Bytes(reply_frame);
        }
        let Some(reply) = replacement else {
            return Ok(None);
        };
        // An injected success, or an injected nack of a publish, becomes a publisher confirm if the
        // client expects one. Any other injected error closes the channel or the connection.
        let AmqpCommand { channel, id, .. } = current.command;
        let outcome = match reply.get() {
            Some(AmqpReply { error: None, .. }) => id::ACK,
            Some(AmqpReply {
                error: Some(error), ..
            }) if error == NACK && id == id::PUBLISH => id::NACK,
            _ => return self.reject(channel, &reply).await.map(|()| None),
        };
        let confirmed = current
            .confirm
            .map(|number| confirm(channel, outcome, number));
        self.to_client.extend(confirmed.map(Outbound::Bytes));
        Ok(None)
    }

    /// Reports an error the way a broker does, by closing the channel or the connection.
    async fn reject(&mut self, channel: u16, reply: &Reply) -> Result<(), CloseReason> {
        let Some(AmqpReply {
            error: Some(name), ..
        }) = reply.get()
        else {
            return Err(CloseReason::Discarded(CloseMode::Close));
        };
        let reason = format!("{name} - {INJECTED_ERROR_TEXT} {name}");
        let code = match InjectedError::from_name(name) {
            Some(InjectedError::Channel(_)) if !self.channels.contains_key(&channel) => {
                return Ok(());
            }
            Some(InjectedError::Channel(code)) => {
                self.release(channel);
                // Each side believes that the other has closed the channel, so neither expects the
                // other's `channel.close-ok`. The proxy consumes both.
                self.client.closing.insert(channel);
                self.broker.closing.insert(channel);
                let close = frame::close(channel, code, &reason);
                self.to_client.push_back(Outbound::Bytes(close.clone()));
                return self.forward(&close).await;
            }
            Some(InjectedError::Connection(code)) => code,
            Some(InjectedError::Nack) | None => INTERNAL_ERROR,
        };
        self.output
            .extend_from_slice(&frame::close(0, code, &reason));
        Err(CloseReason::Discarded(CloseMode::Close))
    }

    /// Writes a call to the broker, and records the changes to queues that need no reply. The call
    /// then waits for the broker's reply. It fails at once if its channel is closed.
    pub(super) async fn send(&mut self, mut current: Box<CurrentCall>) -> Result<(), CloseReason> {
        let CurrentCall { call, command, .. } = &*current;
        let view = Arc::clone(&self.view);
        // Hold this until the effects are recorded, so that another connection cannot record a
        // redelivery before the nack that caused it.
        let _order_guard = view.order.read().await;
        let channel = self.channels.get(&command.channel);
        let (extent, interrupted) = match channel.map(|channel| channel.expects_reply(command)) {
            None => (Extent::Nothing, None),
            Some(true) => self.write_to_broker(&command.bytes).await,
            Some(false) => {
                // The broker does not answer this method. Its reply to the barrier shows that it
                // got this far.
                let barrier = frame::method(command.channel, id::CANCEL, |fields| {
                    fields.name(BARRIER_TAG).u8(0)
                });
                self.write_to_broker(&[&command.bytes[..], &barrier].concat())
                    .await
            }
        };
        self.interceptor()
            .on_event(ProxyEvent::Forwarded(call, extent));
        if let Some(interrupted) = interrupted {
            return Err(interrupted.into());
        }
        let mut forwarded = ForwardedEffects::default();
        let channel = self
            .channels
            .get_mut(&command.channel)
            .filter(|_| extent == Extent::Full);
        if let Some(channel) = channel {
            let in_transit = Arc::clone(&view.in_transit);
            channel.on_forwarded(command, &mut view.queues(), &mut forwarded);
            if !forwarded.effects.is_empty() {
                self.interceptor()
                    .on_event(ProxyEvent::QueueEffects(call, &forwarded.effects));
            }
            let is_moving = !forwarded.effects.is_empty() || !forwarded.unconfirmed.is_empty();
            current.in_transit = is_moving.then_some(in_transit);
        }
        current.awaited = Some(forwarded);
        self.current = Some(current);
        if extent == Extent::Nothing {
            self.fail_call("its channel was closed");
        }
        Ok(())
    }

    /// Fails the current call because its reply can no longer arrive. If the call was a publish,
    /// the broker may or may not have accepted the message.
    fn fail_call(&mut self, reason: &str) {
        if self
            .current
            .as_mut()
            .and_then(|current| current.awaited.take())
            .is_some()
        {
            let reason = reason.to_owned();
            self.complete_call(Reply::Broken { reason }, Bytes::new());
        }
    }

    /// Holds the reply to the current call for the `Interceptor`'s decision. `reply_frame` is empty
    /// if the client expects no frame, or if the broker sent none.
    fn complete_call(&mut self, reply: Reply, reply_frame: Bytes) {
        let mut current = self
            .current
            .take()
            .expect("a call should be awaiting its reply");
        current.is_first_of_duplicate &= reply.is_success();
        current.is_deliverable = self.client.is_connected() && !current.is_first_of_duplicate;
        let is_open = !self.broker.closing.contains(&current.command.channel);
        if current.is_deliverable && is_open && !reply_frame.is_empty() {
            // Reserve the reply's place, so that later frames cannot overtake it while it is held.
            self.to_client.push_back(Outbound::Reply);
        }
        current.reply_bytes = reply_frame;
        self.held_call = Some(self.hold_after(&current.call, reply, current.is_deliverable));
        self.current = Some(current);
    }

    /// If `reply_frame` is the broker's reply to the current call, completes that call. Returns
    /// `true` if the frame needs no further handling.
    fn consume_reply(&mut self, reply_frame: &AmqpCommand) -> bool {
        let Some(current) = self
            .current
            .as_mut()
            .filter(|current| current.awaited.is_some())
        else {
            return false;
        };
        let sent = &current.command;
        if reply_frame.channel != sent.channel && reply_frame.id != id::CONNECTION_CLOSE {
            return false;
        }
        let mut reply = AmqpReply::default();
        let mut bytes = reply_frame.bytes.clone();
        match (&reply_frame.method, current.confirm) {
            (Method::Close { reason, .. }, _) => reply.error = Some(reason.clone()),
            (Method::Consumer(consumer), _) if consumer == BARRIER_TAG => bytes.clear(),
            // `basic.return` precedes the confirm, so the call is not complete yet.
            _ if reply_frame.id == id::RETURN => {
                current.returned = sent.id == id::PUBLISH;
                return current.is_first_of_duplicate;
            }
            _ if !method::is_reply_to(sent.id, reply_frame.id) => return false,
            (Method::Settle { tag, .. }, Some(number)) => {
                reply.error = (reply_frame.id == id::NACK).then(|| NACK.to_owned());
                // The numbers differ once a fault has dropped or duplicated a publish.
                if *tag != number {
                    bytes = confirm(sent.channel, reply_frame.id, number);
                }
            }
            _ => {}
        }
        reply.empty = current.returned || reply_frame.id == id::GET_EMPTY;
        // The reply is final. Confirm or withdraw the changes to queues that depended on it.
        let forwarded = current.awaited.take().unwrap_or_default();
        let updates_state = !matches!(sent.method, Method::Publish { .. } | Method::Settle { .. });
        let sent = updates_state.then(|| (Arc::clone(&current.call), sent.clone()));
        for index in forwarded.unconfirmed {
            let mut queues = self.view.queues();
            if reply.took_effect() {
                reply.effects.push(QueueEffect::Sent(queues.item(index)));
            } else {
                queues.withdraw(index);
            }
            queues.set_unconfirmed(index, false);
        }
        if reply.took_effect() {
            reply.effects.extend(forwarded.ambiguous);
            let new_effects =
                sent.and_then(|(call, sent)| self.on_accepted(&call, sent, reply_frame));
            reply.effects.extend(new_effects.into_iter().flatten());
        }
        self.complete_call(Reply::new(reply), bytes);
        true
    }

    /// Updates the channel's state and the `BrokerView` after the broker has accepted a command.
    fn on_accepted(
        &mut self,
        call: &Arc<Call>,
        sent: AmqpCommand,
        reply_frame: &AmqpCommand,
    ) -> Option<Vec<QueueEffect>> {
        let channel = self.channels.get_mut(&sent.channel)?;
        match (sent.method, &reply_frame.method) {
            (
                Method::Consume {
                    source,
                    no_wait: false,
                    ..
                },
                Method::Consumer(consumer),
            ) => {
                channel.add_consumer(consumer.clone(), source, &mut self.view.queues());
                None
            }
            (Method::Get(source), _) => {
                let receipt = self.receive(&source, reply_frame)?;
                self.view
                    .queues()
                    .record_delivery(&receipt, call, source.no_ack)
            }
            (Method::Topology { mut change, .. }, response) => {
                if let Some(name) = change.queue_mut()
                    && sent.id == id::QUEUE_DECLARE
                {
                    // The broker may have chosen the name.
                    if let Method::Declared { queue, .. } = response {
                        name.clone_from(queue);
                    }
                    channel.last_queue.clone_from(name);
                }
                Some(vec![
                    self.view
                        .queues()
                        .apply_change(change, method::name(sent.id)?)?,
                ])
            }
            _ => None,
        }
    }

    /// Handles the buffered commands from the broker. If the broker has disconnected, also releases
    /// all deliveries and fails the call that awaits a reply.
    async fn read_broker(&mut self) -> Result<(), CloseReason> {
        if self.broker.socket.buffer.is_empty() && self.broker.is_connected() {
            return Ok(());
        }
        let view = Arc::clone(&self.view);
        let mut order_guard = None;
        let malformed = |error| CloseReason::Broker(format!("sent invalid AMQP 0-9-1: {error}"));
        while let Some(command) = self
            .broker
            .commands
            .next(&mut self.broker.socket.buffer)
            .map_err(malformed)?
        {
            let is_heartbeat = command.method == Method::Heartbeat;
            self.handshake.take_if(|_| !is_heartbeat);
            // A publisher confirm does not need the `BrokerView::order` lock. The confirm refers to
            // a publish on this connection, and that publish is already recorded.
            let is_confirm = matches!(command.method, Method::Settle { .. });
            if !is_heartbeat && !is_confirm && order_guard.is_none() {
                order_guard = Some(view.order.write().await);
            }
            if is_heartbeat
                || (self.heartbeat.is_some()
                    && command.channel != 0
                    && self.client.claim_heartbeat())
            {
                self.output.extend_from_slice(HEARTBEAT);
            }
            if self.broker.closing.contains(&command.channel) {
                // The channel is closing, but this command may be the reply to a call that was sent
                // earlier.
                self.consume_reply(&command);
                if let Some(reply_frame) = self.broker.handle_while_closing(&command) {
                    self.forward(&reply_frame).await?;
                }
                if command.id == id::CHANNEL_CLOSE_OK
                    && self.awaited_channel() == Some(command.channel)
                {
                    self.fail_call("its channel was closed");
                }
            } else if !is_heartbeat {
                self.handle_broker_command(command);
            }
        }
        if let Some(reason) = self.broker.socket.close_reason.clone() {
            let _order_guard = match order_guard {
                Some(held) => held,
                None => view.order.write().await,
            };
            self.release(0);
            self.fail_call(&reason);
        }
        Ok(())
    }

    fn handle_broker_command(&mut self, command: AmqpCommand) {
        if let Method::Close { .. } = command.method {
            self.release(command.channel);
        }
        if command.id == id::CONNECTION_CLOSE {
            self.broker.closing.clear();
        }
        if self.consume_reply(&command) {
            return;
        }
        let Method::Delivery {
            consumer: Some(consumer),
            ..
        } = &command.method
        else {
            return self.to_client.push_back(Outbound::Bytes(command.bytes));
        };
        // If the client is closing the channel, drop the delivery. The broker will requeue it.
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
        self.to_client
            .push_back(Outbound::Delivery(Box::new(delivery)));
    }

    /// Records that a message left its queue. Returns the delivery's receipt if the queue is in the
    /// manifest.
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
        let message = command.message.as_ref()?;
        let receipt = self.view.queues().deliver(
            &source.queue,
            key,
            message,
            *redelivered,
            &self.disconnector,
        );
        if !source.no_ack {
            channel.unacknowledged.insert(*tag, receipt.clone());
        }
        receipt
    }

    /// Removes a channel, or all channels if `channel` is 0, and records that the broker requeues
    /// their unacknowledged deliveries.
    pub(super) fn release(&mut self, channel: u16) {
        for (call, receipt) in self.forget(channel) {
            self.interceptor().on_event(ProxyEvent::QueueEffects(
                &call,
                &[QueueEffect::Released(receipt)],
            ));
        }
    }

    /// Removes channels like [`Self::release`], but does not notify the `Interceptor`. For each
    /// requeued message, returns the call that delivered it and the receipt of that delivery.
    pub(super) fn forget(&mut self, channel: u16) -> Vec<(Arc<Call>, String)> {
        let removed: Vec<_> = match channel {
            0 => std::mem::take(&mut self.channels).into_values().collect(),
            _ => self.channels.remove(&channel).into_iter().collect(),
        };
        let receipts = removed
            .into_iter()
            .flat_map(|channel| channel.unacknowledged.into_values());
        let mut queues = self.view.queues();
        receipts
            .flatten()
            .filter_map(|receipt| Some((queues.release(&receipt)?, receipt)))
            .collect()
    }

    /// Moves frames from `to_client` to `output`. Stops at the first delivery or held reply,
    /// because the `Interceptor` must decide on those first.
    fn next_delivery(&mut self) {
        while self.held_delivery.is_none() && self.client.is_connected() {
            match self.to_client.front() {
                Some(Outbound::Bytes(bytes)) => self.output.extend_from_slice(bytes),
                Some(Outbound::Delivery(delivery)) if !self.context.proxy.gate.is_closed() => {
                    if let Some(request) = self.delivery_request(delivery) {
                        self.held_delivery = Some(self.hold_before(request));
                        return;
                    }
                }
                _ => return,
            }
            self.to_client.pop_front();
        }
    }

    /// Builds the request that represents `delivery`. Returns `None` if the broker has already
    /// requeued the message.
    fn delivery_request(&self, delivery: &Delivery) -> Option<AmqpRequest> {
        let item = match &delivery.receipt {
            Some(receipt) => self.view.queues().in_flight_item(receipt)?,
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

    /// Applies the `Interceptor`'s decision to the held delivery. Like any call, a delivery gets
    /// two decisions. It is recorded after the first, and written to the client after the second.
    async fn resume_delivery(
        &mut self,
        call: &Arc<Call>,
        decision: Decision,
    ) -> Result<(), CloseReason> {
        let Some(Outbound::Delivery(delivery)) = self.to_client.front_mut() else {
            unreachable!("a held delivery should be at the front of the queue");
        };
        match decision {
            Decision::Before(RequestAction::Disconnect(mode))
            | Decision::After(ReplyAction::Disconnect(mode)) => {
                return Err(CloseReason::Discarded(mode));
            }
            Decision::Before(RequestAction::Respond(reply))
            | Decision::After(ReplyAction::Replace(reply)) => {
                let channel = delivery.command.channel;
                let receipt = delivery.receipt.clone();
                self.reject(channel, &reply).await?;
                // Closing the channel does not release a `no_ack` delivery, because `Channel` does
                // not track such deliveries. Release the delivery here.
                receipt.and_then(|receipt| self.view.queues().release(&receipt));
            }
            Decision::After(ReplyAction::Deliver) => {
                self.output.extend_from_slice(&delivery.command.bytes);
            }
            Decision::Before(_) => {
                let effects = match &delivery.receipt {
                    Some(receipt) => {
                        self.view
                            .queues()
                            .record_delivery(receipt, call, delivery.no_ack)
                    }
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
                self.interceptor()
                    .on_event(ProxyEvent::Forwarded(call, Extent::Full));
                self.held_delivery = Some(self.hold_after(call, reply, true));
                return Ok(());
            }
        }
        self.to_client.pop_front();
        Ok(())
    }

    /// Ends the held calls, and closes the connection to the broker and then the one to the client.
    async fn close(&mut self, cause: &CloseReason) {
        let _closed_guard = self.disconnector.closed.clone().drop_guard();
        if let CloseReason::Revoked = cause {
            // Close the broker connection first, to avoid a deadlock. A decision may wait for a
            // fault that is itself waiting for this close.
            let may_be_dead = false;
            self.close_broker(may_be_dead).await;
            self.finish_decisions().await;
            return self.close_client(cause).await;
        }
        self.handshake = None;
        if let CloseReason::BlackHoled = cause {
            let _hold = self.heartbeat.and(self.view.time.hold());
            // If heartbeats are disabled, neither the client nor the broker would notice the
            // dropped traffic, so the connection does not time out.
            tokio::select! {
                () = tokio::time::sleep(HEARTBEAT_TIMEOUT), if self.heartbeat.is_some() => {}
                () = self.client.socket.drain() => {}
                () = self.disconnector.revoked.cancelled() => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        let is_gated = self.context.proxy.gate.is_closed();
        if is_gated {
            self.finish_decisions().await;
        }
        self.abandon();
        if let CloseReason::GateClosed = cause {
            // The client is about to be killed. Keep its connection open until then, so that the
            // client cannot react to a closed connection.
            tokio::select! {
                () = self.client.socket.drain() => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        self.close_broker(is_gated || matches!(cause, CloseReason::Client(_)))
            .await;
        self.close_client(cause).await;
    }

    /// Waits for the decisions on held calls, unless the client disconnects first.
    async fn finish_decisions(&mut self) {
        while self.held_call.is_some() || self.held_delivery.is_some() {
            tokio::select! {
                biased;
                _ = next_decision(&mut self.held_call) => {}
                _ = next_decision(&mut self.held_delivery) => {}
                () = self.client.socket.drain() => self.abandon(),
                () = self.context.closing.cancelled() => self.abandon(),
            }
        }
    }

    /// Drops the held calls, and reports those that are still undecided as abandoned.
    fn abandon(&mut self) {
        for held in [self.held_call.take(), self.held_delivery.take()]
            .into_iter()
            .flatten()
        {
            // For a held reply, poll the decision future once before dropping it. The first poll
            // records the stages that the process reached with this call.
            if held.side == Side::Before || held.decision.now_or_never().is_none() {
                self.interceptor()
                    .on_event(ProxyEvent::Abandoned(&held.call, held.side));
            }
        }
    }

    /// Closes the connection to the broker, which then requeues the unacknowledged deliveries.
    /// `may_be_dead` says whether the client's process may have exited.
    async fn close_broker(&mut self, may_be_dead: bool) {
        self.client.socket.close_reason.get_or_insert_default();
        self.record_last_reply().await;
        let mut unacknowledged = self
            .channels
            .values()
            .flat_map(|channel| channel.unacknowledged.values());
        let has_in_flight = unacknowledged.any(Option::is_some);
        // The history must show which messages the process had in flight when it exited. Wait until
        // the exit is recorded before letting the broker requeue those messages.
        if has_in_flight
            && may_be_dead
            && self
                .interceptor()
                .confirm_exit(&self.context.proxy.caller)
                .await
        {
            self.forget(0);
        }
        // Record the releases before the close, after which the broker can redeliver at once.
        self.release(0);
        for entry in self.to_client.drain(..) {
            if let Outbound::Delivery(delivery) = entry {
                delivery
                    .receipt
                    .and_then(|receipt| self.view.queues().release(&receipt));
            }
        }
        self.broker.socket.shutdown().await;
        self.broker.socket.drain().await;
        self.disconnector.closed.cancel();
    }

    /// If a call has already reached the broker, waits for its reply and records the reply.
    async fn record_last_reply(&mut self) {
        let Some(current) = self.current.as_ref().filter(|_| self.is_awaiting_broker()) else {
            return;
        };
        self.interceptor()
            .on_event(ProxyEvent::Abandoned(&current.call, Side::After));
        while self.read_broker().await.is_ok() && self.is_awaiting_broker() {
            self.broker.socket.close_reason = close_reason(self.broker.socket.fill().await);
        }
        if let Some(held) = self.held_call.take() {
            held.decision.await;
        }
    }

    async fn close_client(&mut self, cause: &CloseReason) {
        self.current = None;
        if self.context.reset.is_cancelled()
            || matches!(cause, CloseReason::Discarded(CloseMode::Reset))
        {
            // With `SO_LINGER` set to zero, closing the socket sends a reset.
            let _ = self.client.socket.stream.reset_on_close();
            return;
        }
        if self.hang.is_some() {
            self.output.clear();
        }
        let graceful_close = async {
            let stream = &self.client.socket.stream;
            let _ = stream
                .write_buffered(&mut self.output, &mut self.unsent)
                .await;
            self.client.socket.shutdown().await;
            // Read all remaining input, because closing a socket with unread input sends a TCP
            // reset.
            self.client.socket.drain().await;
        };
        let _ = tokio::time::timeout(
            CLOSE_TIMEOUT,
            self.context.closing.run_until_cancelled(graceful_close),
        )
        .await;
    }
}

/// The tag of a consumer that does not exist. The proxy cancels this consumer to force a reply from
/// the broker. See "Barriers" in the `proxy` module.
pub(super) const BARRIER_TAG: &str = "rehearsal.barrier";

/// The client call that is in progress.
pub(super) struct CurrentCall {
    pub(super) call: Arc<Call>,
    command: AmqpCommand,
    /// The sequence number that the client expects in the publisher confirm. The broker's number
    /// can differ if a fault has dropped or duplicated a publish.
    confirm: Option<u64>,
    /// Whether a fault sends this request twice and this is the first copy. The client never sees
    /// the reply to the first copy.
    is_first_of_duplicate: bool,
    /// The changes to queues that depend on the broker's reply. `Some` only while the proxy waits
    /// for that reply.
    awaited: Option<ForwardedEffects>,
    /// Whether the broker returned the message with `basic.return`.
    returned: bool,
    /// Whether the reply can be delivered to the client.
    is_deliverable: bool,
    /// The bytes of the reply. They are sent to the client once the `Interceptor` allows it.
    reply_bytes: Bytes,
    /// Makes the call count as in transit for as long as it exists. See `BrokerView::in_transit`.
    in_transit: Option<Arc<()>>,
}

fn confirm(channel: u16, id: method::Id, number: u64) -> Bytes {
    // The last byte holds the flags. Without `multiple`, the frame confirms only this publish.
    frame::method(channel, id, |fields| fields.u64(number).u8(0))
}

/// An entry in the queue of frames for the client.
pub(super) enum Outbound {
    Bytes(Bytes),
    /// A placeholder for a held reply.
    Reply,
    Delivery(Box<Delivery>),
}

pub(super) struct Delivery {
    command: AmqpCommand,
    /// The receipt, or `None` if the message's queue is not in the manifest.
    pub(super) receipt: Option<String>,
    no_ack: bool,
}

/// How long the proxy waits for the client to read the remaining bytes and close the connection.
/// The limit is needed because an idle client may never close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a connection stays open after a fault has blocked it forever, if heartbeats are
/// enabled. The proxy does not use the heartbeat timeout that the client and broker negotiated.
/// That timeout is often a minute, which would slow down tests.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a connection closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("the client {0}")]
    Client(String),
    #[error("the dependency {0}")]
    Broker(String),
    #[error("the proxy was closed")]
    Closing,
    #[error("{} by a fault", if *.0 == CloseMode::Reset { "reset" } else { "closed" })]
    Discarded(CloseMode),
    #[error("the proxy closed the connection to requeue unacknowledged messages")]
    Revoked,
    #[error("the proxy closed the connection after a fault dropped a call")]
    BlackHoled,
    #[error("the proxy was blocking traffic")]
    GateClosed,
    #[error("the client sent invalid data: {0}")]
    Malformed(MalformedAmqp),
}

impl From<Interrupted> for CloseReason {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::GateClosed => Self::GateClosed,
            Interrupted::Client(reason) => Self::Client(reason),
            Interrupted::Closing => Self::Closing,
        }
    }
}
