//! The connection from the proxy to the dependency. All writes go through a *gate*, which closes
//! when the client's process is about to be killed.

use std::pin::pin;

use bytes::{Buf, Bytes};
use rehearsal_core::call::Extent;

use super::body::BodyDecoder;
use super::chunked;
use super::client::{Client, MAX_STREAM_READ_AHEAD};
use super::message::{ResponseMessage, join_head_and_body};
use super::reader::{MAX_BODY_LEN, ReadError, Reader, StreamEnd};
use crate::intercept::{CloseMode, Gate, ProxyContext};
use crate::tls::{ReadHalf, Stream, WriteHalf};

/// One client's connection to the dependency.
///
/// The connection is opened only when the first call is forwarded. Otherwise the dependency's idle
/// timeout could expire while the interceptor has paused that call. If the dependency closes the
/// connection while a later call is paused, a new connection is opened. The proxy never reconnects
/// in the middle of a call.
pub(crate) struct Upstream {
    proxy: ProxyContext,
    link: Option<Link>,
}

struct Link {
    reader: Reader<ReadHalf>,
    writer: WriteHalf,
}

/// Limits on buffering a reply before it is delivered.
#[derive(Clone, Copy)]
pub(crate) struct Buffering {
    /// The maximum number of body bytes.
    pub(crate) max_bytes: usize,
    /// Whether the rest of a longer body may be streamed.
    pub(crate) may_stream: bool,
}

/// The result of forwarding a call.
pub(crate) struct Forwarded {
    /// How much of the call the dependency received.
    pub(crate) extent: Extent,
    /// Whether the client disconnected while the call was being forwarded.
    pub(crate) client_closed: bool,
    /// The error, if connecting to the dependency failed.
    pub(crate) connect_error: Option<String>,
}

impl Forwarded {
    pub(crate) fn nothing() -> Self {
        Self {
            extent: Extent::Nothing,
            client_closed: false,
            connect_error: None,
        }
    }
}

/// A failure to read a complete reply.
pub(crate) struct ReplyError {
    pub(crate) reason: String,
    pub(crate) fallback: Fallback,
}

/// The outcome for the client when no valid reply arrives.
pub(crate) enum Fallback {
    /// The client's connection ends in the same way as the upstream connection.
    Disconnect(CloseMode),
    /// The client gets an error response from the proxy.
    Respond(Box<ResponseMessage>),
}

impl ReplyError {
    fn unreachable(reason: String) -> Self {
        Self {
            reason,
            fallback: Fallback::Disconnect(CloseMode::Reset),
        }
    }
}

impl From<ReadError> for ReplyError {
    fn from(failure: ReadError) -> Self {
        match failure {
            ReadError::Ended(StreamEnd::Closed) => Self {
                reason: "the dependency closed the connection before its reply was complete"
                    .to_owned(),
                fallback: Fallback::Disconnect(CloseMode::Close),
            },
            ReadError::Ended(StreamEnd::Lost(error)) => Self {
                reason: format!(
                    "the connection to the dependency was lost before its reply was complete: {error}"
                ),
                fallback: Fallback::Disconnect(CloseMode::Reset),
            },
            ReadError::Malformed(malformed) => {
                let reason = format!("cannot forward the dependency's reply: {malformed}");
                let response = ResponseMessage::error(502, &reason);
                Self {
                    reason,
                    fallback: Fallback::Respond(Box::new(response)),
                }
            }
        }
    }
}

impl Upstream {
    pub(crate) fn new(proxy: ProxyContext) -> Self {
        Self { proxy, link: None }
    }

    /// Waits until the dependency closes an idle connection or sends unexpected data. Returns a
    /// description of what happened.
    pub(crate) async fn wait_idle_close(&mut self) -> String {
        let Some(link) = &mut self.link else {
            return std::future::pending().await;
        };
        link.wait_idle_close().await
    }

    /// Forwards a call. Stops early if the gate closes, or if the client or the dependency
    /// disconnects.
    pub(crate) async fn forward(
        &mut self,
        gate: &Gate,
        client: &mut Client,
        head: Vec<u8>,
        body: Bytes,
    ) -> Forwarded {
        if self.link.as_ref().is_some_and(Link::has_ended) {
            self.link = None;
        }
        // Box this rarely used future. Otherwise it would increase the size of every `forward`
        // future.
        if self.link.is_none()
            && let Err(nothing) = Box::pin(self.connect(gate, client)).await
        {
            return nothing;
        }
        match &mut self.link {
            Some(link) => {
                let bytes = join_head_and_body(head, body);
                link.forward(gate, client, bytes, MAX_BODY_LEN).await
            }
            None => Forwarded::nothing(),
        }
    }

    /// Connects to the dependency. On failure, returns the `Forwarded` result to report for the
    /// call.
    async fn connect(&mut self, gate: &Gate, client: &mut Client) -> Result<(), Forwarded> {
        let nothing = Forwarded::nothing();
        let connecting = gate.forward(async {
            self.link = Some(Link::new(self.proxy.connect().await?));
            Ok(())
        });
        let outcome = tokio::select! {
            biased;
            outcome = connecting => outcome,
            () = client.wait_closed() => return Err(Forwarded { client_closed: true, ..nothing }),
        };
        match outcome {
            Ok(Extent::Full) => Ok(()),
            Ok(_) => Err(nothing),
            Err(error) => {
                let reason = format!("cannot connect to {}: {error}", self.proxy.upstream);
                Err(Forwarded {
                    connect_error: Some(reason),
                    ..nothing
                })
            }
        }
    }

    /// Reads the reply to the forwarded call.
    ///
    /// If the client disconnects first, this method calls `on_client_closed` and shuts down the
    /// sending side of the connection to the dependency. The dependency then sees the disconnect as
    /// it would without a proxy.
    pub(crate) async fn read_reply(
        &mut self,
        client: Option<&mut Client>,
        is_head: bool,
        buffering: Buffering,
        on_client_closed: impl FnOnce(),
    ) -> Result<(ResponseMessage, Option<BodyDecoder>), ReplyError> {
        let Some(Link { reader, writer }) = &mut self.link else {
            return Err(ReplyError::unreachable(
                "not connected to the dependency".to_owned(),
            ));
        };
        let mut reading =
            pin!(reader.read_response(is_head, buffering.max_bytes, buffering.may_stream));
        if let Some(client) = client {
            tokio::select! {
                biased;
                () = client.wait_closed() => on_client_closed(),
                outcome = &mut reading => return outcome.map_err(ReplyError::from),
            }
        }
        let _ = writer.shutdown().await;
        reading.await.map_err(ReplyError::from)
    }

    /// Forwards a piece of a request body, or ends the body if `piece` is `None`.
    pub(crate) async fn forward_piece(
        &mut self,
        gate: &Gate,
        client: &mut Client,
        piece: Option<&Bytes>,
        is_chunked: bool,
    ) -> Forwarded {
        let bytes = match (piece, is_chunked) {
            (Some(piece), true) => chunked::encode_chunk(piece),
            (Some(piece), false) => piece.clone(),
            (None, true) => Bytes::from_static(chunked::LAST_CHUNK),
            (None, false) => Bytes::new(),
        };
        match &mut self.link {
            Some(link) => {
                link.forward(gate, client, bytes, MAX_STREAM_READ_AHEAD)
                    .await
            }
            None => Forwarded::nothing(),
        }
    }

    /// Returns the next piece of a reply body, or `None` at the end of the body. This method is
    /// cancel safe.
    pub(crate) async fn read_body_piece(
        &mut self,
        rest: &mut BodyDecoder,
    ) -> Result<Option<Bytes>, ReadError> {
        match &mut self.link {
            Some(link) => link.reader.read_body_piece(rest).await,
            None => Err(ReadError::Ended(StreamEnd::Closed)),
        }
    }

    /// Drops the connection without reading the rest of the reply.
    pub(crate) fn abandon(&mut self) {
        self.link = None;
    }

    /// Returns the error for a dependency that cannot be reached.
    pub(crate) fn unreachable(reason: String) -> ReplyError {
        ReplyError::unreachable(reason)
    }

    /// Shuts down the sending side of the connection and waits until the dependency closes the
    /// other side. By then, the dependency has released the connection's resources.
    pub(crate) async fn close(self) {
        let Some(Link {
            mut reader,
            mut writer,
        }) = self.link
        else {
            return;
        };
        let _ = writer.shutdown().await;
        while reader.fill().await.is_ok() {
            reader.discard();
        }
    }
}

impl Link {
    fn new(stream: Stream) -> Self {
        let (reader, writer) = stream.into_split();
        Self {
            reader: Reader::new(reader),
            writer,
        }
    }

    /// Returns whether an idle connection was closed or received unexpected data.
    fn has_ended(&self) -> bool {
        self.reader.buffered() > 0 || !self.reader.half().is_idle()
    }

    async fn wait_idle_close(&mut self) -> String {
        if self.reader.buffered() > 0 {
            return "the dependency sent unexpected data".to_owned();
        }
        match self.reader.fill().await {
            Ok(()) => "the dependency sent unexpected data".to_owned(),
            Err(StreamEnd::Closed) => "the dependency closed the connection".to_owned(),
            Err(StreamEnd::Lost(error)) => {
                format!("the connection to the dependency was lost: {error}")
            }
        }
    }

    async fn forward(
        &mut self,
        gate: &Gate,
        client: &mut Client,
        mut bytes: impl Buf,
        read_ahead: usize,
    ) -> Forwarded {
        let Self { reader, writer } = self;
        let total = bytes.remaining();
        let mut client_closed = false;
        let outcome = {
            let writing = pin!(gate.forward(writer.write_all_buf(&mut bytes)));
            // Read while writing. A dependency may reply before it has read the whole request, and
            // then block until the reply is consumed.
            let reading = async {
                while reader.buffered() < read_ahead && reader.fill().await.is_ok() {}
                // The end of the reading must not cancel the write.
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                outcome = writing => outcome.ok(),
                () = client.wait_closed_with_limit(read_ahead) => { client_closed = true; None }
                () = reading => None,
            }
        };
        // `remaining` is exact, because bytes are only consumed once the socket accepts them.
        let extent = match (outcome, bytes.remaining()) {
            (Some(Extent::Full), _) | (_, 0) => Extent::Full,
            (_, remaining) if remaining == total => Extent::Nothing,
            _ => Extent::Partial,
        };
        Forwarded {
            extent,
            client_closed,
            connect_error: None,
        }
    }
}
