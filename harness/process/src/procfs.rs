//! Reads process information from `/proc`. The harness uses it to detect PID reuse and to find
//! processes that left their process group.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

/// A process's start time, in clock ticks since boot. Together with the PID, it uniquely identifies
/// a process within one boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StartTime(pub u64);

/// Selected fields of `/proc/PID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// The state code, such as `R`, `S`, `T` (stopped) or `Z` (zombie).
    pub state: char,
    pub parent: Pid,
    /// The process group ID.
    pub group: Pid,
    pub started: StartTime,
}

impl Stat {
    /// Returns whether the process is stopped by a signal or a tracer.
    pub fn is_stopped(&self) -> bool {
        matches!(self.state, 'T' | 't')
    }

    /// Returns whether the process has exited but has not been reaped.
    pub fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X' | 'x')
    }
}

/// Reads a process's status, or returns `None` if it does not exist.
pub fn stat(pid: Pid) -> Option<Stat> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(line: &str) -> Option<Stat> {
    // The command name is in parentheses and can itself contain spaces and parentheses.
    let fields: Vec<&str> = line
        .get(line.rfind(')')? + 1..)?
        .split_ascii_whitespace()
        .collect();
    Some(Stat {
        state: fields.first()?.chars().next()?,
        parent: Pid::from_raw(fields.get(1)?.parse().ok()?),
        group: Pid::from_raw(fields.get(2)?.parse().ok()?),
        started: StartTime(fields.get(19)?.parse().ok()?),
    })
}

/// Returns whether the kernel would discard `signal` if it were sent to `pid`. This happens if the
/// process is PID 1 in its namespace and has no handler for the signal. SIGKILL, SIGSTOP and
/// SIGCONT are always delivered.
pub fn ignores(pid: Pid, signal: Signal) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    ignores_by_status(&status, signal)
}

fn ignores_by_status(status: &str, signal: Signal) -> bool {
    // `NSpid` lists the process's PID in the harness's namespace, followed by its PID in each
    // nested namespace.
    let mut numbers = field(status, "NSpid")
        .unwrap_or_default()
        .split_whitespace();
    let is_init = numbers.next().is_some() && numbers.next_back() == Some("1");
    let always = [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGCONT].contains(&signal);
    is_init && !always && mask_contains(status, "SigCgt", signal) == Some(false)
}

fn field<'s>(status: &'s str, name: &str) -> Option<&'s str> {
    status
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Returns whether `signal` is in the mask named `set`, or `None` if that mask is missing.
fn mask_contains(status: &str, set: &str, signal: Signal) -> Option<bool> {
    let mask = u64::from_str_radix(field(status, set)?.trim(), 16).ok()?;
    Some(mask >> (signal as i32 - 1) & 1 == 1)
}

/// Returns whether the process with this PID and start time is alive. A zombie does not count as
/// alive.
pub fn is_running(pid: Pid, started: StartTime) -> bool {
    stat(pid).is_some_and(|stat| stat.started == started && !stat.is_dead())
}

/// Returns whether the process exists and started at or after the given time.
pub(crate) fn started_since(pid: Pid, time: StartTime) -> bool {
    stat(pid).is_some_and(|stat| stat.started >= time)
}

/// Returns the status of every visible process.
pub fn processes() -> Vec<(Pid, Stat)> {
    let with_stat = |pid| Some((pid, stat(pid)?));
    pids().into_iter().filter_map(with_stat).collect()
}

/// Returns the PID of every visible process. This only lists `/proc`, so it is cheaper than
/// [`processes`].
pub(crate) fn pids() -> Vec<Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten();
    let numbers = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    numbers.map(Pid::from_raw).collect()
}

/// Returns whether a process was started with this environment variable. Returns `false` if its
/// environment is not readable.
pub fn has_variable(pid: Pid, name: &str, value: &str) -> bool {
    let expected = format!("{name}={value}");
    fs::read(format!("/proc/{pid}/environ")).is_ok_and(|environment| {
        environment
            .split(|byte| *byte == 0)
            .any(|entry| entry == expected.as_bytes())
    })
}

/// Returns a process's working directory.
pub fn directory(pid: Pid) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/cwd")).ok()
}

/// Returns the path of a process's executable.
pub fn program(pid: Pid) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/exe")).ok()
}

/// Returns the time that each thread of `process` has run and has waited for a CPU, by the thread's ID. It is
/// empty if the kernel does not report them.
pub fn thread_times(process: Pid) -> Vec<(u32, [std::time::Duration; 2])> {
    let read = |thread: fs::DirEntry| {
        let id = thread.file_name().to_str()?.parse().ok()?;
        let schedstat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let mut fields = schedstat.split_ascii_whitespace();
        let mut next = || {
            Some(std::time::Duration::from_nanos(
                fields.next()?.parse().ok()?,
            ))
        };
        Some((id, [next()?, next()?]))
    };
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter();
    threads.flatten().flatten().filter_map(read).collect()
}

/// Returns a process and its descendants, parents first.
pub fn tree(root: Pid) -> Vec<Pid> {
    let running = processes();
    let mut tree = vec![root];
    let mut next = 0;
    while let Some(parent) = tree.get(next).copied() {
        tree.extend(
            running
                .iter()
                .filter(|(_, stat)| stat.parent == parent)
                .map(|(pid, _)| *pid),
        );
        next += 1;
    }
    tree
}

/// Returns the boot ID. Start times are only comparable within one boot.
pub fn boot_id() -> io::Result<String> {
    Ok(
        fs::read_to_string(Path::new("/proc/sys/kernel/random/boot_id"))?
            .trim()
            .to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pid_1_ignores_unhandled_signals() {
        let abort = Signal::SIGABRT;
        let terminate = Signal::SIGTERM;
        let kill = Signal::SIGKILL;
        let first = "Name:\tworker\nNSpid:\t4711\t1\nSigCgt:\t0000000000004000\n";
        assert!(ignores_by_status(first, abort));
        assert!(!ignores_by_status(first, terminate));
        assert!(!ignores_by_status(first, kill));
        for other in ["NSpid:\t4711\t7", "NSpid:\t1", "NSpid:\t4711"] {
            let other = first.replace("NSpid:\t4711\t1", other);
            assert!(!ignores_by_status(&other, abort), "{other}");
        }
    }

    #[test]
    fn parses_name_with_spaces_and_parentheses() {
        let line = "42 (a) b (c) S 7 40 40 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 987654 1 2 3";
        let stat = parse_stat(line).unwrap();
        assert_eq!(stat.state, 'S');
        assert_eq!(stat.parent, Pid::from_raw(7));
        assert_eq!(stat.group, Pid::from_raw(40));
        assert_eq!(stat.started, StartTime(987_654));
    }

    #[test]
    fn is_running_compares_start_time() {
        let own = Pid::this();
        let started = stat(own).unwrap().started;
        assert!(is_running(own, started));
        assert!(!is_running(own, StartTime(started.0 + 1)));
    }
}
