//! Limits how many control runs and confirmations start at once.
//!
//! The scheduler does not see these starts, and many can become due together. More of them than
//! there are cores could make a heavy process miss its `ready_within`.

use std::num::NonZeroUsize;
use std::sync::Arc;

use rehearsal_verdict::timing::finish::TICK;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::system::clock::sleep;

/// All clones share the limit.
#[derive(Clone)]
pub(crate) struct StartLimit(Arc<Semaphore>);

impl StartLimit {
    pub(crate) fn new(cores: NonZeroUsize) -> Self {
        Self(Arc::new(Semaphore::new(cores.get())))
    }

    /// Waits until a deployment may start. The start of a forked process mostly waits, so it needs
    /// no core, and gets no permit.
    pub(crate) async fn admit(&self, can_fork: impl Fn() -> bool) -> Option<SemaphorePermit<'_>> {
        let snapshot = async {
            while !can_fork() {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = snapshot => None,
            core = self.0.acquire() => core.ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn only_a_fresh_start_waits_for_a_core() {
        let limit = StartLimit::new(NonZeroUsize::MIN);
        let is_admitted = |can_fork| limit.admit(move || can_fork).now_or_never().is_some();
        let first = limit.admit(|| false).await;
        assert!(!is_admitted(false));
        assert!(is_admitted(true));
        drop(first);
        assert!(is_admitted(false));
    }
}
