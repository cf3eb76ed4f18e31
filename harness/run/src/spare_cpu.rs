//! Detects idle CPU time.
//!
//! Many scenarios spend most of their time waiting, so the scheduler starts extra scenarios while
//! the CPU has spare capacity.

use std::fs;
use std::time::{Duration, Instant};

/// The minimum time between two samples.
const WINDOW: Duration = Duration::from_millis(100);
/// The unit of the times in `/proc/stat` (`USER_HZ` is 100).
const TICK_MS: u64 = 10;

/// Measures the machine's idle CPU time by sampling `/proc/stat`.
pub(crate) struct IdleSampler {
    cores: usize,
    sampled_at: Instant,
    idle: Option<Duration>,
}

impl IdleSampler {
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cores,
            sampled_at: Instant::now(),
            idle: read(cores),
        }
    }

    /// Returns whether the idle CPU time since the last sample is at least a third of the elapsed
    /// time.
    ///
    /// Returns `true` at most once per [`WINDOW`]. This way, the CPU usage of a newly started
    /// scenario is measured before another scenario starts.
    pub(crate) fn has_spare_cpu(&mut self) -> bool {
        let elapsed = self.sampled_at.elapsed();
        if elapsed < WINDOW {
            return false;
        }
        let previous = std::mem::replace(&mut self.idle, read(self.cores));
        self.sampled_at = Instant::now();
        let samples = self.idle.zip(previous);
        samples.is_some_and(|(now, previous)| now.saturating_sub(previous) * 3 >= elapsed)
    }
}

fn read(cores: usize) -> Option<Duration> {
    idle(&fs::read_to_string("/proc/stat").ok()?, cores)
}

/// Parses the total idle time from `/proc/stat`.
///
/// Returns `None` if this process may only use some of the cores, because the total would include
/// idle time on the other cores.
fn idle(stat: &str, cores: usize) -> Option<Duration> {
    let mut lines = stat.lines().take_while(|line| line.starts_with("cpu"));
    let ticks: u64 = lines.next()?.split_whitespace().nth(4)?.parse().ok()?;
    (lines.count() <= cores).then(|| Duration::from_millis(ticks.saturating_mul(TICK_MS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_idle_time_if_cores_are_restricted() {
        let stat = "cpu  10 0 20 300 4 0 1\ncpu0 5 0 10 100 2 0 1\ncpu1 5 0 10 200 2 0 0\nintr 7\n";
        assert_eq!(idle(stat, 2), Some(Duration::from_secs(3)));
        assert_eq!(idle(stat, 1), None);
        assert_eq!(idle("", 2), None);
    }
}
