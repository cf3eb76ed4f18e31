//! Tags a process and its descendants with a *marker*, so that they can be found later.
//!
//! The marker is a number that is stored as the hard limit of `RLIMIT_RSS`. Linux does not enforce
//! this limit, but preserves it across fork and exec (see setrlimit(2)). The marker therefore
//! survives even if a process leaves its session and clears its environment.
//!
//! An alternative is to make the harness a subreaper (`PR_SET_CHILD_SUBREAPER`), so that it becomes
//! the parent of orphaned descendants. However, the harness would not know which process had
//! started each orphan. It would also lose track of the orphans if it were killed itself.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::unistd::Pid;
use rehearsal_core::ids::RunId;

/// The name of the limit in `/proc/PID/limits`.
const LIMIT: &str = "Max resident set";

/// The number of low bits in a marker that hold a counter. The counter increases for each started
/// process, and wraps around.
const COUNTER_BITS: u32 = 20;
const COUNTER_MASK: u64 = (1 << COUNTER_BITS) - 1;

/// A number that identifies a started process and its descendants. The high bits are a hash of the
/// run ID, and the low bits are a counter. Every build of the harness computes the same hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker(u64);

impl Marker {
    /// Returns the marker for the next process of a run.
    pub(crate) fn next(run: &RunId) -> Self {
        static STARTED: AtomicU64 = AtomicU64::new(0);
        let counter = STARTED.fetch_add(1, Ordering::Relaxed) & COUNTER_MASK;
        Self(Self::for_run(run).0 | counter)
    }

    /// Returns a marker whose counter is zero. All markers of `run` have the same high bits as this
    /// marker.
    pub(crate) fn for_run(run: &RunId) -> Self {
        // The hash function is FNV-1a. Bit 62 is set below, so that a marker is too large to be
        // mistaken for a real memory limit.
        let hash = run
            .as_str()
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
            });
        Self((1 << 62) | ((hash >> 2) & !COUNTER_MASK))
    }

    /// Marks the current process and its future descendants. This only makes system calls, so it is
    /// safe to call between `clone` and `exec`.
    ///
    /// Only root can raise a hard limit. For other users, marking has no effect if their limit is
    /// below the marker.
    pub(crate) fn apply(self) {
        let _ = crate::kernel::limit_resident_set(self.0);
    }

    /// Returns whether a process has exactly this marker.
    pub(crate) fn matches(self, pid: Pid) -> bool {
        read(pid) == Some(self)
    }

    /// Returns whether a process has a marker from the same run as this marker.
    pub(crate) fn matches_run(self, pid: Pid) -> bool {
        read(pid).is_some_and(|marker| marker.0 & !COUNTER_MASK == self.0 & !COUNTER_MASK)
    }
}

fn read(pid: Pid) -> Option<Marker> {
    if let Ok(hard) = crate::kernel::resident_limit(pid) {
        return Some(Marker(hard));
    }
    // Reading `/proc` is slower, but also works for processes of other users.
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    parse_limits(&limits)
}

fn parse_limits(limits: &str) -> Option<Marker> {
    let hard = limits
        .lines()
        .find_map(|line| line.strip_prefix(LIMIT))
        .and_then(|fields| fields.split_ascii_whitespace().nth(1));
    hard?.parse().ok().map(Marker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_marker_from_proc_limits() {
        let marker = Marker::for_run(&RunId::new("20261130-073429-abfd27"));
        let limits = |hard: &str| {
            format!(
                "Limit                     Soft Limit           Hard Limit           Units     \n\
                 Max stack size            8388608              {}  bytes     \n\
                 Max resident set          unlimited            {hard}  bytes     \n",
                marker.0
            )
        };
        assert_eq!(parse_limits(&limits(&marker.0.to_string())), Some(marker));
        assert_eq!(parse_limits(&limits("unlimited")), None);
        assert_ne!(
            marker,
            Marker::for_run(&RunId::new("20261130-073429-abfd28"))
        );
    }

    #[test]
    fn markers_are_unique_and_share_run_hash() {
        let run = RunId::new("20261130-073429-abfd27");
        let one = Marker::next(&run);
        let other = Marker::next(&run);
        assert_ne!(one, other);
        assert_eq!(one.0 & !COUNTER_MASK, other.0 & !COUNTER_MASK);
        assert_eq!(one.0 & !COUNTER_MASK, Marker::for_run(&run).0);
    }
}
