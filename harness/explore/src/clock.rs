//! The only place where the explorer reads the time or waits for it to pass.
//!
//! The engine stamps each call with an [`Instant`], so a replacement for this clock must replace
//! the one in the engine's survey too.

use std::time::{Duration, Instant, SystemTime};

use crate::finish::TICK;

pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns the time that the system under test would write into a record now.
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
