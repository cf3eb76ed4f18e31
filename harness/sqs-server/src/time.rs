//! The server's clock.
//!
//! The clock is monotonic, which makes timeouts reliable. It starts at the wall-clock time, so that
//! timestamps look real.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// A point in time, in microseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Timestamp(u64);

impl Timestamp {
    #[cfg(test)]
    pub(crate) fn from_secs(seconds: u64) -> Self {
        Self(seconds * 1_000_000)
    }

    /// Returns milliseconds since the epoch, which SQS uses for message timestamps.
    pub(crate) fn millis(self) -> u64 {
        self.0 / 1_000
    }

    /// Returns seconds since the epoch, which SQS uses for queue timestamps.
    pub(crate) fn seconds(self) -> u64 {
        self.0 / 1_000_000
    }

    pub(crate) fn plus(self, duration: Duration) -> Self {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(micros))
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

/// A monotonic clock that starts at the wall-clock time.
#[derive(Debug)]
pub(crate) struct Clock {
    origin: Instant,
    base: Timestamp,
}

impl Clock {
    /// Starts at the wall-clock time or at `earliest`, whichever is later. `earliest` is the time
    /// of the last journal record, so time never goes backward across a restart.
    pub(crate) fn start(earliest: Timestamp) -> Self {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            origin: Instant::now(),
            base: Timestamp::default().plus(wall).max(earliest),
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.base.plus(self.origin.elapsed())
    }

    /// Converts a timestamp to an instant on the process's monotonic clock.
    pub(crate) fn to_instant(&self, timestamp: Timestamp) -> Instant {
        self.origin + timestamp.since(self.base)
    }
}
