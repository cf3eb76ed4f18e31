//! Limits how many control runs and confirmations start at once.
//!
//! The scheduler does not see these starts, and many can become due together. More of them than
//! there are cores could make a heavy process miss its `ready_within`.

use std::num::NonZeroUsize;
use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// All clones share the limit.
#[derive(Clone)]
pub(crate) struct StartLimit(Arc<Semaphore>);

impl StartLimit {
    pub(crate) fn new(cores: NonZeroUsize) -> Self {
        Self(Arc::new(Semaphore::new(cores.get())))
    }

    /// Waits until a deployment may start.
    pub(crate) async fn admit(&self) -> Option<SemaphorePermit<'_>> {
        self.0.acquire().await.ok()
    }
}
