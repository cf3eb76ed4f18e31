//! What a tap saw of one request and of its response, as plain values.

use bytes::Bytes;
use rehearsal_core::boundary::Said;
use rehearsal_core::redact::Redactor;
use rehearsal_core::url::match_path;

use super::HeaderList;
use crate::call::{Answers, Asks};
use crate::protocol::ORDERED;
use crate::tap::{Reply, Request};

/// An HTTP request, whole or as far as it is held.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    /// `GET`, `POST`, …
    pub method: String,
    /// The path without the query, as sent.
    pub path: String,
    /// The query without its `?`.
    pub query: Option<String>,
    /// Header names in lower case, in the order sent.
    pub headers: HeaderList,
    /// The body, or its beginning.
    pub body: Bytes,
    /// Whether there is more of the body than is held: it is passed on as it comes.
    pub is_cut: bool,
}

/// An HTTP response, whole or as far as it is held.
#[derive(Clone, Debug)]
pub struct HttpReply {
    /// The status code.
    pub status: u16,
    /// Header names in lower case, in the order sent.
    pub headers: HeaderList,
    pub body: Bytes,
}

impl Asks for HttpRequest {
    fn describe(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    fn actions(&self) -> Vec<String> {
        vec![self.method.clone()]
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        for (name, value) in self.headers.iter() {
            redactor.observe_header(name, value);
        }
    }

    fn said(&self) -> Said {
        Said {
            statements: None,
            content: self.body.to_vec(),
        }
    }

    fn is_only(&self, only: &str) -> bool {
        let (method, path) = only.split_once(' ').unwrap_or(("*", only));
        (method == "*" || method == self.method) && match_path(path, &self.path).is_some()
    }

    fn refusal(&self, code: &str) -> Result<Reply, String> {
        Ok(Reply::new(HttpReply {
            status: code
                .parse()
                .map_err(|_| format!("`{code}` is no status code"))?,
            headers: vec![("content-type".to_owned(), "text/plain".to_owned())].into(),
            body: Bytes::from(format!("{ORDERED} {code}\n")),
        }))
    }

    fn texts(&self) -> Vec<Bytes> {
        vec![self.path.clone().into(), self.body.clone()]
    }

    fn pretended(&self) -> Result<Reply, String> {
        Ok(Reply::new(HttpReply {
            status: 200,
            headers: Vec::new().into(),
            body: Bytes::new(),
        }))
    }

    fn check_repetition(&self) -> Result<(), &'static str> {
        if self.is_cut {
            return Err(
                "its body is passed on as it comes: of what is not held whole there is no second copy",
            );
        }
        Ok(())
    }

    fn spoilt(&self) -> Option<Result<Bytes, String>> {
        if self.is_cut {
            return Some(Err("its body is passed on as it comes".to_owned()));
        }
        let body = crate::protocol::spoilt(&self.body).map(Bytes::from);
        Some(body.ok_or_else(|| "its body holds no text of any length".to_owned()))
    }
}

impl Answers for HttpReply {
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

    fn took_place(&self) -> bool {
        true
    }

    fn wrote(&self, request: &Request) -> bool {
        let Some(request) = request.get::<HttpRequest>() else {
            return false;
        };
        self.is_success() && !rehearsal_manifest::protocol::http::reads(&request.method)
    }
}
