//! Spaces out the attempts of a readiness check.

use std::time::Duration;

const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// A pause is at most 1/N of the time so far, so readiness is noticed at most 2 % late.
const GROWTH: u32 = 50;

/// Returns the pause before the next attempt of a check that has `waited` this long.
///
/// A JVM starts for seconds, and an attempt every few milliseconds would compete with it for the CPU.
pub(super) fn pause_after(waited: Duration) -> Duration {
    (waited / GROWTH).clamp(MIN_PAUSE, MAX_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_wait_between_its_limits() {
        let pauses = [0, 2, 60].map(Duration::from_secs).map(pause_after);
        assert_eq!(pauses, [MIN_PAUSE, Duration::from_millis(40), MAX_PAUSE]);
    }
}
