//! An interceptor for calls that are not part of a rehearsal.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};
use rehearsal_core::redact::redactor;

use super::{Call, Interceptor, ProxyEvent, Reply, ReplyAction, RequestAction};

/// Forwards everything and records only refusals.
#[derive(Default)]
pub struct Passthrough {
    next_id: AtomicU64,
    accepts_any_login: bool,
    refusals: Mutex<BTreeSet<String>>,
}

impl Passthrough {
    /// See [`Interceptor::accepts_any_login`].
    pub fn new(accepts_any_login: bool) -> Self {
        Self {
            accepts_any_login,
            ..Self::default()
        }
    }

    /// Returns the reason of each [`ProxyEvent::ConnectionError`].
    pub fn refusals(&self) -> BTreeSet<String> {
        self.refusals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Interceptor for Passthrough {
    fn next_call_id(&self) -> CallId {
        CallId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    fn on_connect(&self, _: &Caller, _: &DependencyName) -> ConnectionId {
        ConnectionId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    fn accepts_any_login(&self, _: &DependencyName) -> bool {
        self.accepts_any_login
    }

    fn on_event(&self, event: ProxyEvent<'_>) {
        if let ProxyEvent::ConnectionError(reason) = event {
            let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
            refusals.insert(reason.to_owned());
        }
    }

    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, RequestAction> {
        // A `prepare` command may print what it has sent.
        let request = call.request.inner();
        request.register_sensitive(redactor());
        redactor().observe_body(&request.payload().content);
        Box::pin(async { RequestAction::Forward })
    }

    fn after(&self, _: Arc<Call>, _: Arc<Reply>, _: bool) -> BoxFuture<'static, ReplyAction> {
        Box::pin(async { ReplyAction::Deliver })
    }
}
