//! The `Interceptor` trait, through which proxies report calls and ask what to do with them.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::call::Extent;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};

use super::{Call, Gate, Reply};
use crate::call::QueueEffect;

/// Decides what happens to each call and reply, and receives events from the proxies.
///
/// A proxy calls `before` after reading a complete request and before forwarding any of it. It
/// calls `after` after reading the complete reply and before delivering any of it. Both methods
/// record the event immediately and return a future for the decision. While that future is pending,
/// the call is *held*.
///
/// If the client disconnects while its call is held, the proxy drops the future and calls
/// [`Self::on_abandoned`], unless the call [is delayed](Self::is_delayed).
pub trait Interceptor: Send + Sync + 'static {
    /// Allocates an ID for a new call.
    fn next_call_id(&self) -> CallId;

    /// Reports a new client connection and returns its ID.
    fn on_connect(&self, caller: &Caller, dependency: &DependencyName) -> ConnectionId;

    /// Reports the source address, destination address and gate of a client connection.
    fn on_accept(
        &self,
        connection: ConnectionId,
        addresses: (SocketAddr, SocketAddr),
        gate: &Arc<Gate>,
    ) {
        let _ = (connection, addresses, gate);
    }

    /// Reports the local address of an upstream connection, for comparison with the dependency's
    /// connection log.
    fn on_upstream_connect(&self, dependency: &DependencyName, local: SocketAddr) {
        let _ = (dependency, local);
    }

    /// Reports that a connection has ended on both sides. The client is gone, and the dependency
    /// has closed its side or was never reached.
    fn on_disconnect(&self, connection: ConnectionId, reason: &str);

    /// Decides what happens to a call before it is forwarded.
    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, RequestAction>;

    /// Reports how much of a call the dependency received. This always precedes the reply.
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
    /// the memory limit. If not, long bodies are streamed.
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

    /// Reports a failed TLS handshake on either side of the proxy. Failures that result from it are
    /// not bugs in the system under test.
    fn on_tls_error(&self, reason: &str) {
        let _ = reason;
    }

    /// Reports an invalid request to a checkpoint URL.
    fn on_invalid_announcement(&self, caller: &Caller, reason: &str) {
        let _ = (caller, reason);
    }

    /// Returns whether a held call simulates network delay. Such a call reaches the dependency even
    /// if its client disconnects.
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

    /// Reports an ID that cannot belong to a message, such as the row ID of a periodic job.
    fn on_unrelated_id(&self, id: String) {
        drop(id);
    }

    /// Returns whether a held call will never be released, which blocks its connection permanently.
    fn is_black_holed(&self, call: CallId) -> bool {
        let _ = call;
        false
    }

    /// Checks whether a client that disconnected abruptly has exited. If it has, the future
    /// resolves to `true` once the exit is recorded.
    fn confirm_exit(&self, caller: &Caller) -> BoxFuture<'static, bool> {
        let _ = caller;
        Box::pin(async { false })
    }

    /// Reports queue effects that were observed after the call's reply was reported.
    fn on_queue_effects(&self, call: &Call, effects: &[QueueEffect]) {
        let _ = (call, effects);
    }

    /// Reports the result of a mutation that the proxy applies itself. `Ok` describes what was
    /// done. `Err` explains why the call was forwarded unchanged.
    fn on_mutation_result(&self, call: &Call, outcome: Result<&str, &str>) {
        let _ = (call, outcome);
    }

    /// Waits until a call is due to be replayed. Resolves to `false` if it never will be.
    fn wait_for_replay(&self, call: &Call) -> BoxFuture<'static, bool> {
        let _ = call;
        Box::pin(async { false })
    }

    /// Reports that the client disconnected during a call. `side` is where the call was held. A
    /// disconnect while waiting for the reply counts as [`Side::After`].
    fn on_abandoned(&self, call: &Call, side: Side);
}

/// The interceptor's decision on a request.
#[derive(Clone, Debug)]
pub enum RequestAction {
    /// Forward the request unchanged.
    Forward,
    /// Forward the request twice and deliver the second reply. This applies to HTTP, Redis and AMQP
    /// publishes. The PostgreSQL proxy forwards it once.
    ForwardTwice,
    /// Forward an HTTP request with this body instead of its own.
    ForwardWithBody(bytes::Bytes),
    /// Run the call, roll it back and report success to the client. For a commit, this rolls back
    /// the whole transaction.
    ///
    /// PostgreSQL only. The result is reported to [`Interceptor::on_mutation_result`], and an
    /// unsuitable call is forwarded unchanged.
    RollBack,
    /// Acknowledge a commit immediately and perform it after this delay. PostgreSQL only, and
    /// reported like [`Self::RollBack`].
    AcknowledgeEarly(std::time::Duration),
    /// Change one letter in the longest value. PostgreSQL only, and reported like
    /// [`Self::RollBack`].
    Corrupt,
    /// Forward an HTTP request and replay it on a new connection. The replay happens after the
    /// delay or, without one, when [`Interceptor::wait_for_replay`] resolves.
    ForwardAndReplay(Option<std::time::Duration>),
    /// Drop the request and disconnect the client.
    Disconnect(CloseMode),
    /// Drop the request and send this reply. In PostgreSQL, an error also aborts the transaction on
    /// the server.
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
