//! The client side of a proxied connection: reads requests, sends responses and detects
//! disconnects.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;

use bytes::Bytes;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::body::Rest;
use super::chunked;
use super::message::{RequestMessage, ResponseMessage, joined};
use super::reader::{BODY_LIMIT, End, MalformedHttp, NoMessage, Reader, RequestHead};
use crate::tap::Discard;
use crate::tls::{ReadHalf, Stream, WriteHalf};

/// The maximum number of bytes to read ahead while a call is held. Beyond this, a disconnect is
/// only noticed after the call ends.
const AHEAD_LIMIT: usize = BODY_LIMIT;
/// The read-ahead limit while a body is streamed.
pub(super) const AHEAD_OF_STREAM: usize = 256 * 1024;
/// The maximum number of bytes to discard from a rejected client before resetting its connection.
const LINGER_LIMIT: usize = BODY_LIMIT;

/// The result of reading the next request.
#[expect(
    clippy::large_enum_variant,
    reason = "values are consumed immediately and never stored"
)]
pub(crate) enum Incoming {
    /// A request, with a decoder for the rest of its body if it is incomplete.
    Request(RequestMessage, Option<Rest>),
    /// The client disconnected, possibly in the middle of a request.
    Left,
    /// The client sent something that is not a valid request.
    Refused(MalformedHttp),
}

/// The way to close a client connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parting {
    /// The client has already disconnected.
    Left,
    /// Leave the connection open until the process dies. Its gate is closed, and it must not
    /// notice.
    AwaitDeath,
    /// Close or reset the connection.
    Discard(Discard),
}

/// An accepted connection.
pub(crate) struct Client {
    reader: Reader<ReadHalf>,
    writer: WriteHalf,
    /// Reused for all calls. It stays ready once it has resolved.
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Whether the client disconnected while its call is still in progress.
    left: bool,
}

impl Client {
    /// Wraps an accepted connection. Once `closing` is cancelled, the client counts as
    /// disconnected.
    pub(crate) fn new(stream: Stream, closing: CancellationToken) -> Self {
        let (reader, writer) = stream.into_split();
        Self {
            reader: Reader::new(reader),
            writer,
            closing: Box::pin(closing.cancelled_owned()),
            left: false,
        }
    }

    /// Records that the client disconnected while its call continues. Later waits ignore the
    /// disconnect.
    pub(crate) fn outlive(&mut self) {
        self.left = true;
    }

    pub(crate) fn is_outlived(&self) -> bool {
        self.left
    }

    /// Reads the next request with its complete body.
    pub(crate) async fn request(&mut self) -> Incoming {
        match self.next(BODY_LIMIT).await {
            Incoming::Request(_, Some(_)) => Incoming::Refused(MalformedHttp::BodyTooLong),
            incoming => incoming,
        }
    }

    /// Reads the next request, buffering up to `max_buffered` bytes of its body.
    pub(crate) async fn next(&mut self, held: usize) -> Incoming {
        let reading = pin!(Self::read_request(&mut self.reader, &mut self.writer, held));
        tokio::select! {
            biased;
            () = &mut self.closing => Incoming::Left,
            incoming = reading => match incoming {
                Ok((request, rest)) => Incoming::Request(request, rest),
                Err(NoMessage::Ended(_)) => Incoming::Left,
                Err(NoMessage::Malformed(malformed)) => Incoming::Refused(malformed),
            },
        }
    }

    async fn read_request(
        reader: &mut Reader<ReadHalf>,
        writer: &mut WriteHalf,
        at_most: usize,
    ) -> Result<(RequestMessage, Option<Rest>), NoMessage> {
        let head: RequestHead = reader.request_head().await?;
        if head.expects_continue() && reader.lacks_body(&head) {
            // If the client has disconnected, the next read reports it.
            let _ = writer
                .write_all_buf(&mut &b"HTTP/1.1 100 Continue\r\n\r\n"[..])
                .await;
        }
        reader.request_body(head, at_most).await
    }

    /// Returns the next piece of a request body, or `None` at its end. Cancel safe.
    pub(crate) async fn piece(&mut self, rest: &mut Rest) -> Result<Option<Bytes>, NoMessage> {
        tokio::select! {
            biased;
            () = &mut self.closing => Err(NoMessage::Ended(End::Closed)),
            piece = self.reader.piece(rest) => piece,
        }
    }

    /// Waits until the client disconnects, buffering any data that it sends.
    pub(crate) fn gone(&mut self) -> impl Future<Output = ()> {
        self.gone_within(AHEAD_LIMIT)
    }

    /// Like [`Self::wait_closed`], but stops reading once `read_ahead` bytes are buffered.
    pub(crate) fn gone_within(&mut self, ahead: usize) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            while !self.left && self.reader.buffered() < ahead {
                match self.reader.poll_fill(cx) {
                    Poll::Ready(Ok(())) => {}
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    Poll::Pending => break,
                }
            }
            self.closing.as_mut().poll(cx)
        })
    }

    /// Awaits `future`, or returns `None` if the client disconnects first.
    pub(crate) async fn hold<F: Future>(&mut self, held: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = held => Some(output),
            () = self.gone() => None,
        }
    }

    /// Sends a response. Returns `false` if it could not be sent completely.
    pub(crate) async fn send(
        &mut self,
        response: &ResponseMessage,
        request: &RequestMessage,
        keeps_alive: bool,
    ) -> bool {
        let (head, body) = response.wire(request, keeps_alive);
        self.write(head, body).await
    }

    /// Sends a response head and the buffered prefix of its body. Returns `false` on failure.
    pub(crate) async fn send_begun(&mut self, head: Vec<u8>, body: Bytes, chunks: bool) -> bool {
        let first = if chunks && !body.is_empty() {
            chunked::chunk(&body)
        } else {
            body
        };
        self.write(head, first).await
    }

    /// Sends a piece of a response body, or ends the body if `piece` is `None`.
    pub(crate) async fn send_piece(&mut self, piece: Option<&Bytes>, chunks: bool) -> bool {
        let wire = match (piece, chunks) {
            (Some(piece), true) => chunked::chunk(piece),
            (Some(piece), false) => piece.clone(),
            (None, true) => Bytes::from_static(chunked::LAST),
            (None, false) => return true,
        };
        self.write(Vec::new(), wire).await
    }

    /// Sends an error response for a request that could not be parsed.
    pub(crate) async fn refuse(&mut self, malformed: &MalformedHttp) {
        let text = format!("the proxy rejected this request: {malformed}");
        let response = ResponseMessage::refusal(malformed.status(), &text);
        let nothing = RequestMessage::default();
        self.send(&response, &nothing, false).await;
    }

    async fn write(&mut self, head: Vec<u8>, body: Bytes) -> bool {
        let mut wire = joined(head, body);
        let writing = pin!(self.writer.write_all_buf(&mut wire));
        tokio::select! {
            biased;
            written = writing => written.is_ok(),
            () = &mut self.closing => false,
        }
    }

    /// Closes the connection and waits until it has ended.
    pub(crate) async fn part(mut self, parting: Parting) {
        match parting {
            Parting::Left => {}
            Parting::AwaitDeath => self.gone().await,
            Parting::Discard(Discard::Close) => {
                let _ = self.writer.shutdown().await;
                // Closing with unread data would reset the connection, and the client could lose
                // the last response.
                let mut taken = 0;
                loop {
                    taken += self.reader.buffered();
                    self.reader.discard();
                    if taken > LINGER_LIMIT {
                        return self.writer.reset();
                    }
                    let more = tokio::select! {
                        biased;
                        more = self.reader.fill() => more.is_ok(),
                        () = &mut self.closing => false,
                    };
                    if !more {
                        return;
                    }
                }
            }
            Parting::Discard(Discard::Reset) => self.writer.reset(),
        }
    }
}
