//! HTTP/1.1 messages and their encoding.
//!
//! The *head* of an HTTP message consists of its start line and its headers. A message stores every
//! header as it was read. Headers that apply to only one connection, such as `Connection` and
//! `Transfer-Encoding`, are replaced when the message is forwarded.

use std::io::Cursor;

use bytes::{Buf, Bytes};

use super::headers::{HeaderList, Headers, write_header};
use super::{HttpReply, HttpRequest};

/// Enough capacity for a typical message head.
const HEAD_CAPACITY: usize = 1024;

fn write_length(out: &mut Vec<u8>, length: usize) {
    out.extend_from_slice(b"content-length: ");
    write_number(out, length);
    out.extend_from_slice(b"\r\n");
}

/// Every message has a length, and this is cheaper than the formatting machinery.
fn write_number(out: &mut Vec<u8>, number: usize) {
    if number >= 10 {
        write_number(out, number / 10);
    }
    out.push(b"0123456789"[number % 10]);
}

/// Concatenates `head` and `body`. If `head` has enough spare capacity, `body` is copied into it,
/// so that both can be sent from one buffer.
pub(super) fn join_head_and_body(mut head: Vec<u8>, mut body: Bytes) -> impl Buf {
    if body.len() <= head.capacity() - head.len() {
        head.extend_from_slice(&std::mem::take(&mut body));
    }
    Cursor::new(head).chain(body)
}

/// The minor version of HTTP/1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// HTTP/1.0
    Http10,
    /// HTTP/1.1
    #[default]
    Http11,
}

impl Version {
    /// Returns whether a message with this version and these headers leaves the connection open.
    pub(crate) fn keep_alive(self, headers: &Headers) -> bool {
        let has_token = |token: &str| headers.has_token("connection", token);
        match self {
            Self::Http11 => !has_token("close"),
            Self::Http10 => has_token("keep-alive") && !has_token("close"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestMessage {
    pub method: String,
    pub target: String,
    pub(crate) version: Version,
    pub headers: Headers,
    pub body: Bytes,
    /// Whether the request declared a body, even an empty one.
    pub(crate) has_body: bool,
}

impl RequestMessage {
    pub(crate) fn keep_alive(&self) -> bool {
        self.version.keep_alive(&self.headers)
    }

    /// Encodes the head to send to the dependency. Forwards the client's keep-alive setting, so
    /// both connections close together.
    pub(crate) fn encode_head(&self) -> Vec<u8> {
        self.encode_head_with_length(Some(self.body.len()))
    }

    /// Encodes the head for a body of `length` bytes. If `length` is `None`, the body is chunked.
    pub(crate) fn encode_head_with_length(&self, length: Option<usize>) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_CAPACITY);
        out.extend_from_slice(self.method.as_bytes());
        out.push(b' ');
        out.extend_from_slice(self.target.as_bytes());
        let version: &[u8] = match self.version {
            Version::Http10 => b" HTTP/1.0\r\n",
            Version::Http11 => b" HTTP/1.1\r\n",
        };
        out.extend_from_slice(version);
        self.headers.write_end_to_end(&mut out);
        match length {
            Some(length) if self.has_body || length > 0 => {
                write_length(&mut out, length);
            }
            Some(_) => {}
            None => write_header(&mut out, "transfer-encoding", b"chunked"),
        }
        match (self.version, self.keep_alive()) {
            (Version::Http11, false) => write_header(&mut out, "connection", b"close"),
            (Version::Http10, true) => write_header(&mut out, "connection", b"keep-alive"),
            (Version::Http11, true) | (Version::Http10, false) => {}
        }
        out.extend_from_slice(b"\r\n");
        out
    }

    /// Converts the message to the [`HttpRequest`] that the interceptor sees.
    pub(crate) fn to_recorded(&self) -> HttpRequest {
        let (path, query) = split_target(&self.target);
        HttpRequest {
            method: self.method.clone(),
            path,
            query,
            headers: HeaderList::new(&self.headers),
            body: self.body.clone(),
            is_truncated: false,
        }
    }
}

/// Splits a request target into path and query. If the target is an absolute URL, its scheme, host
/// and port are dropped.
fn split_target(target: &str) -> (String, Option<String>) {
    let absolute = (!target.starts_with('/')).then(|| target.split_once("://"));
    let local = match absolute.flatten() {
        Some((scheme, rest)) if !scheme.contains(['/', '?']) => {
            rest.find(['/', '?']).map_or("/", |at| &rest[at..])
        }
        _ => target,
    };
    match local.split_once('?') {
        // An absolute URL may have no path (RFC 9110, section 4.2.3).
        Some(("", query)) => ("/".to_owned(), Some(query.to_owned())),
        Some((path, query)) => (path.to_owned(), Some(query.to_owned())),
        None => (local.to_owned(), None),
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseMessage {
    pub status: u16,
    pub reason: String,
    pub headers: Headers,
    pub body: Bytes,
    /// Whether the connection stays open after this response.
    pub keep_alive: bool,
}

impl ResponseMessage {
    /// Creates a response that the harness itself sends.
    pub fn new(status: u16, media_type: &str, body: impl Into<Bytes>) -> Self {
        let mut headers = Headers::default();
        if !media_type.is_empty() {
            headers.push("content-type", media_type);
        }
        Self {
            status,
            reason: reason_phrase(status).to_owned(),
            headers,
            body: body.into(),
            keep_alive: true,
        }
    }

    /// Creates a plain-text error response that closes the connection.
    pub(crate) fn error(status: u16, text: &str) -> Self {
        let closing = Self::new(status, "text/plain; charset=utf-8", format!("{text}\n"));
        Self {
            keep_alive: false,
            ..closing
        }
    }

    /// Builds a response from a reply that the interceptor supplied.
    pub(crate) fn from_recorded(reply: &HttpReply) -> Self {
        Self {
            status: reply.status,
            reason: reason_phrase(reply.status).to_owned(),
            headers: Headers::from_recorded(&reply.headers),
            body: reply.body.clone(),
            keep_alive: true,
        }
    }

    /// Converts the message to the [`HttpReply`] that the interceptor sees.
    pub(crate) fn to_recorded(&self) -> HttpReply {
        HttpReply {
            status: self.status,
            headers: HeaderList::new(&self.headers),
            body: self.body.clone(),
        }
    }

    /// Encodes the status line and all headers except those that apply only to a single connection.
    fn encode_status_and_headers(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_CAPACITY);
        out.extend_from_slice(b"HTTP/1.1 ");
        write_number(&mut out, self.status.into());
        out.push(b' ');
        out.extend_from_slice(self.reason.as_bytes());
        out.extend_from_slice(b"\r\n");
        self.headers.write_end_to_end(&mut out);
        out
    }

    /// Encodes the response for the client. Returns the head and the body.
    pub(crate) fn encode(&self, request: &RequestMessage, keep_alive: bool) -> (Vec<u8>, Bytes) {
        let mut out = self.encode_status_and_headers();
        let body = if has_no_body(self.status) || request.method == "HEAD" {
            // These responses have no body, but may declare the length of the body that a normal
            // `GET` would return.
            if self.status != 204
                && let Some(length) = self.headers.get("content-length")
            {
                write_header(&mut out, "content-length", length.as_bytes());
            }
            Bytes::new()
        } else {
            write_length(&mut out, self.body.len());
            self.body.clone()
        };
        match (request.version, keep_alive) {
            (_, false) => write_header(&mut out, "connection", b"close"),
            (Version::Http10, true) => write_header(&mut out, "connection", b"keep-alive"),
            (Version::Http11, true) => {}
        }
        out.extend_from_slice(b"\r\n");
        (out, body)
    }
}

/// How the client finds the end of a streamed body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamFraming {
    Length(usize),
    Chunked,
    /// The body ends when the connection closes.
    UntilClose,
}

impl ResponseMessage {
    /// Encodes the head of a response with a streamed body.
    pub(crate) fn encode_stream_head(
        &self,
        request: &RequestMessage,
        keep_alive: bool,
        framing: StreamFraming,
    ) -> Vec<u8> {
        let mut out = self.encode_status_and_headers();
        match framing {
            StreamFraming::Length(length) => {
                write_length(&mut out, length);
            }
            StreamFraming::Chunked => write_header(&mut out, "transfer-encoding", b"chunked"),
            StreamFraming::UntilClose => {}
        }
        match (request.version, keep_alive) {
            (_, false) => write_header(&mut out, "connection", b"close"),
            (Version::Http10, true) => write_header(&mut out, "connection", b"keep-alive"),
            (Version::Http11, true) => {}
        }
        out.extend_from_slice(b"\r\n");
        out
    }
}

/// Returns whether responses with this status never have a body.
pub(crate) fn has_no_body(status: u16) -> bool {
    status < 200 || status == 204 || status == 304
}

fn reason_phrase(status: u16) -> &'static str {
    ::http::StatusCode::from_u16(status)
        .ok()
        .and_then(|status| status.canonical_reason())
        .unwrap_or("")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(version: Version, headers: &[(&str, &str)]) -> RequestMessage {
        let mut message = RequestMessage {
            method: "POST".to_owned(),
            target: "/a?b=c".to_owned(),
            version,
            headers: Headers::default(),
            body: Bytes::from_static(b"xyz"),
            has_body: true,
        };
        for (name, value) in headers {
            message.headers.push(name, *value);
        }
        message
    }

    #[test]
    fn strips_hop_by_hop_headers() {
        let message = request(
            Version::Http11,
            &[
                ("Host", "proxy:1"),
                ("Connection", "keep-alive, X-Secret"),
                ("X-Secret", "1"),
                ("TE", "trailers"),
                ("Transfer-Encoding", "chunked"),
                ("Expect", "100-continue"),
                ("Upgrade", "h2c"),
                ("X-Kept", "yes"),
            ],
        );
        let head = String::from_utf8(message.encode_head()).unwrap();
        assert_eq!(
            head,
            "POST /a?b=c HTTP/1.1\r\nHost: proxy:1\r\nX-Kept: yes\r\ncontent-length: 3\r\n\r\n"
        );
    }

    #[test]
    fn forwards_keep_alive_choice() {
        let closing = request(Version::Http11, &[("Connection", "close")]);
        assert!(
            String::from_utf8(closing.encode_head())
                .unwrap()
                .contains("connection: close\r\n")
        );
        let old = request(Version::Http10, &[]);
        assert!(!old.keep_alive());
        assert!(
            String::from_utf8(old.encode_head())
                .unwrap()
                .starts_with("POST /a?b=c HTTP/1.0\r\n")
        );
        let kept = request(Version::Http10, &[("connection", "Keep-Alive")]);
        assert!(kept.keep_alive());
        assert!(
            String::from_utf8(kept.encode_head())
                .unwrap()
                .contains("connection: keep-alive\r\n")
        );
    }

    #[test]
    fn head_response_has_length_but_no_body() {
        let mut head = request(Version::Http11, &[]);
        head.method = "HEAD".to_owned();
        let mut response = ResponseMessage::new(200, "", "");
        response.headers.push("Content-Length", "42");
        let (out, body) = response.encode(&head, true);
        assert_eq!(out, b"HTTP/1.1 200 OK\r\ncontent-length: 42\r\n\r\n");
        assert!(body.is_empty());
    }

    #[test]
    fn strips_origin_from_absolute_target() {
        let split = |target: &str| split_target(target);
        assert_eq!(
            split("http://host:1/a/b?c"),
            ("/a/b".to_owned(), Some("c".to_owned()))
        );
        assert_eq!(split("http://host"), ("/".to_owned(), None));
        assert_eq!(split("http://host?c").0, "/");
        assert_eq!(
            split("/a?u=http://b/c"),
            ("/a".to_owned(), Some("u=http://b/c".to_owned()))
        );
        assert_eq!(split("*"), ("*".to_owned(), None));
    }
}
