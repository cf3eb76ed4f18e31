//! The two sockets of one proxied connection, and the steps that every API has in common.

use std::sync::Arc;

use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::{Encodable, HeaderVersion, Request};
use rehearsal_clock::Hold;
use rehearsal_core::call::PartitionUse;
use rehearsal_core::ids::Caller;
use rehearsal_manifest::protocol::kafka::ClientLibrary;
use rehearsal_proxy::intercept::socket::{self, BufferedSocket, Interrupted};
use rehearsal_proxy::intercept::{
    self, Call, CloseMode, ConnectionContext, Extent, ProxyEvent, Reply, ReplyAction,
    RequestAction, Side,
};
use rehearsal_proxy::tls::Stream;

use crate::api::{self, Body};
use crate::call::{KafkaReply, KafkaRequest};
use crate::cluster::{Cluster, State};
use crate::names::{Named, Prefix};
use crate::readers::Client;
use crate::records::Partition;
use crate::wire::{self, MAX_FRAME_LEN, WireError};

/// A request whose names and whose reply's names can be rewritten.
pub(crate) trait Proxied:
    Request<Response: Named + Send + Sync> + Named + Clone + Send + Sync
{
}

impl<R: Request<Response: Named + Send + Sync> + Named + Clone + Send + Sync> Proxied for R {}

/// What the client gets for a call.
pub(crate) enum Answer<T> {
    Real(T),
    /// A fault's error code.
    Injected(i16),
}

impl From<Interrupted> for WireError {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::GateClosed => Self::closed("the client is being killed"),
            Interrupted::Client(reason) => Self::Closed(format!("the client {reason}")),
            Interrupted::Closing => Self::closed("the proxy was closed"),
        }
    }
}

pub(crate) struct Link {
    context: ConnectionContext,
    cluster: Arc<Cluster>,
    client: BufferedSocket,
    broker: BufferedSocket,
    /// The header of the current request.
    header: RequestHeader,
    library: Option<ClientLibrary>,
    /// The broker works in real time, so the clock stands still from a request until its reply.
    hold: Option<Hold>,
}

impl Link {
    pub(crate) async fn open(
        client: Stream,
        context: ConnectionContext,
        cluster: Arc<Cluster>,
    ) -> Result<Self, WireError> {
        let hold = cluster.time.hold();
        let broker = context.proxy.connect().await.map_err(WireError::closed)?;
        context
            .proxy
            .interceptor
            .on_event(ProxyEvent::LoggedIn(context.id));
        Ok(Self {
            context,
            cluster,
            client: BufferedSocket::new(client),
            broker: BufferedSocket::new(broker),
            header: RequestHeader::default(),
            library: None,
            hold,
        })
    }

    pub(crate) fn context(&self) -> &ConnectionContext {
        &self.context
    }

    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster)
    }

    pub(crate) fn caller(&self) -> Caller {
        self.context.proxy.caller.clone()
    }

    pub(crate) fn client(&self) -> Client {
        Client {
            caller: self.caller(),
            id: self
                .header
                .client_id
                .as_deref()
                .unwrap_or_default()
                .to_owned(),
        }
    }

    pub(crate) fn version(&self) -> i16 {
        self.header.request_api_version
    }

    pub(crate) fn set_software(&mut self, name: &str) {
        self.library = self.library.or(ClientLibrary::recognize(name));
    }

    pub(crate) fn describe(&self, partition: &Partition, group: Option<&str>) -> PartitionUse {
        let library = self
            .library
            .or_else(|| ClientLibrary::recognize(&self.client().id));
        PartitionUse {
            topic: partition.topic.clone(),
            partition: partition.index,
            group: group.map(str::to_owned),
            client: library.map(|library| library.name.to_owned()),
        }
    }

    pub(crate) async fn next_request(&mut self) -> Result<Body, WireError> {
        self.hold = None;
        let frame = tokio::select! {
            biased;
            () = self.context.closing.cancelled() => return Err(Interrupted::Closing.into()),
            frame = wire::read_frame(&mut self.client, "client") => frame?,
            reason = self.broker.wait_closed(MAX_FRAME_LEN) => return Err(WireError::Closed(format!("the broker {reason}"))),
        };
        self.hold = self.cluster.time.hold();
        let (header, body) = api::decode_request(frame)?;
        self.header = header;
        Ok(body)
    }

    pub(crate) async fn respond(
        &mut self,
        response: &(impl Encodable + HeaderVersion),
    ) -> Result<(), WireError> {
        let frame = wire::encode_response(&self.header, response)?;
        let written = self
            .context
            .closing
            .run_until_cancelled(self.client.stream.write(&frame))
            .await;
        written
            .ok_or(Interrupted::Closing)?
            .map_err(WireError::closed)
    }

    /// Waits for `event`, and lets time be skipped meanwhile. Fails if the connection ends first.
    pub(crate) async fn park<T>(&mut self, event: impl Future<Output = T>) -> Result<T, WireError> {
        self.hold = None;
        let result = tokio::select! {
            biased;
            value = event => Ok(value),
            reason = self.client.wait_closed(MAX_FRAME_LEN) => Err(Interrupted::Client(reason).into()),
            reason = self.broker.wait_closed(MAX_FRAME_LEN) => Err(WireError::Closed(format!("the broker {reason}"))),
            () = self.context.closing.cancelled() => Err(Interrupted::Closing.into()),
        };
        self.hold = self.cluster.time.hold();
        result
    }

    /// Waits while an outage makes the broker hang. Calls wait in the interceptor instead.
    pub(crate) async fn wait_while_hanging(&mut self) -> Result<(), WireError> {
        while let Some(outage) = self.context.proxy.hold_traffic() {
            self.park(outage).await?;
        }
        Ok(())
    }

    async fn send<R: Proxied>(
        &mut self,
        request: &R,
        call: Option<&Call>,
    ) -> Result<(), WireError> {
        let mut request = request.clone();
        request.rename(Prefix::Add(self.cluster.admin.prefix()));
        let frame = wire::encode_request(&self.header, &request)?;
        let (extent, interrupted) = socket::forward(
            &frame,
            &self.context,
            &mut self.broker,
            &mut self.client,
            MAX_FRAME_LEN,
        )
        .await;
        if let Some(call) = call {
            self.context
                .proxy
                .interceptor
                .on_event(ProxyEvent::Forwarded(call, extent));
        }
        interrupted.map_or(Ok(()), |interrupted| Err(interrupted.into()))
    }

    /// Reads the broker's reply. It may confirm a write, so it is read even if the client is gone.
    pub(crate) async fn receive<R: Proxied>(&mut self) -> Result<R::Response, WireError> {
        let frame = wire::read_frame(&mut self.broker, "broker").await?;
        let mut response: R::Response = wire::decode_response(&self.header, frame)?;
        response.rename(Prefix::Remove(self.cluster.admin.prefix()));
        Ok(response)
    }

    /// Forwards a request that is not a call, and returns the reply.
    pub(crate) async fn exchange<R: Proxied>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, WireError> {
        self.send(request, None).await?;
        self.receive::<R>().await
    }

    /// Forwards a request that is not a call, and delivers the reply.
    pub(crate) async fn relay<R: Proxied>(&mut self, request: &R) -> Result<(), WireError> {
        let response = self.exchange(request).await?;
        self.respond(&response).await
    }

    /// Like [`Self::exchange`], for a request that waits for the other members of `group`. They
    /// learn of it with their next heartbeat, so time must be able to pass.
    pub(crate) async fn exchange_with_peers<R: Proxied>(
        &mut self,
        request: &R,
        group: &str,
        member: &str,
    ) -> Result<R::Response, WireError> {
        let cluster = self.cluster();
        self.send(request, None).await?;
        cluster.update(|state| {
            state
                .groups
                .enter_barrier(self.context.id, group, member, cluster.time.now());
        });
        if cluster
            .state()
            .groups
            .members(group)
            .any(|peer| peer.id != member)
        {
            cluster.expect_background_work();
        }
        self.hold = None;
        let interrupted = tokio::select! {
            biased;
            _ = self.broker.fill() => None,
            reason = self.client.wait_closed(MAX_FRAME_LEN) => Some(Interrupted::Client(reason)),
            () = self.context.closing.cancelled() => Some(Interrupted::Closing),
        };
        cluster.update(|state| {
            state
                .groups
                .leave_barrier(self.context.id, cluster.time.now());
        });
        if let Some(interrupted) = interrupted {
            return Err(interrupted.into());
        }
        self.hold = cluster.time.hold();
        self.receive::<R>().await
    }

    /// Makes a call that writes. `apply` enters the broker's reply into the state.
    pub(crate) async fn write<R: Proxied>(
        &mut self,
        call: KafkaRequest,
        request: &R,
        apply: impl Fn(&mut State, &R::Response) -> KafkaReply,
    ) -> Result<Answer<R::Response>, WireError> {
        let (call, copies) = match self.begin(call).await? {
            Answer::Real(begun) => begun,
            Answer::Injected(code) => return Ok(Answer::Injected(code)),
        };
        // The client sees only the reply to the last copy.
        for _ in 1..copies {
            self.forward(&call, request, &apply).await?;
        }
        self.forward(&call, request, apply).await
    }

    async fn forward<R: Proxied>(
        &mut self,
        call: &Arc<Call>,
        request: &R,
        apply: impl Fn(&mut State, &R::Response) -> KafkaReply,
    ) -> Result<Answer<R::Response>, WireError> {
        let cluster = self.cluster();
        let turn = cluster.turn.lock().await;
        self.send(request, Some(call)).await?;
        let response = self.receive::<R>().await.inspect_err(|error| {
            let reply = Reply::Broken {
                reason: error.to_string(),
            };
            drop(
                self.context
                    .proxy
                    .interceptor
                    .after(Arc::clone(call), Arc::new(reply), false),
            );
        })?;
        let reply = cluster.update(|state| apply(state, &response));

        drop(turn);
        self.end(call, reply, response).await
    }

    /// Makes a call that needs nothing more from the broker.
    pub(crate) async fn read(
        &mut self,
        call: KafkaRequest,
        apply: impl FnOnce(&mut State) -> KafkaReply,
    ) -> Result<Answer<()>, WireError> {
        let call = match self.begin(call).await? {
            Answer::Real((call, _)) => call,
            Answer::Injected(code) => return Ok(Answer::Injected(code)),
        };
        self.context
            .proxy
            .interceptor
            .on_event(ProxyEvent::Forwarded(&call, Extent::Full));
        let reply = apply(&mut self.cluster.state());
        self.end(&call, reply, ()).await
    }

    /// Asks the interceptor about a request. Returns its call, and how often to forward it.
    async fn begin(&mut self, request: KafkaRequest) -> Result<Answer<(Arc<Call>, u8)>, WireError> {
        let call = self
            .context
            .new_call(intercept::Request::new(request), self.client.buffer.len());
        // The interceptor decides whether time may pass while it holds the call.
        self.hold = None;
        let decision =
            socket::await_decision(&call, &self.context, &mut self.client, MAX_FRAME_LEN).await?;
        self.hold = self.cluster.time.hold();
        match decision {
            RequestAction::Forward | RequestAction::ForwardWithBody(_) => {
                Ok(Answer::Real((call, 1)))
            }
            RequestAction::ForwardTwice => Ok(Answer::Real((call, 2))),
            RequestAction::Respond(reply) => injected(&reply),
            RequestAction::Disconnect(mode) => Err(self.disconnect(mode, Side::Before)),
        }
    }

    async fn end<T>(
        &mut self,
        call: &Arc<Call>,
        reply: KafkaReply,
        response: T,
    ) -> Result<Answer<T>, WireError> {
        self.hold = None;
        let decision = socket::await_reply_decision(
            call,
            Reply::new(reply),
            &self.context,
            &mut self.client,
            MAX_FRAME_LEN,
        )
        .await?;
        self.hold = self.cluster.time.hold();
        match decision {
            ReplyAction::Deliver => Ok(Answer::Real(response)),
            ReplyAction::Replace(reply) => injected(&reply),
            ReplyAction::Disconnect(mode) => Err(self.disconnect(mode, Side::After)),
        }
    }

    fn disconnect(&self, mode: CloseMode, side: Side) -> WireError {
        if mode == CloseMode::Reset {
            self.context.reset.cancel();
        }
        WireError::closed(match side {
            Side::Before => "the harness dropped a request",
            Side::After => "the harness dropped a reply",
        })
    }

    /// Ends the client's side of the connection.
    pub(crate) async fn close(&mut self) {
        self.hold = None;
        self.cluster.state().readers.unbind(self.context.id);
        if self.context.reset.is_cancelled() {
            // The client may be gone already.
            let _ = self.client.stream.reset_on_close();
        } else {
            self.client.shutdown().await;
        }
    }
}

fn injected<T>(reply: &Reply) -> Result<Answer<T>, WireError> {
    let error = reply.get::<KafkaReply>().and_then(|reply| reply.error);
    error
        .map(|error| Answer::Injected(error.code()))
        .ok_or_else(|| WireError::closed(reply.describe()))
}
