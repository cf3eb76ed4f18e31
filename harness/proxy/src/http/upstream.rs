//! The dependency side of a proxied connection.

use std::pin::pin;

use bytes::{Buf, Bytes};
use rehearsal_core::boundary::Extent;

use super::body::Rest;
use super::chunked;
use super::client::{AHEAD_OF_STREAM, Client};
use super::message::{ResponseMessage, joined};
use super::reader::{BODY_LIMIT, End, NoMessage, Reader};
use crate::tap::{Discard, Gate, TapContext};
use crate::tls::{ReadHalf, Stream, WriteHalf};

/// The upstream connection for one client connection.
///
/// It connects when the first call is forwarded, so that a held call does not run into the
/// dependency's idle timeout. It also reconnects if the dependency closed the connection while a
/// call was held. It never reconnects once any byte of a call has been sent.
pub(crate) struct Upstream {
    tap: TapContext,
    link: Option<Link>,
}

struct Link {
    reader: Reader<ReadHalf>,
    writer: WriteHalf,
}

/// Limits on buffering a reply before it is delivered.
#[derive(Clone, Copy)]
pub(crate) struct Hold {
    /// The maximum number of body bytes.
    pub(crate) most: usize,
    /// Whether the rest may be streamed.
    pub(crate) may_stream: bool,
}

/// The result of forwarding a call.
pub(crate) struct Forwarded {
    /// How much of the call the dependency received.
    pub(crate) extent: Extent,
    /// Whether the client disconnected in the meantime.
    pub(crate) left: bool,
    /// The error, if connecting to the dependency failed.
    pub(crate) unreachable: Option<String>,
}

impl Forwarded {
    pub(crate) fn nothing() -> Self {
        Self {
            extent: Extent::Nothing,
            left: false,
            unreachable: None,
        }
    }
}

/// A failure to read a complete reply.
pub(crate) struct Broken {
    pub(crate) reason: String,
    pub(crate) instead: Instead,
}

/// The outcome for the client when no valid reply arrives.
pub(crate) enum Instead {
    /// The client's connection ends in the same way as the upstream connection.
    Discard(Discard),
    /// The client gets an error response from the proxy.
    Answer(Box<ResponseMessage>),
}

impl Broken {
    fn unreachable(reason: String) -> Self {
        Self {
            reason,
            instead: Instead::Discard(Discard::Reset),
        }
    }
}

impl From<NoMessage> for Broken {
    fn from(no: NoMessage) -> Self {
        match no {
            NoMessage::Ended(End::Closed) => Self {
                reason: "the dependency closed the connection before its reply was complete".to_owned(),
                instead: Instead::Discard(Discard::Close),
            },
            NoMessage::Ended(End::Lost(error)) => Self {
                reason: format!(
                    "the connection to the dependency was lost before its reply was complete: {error}"
                ),
                instead: Instead::Discard(Discard::Reset),
            },
            NoMessage::Malformed(malformed) => {
                let reason = format!("cannot forward the dependency's reply: {malformed}");
                let answer = ResponseMessage::refusal(502, &reason);
                Self {
                    reason,
                    instead: Instead::Answer(Box::new(answer)),
                }
            }
        }
    }
}

impl Upstream {
    pub(crate) fn new(tap: TapContext) -> Self {
        Self { tap, link: None }
    }

    /// Waits until the dependency closes an idle connection or sends unexpected data. Returns the
    /// reason.
    pub(crate) async fn idle_end(&mut self) -> String {
        let Some(link) = &mut self.link else {
            return std::future::pending().await;
        };
        link.idle_end().await
    }

    /// Forwards a call. Stops early if the gate closes or either side disconnects.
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
        // Boxed to keep the future of every call small.
        if self.link.is_none()
            && let Err(nothing) = Box::pin(self.connect(gate, client)).await
        {
            return nothing;
        }
        match &mut self.link {
            Some(link) => {
                let wire = joined(head, body);
                link.forward(gate, client, wire, BODY_LIMIT).await
            }
            None => Forwarded::nothing(),
        }
    }

    /// Connects to the dependency. On failure, returns the result of the call.
    async fn connect(&mut self, gate: &Gate, client: &mut Client) -> Result<(), Forwarded> {
        let nothing = Forwarded::nothing();
        let connecting = gate.forward(async {
            self.link = Some(Link::of(self.tap.connect().await?));
            Ok(())
        });
        let outcome = tokio::select! {
            biased;
            outcome = connecting => outcome,
            () = client.gone() => return Err(Forwarded { left: true, ..nothing }),
        };
        match outcome {
            Ok(Extent::Whole) => Ok(()),
            Ok(_) => Err(nothing),
            Err(error) => {
                let reason = format!("cannot connect to {}: {error}", self.tap.upstream);
                Err(Forwarded {
                    unreachable: Some(reason),
                    ..nothing
                })
            }
        }
    }

    /// Reads the reply to the forwarded call.
    ///
    /// If the client disconnects first, this calls `on_client_closed` and half-closes the upstream
    /// connection. The dependency then sees the disconnect as it would without a proxy.
    pub(crate) async fn reply(
        &mut self,
        client: Option<&mut Client>,
        to_head: bool,
        hold: Hold,
        left: impl FnOnce(),
    ) -> Result<(ResponseMessage, Option<Rest>), Broken> {
        let Some(Link { reader, writer }) = &mut self.link else {
            return Err(Broken::unreachable("not connected to the dependency".to_owned()));
        };
        let mut reading = pin!(reader.response(to_head, hold.most, hold.may_stream));
        if let Some(client) = client {
            tokio::select! {
                biased;
                () = client.gone() => left(),
                outcome = &mut reading => return outcome.map_err(Broken::from),
            }
        }
        let _ = writer.shutdown().await;
        reading.await.map_err(Broken::from)
    }

    /// Forwards a piece of a request body, or ends the body if `piece` is `None`.
    pub(crate) async fn forward_piece(
        &mut self,
        gate: &Gate,
        client: &mut Client,
        piece: Option<&Bytes>,
        chunks: bool,
    ) -> Forwarded {
        let wire = match (piece, chunks) {
            (Some(piece), true) => chunked::chunk(piece),
            (Some(piece), false) => piece.clone(),
            (None, true) => Bytes::from_static(chunked::LAST),
            (None, false) => Bytes::new(),
        };
        match &mut self.link {
            Some(link) => link.forward(gate, client, wire, AHEAD_OF_STREAM).await,
            None => Forwarded::nothing(),
        }
    }

    /// Returns the next piece of a reply body, or `None` at its end. Cancel safe.
    pub(crate) async fn piece(&mut self, rest: &mut Rest) -> Result<Option<Bytes>, NoMessage> {
        match &mut self.link {
            Some(link) => link.reader.piece(rest).await,
            None => Err(NoMessage::Ended(End::Closed)),
        }
    }

    /// Drops the connection without reading the rest of the reply.
    pub(crate) fn abandon(&mut self) {
        self.link = None;
    }

    /// Returns the error for a dependency that cannot be reached.
    pub(crate) fn unreachable(reason: String) -> Broken {
        Broken::unreachable(reason)
    }

    /// Half-closes the connection and waits for the dependency to close it. Only then has the
    /// dependency released the connection's resources.
    pub(crate) async fn part(self) {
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
    fn of(stream: Stream) -> Self {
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

    async fn idle_end(&mut self) -> String {
        if self.reader.buffered() > 0 {
            return "the dependency sent unexpected data".to_owned();
        }
        match self.reader.fill().await {
            Ok(()) => "the dependency sent unexpected data".to_owned(),
            Err(End::Closed) => "the dependency closed the connection".to_owned(),
            Err(End::Lost(error)) => format!("the connection to the dependency was lost: {error}"),
        }
    }

    async fn forward(
        &mut self,
        gate: &Gate,
        client: &mut Client,
        mut wire: impl Buf,
        ahead: usize,
    ) -> Forwarded {
        let Self { reader, writer } = self;
        let whole = wire.remaining();
        let mut left = false;
        let outcome = {
            let writing = pin!(gate.forward(writer.write_all_buf(&mut wire)));
            // A dependency may reply before it has read the whole request, and then stop reading.
            let reading = async {
                while reader.buffered() < ahead && reader.fill().await.is_ok() {}
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                outcome = writing => outcome.ok(),
                () = client.gone_within(ahead) => { left = true; None }
                () = reading => None,
            }
        };
        // `remaining` is exact, because bytes are only consumed once the socket accepts them.
        let extent = match (outcome, wire.remaining()) {
            (Some(Extent::Whole), _) | (_, 0) => Extent::Whole,
            (_, remaining) if remaining == whole => Extent::Nothing,
            _ => Extent::Partly,
        };
        Forwarded {
            extent,
            left,
            unreachable: None,
        }
    }
}
