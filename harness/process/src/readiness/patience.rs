//! Extends the readiness timeout while a process is using the CPU, waiting for it or writing
//! output. A slow start on an overloaded machine is not a bug in the process.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::unistd::Pid;

use super::super::child::Child;
use super::super::procfs;

/// The maximum factor by which the timeout is extended.
const AT_MOST: u32 = 4;

/// Returns the timeout for a process that stays busy the whole time.
pub fn at_most(within: Duration) -> Duration {
    within.saturating_mul(AT_MOST)
}

/// A process that is runnable for less than this fraction of the time is only polling, not busy.
const SHARE: f64 = 0.1;

/// Waits until the timeout has expired and the process has been idle for a quarter of the timeout,
/// or until `max_timeout`. Returns the time waited.
pub(super) async fn too_late(child: &Child, within: Duration, at_most: Duration) -> Duration {
    let quarter = within / 4;
    let start = Instant::now();
    // Sampling scans all of `/proc`, and most processes are ready long before it is needed.
    tokio::time::sleep(3 * quarter).await;
    let mut before = Done::by(child);
    loop {
        let began = Instant::now();
        tokio::time::sleep(quarter).await;
        let now = Done::by(child);
        let busy = now.is_busier_than(&before, began.elapsed());
        before = now;
        let waited = start.elapsed();
        if waited >= within && (!busy || waited + quarter > at_most) {
            // Do not report timer jitter as an extension.
            return if busy || waited > within + quarter / 2 {
                waited
            } else {
                within
            };
        }
    }
}

/// The cumulative activity of a process and its descendants.
#[derive(Clone, Copy, Debug, Default)]
struct Done {
    /// The time spent running or waiting for a CPU.
    computing: Duration,
    written: u64,
}

impl Done {
    fn by(child: &Child) -> Self {
        let tree = procfs::tree(child.pid());
        let size = |path: &Path| fs::metadata(path).map_or(0, |file| file.len());
        Self {
            computing: tree.into_iter().map(computing).sum(),
            written: child.logs().paths().map(size).sum(),
        }
    }

    fn is_busier_than(&self, before: &Self, during: Duration) -> bool {
        let computed = self.computing.saturating_sub(before.computing);
        self.written != before.written || computed.as_secs_f64() > during.as_secs_f64() * SHARE
    }
}

/// Returns the runnable time of all threads, or zero if the kernel does not report it.
fn computing(pid: Pid) -> Duration {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return Duration::ZERO;
    };
    let of = |thread: fs::DirEntry| {
        let written = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let mut figures = written.split_ascii_whitespace();
        let mut next = || figures.next()?.parse::<u64>().ok();
        Some(Duration::from_nanos(next()? + next()?))
    };
    threads.flatten().filter_map(of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(milliseconds: u64, written: u64) -> Done {
        Done {
            computing: Duration::from_millis(milliseconds),
            written,
        }
    }

    #[test]
    fn who_computes_or_writes_is_busy_and_who_looks_again_and_again_is_not() {
        let second = Duration::from_secs(1);
        assert!(done(300, 0).is_busier_than(&done(100, 0), second));
        assert!(done(0, 10).is_busier_than(&done(0, 9), second));
        assert!(!done(150, 9).is_busier_than(&done(100, 9), second));
        // The total decreases when a thread exits.
        assert!(!done(50, 9).is_busier_than(&done(100, 9), second));
    }

    #[test]
    fn this_very_process_computes() {
        let own = Pid::this();
        let before = computing(own);
        let start = Instant::now();
        while computing(own) < before + Duration::from_millis(20) {
            assert!(start.elapsed() < Duration::from_mins(1), "the CPU time did not increase");
        }
    }
}
