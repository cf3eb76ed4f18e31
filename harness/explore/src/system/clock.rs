//! Real time. A deployment's own time is ahead of it by what the deployment has skipped, so use
//! `Deployment::now` for any comparison with the time of a call.

use std::time::{Duration, Instant, SystemTime};

use rehearsal_verdict::timing::finish::TICK;

pub(crate) fn now() -> Instant {
    Instant::now()
}

pub(crate) fn wall_time() -> SystemTime {
    SystemTime::now()
}

pub(crate) async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Returns whether `condition` became true within `timeout`.
pub(crate) async fn wait_until(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = now() + timeout;
    while !condition() {
        if now() >= deadline {
            return false;
        }
        sleep(TICK).await;
    }
    true
}
