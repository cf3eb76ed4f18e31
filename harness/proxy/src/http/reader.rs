//! Parses HTTP/1.1 messages incrementally from a byte stream.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use super::body::{Begun, Rest};
use super::headers::Headers;
use super::message::{RequestMessage, ResponseMessage, Version, has_no_body};

const HEAD_LIMIT: usize = 256 * 1024;
/// The longest body that is buffered in memory.
pub(crate) const BODY_LIMIT: usize = 64 * 1024 * 1024;
const HEADERS_LIMIT: usize = 256;
const READ: usize = 8 * 1024;
/// The read size for a streamed body.
const PIECE: usize = 64 * 1024;
/// How long to buffer a reply of unknown length before streaming it.
const PATIENCE: Duration = Duration::from_millis(50);

/// The reason that a message is not valid HTTP/1.1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MalformedHttp {
    #[error("HTTP/2 is not supported; configure the client to use HTTP/1.1")]
    Http2,
    #[error("unexpected TLS handshake; use an http:// URL, or add `tls: true` to the dependency")]
    Tls,
    #[error("invalid HTTP/1.1: {0}")]
    Syntax(httparse::Error),
    #[error("the headers are longer than {HEAD_LIMIT} bytes")]
    HeadTooLong,
    #[error("the body is longer than {BODY_LIMIT} bytes and cannot be streamed")]
    BodyTooLong,
    #[error("content-length is not a single number")]
    Length,
    #[error("both content-length and transfer-encoding are set")]
    TwoLengths,
    #[error("unsupported transfer-encoding; expected `chunked`")]
    Encoding,
    #[error("invalid chunked encoding")]
    Chunk,
    #[error("unexpected status 101; no upgrade was requested")]
    Upgrade,
}

impl MalformedHttp {
    /// Returns the status code for the error response.
    pub(crate) fn status(&self) -> u16 {
        match self {
            Self::Http2 => 505,
            Self::HeadTooLong => 431,
            Self::BodyTooLong => 413,
            Self::Encoding => 501,
            Self::Tls
            | Self::Syntax(_)
            | Self::Length
            | Self::TwoLengths
            | Self::Chunk
            | Self::Upgrade => 400,
        }
    }
}

/// The way that one direction of a connection ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The peer closed it normally.
    Closed,
    /// It ended with this error.
    Lost(String),
}

/// The reason that no complete message was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoMessage {
    Ended(End),
    Malformed(MalformedHttp),
}

impl From<End> for NoMessage {
    fn from(end: End) -> Self {
        Self::Ended(end)
    }
}

impl From<MalformedHttp> for NoMessage {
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
            && self.message.version == Version::Eleven
            && self.message.headers.says("expect", "100-continue")
    }
}

/// The buffered read half of a connection.
pub(crate) struct Reader<R> {
    half: R,
    buffer: BytesMut,
    end: Option<End>,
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

    /// Reads more data into the buffer. Cancel safe.
    pub(crate) fn fill(&mut self) -> impl Future<Output = Result<(), End>> {
        poll_fn(|cx| self.poll_fill(cx))
    }

    pub(crate) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        if let Some(end) = &self.end {
            return Poll::Ready(Err(end.clone()));
        }
        if self.buffer.is_empty() {
            // Reuse the start of the buffer, which is still in the CPU cache.
            let _ = self.buffer.try_reclaim(self.buffer.capacity() + 1);
        }
        // A message that is still in use shares the buffer, so always reserving the full size would
        // reallocate.
        if self.buffer.capacity() - self.buffer.len() < READ / 4 {
            self.buffer.reserve(READ);
        }
        let end = match ready!(pin!(self.half.read_buf(&mut self.buffer)).poll(cx)) {
            Ok(0) => End::Closed,
            Ok(_) => return Poll::Ready(Ok(())),
            Err(error) => End::Lost(error.to_string()),
        };
        self.end = Some(end.clone());
        Poll::Ready(Err(end))
    }

    pub(crate) async fn request_head(&mut self) -> Result<RequestHead, NoMessage> {
        loop {
            if let Some(head) = self.take_request_head()? {
                return Ok(head);
            }
            self.fill().await?;
        }
    }

    /// Reads the body for `head`, buffering up to `max_buffered` bytes.
    pub(crate) async fn request_body(
        &mut self,
        head: RequestHead,
        at_most: usize,
    ) -> Result<(RequestMessage, Option<Rest>), NoMessage> {
        let RequestHead {
            mut message,
            framing,
        } = head;
        let begun = self.body(framing, at_most, None).await?;
        message.body = begun.body;
        Ok((message, begun.rest))
    }

    /// Returns whether the body for `head` has yet to arrive.
    pub(crate) fn lacks_body(&self, head: &RequestHead) -> bool {
        match head.framing {
            Framing::None => false,
            Framing::Length(length) => self.buffer.len() < length,
            Framing::Chunked | Framing::UntilEnd => self.buffer.is_empty(),
        }
    }

    /// Reads a response, buffering up to `max_buffered` bytes of its body. If `may_stream` is set,
    /// a slow body of unknown length is returned incomplete. Interim (1xx) responses are skipped.
    pub(crate) async fn response(
        &mut self,
        to_head: bool,
        held: usize,
        may_stream: bool,
    ) -> Result<(ResponseMessage, Option<Rest>), NoMessage> {
        loop {
            let (mut message, framing) = loop {
                if let Some(head) = self.take_response_head(to_head)? {
                    break head;
                }
                self.fill().await?;
            };
            match message.status {
                101 => return Err(MalformedHttp::Upgrade.into()),
                100..200 => {}
                _ => {
                    let is_open = matches!(framing, Framing::Chunked | Framing::UntilEnd);
                    let until = (may_stream && is_open)
                        .then(|| Instant::now() + patience(&message.headers));
                    let begun = self.body(framing, held, until).await?;
                    message.body = begun.body;
                    return Ok((message, begun.rest));
                }
            }
        }
    }

    fn take_request_head(&mut self) -> Result<Option<RequestHead>, MalformedHttp> {
        foreign(&self.buffer)?;
        let mut slots = [MaybeUninit::uninit(); HEADERS_LIMIT];
        let mut parsed = httparse::Request::new(&mut []);
        let parse = parsed.parse_with_uninit_headers(&self.buffer, &mut slots);
        let httparse::Status::Complete(length) = parse.map_err(MalformedHttp::Syntax)? else {
            return self.within_head_limit().map(|()| None);
        };
        let headers = Headers::parsed(parsed.headers, length);
        let version = version(parsed.version);
        let framing = if headers.all("transfer-encoding").next().is_some() {
            if headers.all("content-length").next().is_some() {
                return Err(MalformedHttp::TwoLengths);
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
            announced_body: framing != Framing::None,
        };
        self.buffer.advance(length);
        Ok(Some(RequestHead { message, framing }))
    }

    fn take_response_head(
        &mut self,
        to_head: bool,
    ) -> Result<Option<(ResponseMessage, Framing)>, MalformedHttp> {
        let mut slots = [MaybeUninit::uninit(); HEADERS_LIMIT];
        let mut parsed = httparse::Response::new(&mut []);
        let parser = httparse::ParserConfig::default();
        let parse =
            parser.parse_response_with_uninit_headers(&mut parsed, &self.buffer, &mut slots);
        let httparse::Status::Complete(length) = parse.map_err(MalformedHttp::Syntax)? else {
            return self.within_head_limit().map(|()| None);
        };
        let headers = Headers::parsed(parsed.headers, length);
        let status = parsed.code.unwrap_or_default();
        let framing = if to_head || has_no_body(status) {
            Framing::None
        } else if headers.all("transfer-encoding").next().is_some() {
            if !is_chunked(&headers) {
                return Err(MalformedHttp::Encoding);
            }
            Framing::Chunked
        } else {
            content_length(&headers)?.map_or(Framing::UntilEnd, Framing::Length)
        };
        let keeps_alive =
            framing != Framing::UntilEnd && version(parsed.version).keeps_alive(&headers);
        let message = ResponseMessage {
            status,
            reason: parsed.reason.unwrap_or_default().to_owned(),
            headers,
            body: Bytes::new(),
            keeps_alive,
        };
        self.buffer.advance(length);
        Ok(Some((message, framing)))
    }

    fn within_head_limit(&self) -> Result<(), MalformedHttp> {
        if self.buffer.len() > HEAD_LIMIT {
            Err(MalformedHttp::HeadTooLong)
        } else {
            Ok(())
        }
    }

    /// Reads a body until it is complete, exceeds `max_buffered`, or the deadline passes.
    async fn body(
        &mut self,
        framing: Framing,
        held: usize,
        until: Option<Instant>,
    ) -> Result<Begun, NoMessage> {
        match framing {
            Framing::None => return Ok(Begun::whole(Bytes::new())),
            Framing::Length(length) if length <= self.buffer.len() => {
                return Ok(Begun::whole(self.buffer.split_to(length).freeze()));
            }
            _ => {}
        }
        let mut rest = Rest::new(framing);
        loop {
            let whole = rest.take(&mut self.buffer)?;
            if whole {
                return Ok(Begun::whole(rest.give()));
            }
            if rest.len() > held || (rest.knows_more_than(held) && rest.len() >= held.min(PIECE)) {
                return Ok(Begun::part(rest));
            }
            let more = self.more(&mut rest);
            let read = match until {
                Some(until) => match tokio::time::timeout_at(until, more).await {
                    Ok(read) => read?,
                    Err(_) => return Ok(Begun::part(rest)),
                },
                None => more.await?,
            };
            if !read {
                return Ok(Begun::whole(rest.give()));
            }
        }
    }

    /// Reads more of a body. Returns `false` at the end of a close-delimited body. Cancel safe.
    async fn more(&mut self, rest: &mut Rest) -> Result<bool, NoMessage> {
        match self.fill().await {
            Ok(()) => Ok(true),
            Err(End::Closed) if rest.ends_with_connection() => Ok(false),
            Err(end) => Err(end.into()),
        }
    }

    /// Returns the next piece of a streamed body, or `None` at its end. Cancel safe.
    pub(crate) async fn piece(&mut self, rest: &mut Rest) -> Result<Option<Bytes>, NoMessage> {
        loop {
            if !rest.is_whole() {
                rest.take(&mut self.buffer)?;
            }
            let piece = rest.give();
            if !piece.is_empty() {
                return Ok(Some(piece));
            }
            if rest.is_whole() {
                return Ok(None);
            }
            self.buffer.reserve(PIECE);
            if !self.more(rest).await? {
                return Ok(None);
            }
        }
    }
}

/// Returns how long to buffer a reply. Event streams are not buffered, because the client waits for
/// each event.
fn patience(headers: &Headers) -> Duration {
    match headers.get("content-type") {
        Some(media_type) if media_type.starts_with("text/event-stream") => Duration::ZERO,
        _ => PATIENCE,
    }
}

/// Rejects TLS and HTTP/2 as soon as the first bytes identify them.
fn foreign(buffer: &[u8]) -> Result<(), MalformedHttp> {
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
        Version::Ten
    } else {
        Version::Eleven
    }
}

fn is_chunked(headers: &Headers) -> bool {
    headers.words("transfer-encoding").count() == 1 && headers.says("transfer-encoding", "chunked")
}

fn content_length(headers: &Headers) -> Result<Option<usize>, MalformedHttp> {
    let mut length = None;
    for word in headers.words("content-length") {
        // `parse` would accept a sign, which HTTP does not allow.
        if !word.iter().all(u8::is_ascii_digit) {
            return Err(MalformedHttp::Length);
        }
        let said = std::str::from_utf8(word)
            .ok()
            .and_then(|it| it.parse().ok());
        let said = said.ok_or(MalformedHttp::Length)?;
        if length.is_some_and(|length| length != said) {
            return Err(MalformedHttp::Length);
        }
        length = Some(said);
    }
    if length.is_none() && headers.all("content-length").next().is_some() {
        return Err(MalformedHttp::Length);
    }
    Ok(length)
}
