//! Keeps a deployment running while no test or control run uses it.

use std::thread::JoinHandle;
use std::time::Duration;

use rehearsal_run::scheduler::Runtime;
use tokio::sync::oneshot;

use crate::system::deployment::Paused;

/// Processes that start in less CPU time are not kept. A reset costs about a third of this, and has a risk.
pub(crate) const MIN_START_COST: Duration = Duration::from_millis(300);

/// A deployment between two runs, with the runtime that has its proxies.
pub(crate) struct Warm {
    pub(crate) runtime: Runtime,
    pub(crate) deployment: Paused,
}

impl Warm {
    pub(crate) fn end(self) {
        self.runtime.block_on(self.deployment.end());
    }
}

/// A [`Warm`] deployment whose proxies keep working on a thread of their own. Dropping this value ends it.
pub(crate) struct Standby {
    /// A value asks the thread for the deployment. Without one, the thread ends the deployment.
    wake: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Option<Warm>>>,
}

impl Standby {
    pub(crate) fn new(warm: Warm) -> Option<Self> {
        let (wake, woken) = oneshot::channel();
        let wait = move || {
            if warm.runtime.block_on(woken).is_ok() {
                return Some(warm);
            }
            warm.end();
            None
        };
        let thread = std::thread::Builder::new().name("standby".to_owned());
        Some(Self {
            wake: Some(wake),
            thread: Some(thread.spawn(wait).ok()?),
        })
    }

    pub(crate) fn wake(mut self) -> Option<Warm> {
        self.wake.take()?.send(()).ok()?;
        let result = self.thread.take()?.join();
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        self.wake = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
