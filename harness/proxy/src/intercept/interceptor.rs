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
/// If the client disconnects while its call is held, the proxy drops the future and invokes
/// [`Self::on_abandoned`]. The exception is a call for which [`Self::is_delayed`] returns `true`.
pub trait Interceptor: Send + Sync + 'static {
    /// Allocates an ID for a new call.
    fn next_call_id(&self) -> CallId;

    /// Reports a new client connection and returns its ID.
    fn on_connect(&self, caller: &Caller, dependency: &DependencyName) -> ConnectionId;

    /// Reports the source and destination addresses of a client connection. Closing `gate` stops
    /// all forwarding on that connection.
    fn on_accept(
        &self,
        connection: ConnectionId,
        addresses: (SocketAddr, SocketAddr),
        gate: &Arc<Gate>,
    ) {
        let _ = (connection, addresses, gate);
    }

    /// Reports the local address of a connection from the proxy to a dependency. The harness
    /// compares these addresses with the dependency's log to detect clients that bypass the proxy.
    fn on_upstream_connect(&self, dependency: &DependencyName, local: SocketAddr) {
        let _ = (dependency, local);
    }

    /// Reports that a connection has ended completely. The client has disconnected, and the proxy
    /// has no open connection to the dependency.
    fn on_disconnect(&self, connection: ConnectionId, reason: &str);

    /// Returns whether the application keeps its own address, and so its own login, for
    /// `dependency`.
    fn accepts_any_login(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        false
    }

    /// Reports where a call's request ends in its connection, before [`Self::before`].
    fn on_position(&self, call: CallId, position: Position) {
        let _ = (call, position);
    }

    /// Reports that a client has subscribed to a pub/sub channel.
    fn on_subscribe(&self, caller: &Caller, dependency: &DependencyName) {
        let _ = (caller, dependency);
    }

    /// Decides what happens to a call before it is forwarded.
    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, RequestAction>;

    /// Reports how much of a call the dependency received. The proxy always invokes this method
    /// before [`Self::after`].
    fn on_forwarded(&self, call: &Call, extent: Extent);

    /// Decides what happens to a reply before it is delivered. `deliverable` is `false` if the
    /// client has already disconnected.
    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, ReplyAction>;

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

    /// Reports the length and SHA-256 digest of a streamed body, and whether it was complete.
    fn on_body_streamed(
        &self,
        call: &Call,
        side: Side,
        len: u64,
        sha256: &[u8],
        is_complete: bool,
    ) {
        let _ = (call, side, len, sha256, is_complete);
    }

    /// Reports a connection that the harness could not serve, such as a failed TLS handshake. Calls
    /// that fail for this reason do not indicate bugs in the system under test.
    fn on_connection_error(&self, reason: &str) {
        let _ = reason;
    }

    /// Reports an invalid request to a checkpoint URL.
    fn on_invalid_announcement(&self, caller: &Caller, reason: &str) {
        let _ = (caller, reason);
    }

    /// Returns whether `call` is being held to simulate a slow network. Such a call reaches the
    /// dependency even if its client disconnects.
    fn is_delayed(&self, call: &Call) -> bool {
        let _ = call;
        false
    }

    /// Reports a pub/sub message that a dependency pushed to a client, such as a PostgreSQL
    /// `NOTIFY`.
    fn on_notify(
        &self,
        caller: &Caller,
        dependency: &DependencyName,
        channel: &str,
        payload: &str,
    ) {
        let _ = (caller, dependency, channel, payload);
    }

    /// Reports an ID that belongs to no message, such as a periodic job's row ID.
    fn on_unrelated_id(&self, id: String) {
        drop(id);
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

    /// Reports queue changes from `call` that the proxy detected only after invoking
    /// [`Self::after`].
    fn on_queue_effects(&self, call: &Call, effects: &[QueueEffect]) {
        let _ = (call, effects);
    }

    /// Reports that the client disconnected during a call. `side` is [`Side::Before`] if the call
    /// had not been forwarded yet. It is [`Side::After`] if the client was waiting for the reply.
    fn on_abandoned(&self, call: &Call, side: Side);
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
