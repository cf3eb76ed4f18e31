//! Parses HTTP/1.1 messages incrementally from a byte stream.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use super::body::{BodyDecoder, BodyPrefix};
use super::headers::Headers;
use super::message::{RequestMessage, ResponseMessage, Version, has_no_body};

const MAX_HEAD_LEN: usize = 256 * 1024;
/// The longest body that is buffered in memory.
pub(crate) const MAX_BODY_LEN: usize = 64 * 1024 * 1024;
const MAX_HEADERS: usize = 256;
const READ_SIZE: usize = 8 * 1024;
/// The number of bytes to read at a time from a streamed body.
const STREAM_READ_SIZE: usize = 64 * 1024;
/// How long to buffer a reply of unknown length before streaming it.
const BUFFER_TIMEOUT: Duration = Duration::from_millis(50);

/// The reason that a message is not valid HTTP/1.1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MalformedHttp {
    #[error("HTTP/2 is not supported; configure the client to use HTTP/1.1")]
    Http2,
    #[error("unexpected TLS handshake; use an http:// URL, or add `tls: true` to the dependency")]
    Tls,
    #[error("malformed HTTP/1.1 message: {0}")]
    Syntax(httparse::Error),
    #[error("there are more headers than the limit of {MAX_HEADERS}")]
    TooManyHeaders,
    #[error("the headers are longer than the limit of {} KiB", MAX_HEAD_LEN >> 10)]
    HeadTooLong,
    #[error("the body is longer than the limit of {} MiB, and cannot be streamed", MAX_BODY_LEN >> 20)]
    BodyTooLong,
    #[error("the Content-Length header is not a single number")]
    Length,
    #[error("both content-length and transfer-encoding are set")]
    ConflictingLengths,
    #[error("unsupported transfer-encoding; expected `chunked`")]
    Encoding,
    #[error("invalid chunked encoding")]
    Chunk,
    #[error("unexpected status 101; no upgrade was requested")]
    Upgrade,
}

impl MalformedHttp {
    fn from_parser(error: httparse::Error) -> Self {
        match error {
            httparse::Error::TooManyHeaders => Self::TooManyHeaders,
            error => Self::Syntax(error),
        }
    }

    /// Returns whether a real server may accept the message, so that the system is not to blame.
    pub(crate) fn is_limit_of_proxy(&self) -> bool {
        matches!(
            self,
            Self::Http2 | Self::Tls | Self::TooManyHeaders | Self::HeadTooLong | Self::BodyTooLong
        )
    }

    /// Returns the status code for the error response.
    pub(crate) fn status(&self) -> u16 {
        match self {
            Self::Http2 => 505,
            Self::HeadTooLong | Self::TooManyHeaders => 431,
            Self::BodyTooLong => 413,
            Self::Encoding => 501,
            Self::Tls
            | Self::Syntax(_)
            | Self::Length
            | Self::ConflictingLengths
            | Self::Chunk
            | Self::Upgrade => 400,
        }
    }
}

/// The way that one direction of a connection ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    /// The peer closed the connection normally.
    Closed,
    /// The connection failed with this error.
    Lost(String),
}

/// The reason that no complete message was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadError {
    Ended(StreamEnd),
    Malformed(MalformedHttp),
}

impl From<StreamEnd> for ReadError {
    fn from(end: StreamEnd) -> Self {
        Self::Ended(end)
    }
}

impl From<MalformedHttp> for ReadError {
    fn from(malformed: MalformedHttp) -> Self {
        Self::Malformed(malformed)
    }
}

/// The way that a body is delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    None,
    Length(usize),
    Chunked,
    UntilEnd,
}

/// A request whose body has not been read yet.
pub(crate) struct RequestHead {
    message: RequestMessage,
    framing: Framing,
}

impl RequestHead {
    /// Returns whether the client waits for `100 Continue` before it sends the body.
    pub(crate) fn expects_continue(&self) -> bool {
        self.framing != Framing::None
            && self.message.version == Version::Http11
            && self.message.headers.has_token("expect", "100-continue")
    }
}

/// The buffered read half of a connection.
pub(crate) struct Reader<R> {
    half: R,
    buffer: BytesMut,
    end: Option<StreamEnd>,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    pub(crate) fn new(half: R) -> Self {
        Self {
            half,
            buffer: BytesMut::new(),
            end: None,
        }
    }

    pub(crate) fn half(&self) -> &R {
        &self.half
    }

    /// Returns the number of buffered bytes.
    pub(crate) fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Discards the buffered bytes.
    pub(crate) fn discard(&mut self) {
        self.buffer.clear();
    }

    /// Reads more data into the buffer. This method is cancel safe.
    pub(crate) fn fill(&mut self) -> impl Future<Output = Result<(), StreamEnd>> {
        poll_fn(|cx| self.poll_fill(cx))
    }

    pub(crate) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamEnd>> {
        if let Some(end) = &self.end {
            return Poll::Ready(Err(end.clone()));
        }
        if self.buffer.is_empty() {
            // Reuse the start of the buffer, which is still in the CPU cache.
            let _ = self.buffer.try_reclaim(self.buffer.capacity() + 1);
        }
        // Reserve only when space runs low. `reserve` allocates if an earlier body still uses this
        // buffer.
        if self.buffer.capacity() - self.buffer.len() < READ_SIZE / 4 {
            self.buffer.reserve(READ_SIZE);
        }
        let end = match ready!(pin!(self.half.read_buf(&mut self.buffer)).poll(cx)) {
            Ok(0) => StreamEnd::Closed,
            Ok(_) => return Poll::Ready(Ok(())),
            Err(error) => StreamEnd::Lost(error.to_string()),
        };
        self.end = Some(end.clone());
        Poll::Ready(Err(end))
    }

    pub(crate) async fn read_request_head(&mut self) -> Result<RequestHead, ReadError> {
        loop {
            if let Some(head) = self.take_request_head()? {
                return Ok(head);
            }
            self.fill().await?;
        }
    }

    /// Reads the body for `head`, buffering up to `max_buffered` bytes.
    pub(crate) async fn read_request_body(
        &mut self,
        head: RequestHead,
        max_buffered: usize,
    ) -> Result<(RequestMessage, Option<BodyDecoder>), ReadError> {
        let RequestHead {
            mut message,
            framing,
        } = head;
        let prefix = self.read_body(framing, max_buffered, None).await?;
        message.body = prefix.body;
        Ok((message, prefix.rest))
    }

    /// Returns whether the body for `head` has yet to arrive.
    pub(crate) fn is_body_pending(&self, head: &RequestHead) -> bool {
        match head.framing {
            Framing::None => false,
            Framing::Length(length) => self.buffer.len() < length,
            Framing::Chunked | Framing::UntilEnd => self.buffer.is_empty(),
        }
    }

    /// Reads a response, buffering up to `max_buffered` bytes of its body. Interim (1xx) responses
    /// are skipped.
    ///
    /// If `may_stream` is `true` and the body's length is unknown, this method waits only briefly
    /// for the body. If the body is still incomplete after that, the caller must stream the rest.
    pub(crate) async fn read_response(
        &mut self,
        is_head: bool,
        max_buffered: usize,
        may_stream: bool,
    ) -> Result<(ResponseMessage, Option<BodyDecoder>), ReadError> {
        loop {
            let (mut message, framing) = loop {
                if let Some(head) = self.take_response_head(is_head)? {
                    break head;
                }
                self.fill().await?;
            };
            match message.status {
                101 => return Err(MalformedHttp::Upgrade.into()),
                100..200 => {}
                _ => {
                    let is_length_unknown = matches!(framing, Framing::Chunked | Framing::UntilEnd);
                    let deadline = (may_stream && is_length_unknown)
                        .then(|| Instant::now() + buffer_timeout(&message.headers));
                    let prefix = self.read_body(framing, max_buffered, deadline).await?;
                    message.body = prefix.body;
                    return Ok((message, prefix.rest));
                }
            }
        }
    }

    fn take_request_head(&mut self) -> Result<Option<RequestHead>, MalformedHttp> {
        reject_other_protocols(&self.buffer)?;
        let mut slots = [MaybeUninit::uninit(); MAX_HEADERS];
        let mut parsed = httparse::Request::new(&mut []);
        let parse = parsed.parse_with_uninit_headers(&self.buffer, &mut slots);
        let httparse::Status::Complete(length) = parse.map_err(MalformedHttp::from_parser)? else {
            return self.check_head_length().map(|()| None);
        };
        let headers = Headers::from_parsed(parsed.headers, length);
        let version = version(parsed.version);
        let framing = if headers.all("transfer-encoding").next().is_some() {
            if headers.all("content-length").next().is_some() {
                return Err(MalformedHttp::ConflictingLengths);
            }
            if !is_chunked(&headers) {
                return Err(MalformedHttp::Encoding);
            }
            Framing::Chunked
        } else {
            content_length(&headers)?.map_or(Framing::None, Framing::Length)
        };
        let message = RequestMessage {
            method: parsed.method.unwrap_or_default().to_owned(),
            target: parsed.path.unwrap_or_default().to_owned(),
            version,
            headers,
            body: Bytes::new(),
            has_body: framing != Framing::None,
        };
        self.buffer.advance(length);
        Ok(Some(RequestHead { message, framing }))
    }

    fn take_response_head(
        &mut self,
        is_head: bool,
    ) -> Result<Option<(ResponseMessage, Framing)>, MalformedHttp> {
        let mut slots = [MaybeUninit::uninit(); MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut []);
        let parser = httparse::ParserConfig::default();
        let parse =
            parser.parse_response_with_uninit_headers(&mut parsed, &self.buffer, &mut slots);
        let httparse::Status::Complete(length) = parse.map_err(MalformedHttp::from_parser)? else {
            return self.check_head_length().map(|()| None);
        };
        let headers = Headers::from_parsed(parsed.headers, length);
        let status = parsed.code.unwrap_or_default();
        let framing = if is_head || has_no_body(status) {
            Framing::None
        } else if headers.all("transfer-encoding").next().is_some() {
            if !is_chunked(&headers) {
                return Err(MalformedHttp::Encoding);
            }
            Framing::Chunked
        } else {
            content_length(&headers)?.map_or(Framing::UntilEnd, Framing::Length)
        };
        let keep_alive =
            framing != Framing::UntilEnd && version(parsed.version).keep_alive(&headers);
        let message = ResponseMessage {
            status,
            reason: parsed.reason.unwrap_or_default().to_owned(),
            headers,
            body: Bytes::new(),
            keep_alive,
        };
        self.buffer.advance(length);
        Ok(Some((message, framing)))
    }

    fn check_head_length(&self) -> Result<(), MalformedHttp> {
        if self.buffer.len() > MAX_HEAD_LEN {
            Err(MalformedHttp::HeadTooLong)
        } else {
            Ok(())
        }
    }

    /// Reads a body until it is complete. Stops early if it exceeds `max_buffered` bytes or the
    /// deadline passes.
    async fn read_body(
        &mut self,
        framing: Framing,
        max_buffered: usize,
        deadline: Option<Instant>,
    ) -> Result<BodyPrefix, ReadError> {
        match framing {
            Framing::None => return Ok(BodyPrefix::complete(Bytes::new())),
            Framing::Length(length) if length <= self.buffer.len() => {
                return Ok(BodyPrefix::complete(self.buffer.split_to(length).freeze()));
            }
            _ => {}
        }
        let mut rest = BodyDecoder::new(framing);
        loop {
            let is_complete = rest.decode(&mut self.buffer)?;
            if is_complete {
                return Ok(BodyPrefix::complete(rest.take_decoded()));
            }
            // A body that is known to exceed the limit is streamed anyway, so only its start is
            // buffered.
            if rest.len() > max_buffered
                || (rest.is_longer_than(max_buffered)
                    && rest.len() >= max_buffered.min(STREAM_READ_SIZE))
            {
                return Ok(BodyPrefix::partial(rest));
            }
            let more = self.read_more(&mut rest);
            let read = match deadline {
                Some(deadline) => match tokio::time::timeout_at(deadline, more).await {
                    Ok(read) => read?,
                    Err(_) => return Ok(BodyPrefix::partial(rest)),
                },
                None => more.await?,
            };
            if !read {
                return Ok(BodyPrefix::complete(rest.take_decoded()));
            }
        }
    }

    /// Reads more of a body. Returns `false` if the peer ended the body by closing the connection.
    /// This method is cancel safe.
    async fn read_more(&mut self, rest: &mut BodyDecoder) -> Result<bool, ReadError> {
        match self.fill().await {
            Ok(()) => Ok(true),
            Err(StreamEnd::Closed) if rest.ends_with_connection() => Ok(false),
            Err(end) => Err(end.into()),
        }
    }

    /// Returns the next piece of a streamed body, or `None` at the end of the body. This method is
    /// cancel safe.
    pub(crate) async fn read_body_piece(
        &mut self,
        rest: &mut BodyDecoder,
    ) -> Result<Option<Bytes>, ReadError> {
        loop {
            if !rest.is_complete() {
                rest.decode(&mut self.buffer)?;
            }
            let piece = rest.take_decoded();
            if !piece.is_empty() {
                return Ok(Some(piece));
            }
            if rest.is_complete() {
                return Ok(None);
            }
            self.buffer.reserve(STREAM_READ_SIZE);
            if !self.read_more(rest).await? {
                return Ok(None);
            }
        }
    }
}

/// Returns how long to buffer a reply. Event streams are not buffered, because the client waits for
/// each event.
fn buffer_timeout(headers: &Headers) -> Duration {
    match headers.get("content-type") {
        Some(media_type) if media_type.starts_with("text/event-stream") => Duration::ZERO,
        _ => BUFFER_TIMEOUT,
    }
}

/// Rejects TLS and HTTP/2 as soon as the first bytes identify them.
fn reject_other_protocols(buffer: &[u8]) -> Result<(), MalformedHttp> {
    // 0x16 is the record type of a TLS handshake.
    if buffer.first() == Some(&0x16) {
        return Err(MalformedHttp::Tls);
    }
    if buffer.starts_with(b"PRI * HTTP/2") {
        return Err(MalformedHttp::Http2);
    }
    Ok(())
}

fn version(minor: Option<u8>) -> Version {
    if minor == Some(0) {
        Version::Http10
    } else {
        Version::Http11
    }
}

fn is_chunked(headers: &Headers) -> bool {
    headers.tokens("transfer-encoding").count() == 1
        && headers.has_token("transfer-encoding", "chunked")
}

fn content_length(headers: &Headers) -> Result<Option<usize>, MalformedHttp> {
    let mut length = None;
    for token in headers.tokens("content-length") {
        // `parse` would accept a leading `+`, which HTTP does not allow.
        if !token.iter().all(u8::is_ascii_digit) {
            return Err(MalformedHttp::Length);
        }
        let value = std::str::from_utf8(token)
            .ok()
            .and_then(|digits| digits.parse().ok());
        let value = value.ok_or(MalformedHttp::Length)?;
        if length.is_some_and(|length| length != value) {
            return Err(MalformedHttp::Length);
        }
        length = Some(value);
    }
    if length.is_none() && headers.all("content-length").next().is_some() {
        return Err(MalformedHttp::Length);
    }
    Ok(length)
}
