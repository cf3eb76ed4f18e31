//! Extends the readiness timeout while a process is busy, because a slow start on an overloaded
//! machine is not a bug in the process.
//!
//! A process is *busy* if it is running, waiting for a CPU or writing output.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::unistd::Pid;

use super::super::child::Child;
use super::super::procfs;

/// The maximum factor by which the timeout is extended.
const MAX_EXTENSION_FACTOR: u32 = 4;

/// Returns the timeout for a process that stays busy the whole time.
pub fn max_timeout(timeout: Duration) -> Duration {
    timeout.saturating_mul(MAX_EXTENSION_FACTOR)
}

/// The fraction of time that a process must spend running or waiting for a CPU to count as busy. A
/// process below this threshold is probably just polling.
const MIN_BUSY_FRACTION: f64 = 0.1;

/// Waits until `timeout` has expired and the process is no longer busy. Returns the time waited,
/// which is limited by `max_timeout`.
///
/// The process's activity is sampled at intervals of `timeout / 4`.
pub(super) async fn expired(child: &Child, timeout: Duration, max_timeout: Duration) -> Duration {
    let quarter = timeout / 4;
    let start = Instant::now();
    // Delay the first sample. Sampling scans all of `/proc`, and most processes are ready long
    // before the timeout.
    tokio::time::sleep(3 * quarter).await;
    let mut previous = Activity::sample(child);
    loop {
        let began = Instant::now();
        tokio::time::sleep(quarter).await;
        let now = Activity::sample(child);
        let busy = now.is_busier_than(&previous, began.elapsed());
        previous = now;
        let waited = start.elapsed();
        if waited >= timeout && (!busy || waited + quarter > max_timeout) {
            // Timers fire slightly late. Return exactly `timeout` in that case, so that the error
            // does not claim that the timeout was extended.
            return if busy || waited > timeout + quarter / 2 {
                waited
            } else {
                timeout
            };
        }
    }
}

/// Waits until `processes` and their descendants have not been busy for a second.
pub async fn wait_until_quiet(processes: impl Fn() -> Vec<nix::unistd::Pid>) {
    const INTERVAL: Duration = Duration::from_secs(1);
    let total = || -> Duration {
        processes()
            .into_iter()
            .flat_map(procfs::tree)
            .map(cpu_time)
            .sum()
    };
    let mut previous = total();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = total();
        if now.abs_diff(std::mem::replace(&mut previous, now)) < INTERVAL.mul_f64(MIN_BUSY_FRACTION)
        {
            return;
        }
    }
}

/// The cumulative activity of a process and its descendants.
#[derive(Clone, Copy, Debug, Default)]
struct Activity {
    /// The time spent running or waiting for a CPU.
    cpu_time: Duration,
    bytes_written: u64,
}

impl Activity {
    fn sample(child: &Child) -> Self {
        let tree = procfs::tree(child.pid());
        let size = |path: &Path| fs::metadata(path).map_or(0, |file| file.len());
        Self {
            cpu_time: tree.into_iter().map(cpu_time).sum(),
            bytes_written: child.logs().paths().map(size).sum(),
        }
    }

    fn is_busier_than(&self, previous: &Self, interval: Duration) -> bool {
        let cpu_used = self.cpu_time.saturating_sub(previous.cpu_time);
        self.bytes_written != previous.bytes_written
            || cpu_used.as_secs_f64() > interval.as_secs_f64() * MIN_BUSY_FRACTION
    }
}

/// Returns the total time that the process's threads have spent running or waiting for a CPU.
/// Returns zero if the kernel does not report these times.
fn cpu_time(pid: Pid) -> Duration {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return Duration::ZERO;
    };
    let thread_time = |thread: fs::DirEntry| {
        let schedstat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let mut fields = schedstat.split_ascii_whitespace();
        let mut next = || fields.next()?.parse::<u64>().ok();
        Some(Duration::from_nanos(next()? + next()?))
    };
    threads.flatten().filter_map(thread_time).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(milliseconds: u64, bytes_written: u64) -> Activity {
        Activity {
            cpu_time: Duration::from_millis(milliseconds),
            bytes_written,
        }
    }

    #[test]
    fn cpu_or_output_counts_as_busy() {
        let second = Duration::from_secs(1);
        assert!(activity(300, 0).is_busier_than(&activity(100, 0), second));
        assert!(activity(0, 10).is_busier_than(&activity(0, 9), second));
        assert!(!activity(150, 9).is_busier_than(&activity(100, 9), second));
        // The total CPU time decreases when a thread exits.
        assert!(!activity(50, 9).is_busier_than(&activity(100, 9), second));
    }

    #[test]
    fn measures_own_cpu_time() {
        let own = Pid::this();
        let previous = cpu_time(own);
        let start = Instant::now();
        while cpu_time(own) < previous + Duration::from_millis(20) {
            assert!(
                start.elapsed() < Duration::from_mins(1),
                "the CPU time did not increase"
            );
        }
    }
}
