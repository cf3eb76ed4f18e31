//! The parsed HTTP requests and responses that the proxy passes to the interceptor.

use bytes::Bytes;
use rehearsal_core::call::Payload;
use rehearsal_core::redact::Redactor;
use rehearsal_core::url::{decode, match_path};

use super::HeaderList;
use crate::call::{Announcement, IdCandidate, ProtocolRequest, ProtocolResponse};
use crate::intercept::{Reply, Request};
use crate::protocol::INJECTED_ERROR_TEXT;

/// An HTTP request. If its body is streamed, only the start of the body is stored.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    pub method: String,
    /// The path exactly as the client sent it, without the query.
    pub path: String,
    /// The query without its `?`.
    pub query: Option<String>,
    /// The headers in their original order, with names in lower case.
    pub headers: HeaderList,
    pub body: Bytes,
    /// Whether `body` is only a prefix and the rest is streamed.
    pub is_truncated: bool,
}

/// An HTTP response. If its body is streamed, only the start of the body is stored.
#[derive(Clone, Debug)]
pub struct HttpReply {
    pub status: u16,
    /// The headers in their original order, with names in lower case.
    pub headers: HeaderList,
    pub body: Bytes,
}

impl HttpRequest {
    /// Returns the parts of the request to search for IDs if the manifest does not locate them.
    pub fn searched_ids(&self) -> Vec<IdCandidate> {
        let query = self.query.as_deref().unwrap_or_default();
        let url = [&self.path, query].map(decode);
        let headers = self.headers.iter().map(|(_, value)| value);
        let texts = url.iter().chain(headers).map(String::as_bytes);
        let texts = texts.chain([&self.body[..]]);
        texts.filter_map(IdCandidate::searched).collect()
    }
}

impl ProtocolRequest for HttpRequest {
    fn describe(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    fn actions(&self) -> Vec<String> {
        vec![self.method.clone()]
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        redactor.observe_path(&self.path);
        redactor.observe_query(self.query.as_deref().unwrap_or_default());
        for (name, value) in self.headers.iter() {
            redactor.observe_header(name, value);
        }
        // The history searches the body as it was sent, but a report shows it unpacked.
        if let Some((_, unpacked)) = rehearsal_manifest::lookup::decompress(&self.body) {
            redactor.observe_body(&unpacked);
        }
    }

    fn payload(&self) -> Payload {
        Payload {
            statements: None,
            content: self.body.to_vec(),
        }
    }

    fn matches_filter(&self, filter: &str) -> bool {
        let (method, path) = filter.split_once(' ').unwrap_or(("*", filter));
        (method == "*" || method == self.method) && match_path(path, &self.path).is_some()
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        Ok(Reply::new(HttpReply {
            status: code
                .parse()
                .map_err(|_| format!("invalid HTTP status code `{code}`"))?,
            headers: vec![("content-type".to_owned(), "text/plain".to_owned())].into(),
            body: Bytes::from(format!("{INJECTED_ERROR_TEXT} {code}\n")),
        }))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        vec![self.path.clone().into(), self.body.clone()]
    }

    fn check_repeatable(&self) -> Result<(), &'static str> {
        if self.is_truncated {
            return Err("cannot send the request twice because its body is streamed");
        }
        Ok(())
    }

    fn is_service_request(&self) -> bool {
        true
    }

    fn headers(&self) -> &[(String, String)] {
        &self.headers
    }

    fn announcement(&self) -> Option<Announcement> {
        let query = self.query.as_deref().unwrap_or_default();
        Some(Announcement::parse(&self.path, query, &self.body))
    }
}

impl ProtocolResponse for HttpReply {
    fn describe(&self) -> String {
        self.status.to_string()
    }

    fn status(&self) -> Option<u16> {
        Some(self.status)
    }

    fn content(&self) -> Vec<u8> {
        self.body.to_vec()
    }

    fn is_success(&self) -> bool {
        self.status < 400
    }

    fn took_effect(&self) -> bool {
        true
    }

    fn wrote(&self, request: &Request) -> bool {
        let Some(request) = request.get::<HttpRequest>() else {
            return false;
        };
        self.is_success() && !rehearsal_manifest::protocol::http::is_read_only(&request.method)
    }
}

/// Returns the media type for a body that the user has written.
pub fn guess_media_type(text: &str) -> &'static str {
    let json = serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    if json {
        "application/json"
    } else {
        "text/plain; charset=utf-8"
    }
}
