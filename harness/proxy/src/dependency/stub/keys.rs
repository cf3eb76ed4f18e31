//! Deduplicates writes. A stub performs at most one write for each idempotency key. On a route
//! without keys, repeating a `PUT` or `DELETE` is not another write.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Mutex, PoisonError};

use super::routes::{RouteOutcome, text_response};
use super::store::copy;
use crate::http::HttpRequest;

/// The idempotency keys that a stub has seen. Each key maps to the first request that used it, and
/// to that request's outcome.
#[derive(Default)]
pub(super) struct IdempotencyKeys(Mutex<HashMap<String, (HttpRequest, RouteOutcome)>>);

impl IdempotencyKeys {
    pub(super) fn copy_from(&self, other: &Self) {
        copy(&other.0, &self.0);
    }

    /// Returns the outcome of a write request that uses `key`. The first request with this key
    /// performs the write. An identical request later gets the same response. A different request
    /// with this key is rejected.
    pub(super) fn deduplicate(
        &self,
        key: &str,
        request: &HttpRequest,
        outcome: RouteOutcome,
    ) -> RouteOutcome {
        // A poisoned lock is safe to use, because a panic cannot leave the map half updated.
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match entries.entry(key.to_owned()) {
            Entry::Vacant(vacant) => {
                vacant.insert((request.clone(), outcome.clone()));
                outcome
            }
            Entry::Occupied(occupied) => {
                let (first, first_outcome) = occupied.get();
                if is_same_request(first, request) {
                    return RouteOutcome {
                        is_write: false,
                        is_deduplicated: true,
                        repeated_key: Some(key.to_owned()),
                        ..first_outcome.clone()
                    };
                }
                let text =
                    format!("idempotency key `{key}` was already used for a different request");
                RouteOutcome {
                    is_write: false,
                    response: text_response(422, &text),
                    ..outcome
                }
            }
        }
    }

    /// Removes the keys of the writes that match `predicate`. Returns how many were removed.
    pub(super) fn forget(&self, predicate: impl Fn(&RouteOutcome) -> bool) -> usize {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = entries.len();
        entries.retain(|_, (_, outcome)| !predicate(outcome));
        before - entries.len()
    }
}

/// The latest write to each path and query, if that write was a `PUT` or `DELETE`. These methods are
/// idempotent (RFC 9110, 9.2.2).
#[derive(Default)]
pub(super) struct LatestWrites(Mutex<HashMap<Resource, (HttpRequest, Option<String>)>>);

/// The path and query of a request.
type Resource = (String, Option<String>);

impl LatestWrites {
    pub(super) fn copy_from(&self, other: &Self) {
        copy(&other.0, &self.0);
    }

    /// Returns the outcome of a write request. The request is not another write if it repeats the
    /// latest write to its resource, for the same job.
    pub(super) fn deduplicate(&self, request: &HttpRequest, outcome: RouteOutcome) -> RouteOutcome {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let resource = (request.path.clone(), request.query.clone());
        if request.is_truncated || !matches!(request.method.as_str(), "PUT" | "DELETE") {
            entries.remove(&resource);
            return outcome;
        }
        let is_repeat = entries
            .insert(resource, (request.clone(), outcome.job.clone()))
            .is_some_and(|(latest, job)| is_same_request(&latest, request) && job == outcome.job);
        RouteOutcome {
            is_write: !is_repeat,
            is_deduplicated: is_repeat,
            ..outcome
        }
    }
}

/// Compares two requests, ignoring their headers.
fn is_same_request(one: &HttpRequest, other: &HttpRequest) -> bool {
    one.method == other.method
        && one.path == other.path
        && one.query == other.query
        && (one.body == other.body || parts(one).is_some_and(|own| Some(own) == parts(other)))
}

/// Returns the parts of a multipart body. Clients choose a new boundary for each attempt.
fn parts(request: &HttpRequest) -> Option<Vec<&[u8]>> {
    let mut headers = request.headers.iter();
    let (_, content_type) = headers.find(|(name, _)| name == "content-type")?;
    let (_, parameters) = content_type.split_once("boundary=")?;
    let boundary = parameters.split(';').next()?.trim_matches([' ', '"']);
    let delimiter = regex::bytes::Regex::new(&regex::escape(&format!("--{boundary}"))).ok()?;
    Some(delimiter.split(&request.body).collect())
}
