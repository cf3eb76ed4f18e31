//! Kills and waits for processes that are not children of the harness.

use std::os::fd::AsFd as _;
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::procfs;
use crate::kernel;

/// The maximum time between two scans of the process list. Rescanning finds processes that were
/// forked in the meantime.
const RESCAN_INTERVAL: Duration = Duration::from_millis(50);
/// The polling interval on kernels without pidfds (before Linux 5.3).
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Kills all processes that match `is_target`, and blocks until they have exited or the timeout
/// expires. Calls `before_scan` before each scan of the process list.
pub(crate) fn kill_all(
    timeout: Duration,
    is_target: impl Fn(Pid) -> bool,
    mut before_scan: impl FnMut(),
) {
    let started = Instant::now();
    loop {
        before_scan();
        let mut alive = procfs::pids();
        alive.retain(|pid| {
            is_target(*pid) && procfs::stat(*pid).is_some_and(|stat| !stat.is_dead())
        });
        if alive.is_empty() || started.elapsed() > timeout {
            return;
        }
        for pid in &alive {
            let _ = kill(*pid, Signal::SIGKILL);
        }
        wait(&alive);
    }
}

/// Blocks until all of `pids` have exited, or for at most [`RESCAN_INTERVAL`]. Zombies count as
/// exited.
pub(crate) fn wait(pids: &[Pid]) {
    let started = Instant::now();
    let mut handles = 0;
    for pid in pids {
        let handle = match kernel::open_process(*pid) {
            Ok(handle) => handle,
            // The process has already been reaped.
            Err(nix::errno::Errno::ESRCH) => {
                handles += 1;
                continue;
            }
            Err(_) => continue,
        };
        handles += 1;
        let remaining = RESCAN_INTERVAL.saturating_sub(started.elapsed());
        let timeout = PollTimeout::try_from(remaining).unwrap_or(PollTimeout::ZERO);
        // A pidfd becomes readable when its process exits. If a signal interrupts `poll`, the wait
        // just ends early, which is harmless.
        let _ = poll(
            &mut [PollFd::new(handle.as_fd(), PollFlags::POLLIN)],
            timeout,
        );
    }
    if handles == 0 {
        thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn wait_returns_on_exit_or_rescan() {
        let mut child = Command::new("sleep").arg("1000").spawn().unwrap();
        let pid = Pid::from_raw(child.id().cast_signed());
        wait(&[pid]);
        assert!(procfs::stat(pid).is_some_and(|stat| !stat.is_dead()));
        child.kill().unwrap();
        while procfs::stat(pid).is_some_and(|stat| !stat.is_dead()) {
            wait(&[pid]);
        }
        child.wait().unwrap();
        wait(&[pid]);
    }
}
