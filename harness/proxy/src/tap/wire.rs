//! Buffered sockets and forwarding helpers for the proxies of binary protocols.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use rehearsal_core::boundary::{Extent, Side};

use super::{Before, Call, ConnectionContext};
use crate::tls::Stream;

/// A socket with a read buffer. The fields can be borrowed separately, so that a read and a write
/// can run concurrently.
#[derive(Debug)]
pub struct BufferedSocket {
    pub stream: Stream,
    pub buffer: BytesMut,
    /// The reason that the peer disconnected, if one of its calls is still in progress.
    pub left: Option<String>,
}

impl BufferedSocket {
    pub fn new(stream: impl Into<Stream>) -> Self {
        Self {
            stream: stream.into(),
            buffer: BytesMut::with_capacity(Stream::READ),
            left: None,
        }
    }

    /// Waits for data and appends it to the buffer. Returns 0 at the end of the stream. Cancel
    /// safe.
    pub async fn fill(&mut self) -> io::Result<usize> {
        self.stream.read(&mut self.buffer).await
    }

    /// Reads until the peer disconnects and returns the reason. Never resolves once `limit` bytes
    /// are buffered, or if the disconnect is already recorded.
    pub async fn gone(&mut self, limit: usize) -> String {
        loop {
            if self.buffer.len() >= limit || self.left.is_some() {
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
    pub async fn drained(&mut self) {
        loop {
            self.buffer.clear();
            if matches!(self.fill().await, Ok(0) | Err(_)) {
                return;
            }
        }
    }

    /// Closes the write side. Errors are ignored, because the peer may be gone.
    pub async fn finish(&mut self) {
        let _ = self.stream.shutdown().await;
    }
}

/// Returns the reason that a stream ended, if this read reached its end.
pub fn ended(read: io::Result<usize>) -> Option<String> {
    match read {
        Ok(0) => Some("closed its connection".to_owned()),
        Ok(_) => None,
        Err(error) => Some(format!("lost its connection: {error}")),
    }
}

/// The reason that forwarding stopped early.
#[derive(Debug)]
pub enum Stopped {
    GateClosed,
    /// The client disconnected.
    Client(String),
    /// The proxy is closing.
    Closing,
}

/// Waits for the interceptor's decision on a call. Fails if the client disconnects first, unless
/// the call is only delayed. Buffers at most `read_ahead` bytes from the client.
pub async fn decided(
    call: &Arc<Call>,
    context: &ConnectionContext,
    client: &mut BufferedSocket,
    ahead: usize,
) -> Result<Before, Stopped> {
    let director = &context.tap.director;
    let mut decision = director.before(Arc::clone(call));
    let stopped = loop {
        tokio::select! {
            biased;
            decision = &mut decision => return Ok(decision),
            reason = client.gone(ahead) => {
                if !director.is_late(call) {
                    break Stopped::Client(reason);
                }
                client.left = Some(reason);
            }
            () = context.closing.cancelled() => break Stopped::Closing,
        }
    };
    director.abandoned(call, Side::Before);
    Err(stopped)
}

/// Writes to the dependency through the gate. It also reads from the dependency, which may block on
/// sending a reply before it reads more. Buffers at most `read_ahead` bytes from the client.
pub async fn pass(
    bytes: &[u8],
    context: &ConnectionContext,
    upstream: &mut BufferedSocket,
    client: &mut BufferedSocket,
    ahead: usize,
) -> (Extent, Option<Stopped>) {
    let BufferedSocket { stream, buffer, .. } = upstream;
    let stream = &*stream;
    let forwarding = context.tap.gate.forward(stream.write(bytes));
    tokio::pin!(forwarding);
    let mut reading = true;
    loop {
        tokio::select! {
            biased;
            written = &mut forwarding => return match written {
                Ok(Extent::Whole) => (Extent::Whole, None),
                Ok(extent) => (extent, Some(Stopped::GateClosed)),
                // The dependency closed the connection. The caller still reads any remaining data,
                // and then sees the end of the stream.
                Err(_) => (Extent::Partly, None),
            },
            read = stream.read(buffer), if reading => reading = ended(read).is_none(),
            reason = client.gone(ahead) => {
                return (Extent::Partly, Some(Stopped::Client(reason)));
            }
            () = context.closing.cancelled() => return (Extent::Partly, Some(Stopped::Closing)),
        }
    }
}
