//! The connection between a client and the proxy. This module reads requests, sends responses and
//! detects disconnects.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;

use bytes::Bytes;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::body::BodyDecoder;
use super::chunked;
use super::message::{RequestMessage, ResponseMessage, join_head_and_body};
use super::reader::{MAX_BODY_LEN, MalformedHttp, ReadError, Reader, RequestHead, StreamEnd};
use crate::intercept::CloseMode;
use crate::tls::{ReadHalf, Stream, WriteHalf};

/// The maximum number of bytes to read ahead while a call waits. The proxy reads ahead to detect a
/// disconnect. Beyond this limit, a disconnect goes unnoticed until the call ends.
const MAX_READ_AHEAD: usize = MAX_BODY_LEN;
/// Like [`MAX_READ_AHEAD`], but applies while a body is being streamed.
pub(super) const MAX_STREAM_READ_AHEAD: usize = 256 * 1024;
/// The maximum number of bytes to read and discard while closing a connection. If the client sends
/// more, the connection is reset.
const MAX_DISCARDED_BYTES: usize = MAX_BODY_LEN;

/// The result of reading the next request.
#[expect(
    clippy::large_enum_variant,
    reason = "values are consumed immediately and never stored"
)]
pub(crate) enum Incoming {
    /// A request. If its body is incomplete, the [`BodyDecoder`] is present and reads the rest.
    Request(RequestMessage, Option<BodyDecoder>),
    /// The client disconnected, possibly in the middle of a request.
    Disconnected,
    /// The client sent something that is not a valid request.
    Malformed(MalformedHttp),
}

/// The way to close a client connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientClose {
    /// The client has already disconnected.
    Disconnected,
    /// Leave the connection open until the process dies. The process is about to be killed, and
    /// must not see an error first.
    AwaitExit,
    /// Close or reset the connection.
    Disconnect(CloseMode),
}

/// An accepted connection.
pub(crate) struct Client {
    reader: Reader<ReadHalf>,
    writer: WriteHalf,
    /// Resolves when the proxy closes, and stays ready afterwards. The future is reused for every
    /// request on this connection.
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Whether the client disconnected while its call is still in progress.
    is_detached: bool,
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
            is_detached: false,
        }
    }

    /// Records that the client has disconnected, but that its call must still be forwarded. From
    /// now on, [`Self::wait_closed`] ignores the disconnect.
    pub(crate) fn detach(&mut self) {
        self.is_detached = true;
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Reads the next request with its complete body.
    pub(crate) async fn next_complete_request(&mut self) -> Incoming {
        match self.next_request(MAX_BODY_LEN).await {
            Incoming::Request(_, Some(_)) => Incoming::Malformed(MalformedHttp::BodyTooLong),
            incoming => incoming,
        }
    }

    /// Returns the number of bytes that were received after the latest request.
    pub(crate) fn unread(&self) -> usize {
        self.reader.buffered()
    }

    /// Reads the next request, buffering up to `max_buffered` bytes of its body.
    pub(crate) async fn next_request(&mut self, max_buffered: usize) -> Incoming {
        let reading = pin!(Self::read_request(
            &mut self.reader,
            &mut self.writer,
            max_buffered
        ));
        tokio::select! {
            biased;
            () = &mut self.closing => Incoming::Disconnected,
            incoming = reading => match incoming {
                Ok((request, rest)) => Incoming::Request(request, rest),
                Err(ReadError::Ended(_)) => Incoming::Disconnected,
                Err(ReadError::Malformed(malformed)) => Incoming::Malformed(malformed),
            },
        }
    }

    async fn read_request(
        reader: &mut Reader<ReadHalf>,
        writer: &mut WriteHalf,
        max_buffered: usize,
    ) -> Result<(RequestMessage, Option<BodyDecoder>), ReadError> {
        let head: RequestHead = reader.read_request_head().await?;
        // The proxy answers in place of the dependency, which must see nothing of the call before
        // the interceptor has decided.
        if head.expects_continue() && reader.is_body_pending(&head) {
            // If the client has disconnected, the next read reports it.
            let _ = writer
                .write_all_buf(&mut &b"HTTP/1.1 100 Continue\r\n\r\n"[..])
                .await;
        }
        reader.read_request_body(head, max_buffered).await
    }

    /// Returns the next piece of a request body, or `None` at the end of the body. This method is
    /// cancel safe.
    pub(crate) async fn read_body_piece(
        &mut self,
        rest: &mut BodyDecoder,
    ) -> Result<Option<Bytes>, ReadError> {
        tokio::select! {
            biased;
            () = &mut self.closing => Err(ReadError::Ended(StreamEnd::Closed)),
            piece = self.reader.read_body_piece(rest) => piece,
        }
    }

    /// Waits until the client disconnects, buffering any data that it sends.
    pub(crate) fn wait_closed(&mut self) -> impl Future<Output = ()> {
        self.wait_closed_with_limit(MAX_READ_AHEAD)
    }

    /// Like [`Self::wait_closed`], but stops reading once `read_ahead` bytes are buffered.
    pub(crate) fn wait_closed_with_limit(&mut self, read_ahead: usize) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            while !self.is_detached && self.reader.buffered() < read_ahead {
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
    pub(crate) async fn unless_closed<F: Future>(&mut self, future: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.wait_closed() => None,
        }
    }

    /// Sends a response. Returns `false` if it could not be sent completely.
    pub(crate) async fn send(
        &mut self,
        response: &ResponseMessage,
        request: &RequestMessage,
        keep_alive: bool,
    ) -> bool {
        let (head, body) = response.encode(request, keep_alive);
        self.write(head, body).await
    }

    /// Sends a response's status line and headers, followed by the part of its body that is already
    /// buffered. Returns `false` on failure.
    pub(crate) async fn send_prefix(
        &mut self,
        head: Vec<u8>,
        body: Bytes,
        is_chunked: bool,
    ) -> bool {
        // An empty chunk would end the body.
        let first = if is_chunked && !body.is_empty() {
            chunked::encode_chunk(&body)
        } else {
            body
        };
        self.write(head, first).await
    }

    /// Sends a piece of a response body, or ends the body if `piece` is `None`.
    pub(crate) async fn send_piece(&mut self, piece: Option<&Bytes>, is_chunked: bool) -> bool {
        let bytes = match (piece, is_chunked) {
            (Some(piece), true) => chunked::encode_chunk(piece),
            (Some(piece), false) => piece.clone(),
            (None, true) => Bytes::from_static(chunked::LAST_CHUNK),
            (None, false) => return true,
        };
        self.write(Vec::new(), bytes).await
    }

    /// Sends an error response for a request that could not be parsed.
    pub(crate) async fn reject(&mut self, malformed: &MalformedHttp) {
        let text = format!("the proxy rejected this request: {malformed}");
        let response = ResponseMessage::error(malformed.status(), &text);
        let empty_request = RequestMessage::default();
        self.send(&response, &empty_request, false).await;
    }

    async fn write(&mut self, head: Vec<u8>, body: Bytes) -> bool {
        let mut bytes = join_head_and_body(head, body);
        let writing = pin!(self.writer.write_all_buf(&mut bytes));
        tokio::select! {
            biased;
            written = writing => written.is_ok(),
            () = &mut self.closing => false,
        }
    }

    /// Closes the connection and waits until it has ended.
    pub(crate) async fn close(mut self, close: ClientClose) {
        match close {
            ClientClose::Disconnected => {}
            ClientClose::AwaitExit => self.wait_closed().await,
            ClientClose::Disconnect(CloseMode::Close) => {
                let _ = self.writer.shutdown().await;
                // Read and discard any remaining input. Closing a socket that has unread data
                // resets the connection, and the client could then lose the last response.
                let mut discarded = 0;
                loop {
                    discarded += self.reader.buffered();
                    self.reader.discard();
                    if discarded > MAX_DISCARDED_BYTES {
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
            ClientClose::Disconnect(CloseMode::Reset) => self.writer.reset(),
        }
    }
}
