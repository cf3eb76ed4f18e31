//! The common type of all readiness conditions.

use std::fmt;
use std::future::{Future, ready};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;

/// The latest observation while waiting, which is shown if the wait fails.
#[derive(Clone, Debug, Default)]
pub struct Seen(Arc<Mutex<Option<String>>>);

impl Seen {
    pub fn note(&self, seen: impl Into<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(seen.into());
    }

    pub fn last(&self) -> Option<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

/// A condition that makes a process ready.
pub struct Condition {
    pub(super) expected: String,
    pub(super) seen: Seen,
    pub(super) holds: BoxFuture<'static, ()>,
}

impl Condition {
    /// Creates a condition that is met when `watch` resolves.
    ///
    /// `expected` completes the message "expected …". `watch` receives a handle for recording what
    /// it observes in the meantime.
    pub fn new<F>(expected: impl Into<String>, watch: impl FnOnce(Seen) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let seen = Seen::default();
        Self {
            expected: expected.into(),
            holds: Box::pin(watch(seen.clone())),
            seen,
        }
    }

    /// Returns a condition that is met immediately.
    pub fn started() -> Self {
        Self::new("it to start", |_| ready(()))
    }
}

impl fmt::Debug for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Condition")
            .field("expected", &self.expected)
            .finish_non_exhaustive()
    }
}
