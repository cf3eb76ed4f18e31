//! Matches requests to a stub's routes and computes their outcomes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rehearsal_core::url::{Captures, match_path};
use rehearsal_manifest::protocol::http::{ReplyBody, Route, RouteReply};
use rehearsal_manifest::{Lookup, Place, UnknownPlaceholder};
use reqwest::header::HeaderName;

use super::contents::{Contents, StubContent};
use super::keys::Keys;
use super::store::{self, Store};
use crate::http::message::ResponseMessage;
use crate::http::{HttpRequest, lookup, lookup_header};

/// A manifest route with its settings resolved for one rehearsal.
#[derive(Debug)]
pub struct PlayedRoute {
    route: Route,
    key_header: Option<HeaderName>,
    /// The number of requests served so far.
    answered: AtomicUsize,
}

/// An error while resolving a route's settings.
#[derive(Debug, thiserror::Error)]
pub enum UnplayableRoute {
    /// A placeholder has no value.
    #[error("`{on}`: {source}")]
    Placeholder {
        /// The route's method and path.
        on: String,
        source: UnknownPlaceholder,
    },
    /// The idempotency key header resolves to an invalid name.
    #[error("`{on}`: invalid idempotency key header `{written}`: expected an HTTP header name")]
    KeyHeader {
        /// The route's method and path.
        on: String,
        /// The header name after substituting the settings.
        written: String,
    },
}

impl PlayedRoute {
    /// Resolves the route's placeholders from the settings.
    ///
    /// # Errors
    /// Fails if a value is missing or invalid.
    pub fn new(route: Route, settings: &Lookup<'_>) -> Result<Self, UnplayableRoute> {
        let on = || route.on();
        let written = match &route.key_header {
            Some(header) => match header.render(settings) {
                Ok(written) => written,
                Err(source) => return Err(UnplayableRoute::Placeholder { on: on(), source }),
            },
            None => String::new(),
        };
        let key_header = match written.as_str() {
            "" => None,
            name => match HeaderName::try_from(name) {
                Ok(name) => Some(name),
                Err(_) => return Err(UnplayableRoute::KeyHeader { on: on(), written }),
            },
        };
        Ok(Self {
            answered: AtomicUsize::new(0),
            route,
            key_header,
        })
    }

    /// Returns the next configured reply. The last one repeats forever.
    fn next_reply(&self) -> &RouteReply {
        let number = self.answered.fetch_add(1, Ordering::Relaxed);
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
    pub(super) others: Vec<String>,
    pub(super) group: Option<String>,
    pub(super) message: Option<String>,
    pub(super) write: bool,
    /// Whether the request got the response of an earlier write with the same idempotency key.
    pub(super) repeated: bool,
    /// Whether no route matched.
    pub(super) stray: bool,
    pub(super) response: ResponseMessage,
}

impl RouteOutcome {
    /// Returns the job IDs and the message name in the request.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.job.iter().chain(&self.others).chain(&self.message)
    }
}

pub(super) struct Routes {
    played: Vec<PlayedRoute>,
    contents: Arc<dyn Contents>,
    keys: Keys,
    store: Store,
}

impl Routes {
    pub(super) fn new(mut played: Vec<PlayedRoute>, contents: Arc<dyn Contents>) -> Self {
        let families: Vec<String> = played
            .iter()
            .filter(|it| it.route.store)
            .map(|it| it.route.path.clone())
            .collect();
        for one in &mut played {
            let path = &one.route.path;
            let is_stored = families
                .iter()
                .any(|family| store::same_family(family, path));
            one.route.store |= is_stored;
        }
        Self {
            played,
            contents,
            keys: Keys::default(),
            store: Store::default(),
        }
    }

    pub(super) fn outcome(&self, request: &HttpRequest) -> RouteOutcome {
        let fitting = self.played.iter().find_map(|played| {
            let route = &played.route;
            let method = route.method == "*" || route.method == request.method;
            method.then(|| {
                match_path(&route.path, &request.path).map(|captures| (played, captures))
            })?
        });
        match fitting {
            Some((played, captures)) => {
                let outcome = self.take(played, &captures, request);
                let key = played
                    .key_header
                    .as_ref()
                    .and_then(|header| lookup_header(&request.headers, header.as_str()))
                    .filter(|key| !key.is_empty());
                match key {
                    Some(key) if outcome.write => self.keys.honour(key, request, outcome),
                    _ => outcome,
                }
            }
            None => RouteOutcome {
                route: None,
                job: None,
                others: Vec::new(),
                group: None,
                message: None,
                write: false,
                repeated: false,
                stray: true,
                response: self.unknown(request),
            },
        }
    }

    pub(super) fn are_none(&self) -> bool {
        self.played.is_empty()
    }

    pub(super) fn forget_keys(&self, meant: impl Fn(&str) -> bool) -> usize {
        let for_whom = |outcome: &RouteOutcome| {
            let mut names = outcome.names();
            names.any(|name| meant(name))
        };
        self.keys.forget(for_whom)
    }

    fn take(
        &self,
        played: &PlayedRoute,
        captures: &Captures,
        request: &HttpRequest,
    ) -> RouteOutcome {
        let route = &played.route;
        let at = |place: Option<&Place>| {
            place.map_or_else(Vec::new, |place| {
                lookup(place, request, [route.path.as_str()])
            })
        };
        let mut jobs = at(route.job.as_ref()).into_iter();
        let job = jobs.next();
        let job = job.or_else(|| captures.get("job").map(str::to_owned));
        let others: Vec<String> = jobs.filter(|other| Some(other) != job.as_ref()).collect();
        let group = at(route.group.as_ref()).into_iter().next();
        let message = captures.get("message").map(str::to_owned);
        let reply = played.next_reply();
        let outcome = |write, response| RouteOutcome {
            route: Some(route.on()),
            job: job.clone(),
            others: others.clone(),
            group: group.clone(),
            message: message.clone(),
            write,
            repeated: false,
            stray: false,
            response,
        };
        let name = message.as_deref().or(job.as_deref());
        let response = match (route.store, &reply.body) {
            (true, body) if reply.status < 400 => self.stored(
                route,
                (reply.status, body),
                request,
                (message.as_deref(), job.as_deref()),
            ),
            (_, ReplyBody::Empty) => Some(ResponseMessage::new(reply.status, "", "")),
            (_, ReplyBody::Text(text)) => Some(ResponseMessage::new(
                reply.status,
                text_type(text),
                text.clone(),
            )),
            (_, ReplyBody::Message) => self
                .content(message.as_deref(), job.as_deref())
                .map(|content| of(reply.status, content)),
        };
        let Some(response) = response else {
            let name = name.unwrap_or("(none)");
            let response = not_found(&format!("unknown message `{name}`"));
            return outcome(false, response);
        };
        // An error response means that the write was not performed.
        let refused = reply.status >= 400;
        outcome(route.writes(&request.method) && !refused, response)
    }

    /// Handles a request to a route with `store`, which saves, deletes or returns content.
    fn stored(
        &self,
        route: &Route,
        (status, body): (u16, &ReplyBody),
        request: &HttpRequest,
        (message, job): (Option<&str>, Option<&str>),
    ) -> Option<ResponseMessage> {
        let key = store::key(&route.path, &request.path, job);
        // Content that is stored under a job ID can only come from the system under test.
        let is_filled = message.is_none()
            && self.played.iter().any(|PlayedRoute { route: other, .. }| {
                matches!(other.method.as_str(), "PUT" | "POST" | "PATCH" | "*")
                    && store::same_family(&other.path, &route.path)
            });
        let plain = || match body {
            ReplyBody::Text(text) => ResponseMessage::new(status, text_type(text), text.clone()),
            ReplyBody::Empty | ReplyBody::Message => ResponseMessage::new(status, "", ""),
        };
        match request.method.as_str() {
            "GET" | "HEAD" => {
                let first = match body {
                    _ if is_filled => None,
                    ReplyBody::Text(text) => Some(StubContent {
                        media_type: text_type(text).to_owned(),
                        bytes: text.clone().into(),
                    }),
                    ReplyBody::Empty | ReplyBody::Message => self.content(message, job),
                };
                self.store
                    .get(&key, first)
                    .map(|content| of(status, content))
            }
            "DELETE" => {
                self.store.delete(key);
                Some(plain())
            }
            "PUT" | "POST" | "PATCH" => {
                let media_type = lookup_header(&request.headers, "content-type");
                let content = StubContent {
                    bytes: request.body.clone(),
                    media_type: media_type.unwrap_or("application/octet-stream").to_owned(),
                };
                self.store.put(key, content);
                Some(plain())
            }
            _ => Some(plain()),
        }
    }

    fn content(&self, message: Option<&str>, job: Option<&str>) -> Option<StubContent> {
        message
            .and_then(|name| self.contents.of_message(name))
            .or_else(|| job.and_then(|job| self.contents.of_job(job)))
    }

    fn unknown(&self, request: &HttpRequest) -> ResponseMessage {
        let known: Vec<String> = self
            .played
            .iter()
            .map(|PlayedRoute { route, .. }| route.on())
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

fn of(status: u16, content: StubContent) -> ResponseMessage {
    let StubContent { bytes, media_type } = content;
    ResponseMessage::new(status, &media_type, bytes)
}

fn not_found(text: &str) -> ResponseMessage {
    plain(404, text)
}

pub(super) fn plain(status: u16, text: &str) -> ResponseMessage {
    ResponseMessage::new(status, "text/plain; charset=utf-8", format!("{text}\n"))
}

fn text_type(text: &str) -> &'static str {
    let json = serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    if json {
        "application/json"
    } else {
        "text/plain; charset=utf-8"
    }
}
