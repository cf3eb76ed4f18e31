//! One side of a tapped connection: a socket and what was read from it.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use rehearsal_core::boundary::{Extent, Side as Boundary};

use super::{Before, Call, ConnectionContext};
use crate::tls::Stream;

/// A socket with a read buffer. Reading and writing borrow different parts of it, so
/// that one never has to wait for the other.
#[derive(Debug)]
pub struct BufferedSocket {
    pub stream: Stream,
    pub buffer: BytesMut,
    /// How the other end went away, where something that it sent goes on without it.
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

    /// Reads what is there, and waits if nothing is. Zero at the end of the stream.
    /// Dropping the future loses nothing.
    pub async fn fill(&mut self) -> io::Result<usize> {
        self.stream.read(&mut self.buffer).await
    }

    /// Reads on until the other end is gone, and says how it went. Stops reading, and
    /// waits for ever, once `limit` bytes are buffered, or where that is known already.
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

    /// Reads on until the other end is gone, and keeps nothing.
    pub async fn drained(&mut self) {
        loop {
            self.buffer.clear();
            if matches!(self.fill().await, Ok(0) | Err(_)) {
                return;
            }
        }
    }

    /// Tells the other end that nothing more comes. It may be gone already.
    pub async fn finish(&mut self) {
        let _ = self.stream.shutdown().await;
    }
}

/// How a stream ended, if this read was its end.
pub fn ended(read: io::Result<usize>) -> Option<String> {
    match read {
        Ok(0) => Some("closed its connection".to_owned()),
        Ok(_) => None,
        Err(error) => Some(format!("lost its connection: {error}")),
    }
}

/// Why not all was passed on to a dependency.
#[derive(Debug)]
pub enum Stopped {
    GateClosed,
    /// The client left.
    Client(String),
    /// The tap is being closed.
    Closing,
}

/// What is decided on a call before its dependency gets it. A client that goes away takes a
/// call along that is held, but none that is late. Of the client no more than `ahead` is taken.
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
    director.abandoned(call, Boundary::Before);
    Err(stopped)
}

/// Writes to the dependency through the gate, and reads from it meanwhile: it may have to
/// be rid of an answer before it reads on. Of the client no more than `ahead` is taken.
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
                // The dependency has ended the connection. What it said before is
                // still to be read, and its end will be.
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
