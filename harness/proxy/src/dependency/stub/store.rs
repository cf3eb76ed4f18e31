//! A stub's key-value store, which `PUT`, `POST` and `DELETE` requests modify.
//!
//! The store initially holds the content of each declared message. However, a writable path starts
//! empty unless it contains a message name.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use rehearsal_core::url::match_path;

use super::contents::StubContent;

/// The content that requests have stored in one stub, by key. `None` marks a deleted key.
#[derive(Default)]
pub(super) struct Store(Mutex<BTreeMap<String, Option<StubContent>>>);

/// Gives `to` the value of `from`.
pub(super) fn copy<T: Clone>(from: &Mutex<T>, to: &Mutex<T>) {
    let value = from.lock().unwrap_or_else(PoisonError::into_inner).clone();
    *to.lock().unwrap_or_else(PoisonError::into_inner) = value;
}

impl Store {
    pub(super) fn copy_from(&self, other: &Self) {
        copy(&other.0, &self.0);
    }

    /// Returns the content stored under `key`. Returns `initial` if no request has written or
    /// deleted the key.
    pub(super) fn get(&self, key: &str, initial: Option<StubContent>) -> Option<StubContent> {
        match self.entries().get(key) {
            Some(content) => content.clone(),
            None => initial,
        }
    }

    pub(super) fn put(&self, key: String, content: StubContent) {
        self.entries().insert(key, Some(content));
    }

    pub(super) fn delete(&self, key: String) {
        self.entries().insert(key, None);
    }

    fn entries(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Option<StubContent>>> {
        // A poisoned lock is safe to use, because a panic cannot leave the map half updated.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the store key for a request. The key is normally the request's path. If the route's path
/// `pattern` has no parameters, the job ID is appended, so that `POST /blobs` and
/// `GET /blobs/{job}` use the same key.
pub(super) fn key(pattern: &str, path: &str, job: Option<&str>) -> String {
    let has_parameters = pattern
        .split('/')
        .any(|segment| segment == "*" || segment.starts_with('{'));
    let path = path.trim_end_matches('/');
    match job {
        Some(job) if !has_parameters => format!("{path}/{job}"),
        _ => path.to_owned(),
    }
}

/// Returns whether two path patterns can refer to the same keys. This is true if `one` matches
/// `other`. It is also true if they differ only by a final parameter, as `/blobs` and
/// `/blobs/{job}` do.
pub(super) fn share_keys(one: &str, other: &str) -> bool {
    let is_parent = |one: &str, other: &str| match other.rsplit_once('/') {
        Some((parent, last)) => parent == one && (last == "*" || last.starts_with('{')),
        None => false,
    };
    match_path(one, other).is_some() || is_parent(one, other) || is_parent(other, one)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_path_with_optional_job_id() {
        assert_eq!(key("/blobs/{message}", "/blobs/M1", Some("j")), "/blobs/M1");
        assert_eq!(key("/blobs", "/blobs", Some("j")), "/blobs/j");
        assert_eq!(key("/state", "/state", None), "/state");
        assert!(share_keys("/blobs/{job}", "/blobs/{job}"));
        assert!(share_keys("/blobs", "/blobs/{job}") && share_keys("/blobs/*", "/blobs"));
        assert!(!share_keys("/blobs/{job}", "/mails/{job}"));
    }
}
