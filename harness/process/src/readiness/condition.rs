//! The common type of all readiness conditions.

use std::fmt;
use std::future::{Future, ready};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;

/// The result of the latest readiness check, which is shown if the process never becomes ready.
#[derive(Clone, Debug, Default)]
pub struct LastObservation(Arc<Mutex<Option<String>>>);

impl LastObservation {
    pub fn record(&self, observed: impl Into<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(observed.into());
    }

    pub fn last(&self) -> Option<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

/// A condition that a process must meet to count as ready.
pub struct Condition {
    pub(super) expected: String,
    pub(super) observed: LastObservation,
    pub(super) met: BoxFuture<'static, ()>,
}

impl Condition {
    /// Creates a condition that is met when `watch` resolves.
    ///
    /// `expected` describes the condition, and completes the phrase "expected ..." in error
    /// messages. `watch` should record the result of each unsuccessful check in the
    /// [`LastObservation`] that it receives.
    pub fn new<F>(expected: impl Into<String>, watch: impl FnOnce(LastObservation) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let observed = LastObservation::default();
        Self {
            expected: expected.into(),
            met: Box::pin(watch(observed.clone())),
            observed,
        }
    }

    /// Returns a condition that is met once both have been met.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            expected: format!("{}, and {}", self.expected, other.expected),
            observed: other.observed,
            met: Box::pin(async {
                self.met.await;
                other.met.await;
            }),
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
