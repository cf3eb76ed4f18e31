//! Idempotency keys. A stub performs at most one write for each key.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Mutex, PoisonError};

use super::routes::{RouteOutcome, plain};
use crate::http::HttpRequest;

/// The first request and its outcome for each idempotency key of one stub.
#[derive(Default)]
pub(super) struct Keys(Mutex<HashMap<String, (HttpRequest, RouteOutcome)>>);

impl Keys {
    /// Returns the outcome of a write with this key. The first request is performed, an identical
    /// one gets the same response again, and a different one is rejected.
    pub(super) fn honour(
        &self,
        key: &str,
        request: &HttpRequest,
        outcome: RouteOutcome,
    ) -> RouteOutcome {
        // Poisoning is harmless, because no update can panic halfway.
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match known.entry(key.to_owned()) {
            Entry::Vacant(vacant) => {
                vacant.insert((request.clone(), outcome.clone()));
                outcome
            }
            Entry::Occupied(occupied) => {
                let (first, answered) = occupied.get();
                if same(first, request) {
                    return RouteOutcome {
                        write: false,
                        repeated: true,
                        ..answered.clone()
                    };
                }
                let text = format!("idempotency key `{key}` was already used for a different request");
                RouteOutcome {
                    write: false,
                    response: plain(422, &text),
                    ..outcome
                }
            }
        }
    }

    /// Removes the keys of the writes that match `predicate`. Returns how many were removed.
    pub(super) fn forget(&self, which: impl Fn(&RouteOutcome) -> bool) -> usize {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = known.len();
        known.retain(|_, (_, outcome)| !which(outcome));
        before - known.len()
    }
}

/// Compares two requests, ignoring their headers.
fn same(one: &HttpRequest, other: &HttpRequest) -> bool {
    one.method == other.method
        && one.path == other.path
        && one.query == other.query
        && one.body == other.body
}
