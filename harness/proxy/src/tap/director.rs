//! The `Interceptor` trait, through which proxies report calls and ask what to do with them.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::boundary::Extent;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{Author, CallId, ConnectionId, DependencyName};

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
pub trait Director: Send + Sync + 'static {
    /// Allocates an ID for a new call.
    fn next_call(&self) -> CallId;

    /// Reports a new client connection and returns its ID.
    fn connected(&self, author: &Author, dependency: &DependencyName) -> ConnectionId;

    /// Reports the source and destination addresses of a client connection, and its own gate.
    fn accepted(&self, connection: ConnectionId, ends: (SocketAddr, SocketAddr), gate: &Arc<Gate>) {
        let _ = (connection, ends, gate);
    }

    /// Reports the local address of an upstream connection, for comparison with the dependency's
    /// connection log.
    fn reached(&self, dependency: &DependencyName, local: SocketAddr) {
        let _ = (dependency, local);
    }

    /// Reports that a connection has ended on both sides. The client is gone, and the dependency
    /// has closed its side or was never reached.
    fn disconnected(&self, connection: ConnectionId, reason: &str);

    /// Decides what happens to a call before it is forwarded.
    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, Before>;

    /// Reports how much of a call the dependency received. This always precedes the reply.
    fn forwarded(&self, call: &Call, extent: Extent);

    /// Decides what happens to a reply before it is delivered. `deliverable` is `false` if the
    /// client has already disconnected.
    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, After>;

    /// Returns whether HTTP request bodies for this dependency must be buffered completely, up to
    /// the memory limit. If not, long bodies are streamed.
    fn reads_bodies(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        true
    }

    /// Returns whether HTTP reply bodies from this dependency must be buffered completely.
    fn reads_replies(&self, dependency: &DependencyName) -> bool {
        let _ = dependency;
        false
    }

    /// Reports the length and SHA-256 digest of a streamed body, and whether it was complete.
    fn streamed(&self, call: &Call, side: Side, len: u64, sha256: &[u8], whole: bool) {
        let _ = (call, side, len, sha256, whole);
    }

    /// Reports a failed TLS handshake on either side of the proxy. The system under test is not to
    /// blame for the consequences.
    fn tls_failed(&self, reason: &str) {
        let _ = reason;
    }

    /// Reports an invalid request to a checkpoint URL.
    fn misannounced(&self, author: &Author, reason: &str) {
        let _ = (author, reason);
    }

    /// Returns whether a held call simulates network delay. Such a call reaches the dependency even
    /// if its client disconnects.
    fn is_late(&self, call: &Call) -> bool {
        let _ = call;
        false
    }

    /// Reports that a dependency sent a client a message on a channel that it listens to.
    fn notified(&self, author: &Author, dependency: &DependencyName, channel: &str, payload: &str) {
        let _ = (author, dependency, channel, payload);
    }

    /// Reports an ID that cannot belong to a message, such as the row ID of a periodic job.
    fn nobodys(&self, id: String) {
        drop(id);
    }

    /// Returns whether a held call will never be released, which blocks its connection permanently.
    fn is_swallowed(&self, call: CallId) -> bool {
        let _ = call;
        false
    }

    /// Checks whether a client that disconnected abruptly has exited. If it has, the future
    /// resolves to `true` once the exit is recorded.
    fn died(&self, author: &Author) -> BoxFuture<'static, bool> {
        let _ = author;
        Box::pin(async { false })
    }

    /// Reports queue effects that were observed after the call's reply was reported.
    fn queue_effects(&self, call: &Call, effects: &[QueueEffect]) {
        let _ = (call, effects);
    }

    /// Reports the result of a mutation that the proxy applies itself. `Ok` describes what was
    /// done. `Err` explains why the call was forwarded unchanged.
    fn misbehaved(&self, call: &Call, outcome: Result<&str, &str>) {
        let _ = (call, outcome);
    }

    /// Waits until a call is due to be replayed. Resolves to `false` if it never will be.
    fn moment(&self, call: &Call) -> BoxFuture<'static, bool> {
        let _ = call;
        Box::pin(async { false })
    }

    /// Reports that the client disconnected while the call was held on this side. A disconnect
    /// while waiting for the reply counts as [`Side::After`].
    fn abandoned(&self, call: &Call, side: Side);
}

/// The interceptor's decision on a request.
#[derive(Clone, Debug)]
pub enum Before {
    /// Forward the request unchanged.
    Forward,
    /// Forward the request twice and deliver the second reply. This applies to HTTP, Redis and AMQP
    /// publishes. The PostgreSQL proxy forwards it once.
    ForwardTwice,
    /// Forward an HTTP request with this body instead of its own.
    ForwardInstead(bytes::Bytes),
    /// Run the call, roll it back and report success to the client. For a commit, this rolls back
    /// the whole transaction.
    ///
    /// PostgreSQL only. The result is reported to [`Director::on_mutation_result`], and an
    /// unsuitable call is forwarded unchanged.
    TakeBack,
    /// Acknowledge a commit immediately and perform it after this delay. PostgreSQL only, and
    /// reported like [`Self::RollBack`].
    AnswerFirst(std::time::Duration),
    /// Change one letter in the longest value. PostgreSQL only, and reported like
    /// [`Self::RollBack`].
    Spoil,
    /// Forward an HTTP request and replay it on a new connection. The replay happens after the
    /// delay or, without one, when [`Director::wait_for_replay`] resolves.
    ForwardAgain(Option<std::time::Duration>),
    /// Drop the request and disconnect the client.
    Discard(Discard),
    /// Drop the request and send this reply. In PostgreSQL, an error also aborts the transaction on
    /// the server.
    Answer(Reply),
}

/// The interceptor's decision on a reply.
#[derive(Clone, Debug)]
pub enum After {
    /// Deliver the reply unchanged.
    Deliver,
    /// Drop the reply and disconnect the client.
    Discard(Discard),
    /// Deliver this reply instead.
    Replace(Reply),
}

/// The way to disconnect a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discard {
    /// Close the connection normally (FIN).
    Close,
    /// Reset the connection (RST).
    Reset,
}
