//! The `Interceptor` trait, through which proxies report calls and ask what to do with them.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::call::Extent;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};
use rehearsal_preload::stacks::Position;

use super::{Call, Gate, Reply};
use crate::call::QueueEffect;

/// Decides what happens to each call and reply, and receives events from the proxies.
///
/// A proxy invokes [`Self::before`] between reading a request and forwarding it. It invokes
/// [`Self::after`] between reading a reply and delivering it. Both methods record the event
/// immediately and return a future that resolves to the decision. While that future is pending, the
/// call is *held*.
///
/// If the client disconnects while its call is held, the proxy drops the future and reports
/// [`ProxyEvent::Abandoned`]. The exception is a call for which [`Self::is_delayed`] returns `true`.
pub trait Interceptor: Send + Sync + 'static {
    /// Allocates an ID for a new call.
    fn next_call_id(&self) -> CallId;

    /// Reports a new client connection and returns its ID.
    fn on_connect(&self, caller: &Caller, dependency: &DependencyName) -> ConnectionId;

    /// Reports something that needs no decision.
    fn on_event(&self, event: ProxyEvent<'_>);

    /// Returns whether the application keeps its own address, and so its own login, for
    /// `dependency`.
    fn accepts_any_login(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        false
    }

    /// Decides what happens to a call before it is forwarded.
    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, RequestAction>;

    /// Decides what happens to a reply before it is delivered. `deliverable` is `false` if the
    /// client has already disconnected.
    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, ReplyAction>;

    /// Returns whether a fault waits for the recipient of a mail, which is then a call by itself.
    fn awaits_recipient(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        false
    }

    /// Returns whether HTTP request bodies for this dependency must be buffered completely, up to
    /// the memory limit. Otherwise long bodies are streamed.
    fn needs_request_bodies(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        true
    }

    /// Returns whether HTTP reply bodies from this dependency must be buffered completely.
    fn needs_reply_bodies(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        false
    }

    /// Returns whether `call` is being held to simulate a slow network. Such a call reaches the
    /// dependency even if its client disconnects.
    fn is_delayed(&self, call: &Call) -> bool {
        let _ = call;
        false
    }

    /// Keeps the rehearsal's clock from skipping while a client waits for another thread.
    fn hold_clock(&self) -> Option<rehearsal_clock::Hold> {
        None
    }

    /// Returns whether a held call will never be released. Such a call blocks its connection
    /// permanently.
    fn is_black_holed(&self, call: CallId) -> bool {
        let _ = call;
        false
    }

    /// Decides whether to hold traffic that is not part of a call, such as logins, heartbeats and
    /// pub/sub messages. If the dependency hangs for this caller, returns a future that resolves
    /// when the outage ends.
    fn hold_traffic(
        &self,
        caller: &Caller,
        dependency: &DependencyName,
    ) -> Option<BoxFuture<'static, ()>> {
        let _ = (caller, dependency);
        None
    }

    /// Checks whether a client disconnected abruptly because its process exited. If so, the future
    /// resolves to `true` once the exit has been recorded in the history.
    fn confirm_exit(&self, caller: &Caller) -> BoxFuture<'static, bool> {
        let _ = caller;
        Box::pin(async { false })
    }
}

/// Something that a proxy reports to its [`Interceptor`].
pub enum ProxyEvent<'a> {
    /// A client connection has these source and destination addresses. Closing `gate` stops all
    /// forwarding on that connection.
    Accepted {
        connection: ConnectionId,
        endpoints: (SocketAddr, SocketAddr),
        gate: &'a Arc<Gate>,
    },
    /// The proxy has connected to a dependency from this local address. The harness compares these
    /// addresses with the dependency's log to detect clients that bypass the proxy.
    UpstreamConnected(&'a DependencyName, SocketAddr),
    /// A connection needs no more time for its login, although it may never make a call.
    LoggedIn(ConnectionId),
    /// A broker has removed a consumer from its group, which has ended these deliveries.
    Evicted {
        caller: &'a Caller,
        reason: String,
        receipts: Vec<String>,
    },
    /// Both the client's and the dependency's side of a connection have ended, for this reason.
    Disconnected(ConnectionId, &'a str),
    /// The harness could not serve a connection for this reason, such as a failed TLS handshake. The
    /// calls that then fail do not indicate bugs in the system under test.
    ConnectionError(&'a str),
    /// A call's request ends at this position of its connection. This precedes [`Interceptor::before`].
    Position(CallId, Position),
    /// The dependency has received this much of a call. This precedes [`Interceptor::after`].
    Forwarded(&'a Call, Extent),
    /// A body of `len` bytes has passed without being buffered.
    BodyStreamed {
        call: &'a Call,
        side: Side,
        len: u64,
        sha256: &'a [u8],
        is_complete: bool,
    },
    /// The client has disconnected before its call was forwarded, or while it waited for the reply.
    Abandoned(&'a Call, Side),
    /// The proxy has detected these changes to queues only after [`Interceptor::after`].
    QueueEffects(&'a Call, &'a [QueueEffect]),
    /// A client has subscribed to a pub/sub channel.
    Subscribed(&'a Caller, &'a DependencyName),
    /// A dependency has pushed a pub/sub message to a client, such as a PostgreSQL `NOTIFY`.
    Pushed {
        caller: &'a Caller,
        dependency: &'a DependencyName,
        channel: &'a str,
        payload: &'a str,
    },
    /// A request to a checkpoint URL is invalid for this reason.
    InvalidAnnouncement(&'a Caller, &'a str),
    /// This ID belongs to no message. An example is the row ID of a periodic job.
    UnrelatedId(String),
}

/// The interceptor's decision on a request.
#[derive(Clone, Debug)]
pub enum RequestAction {
    /// Forward the request unchanged.
    Forward,
    /// Forward the request twice and deliver the second reply. This is supported for HTTP requests,
    /// Redis commands and AMQP publishes. The SQL proxies forward the request only once.
    ForwardTwice,
    /// Forward an HTTP request with this body instead of its own.
    ForwardWithBody(bytes::Bytes),
    /// Drop the request and disconnect the client.
    Disconnect(CloseMode),
    /// Drop the request and send this reply. If the reply is a PostgreSQL error, the proxy also
    /// aborts the open transaction on the server.
    Respond(Reply),
}

/// The interceptor's decision on a reply.
#[derive(Clone, Debug)]
pub enum ReplyAction {
    /// Deliver the reply unchanged.
    Deliver,
    /// Drop the reply and disconnect the client.
    Disconnect(CloseMode),
    /// Deliver this reply instead.
    Replace(Reply),
}

/// The way to disconnect a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseMode {
    /// Close the connection normally (FIN).
    Close,
    /// Reset the connection (RST).
    Reset,
}
