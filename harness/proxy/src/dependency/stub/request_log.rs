//! A stub's own log of the requests that it handled.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Mutex, PoisonError};

use rehearsal_core::timestamps::mask_timestamps;

use super::routes::RouteOutcome;
use crate::http::HttpRequest;

/// A complete request to a service, and its outcome.
#[derive(Clone, Debug)]
pub struct HandledRequest {
    /// The request's sequence number within this stub, starting at 1.
    pub sequence: u64,
    pub request: HttpRequest,
    /// The matching route, such as `POST /parcels`.
    pub route: Option<String>,
    /// The job ID, taken from the route's `job` selector or the `{job}` path parameter.
    pub job: Option<String>,
    /// Any further job IDs in the request.
    pub other_jobs: Vec<String>,
    /// The value that the route's `group` selector found in the request.
    pub group: Option<String>,
    /// The message's name, such as `M1`, if the path contains it.
    pub message: Option<String>,
    /// Whether the request performed a write. The request counts as an external write only if this
    /// is `true`.
    pub is_write: bool,
    /// Whether the request only repeated an earlier write. Either it had the same idempotency key,
    /// or it was an identical `PUT` or `DELETE`.
    pub is_deduplicated: bool,
    /// The idempotency key that the request shares with an earlier write.
    pub repeated_key: Option<String>,
    /// The response status.
    pub status: u16,
    /// Whether the response has an error status that the manifest gives the route.
    pub is_configured_error: bool,
    /// The key that the request wrote or deleted, if its route has `store`.
    pub stored_key: Option<String>,
}

/// Generic headers that cannot identify a job.
const GENERIC_HEADERS: [&str; 10] = [
    "accept",
    "accept-encoding",
    "accept-language",
    "cache-control",
    "connection",
    "content-length",
    "content-type",
    "host",
    "transfer-encoding",
    "user-agent",
];

impl HandledRequest {
    /// Returns whether no route matched. A stub responds to such a request with 404.
    pub fn is_unmatched(&self) -> bool {
        self.route.is_none()
    }

    pub(super) fn new(request: HttpRequest, outcome: &RouteOutcome, status: u16) -> Self {
        Self {
            sequence: 0,
            request,
            route: outcome.route.clone(),
            job: outcome.job.clone(),
            other_jobs: outcome.other_jobs.clone(),
            group: outcome.group.clone(),
            message: outcome.message.clone(),
            is_write: outcome.is_write,
            is_deduplicated: outcome.is_deduplicated,
            repeated_key: outcome.repeated_key.clone(),
            is_configured_error: outcome.is_configured_error && status >= 400,
            stored_key: outcome.stored_key.clone(),
            status,
        }
    }

    /// Returns a digest that is equal for requests that differ only in their headers and timestamps.
    pub fn digest(&self) -> String {
        let HttpRequest { method, path, .. } = &self.request;
        let query = self.request.query.as_deref().unwrap_or_default();
        let body = String::from_utf8_lossy(&self.request.body);
        let mut hasher = DefaultHasher::new();
        for part in [method.as_str(), path, query, &body] {
            mask_timestamps(part).hash(&mut hasher);
        }
        format!("{:016x}", hasher.finish())
    }

    /// Returns whether the request has no path parameter, query, body or custom header. Such a
    /// request contains nothing that could identify a job.
    pub fn is_bare(&self) -> bool {
        let request = &self.request;
        let method_and_path = format!("{} {}", request.method, request.path);
        let is_generic = |(name, _): &(String, String)| {
            GENERIC_HEADERS
                .iter()
                .any(|generic| generic.eq_ignore_ascii_case(name))
        };
        request.body.is_empty()
            && request.query.as_ref().is_none_or(String::is_empty)
            && self.route.as_ref() == Some(&method_and_path)
            && request.headers.iter().all(is_generic)
    }
}

pub(super) type RequestCallback = Box<dyn Fn(&HandledRequest) + Send + Sync>;

/// Counts requests and reports each one to a callback.
pub(super) struct RequestLog {
    counts: Mutex<RequestCounts>,
    on_request: RequestCallback,
}

#[derive(Default)]
struct RequestCounts {
    requests: u64,
    writes: u64,
    by_name: BTreeMap<String, u64>,
    client_ports: BTreeSet<u16>,
}

impl RequestLog {
    pub(super) fn new(on_request: impl Fn(&HandledRequest) + Send + Sync + 'static) -> Self {
        Self {
            counts: Mutex::default(),
            on_request: Box::new(on_request),
        }
    }

    fn counts(&self) -> std::sync::MutexGuard<'_, RequestCounts> {
        // A poisoned lock is safe to use, because a panic cannot leave the counts half updated.
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record_connection(&self, port: u16) {
        self.counts().client_ports.insert(port);
    }

    pub(super) fn client_ports(&self) -> BTreeSet<u16> {
        self.counts().client_ports.clone()
    }

    pub(super) fn record_request(&self, request: HttpRequest, outcome: &RouteOutcome) {
        let sequence = {
            let mut counts = self.counts();
            counts.requests += 1;
            if outcome.is_write {
                counts.writes += 1;
                for name in outcome.names() {
                    *counts.by_name.entry(name.clone()).or_default() += 1;
                }
            }
            counts.requests
        };
        let status = outcome.response.status;
        (self.on_request)(&HandledRequest {
            sequence,
            ..HandledRequest::new(request, outcome, status)
        });
    }

    pub(super) fn forget_writes(&self) {
        let mut counts = self.counts();
        counts.writes = 0;
        counts.by_name.clear();
    }

    pub(super) fn writes(&self) -> u64 {
        self.counts().writes
    }

    pub(super) fn writes_for(&self, name: &str) -> u64 {
        self.counts().by_name.get(name).copied().unwrap_or(0)
    }
}
