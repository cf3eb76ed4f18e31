//! The configuration of an HTTP dependency.

use crate::protocol::Config;
use crate::protocol::smtp::MAIL;
use crate::values::selector::Selector;
use crate::values::template::Template;

/// The HTTP-specific settings of a dependency.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// The expected requests, with the replies to send if the service is a stub.
    pub routes: Vec<Route>,
}

impl Config for HttpConfig {}

/// One route of an external service.
#[derive(Clone, Debug)]
pub struct Route {
    pub method: String,
    /// The path pattern. `{message}` matches a message name, `{job}` matches a job ID, and `*`
    /// matches any segment.
    pub path: String,
    /// Whether a request counts as an external write. If unset, [`Route::is_write`] decides based
    /// on the request's method.
    pub write: Option<bool>,
    /// Whether the stub acts as a key-value store for this route.
    pub store: bool,
    /// The selector for the job ID or IDs in a request.
    pub job: Option<Selector>,
    /// The selector for the ID of a group of jobs, such as a batch. The system may make only one
    /// external write per group.
    pub group: Option<Selector>,
    /// The header that carries the idempotency key. An empty name disables deduplication.
    pub key_header: Option<Template>,
    /// The replies to send, in order. The last one repeats. Never empty.
    pub replies: Vec<RouteReply>,
}

impl Route {
    /// Returns whether a request with this method is an external write. By default, requests to a
    /// `store` route do not count as external writes.
    pub fn is_write(&self, method: &str) -> bool {
        self.write
            .unwrap_or_else(|| is_write_by_default(method, self.store))
    }

    /// Returns whether any request to this route can be an external write.
    pub fn may_write(&self) -> bool {
        self.is_write(&self.method)
    }

    /// Formats the route as in the manifest: `POST /parcels`, or `MAIL` for an SMTP stub.
    pub fn request_line(&self) -> String {
        if self.method == MAIL {
            return MAIL.to_owned();
        }
        format!("{} {}", self.method, self.path)
    }
}

/// Returns the default for a route's `write` key.
pub(crate) fn is_write_by_default(method: &str, store: bool) -> bool {
    !store && !super::is_read_only(method)
}

/// One reply of a stub.
#[derive(Clone, Debug)]
pub struct RouteReply {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: ReplyBody,
}

/// The body of a stub's reply.
#[derive(Clone, Debug)]
pub enum ReplyBody {
    Empty,
    Text(String),
    /// The content and media type of the request's message, such as M1.
    Message,
}
