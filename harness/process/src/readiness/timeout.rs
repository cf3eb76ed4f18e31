//! Extends the readiness timeout while a process is busy, because a slow start on an overloaded
//! machine is not a bug in the process.
//!
//! A process is *busy* if it is running, waiting for a CPU or writing output.

use std::collections::BTreeMap;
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
pub async fn wait_until_quiet(processes: impl Fn() -> Vec<Pid>) {
    const INTERVAL: Duration = Duration::from_secs(1);
    let sample = || Activity {
        cpu_times: cpu_times(processes().into_iter().flat_map(procfs::tree)),
        // An idle worker may log each poll.
        bytes_written: 0,
    };
    let mut previous = sample();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = sample();
        if !now.is_busier_than(&previous, INTERVAL) {
            return;
        }
        previous = now;
    }
}

/// The cumulative activity of a process and its descendants.
struct Activity {
    /// The time that each thread has spent running or waiting for a CPU, by its ID. A sum would
    /// drop by seconds when a JVM ends one of its compiler threads, and so hide the others' work.
    cpu_times: BTreeMap<u32, Duration>,
    bytes_written: u64,
}

impl Activity {
    fn sample(child: &Child) -> Self {
        let size = |path: &Path| fs::metadata(path).map_or(0, |file| file.len());
        Self {
            cpu_times: cpu_times(procfs::tree(child.pid())),
            bytes_written: child.logs().paths().map(size).sum(),
        }
    }

    fn is_busier_than(&self, previous: &Self, interval: Duration) -> bool {
        let used_by_threads = self.cpu_times.iter().map(|(thread, time)| {
            time.saturating_sub(previous.cpu_times.get(thread).copied().unwrap_or_default())
        });
        self.bytes_written != previous.bytes_written
            || used_by_threads.sum::<Duration>() > interval.mul_f64(MIN_BUSY_FRACTION)
    }
}

/// Returns [`Activity::cpu_times`] for `processes`. It is empty if the kernel does not report them.
fn cpu_times(processes: impl IntoIterator<Item = Pid>) -> BTreeMap<u32, Duration> {
    let threads = processes.into_iter().flat_map(procfs::thread_times);
    let times = threads.map(|(id, [running, waiting])| (id, running + waiting));
    times.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// `threads` has the ID and the milliseconds of each thread.
    fn activity(threads: &[(u32, u64)], bytes_written: u64) -> Activity {
        let times = threads
            .iter()
            .map(|(id, milliseconds)| (*id, Duration::from_millis(*milliseconds)));
        Activity {
            cpu_times: times.collect(),
            bytes_written,
        }
    }

    #[test]
    fn cpu_or_output_counts_as_busy() {
        let previous = activity(&[(1, 100)], 9);
        assert!(activity(&[(1, 300)], 9).is_busier_than(&previous, SECOND));
        assert!(activity(&[(1, 100), (2, 200)], 9).is_busier_than(&previous, SECOND));
        assert!(activity(&[(1, 100)], 10).is_busier_than(&previous, SECOND));
        assert!(!activity(&[(1, 150)], 9).is_busier_than(&previous, SECOND));
    }

    #[test]
    fn a_thread_that_exits_does_not_hide_the_work_of_others() {
        let previous = activity(&[(1, 100), (2, 3000)], 0);
        assert!(activity(&[(1, 900)], 0).is_busier_than(&previous, SECOND));
        assert!(!activity(&[(1, 100)], 0).is_busier_than(&previous, SECOND));
    }

    #[test]
    fn measures_own_cpu_time() {
        let sample = || Activity {
            cpu_times: cpu_times([Pid::this()]),
            bytes_written: 0,
        };
        let previous = sample();
        let start = Instant::now();
        while !sample().is_busier_than(&previous, SECOND) {
            assert!(
                start.elapsed() < Duration::from_mins(1),
                "the CPU time did not increase"
            );
        }
    }
}
