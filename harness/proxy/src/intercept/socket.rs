//! Buffered sockets and forwarding helpers for the proxies of binary protocols.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use rehearsal_core::call::{Extent, Side};

use super::{Call, ConnectionContext, ProxyEvent, Reply, ReplyAction, RequestAction};
use crate::tls::Stream;

/// A socket with a read buffer. The fields can be borrowed separately, so that a read and a write
/// can run concurrently.
#[derive(Debug)]
pub struct BufferedSocket {
    pub stream: Stream,
    pub buffer: BytesMut,
    /// The reason why the peer disconnected. This is only set if the peer's last call must still be
    /// forwarded despite the disconnect.
    pub close_reason: Option<String>,
}

impl BufferedSocket {
    pub fn new(stream: impl Into<Stream>) -> Self {
        Self {
            stream: stream.into(),
            buffer: BytesMut::with_capacity(Stream::READ_SIZE),
            close_reason: None,
        }
    }

    /// Waits for data and appends it to the buffer. Returns 0 at the end of the stream. This method
    /// is cancel safe.
    pub async fn fill(&mut self) -> io::Result<usize> {
        self.stream.read(&mut self.buffer).await
    }

    /// Reads into the buffer until the peer disconnects, and returns the reason for the disconnect.
    /// Never returns if the buffer reaches `limit` bytes, or if `close_reason` is already set.
    pub async fn wait_closed(&mut self, limit: usize) -> String {
        loop {
            if self.buffer.len() >= limit || self.close_reason.is_some() {
                // Callers race this against other work, and would take a return for a disconnect.
                std::future::pending::<()>().await;
            }
            match self.fill().await {
                Ok(0) => return "closed its connection".to_owned(),
                Ok(_) => {}
                Err(error) => return format!("lost its connection: {error}"),
            }
        }
    }

    /// Discards incoming data until the peer disconnects.
    pub async fn drain(&mut self) {
        loop {
            self.buffer.clear();
            if matches!(self.fill().await, Ok(0) | Err(_)) {
                return;
            }
        }
    }

    /// Closes the write side. Errors are ignored, because the peer may be gone.
    pub async fn shutdown(&mut self) {
        let _ = self.stream.shutdown().await;
    }
}

/// Returns the reason why a stream ended, or `None` if `read` returned data.
pub fn close_reason(read: io::Result<usize>) -> Option<String> {
    match read {
        Ok(0) => Some("closed its connection".to_owned()),
        Ok(_) => None,
        Err(error) => Some(format!("lost its connection: {error}")),
    }
}

/// The reason that forwarding stopped early.
#[derive(Debug)]
pub enum Interrupted {
    /// The client's process is about to be killed, so none of its data may pass any more.
    GateClosed,
    /// The client disconnected.
    Client(String),
    /// The proxy is closing.
    Closing,
}

/// Waits for the interceptor's decision on a call. Meanwhile, buffers at most `read_ahead` further
/// bytes from the client.
///
/// Fails if the client disconnects first. A call delayed by a slow-network fault counts as sent, so
/// it keeps waiting.
pub async fn await_decision(
    call: &Arc<Call>,
    context: &ConnectionContext,
    client: &mut BufferedSocket,
    read_ahead: usize,
) -> Result<RequestAction, Interrupted> {
    let interceptor = &context.proxy.interceptor;
    let mut decision = interceptor.before(Arc::clone(call));
    let interrupted = loop {
        // The decision is polled first, so that a call that is not held goes through even if its
        // client has closed the connection right after sending it.
        tokio::select! {
            biased;
            decision = &mut decision => return Ok(decision),
            reason = client.wait_closed(read_ahead) => {
                if !interceptor.is_delayed(call) {
                    break Interrupted::Client(reason);
                }
                client.close_reason = Some(reason);
            }
            () = context.closing.cancelled() => break Interrupted::Closing,
        }
    };
    interceptor.on_event(ProxyEvent::Abandoned(call, Side::Before));
    Err(interrupted)
}

/// Like [`await_decision`], for the reply to a call.
pub async fn await_reply_decision(
    call: &Arc<Call>,
    reply: Reply,
    context: &ConnectionContext,
    client: &mut BufferedSocket,
    read_ahead: usize,
) -> Result<ReplyAction, Interrupted> {
    let interceptor = &context.proxy.interceptor;
    let decision = interceptor.after(Arc::clone(call), Arc::new(reply), true);
    let interrupted = tokio::select! {
        biased;
        decision = decision => return Ok(decision),
        reason = client.wait_closed(read_ahead) => Interrupted::Client(reason),
        () = context.closing.cancelled() => Interrupted::Closing,
    };
    interceptor.on_event(ProxyEvent::Abandoned(call, Side::After));
    Err(interrupted)
}

/// Waits until the dependency no longer hangs, and returns whether it did hang. Call this before
/// forwarding traffic that is not part of a call. Meanwhile, buffers at most `read_ahead` further
/// bytes from the client.
pub async fn wait_while_hanging(
    context: &ConnectionContext,
    client: &mut BufferedSocket,
    read_ahead: usize,
) -> Result<bool, Interrupted> {
    let mut has_waited = false;
    while let Some(ended) = context.proxy.hold_traffic() {
        has_waited = true;
        tokio::select! {
            () = ended => {}
            reason = client.wait_closed(read_ahead) => return Err(Interrupted::Client(reason)),
            () = context.closing.cancelled() => return Err(Interrupted::Closing),
        }
    }
    Ok(has_waited)
}

/// Writes `bytes` to the dependency, and stops if the client's process is about to be killed.
/// Meanwhile, buffers at most `read_ahead` further bytes from the client.
///
/// This function also reads from the dependency while writing. Otherwise the proxy and the
/// dependency could deadlock, each waiting for the other to read.
pub async fn forward(
    bytes: &[u8],
    context: &ConnectionContext,
    upstream: &mut BufferedSocket,
    client: &mut BufferedSocket,
    read_ahead: usize,
) -> (Extent, Option<Interrupted>) {
    let BufferedSocket { stream, buffer, .. } = upstream;
    let stream = &*stream;
    let forwarding = context.proxy.gate.forward(stream.write(bytes));
    tokio::pin!(forwarding);
    let mut reading = true;
    loop {
        // The write is polled first, so that a disconnect cannot cut off a write that needs no
        // waiting.
        tokio::select! {
            biased;
            written = &mut forwarding => return match written {
                Ok(Extent::Full) => (Extent::Full, None),
                Ok(extent) => (extent, Some(Interrupted::GateClosed)),
                // The dependency closed the connection. There is nothing to report here, because
                // the caller will reach the end of the stream when it reads the reply.
                Err(_) => (Extent::Partial, None),
            },
            read = stream.read(buffer), if reading => reading = close_reason(read).is_none(),
            reason = client.wait_closed(read_ahead) => {
                return (Extent::Partial, Some(Interrupted::Client(reason)));
            }
            () = context.closing.cancelled() => return (Extent::Partial, Some(Interrupted::Closing)),
        }
    }
}
