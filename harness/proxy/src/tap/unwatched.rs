//! An interceptor for calls that are not part of a rehearsal.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, ConnectionId, DependencyName};

use super::{After, Before, Call, Director, Reply};

/// Forwards everything and records nothing.
#[derive(Default)]
pub struct Unwatched(AtomicU64);

impl Director for Unwatched {
    fn next_call(&self) -> CallId {
        CallId(self.0.fetch_add(1, Ordering::Relaxed))
    }

    fn connected(&self, _: &Author, _: &DependencyName) -> ConnectionId {
        ConnectionId(self.0.fetch_add(1, Ordering::Relaxed))
    }

    fn disconnected(&self, _: ConnectionId, _: &str) {}

    fn before(&self, _: Arc<Call>) -> BoxFuture<'static, Before> {
        Box::pin(async { Before::Forward })
    }

    fn forwarded(&self, _: &Call, _: Extent) {}

    fn after(&self, _: Arc<Call>, _: Arc<Reply>, _: bool) -> BoxFuture<'static, After> {
        Box::pin(async { After::Deliver })
    }

    fn abandoned(&self, _: &Call, _: Side) {}
}
