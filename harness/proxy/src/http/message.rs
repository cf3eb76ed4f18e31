//! HTTP/1.1 messages and their encoding.
//!
//! A message keeps every header as it was read. Hop-by-hop and framing headers apply to only one
//! connection, so they are replaced when the message is written to the other.

use std::io::Cursor;

use bytes::{Buf, Bytes};

use super::headers::{HeaderList, Headers, write_header};
use super::{HttpReply, HttpRequest};

/// Enough capacity for a typical message head.
const HEAD: usize = 1024;

fn write_length(wire: &mut Vec<u8>, length: usize) {
    wire.extend_from_slice(b"content-length: ");
    write_number(wire, length);
    wire.extend_from_slice(b"\r\n");
}

fn write_number(wire: &mut Vec<u8>, number: usize) {
    if number >= 10 {
        write_number(wire, number / 10);
    }
    wire.push(b"0123456789"[number % 10]);
}

/// Joins a head and a body. The body is copied into the head's buffer if it fits.
pub(super) fn joined(mut head: Vec<u8>, mut body: Bytes) -> impl Buf {
    if body.len() <= head.capacity() - head.len() {
        head.extend_from_slice(&std::mem::take(&mut body));
    }
    Cursor::new(head).chain(body)
}

/// The minor version of HTTP/1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// HTTP/1.0
    Ten,
    /// HTTP/1.1
    #[default]
    Eleven,
}

impl Version {
    /// Returns whether a message with this version and these headers leaves the connection open.
    pub(crate) fn keeps_alive(self, headers: &Headers) -> bool {
        let says = |word: &str| headers.says("connection", word);
        match self {
            Self::Eleven => !says("close"),
            Self::Ten => says("keep-alive") && !says("close"),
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
    pub(crate) announced_body: bool,
}

impl RequestMessage {
    pub(crate) fn keeps_alive(&self) -> bool {
        self.version.keeps_alive(&self.headers)
    }

    /// Encodes the head for the dependency. The client's keep-alive choice is forwarded, so that
    /// both connections last equally long.
    pub(crate) fn head(&self) -> Vec<u8> {
        self.head_with(Some(self.body.len()))
    }

    /// Encodes the head for a body of this length, or for a chunked body if it is `None`.
    pub(crate) fn head_with(&self, length: Option<usize>) -> Vec<u8> {
        let mut wire = Vec::with_capacity(HEAD);
        wire.extend_from_slice(self.method.as_bytes());
        wire.push(b' ');
        wire.extend_from_slice(self.target.as_bytes());
        let version: &[u8] = match self.version {
            Version::Ten => b" HTTP/1.0\r\n",
            Version::Eleven => b" HTTP/1.1\r\n",
        };
        wire.extend_from_slice(version);
        self.headers.write_end_to_end(&mut wire);
        match length {
            Some(length) if self.announced_body || length > 0 => {
                write_length(&mut wire, length);
            }
            Some(_) => {}
            None => write_header(&mut wire, "transfer-encoding", b"chunked"),
        }
        match (self.version, self.keeps_alive()) {
            (Version::Eleven, false) => write_header(&mut wire, "connection", b"close"),
            (Version::Ten, true) => write_header(&mut wire, "connection", b"keep-alive"),
            (Version::Eleven, true) | (Version::Ten, false) => {}
        }
        wire.extend_from_slice(b"\r\n");
        wire
    }

    /// Converts the message to its recorded form.
    pub(crate) fn recorded(&self) -> HttpRequest {
        let (path, query) = split_target(&self.target);
        HttpRequest {
            method: self.method.clone(),
            path,
            query,
            headers: HeaderList::of(&self.headers),
            body: self.body.clone(),
            is_cut: false,
        }
    }
}

/// Splits a request target into path and query, dropping the origin of an absolute target.
fn split_target(target: &str) -> (String, Option<String>) {
    let absolute = (!target.starts_with('/')).then(|| target.split_once("://"));
    let local = match absolute.flatten() {
        Some((scheme, rest)) if !scheme.contains(['/', '?']) => {
            rest.find(['/', '?']).map_or("/", |at| &rest[at..])
        }
        _ => target,
    };
    match local.split_once('?') {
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
    pub keeps_alive: bool,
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
            keeps_alive: true,
        }
    }

    /// Creates a plain-text error response that closes the connection.
    pub(crate) fn refusal(status: u16, text: &str) -> Self {
        let closing = Self::new(status, "text/plain; charset=utf-8", format!("{text}\n"));
        Self {
            keeps_alive: false,
            ..closing
        }
    }

    /// Converts a reply from the interceptor.
    pub(crate) fn from_recorded(reply: &HttpReply) -> Self {
        Self {
            status: reply.status,
            reason: reason_phrase(reply.status).to_owned(),
            headers: Headers::from_recorded(&reply.headers),
            body: reply.body.clone(),
            keeps_alive: true,
        }
    }

    /// Converts the message to its recorded form.
    pub(crate) fn recorded(&self) -> HttpReply {
        HttpReply {
            status: self.status,
            headers: HeaderList::of(&self.headers),
            body: self.body.clone(),
        }
    }

    /// Encodes the status line and the end-to-end headers.
    fn opening(&self) -> Vec<u8> {
        let mut wire = Vec::with_capacity(HEAD);
        wire.extend_from_slice(b"HTTP/1.1 ");
        write_number(&mut wire, self.status.into());
        wire.push(b' ');
        wire.extend_from_slice(self.reason.as_bytes());
        wire.extend_from_slice(b"\r\n");
        self.headers.write_end_to_end(&mut wire);
        wire
    }

    /// Encodes the response for the client. Returns the head and the body.
    pub(crate) fn wire(&self, request: &RequestMessage, keeps_alive: bool) -> (Vec<u8>, Bytes) {
        let mut wire = self.opening();
        let body = if has_no_body(self.status) || request.method == "HEAD" {
            // These responses declare the length that the body would have had.
            if let (false, Some(length)) = (self.status == 204, self.headers.get("content-length"))
            {
                write_header(&mut wire, "content-length", length.as_bytes());
            }
            Bytes::new()
        } else {
            write_length(&mut wire, self.body.len());
            self.body.clone()
        };
        match (request.version, keeps_alive) {
            (_, false) => write_header(&mut wire, "connection", b"close"),
            (Version::Ten, true) => write_header(&mut wire, "connection", b"keep-alive"),
            (Version::Eleven, true) => {}
        }
        wire.extend_from_slice(b"\r\n");
        (wire, body)
    }
}

/// The way that the end of a streamed body is signaled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delimited {
    Length(usize),
    Chunks,
    /// By closing the connection.
    End,
}

impl ResponseMessage {
    /// Encodes the head of a response with a streamed body.
    pub(crate) fn begun(
        &self,
        request: &RequestMessage,
        keeps_alive: bool,
        delimited: Delimited,
    ) -> Vec<u8> {
        let mut wire = self.opening();
        match delimited {
            Delimited::Length(length) => {
                write_length(&mut wire, length);
            }
            Delimited::Chunks => write_header(&mut wire, "transfer-encoding", b"chunked"),
            Delimited::End => {}
        }
        match (request.version, keeps_alive) {
            (_, false) => write_header(&mut wire, "connection", b"close"),
            (Version::Ten, true) => write_header(&mut wire, "connection", b"keep-alive"),
            (Version::Eleven, true) => {}
        }
        wire.extend_from_slice(b"\r\n");
        wire
    }
}

/// Returns whether responses with this status never have a body.
pub(crate) fn has_no_body(status: u16) -> bool {
    status < 200 || status == 204 || status == 304
}

fn reason_phrase(status: u16) -> &'static str {
    hyper::StatusCode::from_u16(status)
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
            announced_body: true,
        };
        for (name, value) in headers {
            message.headers.push(name, *value);
        }
        message
    }

    #[test]
    fn hop_by_hop_headers_stay_on_their_connection() {
        let message = request(
            Version::Eleven,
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
        let head = String::from_utf8(message.head()).unwrap();
        assert_eq!(
            head,
            "POST /a?b=c HTTP/1.1\r\nHost: proxy:1\r\nX-Kept: yes\r\ncontent-length: 3\r\n\r\n"
        );
    }

    #[test]
    fn the_wish_to_close_goes_along() {
        let closing = request(Version::Eleven, &[("Connection", "close")]);
        assert!(
            String::from_utf8(closing.head())
                .unwrap()
                .contains("connection: close\r\n")
        );
        let old = request(Version::Ten, &[]);
        assert!(!old.keeps_alive());
        assert!(
            String::from_utf8(old.head())
                .unwrap()
                .starts_with("POST /a?b=c HTTP/1.0\r\n")
        );
        let kept = request(Version::Ten, &[("connection", "Keep-Alive")]);
        assert!(kept.keeps_alive());
        assert!(
            String::from_utf8(kept.head())
                .unwrap()
                .contains("connection: keep-alive\r\n")
        );
    }

    #[test]
    fn a_reply_to_head_keeps_the_length_and_has_no_body() {
        let mut head = request(Version::Eleven, &[]);
        head.method = "HEAD".to_owned();
        let mut response = ResponseMessage::new(200, "", "");
        response.headers.push("Content-Length", "42");
        let (wire, body) = response.wire(&head, true);
        assert_eq!(wire, b"HTTP/1.1 200 OK\r\ncontent-length: 42\r\n\r\n");
        assert!(body.is_empty());
    }

    #[test]
    fn an_absolute_target_is_recorded_by_its_path() {
        let split = |target: &str| split_target(target);
        assert_eq!(
            split("http://host:1/a/b?c"),
            ("/a/b".to_owned(), Some("c".to_owned()))
        );
        assert_eq!(split("http://host"), ("/".to_owned(), None));
        assert_eq!(
            split("/a?u=http://b/c"),
            ("/a".to_owned(), Some("u=http://b/c".to_owned()))
        );
        assert_eq!(split("*"), ("*".to_owned(), None));
    }
}
