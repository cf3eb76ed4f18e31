//! A point in time that can be saved.

use std::ops::{Add, Sub};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// Like an [`Instant`], but it can be saved: the nanoseconds since this process first made one.
///
/// Only moments from the same process can be compared.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Moment(i64);

fn nanoseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

impl From<Instant> for Moment {
    fn from(instant: Instant) -> Self {
        // The difference of two instants is never negative, so one of these is zero.
        Self(nanoseconds(instant - *ORIGIN) - nanoseconds(*ORIGIN - instant))
    }
}

impl From<Moment> for Instant {
    fn from(moment: Moment) -> Self {
        let origin = Moment::default();
        (*ORIGIN + (moment - origin))
            .checked_sub(origin - moment)
            .unwrap_or(*ORIGIN)
    }
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanoseconds(duration)))
    }
}

impl Sub for Moment {
    type Output = Duration;

    /// Returns zero if `earlier` is later, as [`Instant`] does.
    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_keep_the_order_and_the_distance_of_their_instants() {
        let before = ORIGIN.checked_sub(Duration::from_millis(1)).unwrap();
        let after = before + Duration::from_secs(1);
        let [earlier, later] = [before, after].map(Moment::from);
        assert_eq!(later - earlier, Duration::from_secs(1));
        assert_eq!(earlier - later, Duration::ZERO);
        assert_eq!([earlier, later].map(Instant::from), [before, after]);
    }
}
