//! One tapped connection. Each direction keeps its order and goes on while the other is held.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use futures::FutureExt;
use futures::future::BoxFuture;
use rehearsal_core::boundary::{Extent, Side as Boundary};
use rehearsal_core::ids::CallId;
use rehearsal_proxy::tap::wire;
use rehearsal_proxy::tap::wire::{BufferedSocket, Stopped, ended};
use rehearsal_proxy::tap::{After, Before, Call, ConnectionContext, Director, Reply, Request};
use rehearsal_proxy::tls::Stream;

use super::call::AmqpRequest;
use super::downward::Down;
use super::ending::AmqpEnding;
use super::frame::{AmqpCommand, AmqpCommands, GREETING, HEARTBEAT, MalformedAmqp};
use super::method::Method;
use super::session::Channel;
use super::upward::Current;
use super::view::{BrokerView, Disconnector};

/// How many bytes may wait in one direction. More wait in their socket.
const LARGEST_AHEAD: usize = 16 << 20;
/// How many commands of the broker may wait.
const MOST_AHEAD: usize = 4096;
/// Half of the shortest heartbeat timeout.
const SILENCE: Duration = Duration::from_millis(500);

pub(super) enum Decision {
    Before(Before),
    After(After),
}

/// A call on which the director decides.
pub(super) struct Held {
    pub(super) call: Arc<Call>,
    pub(super) side: Boundary,
    pub(super) decision: BoxFuture<'static, Decision>,
}

/// Waits for the decision, for ever if nothing is held. Dropping the future loses nothing.
pub(super) async fn decided(slot: &mut Option<Held>) -> (Arc<Call>, Decision) {
    let Some(held) = slot else {
        return std::future::pending().await;
    };
    let decided = (Arc::clone(&held.call), (&mut held.decision).await);
    *slot = None;
    decided
}

/// Resolves if a held call is swallowed. It is polled behind the decisions, which wake it.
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
    /// Channels that the tap has closed, until this end confirms it.
    pub(super) closing: BTreeSet<u16>,
    /// When it last got any bytes.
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

    /// Whether it is due a heartbeat of the tap's own. The other end sends none while it sends
    /// frames, and those may be held, or be answers to barriers.
    pub(super) fn lacks_a_beat(&mut self) -> bool {
        let lacks = self.served.elapsed() >= SILENCE;
        if lacks {
            self.served = Instant::now();
        }
        lacks
    }

    pub(super) fn is_there(&self) -> bool {
        self.side.left.is_none()
    }
}

pub(super) struct AmqpConnection {
    pub(super) context: ConnectionContext,
    pub(super) view: Arc<BrokerView>,
    pub(super) link: Disconnector,
    pub(super) client: Peer,
    pub(super) broker: Peer,
    pub(super) channels: BTreeMap<u16, Channel>,
    /// Whether the client has asked for heartbeats.
    pub(super) beats: bool,
    /// The client's commands that wait for their turn, and their size.
    pub(super) up: VecDeque<AmqpCommand>,
    pub(super) up_bytes: usize,
    pub(super) current: Option<Box<Current>>,
    pub(super) held_call: Option<Held>,
    /// What waits to go to the client. A delivery that is held is the first of it.
    pub(super) down: VecDeque<Down>,
    pub(super) held_delivery: Option<Held>,
    /// What the client may have and its socket has not taken yet.
    pub(super) out: BytesMut,
    /// The same, as it goes on the wire.
    pub(super) unsent: BytesMut,
    wrote: bool,
}

/// Serves one connection to its end on both sides; returns the reason of the end.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    view: Arc<BrokerView>,
) -> String {
    let mut client = BufferedSocket::new(client);
    let broker = tokio::select! {
        connected = context.tap.connect() => connected,
        reason = client.gone(LARGEST_AHEAD) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the tap was closed".to_owned(),
    };
    let broker = match broker {
        Ok(broker) => broker,
        Err(error) => {
            // As near to a refused connection as an accepted one can come.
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
    pub(super) fn director(&self) -> &dyn Director {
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
                    // If it failed, reading tells that the client is gone.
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

    /// Takes in all that was read. A write that has to wait reads more meanwhile.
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

    /// What a client sent before it left still goes on, as it would without a tap, unless it is held.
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

    /// Passes on what is no call. It is boxed because the write's future is large, and would be
    /// copied with those of all its callers at every turn of the loop.
    pub(super) fn forward<'a>(
        &'a mut self,
        bytes: &'a [u8],
    ) -> BoxFuture<'a, Result<(), AmqpEnding>> {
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

    pub(super) fn after(&self, call: &Arc<Call>, reply: Reply, deliverable: bool) -> Held {
        let decision = self
            .director()
            .after(Arc::clone(call), Arc::new(reply), deliverable);
        Held {
            call: Arc::clone(call),
            side: Boundary::After,
            decision: decision.map(Decision::After).boxed(),
        }
    }
}
