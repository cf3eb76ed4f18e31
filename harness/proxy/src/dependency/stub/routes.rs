//! Matches requests to a stub's routes and computes their outcomes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use rehearsal_core::url::{Captures, match_path};
use rehearsal_manifest::protocol::http::{ReplyBody, Route, RouteReply};
use rehearsal_manifest::{Lookup, Selector, UnknownPlaceholder};
use reqwest::header::HeaderName;

use super::contents::{ContentSource, StubContent};
use super::keys::{IdempotencyKeys, LatestWrites};
use super::sns::SnsRequest;
use super::store::{self, Store};
use crate::http::message::ResponseMessage;
use crate::http::{HttpRequest, guess_media_type, lookup, lookup_header};

/// A route from the manifest, with its placeholders replaced by the values for one rehearsal.
#[derive(Debug)]
pub struct StubRoute {
    pub(super) route: Route,
    key_header: Option<HeaderName>,
    /// The number of requests served so far.
    request_count: AtomicUsize,
}

/// An error from replacing the placeholders in a route.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    /// A placeholder has no value.
    #[error("`{request_line}`: {source}")]
    Placeholder {
        /// The route's method and path.
        request_line: String,
        source: UnknownPlaceholder,
    },
    /// After its placeholders were replaced, the name of the idempotency key header is invalid.
    #[error(
        "`{request_line}`: invalid idempotency key header `{header_name}`: expected an HTTP header name"
    )]
    KeyHeader {
        /// The route's method and path.
        request_line: String,
        /// The header name after its placeholders were replaced.
        header_name: String,
    },
}

impl StubRoute {
    /// Replaces the route's placeholders with the values in `settings`.
    ///
    /// # Errors
    /// Fails if a value is missing or invalid.
    pub fn new(route: Route, settings: &Lookup<'_>) -> Result<Self, RouteError> {
        let request_line = || route.request_line();
        let header_name = match &route.key_header {
            Some(header) => match header.render(settings) {
                Ok(header_name) => header_name,
                Err(source) => {
                    return Err(RouteError::Placeholder {
                        request_line: request_line(),
                        source,
                    });
                }
            },
            None => String::new(),
        };
        let key_header = match header_name.as_str() {
            "" => None,
            name => match HeaderName::try_from(name) {
                Ok(name) => Some(name),
                Err(_) => {
                    return Err(RouteError::KeyHeader {
                        request_line: request_line(),
                        header_name,
                    });
                }
            },
        };
        Ok(Self {
            request_count: AtomicUsize::new(0),
            route,
            key_header,
        })
    }

    /// Returns the next configured reply. Once all replies are used, the last reply repeats.
    fn next_reply(&self) -> &RouteReply {
        let number = self.request_count.fetch_add(1, Ordering::Relaxed);
        let last = self.route.replies.len() - 1;
        &self.route.replies[number.min(last)]
    }
}

/// The result of routing a request.
#[derive(Clone)]
pub(super) struct RouteOutcome {
    /// The matching route, as written in the manifest.
    pub(super) route: Option<String>,
    pub(super) job: Option<String>,
    /// Any further job IDs in the request.
    pub(super) other_jobs: Vec<String>,
    pub(super) group: Option<String>,
    pub(super) message: Option<String>,
    pub(super) is_write: bool,
    /// Whether the request only repeated an earlier write.
    pub(super) is_deduplicated: bool,
    /// The idempotency key that the request shares with an earlier write.
    pub(super) repeated_key: Option<String>,
    /// Whether the manifest gives the route an error status for this request.
    pub(super) is_configured_error: bool,
    /// The key in the stub's store that the request wrote or deleted.
    pub(super) stored_key: Option<String>,
    pub(super) response: ResponseMessage,
}

impl RouteOutcome {
    /// Returns the job IDs and the message name in the request.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.job.iter().chain(&self.other_jobs).chain(&self.message)
    }
}

pub(super) struct Routes {
    declared: Vec<StubRoute>,
    contents: Arc<dyn ContentSource>,
    keys: IdempotencyKeys,
    latest_writes: LatestWrites,
    store: Store,
    saved: OnceLock<Memory>,
}

/// A copy of all that the routes remember about earlier requests.
#[derive(Default)]
struct Memory {
    request_counts: Vec<usize>,
    keys: IdempotencyKeys,
    latest_writes: LatestWrites,
    store: Store,
}

impl Routes {
    pub(super) fn new(mut routes: Vec<StubRoute>, contents: Arc<dyn ContentSource>) -> Self {
        let store_paths: Vec<String> = routes
            .iter()
            .filter(|stub_route| stub_route.route.store)
            .map(|stub_route| stub_route.route.path.clone())
            .collect();
        // A route also uses the store if it shares its keys with a route that has `store`.
        for stub_route in &mut routes {
            let path = &stub_route.route.path;
            let is_stored = store_paths
                .iter()
                .any(|store_path| store::share_keys(store_path, path));
            stub_route.route.store |= is_stored;
        }
        Self {
            declared: routes,
            contents,
            keys: IdempotencyKeys::default(),
            latest_writes: LatestWrites::default(),
            store: Store::default(),
            saved: OnceLock::new(),
        }
    }

    pub(super) fn save_state(&self) {
        let counts = self.declared.iter();
        let counts = counts.map(|route| route.request_count.load(Ordering::Relaxed));
        let saved = Memory {
            request_counts: counts.collect(),
            ..Memory::default()
        };
        saved.keys.copy_from(&self.keys);
        saved.latest_writes.copy_from(&self.latest_writes);
        saved.store.copy_from(&self.store);
        self.saved.get_or_init(|| saved);
    }

    /// Forgets the requests since [`Self::save_state`].
    pub(super) fn reset(&self) {
        let Some(saved) = self.saved.get() else {
            return;
        };
        for (route, count) in self.declared.iter().zip(&saved.request_counts) {
            route.request_count.store(*count, Ordering::Relaxed);
        }
        self.keys.copy_from(&saved.keys);
        self.latest_writes.copy_from(&saved.latest_writes);
        self.store.copy_from(&saved.store);
    }

    fn find(&self, request: &HttpRequest) -> Option<(&StubRoute, Captures)> {
        self.declared.iter().find_map(|stub_route| {
            let route = &stub_route.route;
            let method = route.method == "*" || route.method == request.method;
            method.then(|| {
                match_path(&route.path, &request.path).map(|captures| (stub_route, captures))
            })?
        })
    }

    /// Returns whether a later request can read the body of `request`.
    pub(super) fn is_stored(&self, request: &HttpRequest) -> bool {
        self.find(request)
            .is_some_and(|(stub_route, _)| stub_route.route.store)
    }

    pub(super) fn outcome(&self, request: &HttpRequest) -> RouteOutcome {
        match self.find(request) {
            Some((stub_route, captures)) => {
                let outcome = self.apply_route(stub_route, &captures, request);
                let key = stub_route
                    .key_header
                    .as_ref()
                    .and_then(|header| lookup_header(&request.headers, header.as_str()))
                    .filter(|key| !key.is_empty())
                    .map(str::to_owned)
                    .or_else(|| SnsRequest::parse(request)?.deduplication_key());
                // Only writes are deduplicated: by their idempotency key if they have one, and
                // otherwise against the latest writes.
                match key {
                    _ if !outcome.is_write => outcome,
                    Some(key) => self.keys.deduplicate(&key, request, outcome),
                    None => self.latest_writes.deduplicate(request, outcome),
                }
            }
            None => RouteOutcome {
                route: None,
                job: None,
                other_jobs: Vec::new(),
                group: None,
                message: None,
                is_write: false,
                is_deduplicated: false,
                repeated_key: None,
                is_configured_error: false,
                stored_key: None,
                response: self.no_route_response(request),
            },
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.declared.is_empty()
    }

    pub(super) fn forget_keys(&self, predicate: impl Fn(&str) -> bool) -> usize {
        let is_match = |outcome: &RouteOutcome| {
            let mut names = outcome.names();
            names.any(|name| predicate(name))
        };
        self.keys.forget(is_match)
    }

    /// Finds the IDs in a request that matches `stub_route`, and builds the route's next reply. If
    /// there is no content to return, the reply is 404. The caller checks for a repeated write.
    fn apply_route(
        &self,
        stub_route: &StubRoute,
        captures: &Captures,
        request: &HttpRequest,
    ) -> RouteOutcome {
        let route = &stub_route.route;
        let select = |selector: Option<&Selector>| {
            selector.map_or_else(Vec::new, |selector| {
                lookup(selector, request, [route.path.as_str()])
            })
        };
        let mut jobs = select(route.job.as_ref()).into_iter();
        let job = jobs.next();
        let job = job.or_else(|| captures.get("job").map(str::to_owned));
        let other_jobs: Vec<String> = jobs.filter(|other| Some(other) != job.as_ref()).collect();
        let group = select(route.group.as_ref()).into_iter().next();
        let message = captures.get("message").map(str::to_owned);
        let reply = stub_route.next_reply();
        let is_stored = route.store
            && reply.status < 400
            && matches!(request.method.as_str(), "PUT" | "POST" | "PATCH" | "DELETE");
        let outcome = |is_write, response| RouteOutcome {
            route: Some(route.request_line()),
            job: job.clone(),
            other_jobs: other_jobs.clone(),
            group: group.clone(),
            message: message.clone(),
            is_write,
            is_deduplicated: false,
            repeated_key: None,
            is_configured_error: reply.status >= 400,
            stored_key: is_stored.then(|| store::key(&route.path, &request.path, job.as_deref())),
            response,
        };
        let owner = ContentOwner {
            message: message.as_deref(),
            job: job.as_deref(),
        };
        let name = owner.message.or(owner.job);
        let sns = SnsRequest::parse(request);
        let response = match (route.store, &reply.body) {
            (true, _) if reply.status < 400 => self.handle_stored(route, reply, request, owner),
            (_, ReplyBody::Empty) => Some(match sns.as_ref().filter(|_| reply.status < 400) {
                Some(sns) => ResponseMessage::new(reply.status, "text/xml", sns.reply()),
                None => ResponseMessage::new(reply.status, "", ""),
            }),
            (_, ReplyBody::Text(text)) => Some(ResponseMessage::new(
                reply.status,
                guess_media_type(text),
                text.clone(),
            )),
            (_, ReplyBody::Message) => self
                .content(owner)
                .map(|content| content_response(reply.status, content)),
        };
        let Some(mut response) = response else {
            let name = name.unwrap_or("(none)");
            let response = not_found(&format!("unknown message `{name}`"));
            return outcome(false, response);
        };
        for (name, value) in &reply.headers {
            response.headers.remove(name);
            response.headers.push(name, value);
        }
        // An error response means that the write was not performed.
        let is_error = reply.status >= 400;
        let has_effect = sns.is_none_or(|sns| sns.is_publish());
        outcome(
            route.is_write(&request.method) && has_effect && !is_error,
            response,
        )
    }

    /// Handles a request to a route that has `store` enabled. The request's HTTP method determines
    /// whether content is saved, deleted or returned.
    fn handle_stored(
        &self,
        route: &Route,
        reply: &RouteReply,
        request: &HttpRequest,
        owner: ContentOwner<'_>,
    ) -> Option<ResponseMessage> {
        let status = reply.status;
        let body = &reply.body;
        let key = store::key(&route.path, &request.path, owner.job);
        // If the system under test can write to this path, do not serve any initial content. A
        // `GET` then finds nothing until the system has stored something.
        let is_written_by_system = owner.message.is_none()
            && self.declared.iter().any(|StubRoute { route: other, .. }| {
                matches!(other.method.as_str(), "PUT" | "POST" | "PATCH" | "*")
                    && store::share_keys(&other.path, &route.path)
            });
        let configured_response = || match body {
            ReplyBody::Text(text) => {
                ResponseMessage::new(status, guess_media_type(text), text.clone())
            }
            ReplyBody::Empty | ReplyBody::Message => ResponseMessage::new(status, "", ""),
        };
        match request.method.as_str() {
            "GET" | "HEAD" => {
                let initial = match body {
                    _ if is_written_by_system => None,
                    ReplyBody::Text(text) => Some(StubContent {
                        media_type: guess_media_type(text).to_owned(),
                        bytes: text.clone().into(),
                    }),
                    ReplyBody::Empty | ReplyBody::Message => self.content(owner),
                };
                self.store
                    .get(&key, initial)
                    .map(|content| content_response(status, content))
            }
            "DELETE" => {
                self.store.delete(key);
                Some(configured_response())
            }
            "PUT" | "POST" | "PATCH" => {
                let media_type = lookup_header(&request.headers, "content-type");
                let content = StubContent {
                    bytes: request.body.clone(),
                    media_type: media_type.unwrap_or("application/octet-stream").to_owned(),
                };
                self.store.put(key, content);
                Some(configured_response())
            }
            _ => Some(configured_response()),
        }
    }

    fn content(&self, ContentOwner { message, job }: ContentOwner<'_>) -> Option<StubContent> {
        message
            .and_then(|name| self.contents.for_message(name))
            .or_else(|| job.and_then(|job| self.contents.for_job(job)))
    }

    fn no_route_response(&self, request: &HttpRequest) -> ResponseMessage {
        let known: Vec<String> = self
            .declared
            .iter()
            .map(|StubRoute { route, .. }| route.request_line())
            .collect();
        let known = if known.is_empty() {
            "none".to_owned()
        } else {
            known.join(", ")
        };
        let HttpRequest { method, path, .. } = request;
        not_found(&format!(
            "this stub has no route for {method} {path}; available routes: {known}"
        ))
    }
}

/// The message or job whose content a request asks for, as far as the request names them.
#[derive(Clone, Copy)]
struct ContentOwner<'a> {
    message: Option<&'a str>,
    job: Option<&'a str>,
}

fn content_response(status: u16, content: StubContent) -> ResponseMessage {
    let StubContent { bytes, media_type } = content;
    ResponseMessage::new(status, &media_type, bytes)
}

fn not_found(text: &str) -> ResponseMessage {
    text_response(404, text)
}

pub(super) fn text_response(status: u16, text: &str) -> ResponseMessage {
    ResponseMessage::new(status, "text/plain; charset=utf-8", format!("{text}\n"))
}
