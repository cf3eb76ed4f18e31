//! Finds the processes of a rehearsal, and tells whether all their threads sleep.
//!
//! A process *follows the clock* if it has loaded the library of the `preload` crate and mapped the
//! *table*, the shared memory in which it publishes its timed waits. The kernel does not see the
//! clock skip, so the harness sends a *wake signal* that makes a thread compute its timeout again.
//! The `go` module does the same for Go programs.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use rehearsal_preload::go::is_go;

use crate::go::GoProcess;
use crate::obstacle::Obstacle;
use crate::table::{Id, Table, Wait, cpu_time};
use crate::thread::{Program, Signals, Stat, Thread};

/// The processes that must sleep before time can be skipped.
#[derive(Default)]
pub(crate) struct Members {
    processes: BTreeMap<i32, Process>,
    /// See [`Table::take_arrivals`].
    arrivals: usize,
    /// The CPU time that the processes were seen to use.
    pub(crate) cpu: Duration,
}

#[derive(Default)]
struct Process {
    cpu: Duration,
    /// Whether it has run since its threads and children were last listed.
    has_run: bool,
    threads: Vec<Thread>,
    /// The ID of each thread in its own PID namespace, and in the harness's.
    ids: Vec<(Id, i32)>,
    /// The program that was last seen to follow the clock.
    follows_as: Option<Program>,
    go: Option<GoProcess>,
    is_stopped: bool,
    /// Whether the harness has started it and has yet to see it exit.
    is_root: bool,
    /// Since when every look has found one of its threads at work.
    running_since: Option<Instant>,
}

/// Where to send the signal for a wait.
pub(crate) enum Recipient {
    Thread(i32),
    /// The thread waits for the seccomp supervisor, and a signal would abort its call.
    Supervised,
    /// The thread has exited.
    Gone,
    /// A signal would be needless or unsafe.
    None,
}

impl Members {
    /// Adds the processes that the harness has started, and those that have joined `table`. The
    /// second kind includes database sessions and daemons, which descend from none of the first.
    pub(crate) fn admit(&mut self, roots: &[i32], table: &Table, inode: u64) {
        let mut arrivals = Vec::new();
        for arrival in table.take_arrivals(&mut self.arrivals) {
            match arrival {
                Id::Global(id) => arrivals.push(id),
                Id::Local { namespace, .. } => arrivals.extend(processes_in(namespace)),
            }
        }
        // The ID may belong to an unrelated process by now, which must never get a signal.
        let follows = |id| follows_clock(id, inode) || GoProcess::open(id, inode).is_some();
        arrivals.retain(|id| !self.processes.contains_key(id) && follows(*id));
        for id in roots.iter().chain(&arrivals) {
            self.processes.entry(*id).or_default();
        }
        for (id, process) in &mut self.processes {
            process.is_root = roots.contains(id);
        }
    }

    /// Returns whether every thread sleeps, and none has run since the previous call.
    ///
    /// # Errors
    /// Fails if a sleeping process does not follow the clock whose table has this `inode`.
    pub(crate) fn are_asleep(&mut self, table: &Table, inode: u64) -> Result<bool, Obstacle> {
        // The threads are read one by one, so a later one could wake an earlier one and fall asleep
        // again. Only equal CPU times before and after the loop rule that out.
        if self.have_run() {
            return Ok(false);
        }
        let mut children = Vec::new();
        let mut obstacle = None;
        for (id, process) in &mut self.processes {
            match process.is_asleep(*id, inode, &mut children) {
                Ok(true) => process.look_at_go(table),
                Ok(false) => return Ok(false),
                // An obstacle stops the clock for good, so it counts only if nothing has run
                // meanwhile.
                Err(error) => obstacle = Some(error),
            }
        }
        let count = self.processes.len();
        for child in children {
            self.processes.entry(child).or_default();
        }
        // The loop has not read the threads of a new child yet.
        if self.processes.len() > count || self.have_run() {
            return Ok(false);
        }
        for process in self.processes.values_mut() {
            process.has_run = false;
            process.running_since = None;
        }
        obstacle.map_or(Ok(true), Err)
    }

    /// Returns for how long one process has had a thread at work at every call of this function. Its children
    /// do not count, because on a busy machine one of several pollers is always waiting for a CPU.
    pub(crate) fn longest_run(&mut self, now: Instant) -> Duration {
        let runs = self.processes.iter_mut().filter_map(|(id, process)| {
            let is_at_work = process.has_run && open_threads(*id).iter().any(Thread::is_at_work);
            let since = process.running_since.unwrap_or(now);
            process.running_since = is_at_work.then_some(since);
            Some(now - process.running_since?)
        });
        runs.max().unwrap_or_default()
    }

    /// Returns whether a process has used CPU time since the previous call.
    pub(crate) fn have_run(&mut self) -> bool {
        let mut have_run = false;
        self.processes.retain(|id, process| {
            let cpu = cpu_time(*id);
            if cpu != Some(process.cpu) {
                self.cpu += cpu.unwrap_or_default().saturating_sub(process.cpu);
                process.cpu = cpu.unwrap_or_default();
                process.has_run = true;
                have_run = true;
            }
            cpu.is_some()
        });
        have_run
    }

    /// Returns the harness's ID of a process or a thread. Those of containers are all known once
    /// [`Self::are_asleep`] is true.
    pub(crate) fn resolve(&self, id: Id) -> Option<i32> {
        if let Id::Global(id) = id {
            return Some(id);
        }
        let mut ids = self.processes.values().flat_map(|process| &process.ids);
        ids.find_map(|(local, global)| (*local == id).then_some(*global))
    }

    /// Returns the waits in `table`, and those of the Go programs.
    pub(crate) fn waits(&self, table: &Table) -> Vec<Wait> {
        let mut waits = table.waits(|id| self.resolve(id));
        waits.extend(self.go_processes().filter_map(GoProcess::wait));
        waits
    }

    pub(crate) fn go_processes(&self) -> impl Iterator<Item = &GoProcess> {
        self.processes
            .values()
            .filter_map(|process| process.go.as_ref())
    }

    pub(crate) fn has_node(&self) -> bool {
        self.processes.keys().any(|id| is_node(*id))
    }

    pub(crate) fn contains(&self, process: i32) -> bool {
        self.processes.contains_key(&process)
    }

    /// Returns whether a process is suspended, so that its timers cannot fire.
    pub(crate) fn is_stopped(&self, process: i32) -> bool {
        self.processes
            .get(&process)
            .is_some_and(|member| member.is_stopped)
    }

    /// Chooses the thread that gets the wake signal for `wait`. That is the waiting thread itself,
    /// or any thread of the process if the wait is a timer.
    pub(crate) fn recipient(&self, wait: &Wait) -> Recipient {
        let Some(process) = self.processes.get(&wait.process) else {
            return Recipient::None;
        };
        // Go interrupts its own threads with the same signal, so that is always safe.
        if wait.is_of_go() {
            return wait.thread.map_or(Recipient::None, Recipient::Thread);
        }
        let owner = process
            .threads
            .iter()
            .filter(|thread| Some(thread.id()) == wait.thread);
        // A process that has not run since it was found asleep needs none of the checks below.
        if !wait.is_timer
            && process.is_still_asleep(wait.process)
            && let Some(thread) = owner.clone().next()
        {
            return Recipient::Thread(thread.id());
        }
        // Any thread can update a timer.
        let others = process.threads.iter().filter(|_| wait.is_timer);
        for thread in owner.chain(others) {
            let Some(signals) = Signals::of(thread.id()) else {
                continue;
            };
            // The signal would kill a program without the library, and pile up in a suspended one.
            if !signals.handles_wake || (signals.has_pending_wake && !wait.is_timer) {
                return Recipient::None;
            }
            if thread.is_supervised() {
                return Recipient::Supervised;
            }
            return Recipient::Thread(thread.id());
        }
        // A thread that is not listed yet has started after the last step, so its timeout is right.
        let is_gone = wait.thread.is_some_and(|id| Signals::of(id).is_none());
        if is_gone && !wait.is_timer {
            Recipient::Gone
        } else {
            Recipient::None
        }
    }
}

impl Process {
    /// Returns whether the process follows the clock, and has not run since it was found asleep.
    fn is_still_asleep(&self, id: i32) -> bool {
        !self.has_run
            && !self.is_stopped
            && self.follows_as.is_some()
            && self.go.is_none()
            && cpu_time(id) == Some(self.cpu)
    }

    fn look_at_go(&mut self, table: &Table) {
        if let Some(go) = &mut self.go {
            go.look(
                self.has_run.then_some(&self.threads),
                table.now(),
                table.offset(),
            );
        }
    }

    /// Returns whether all threads of the process sleep, or `false` if that is not certain yet.
    /// Fails if it sleeps but cannot follow the clock. Also adds the process's children to
    /// `children`, if it may have new ones.
    fn is_asleep(
        &mut self,
        id: i32,
        inode: u64,
        children: &mut Vec<i32>,
    ) -> Result<bool, Obstacle> {
        // A thread that waits for the seccomp supervisor only looks asleep. Check that before
        // reading the states, so that a thread that gets its answer in between is seen running.
        if self.has_run && self.threads.iter().any(Thread::is_supervised) {
            return Ok(false);
        }
        let stats: Option<Vec<Stat>> = self.threads.iter().map(Thread::stat).collect();
        let Some(stats) =
            stats.filter(|all| all.first().is_some_and(|stat| stat.threads == all.len()))
        else {
            // The list of threads is out of date. If another thread starts while it is rebuilt, the
            // count differs again in the next call.
            self.threads = open_threads(id);
            self.ids = local_ids(id);
            return Ok(false);
        };
        // `R` is running or waiting for a CPU. `D` is an uninterruptible wait, usually for a disk.
        if stats.iter().any(|stat| matches!(stat.state, 'R' | 'D')) {
            return Ok(false);
        }
        if self.has_run {
            children.extend(self.threads.iter().flat_map(Thread::children));
        }
        // The main thread can be a zombie (`Z`) while the other threads live on.
        let mut threads = self.threads.iter().zip(stats);
        let Some((thread, live_stat)) = threads.find(|(_, stat)| stat.state != 'Z') else {
            // The process has exited. If the harness started it, the harness has yet to react, for
            // example with a restart, so time must not be skipped.
            return Ok(!self.is_root);
        };
        // `T` is stopped by a signal, and `t` by a debugger.
        self.is_stopped = matches!(live_stat.state, 'T' | 't');
        // `exec` can drop the library, so each new program of the process is checked.
        if self.follows_as.as_ref() != Some(&live_stat.program) {
            // This sends nothing. It asks whether the harness would be allowed to wake the process.
            if kill(Pid::from_raw(id), None) == Err(Errno::EPERM) {
                return Err(Obstacle::OtherUser(live_stat.program.name));
            }
            // A Go program that uses C has the library too, but only its C code calls that.
            let is_go = is_go(id);
            self.go = GoProcess::open(id, inode).filter(|_| is_go);
            let follows = if is_go {
                self.go.is_some()
            } else {
                follows_clock(thread.id(), inode)
            };
            if !follows {
                // It may have woken since its state was read, to exit or to load another program.
                // A Go program waits for the supervisor while it is patched.
                if thread.is_supervised() || thread.stat().as_ref() != Some(&live_stat) {
                    return Ok(false);
                }
                let obstacle = if is_go {
                    Obstacle::Go
                } else {
                    Obstacle::NotLoaded
                };
                return Err(obstacle(live_stat.program.name));
            }
            self.follows_as = Some(live_stat.program);
        }
        Ok(true)
    }
}

/// Returns whether a thread of `process` or of a descendant is at work.
pub fn is_awake(process: i32) -> bool {
    let mut threads = open_threads(process).into_iter();
    threads.any(|thread| thread.is_at_work() || thread.children().into_iter().any(is_awake))
}

fn open_threads(process: i32) -> Vec<Thread> {
    let ids = list_ids(&format!("/proc/{process}/task"));
    ids.filter_map(|id| Thread::open(process, id)).collect()
}

/// Returns the numbers among the names in a directory of `/proc`.
fn list_ids(directory: &str) -> impl Iterator<Item = i32> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

fn pid_namespace(process: i32) -> Option<u64> {
    Some(fs::metadata(format!("/proc/{process}/ns/pid")).ok()?.ino())
}

fn processes_in(namespace: u64) -> impl Iterator<Item = i32> {
    list_ids("/proc").filter(move |pid| pid_namespace(*pid) == Some(namespace))
}

fn local_ids(process: i32) -> Vec<(Id, i32)> {
    let namespace = pid_namespace(process);
    let ids = list_ids(&format!("/proc/{process}/task")).filter_map(|thread| {
        let status = fs::read_to_string(format!("/proc/{process}/task/{thread}/status")).ok()?;
        let (namespace, id) = namespace.zip(innermost_id(&status))?;
        Some((Id::Local { namespace, id }, thread))
    });
    ids.collect()
}

/// Returns a thread's ID in its own PID namespace, given its `status` file.
fn innermost_id(status: &str) -> Option<i32> {
    let ids = status
        .lines()
        .find_map(|line| line.strip_prefix("NSpid:"))?;
    ids.split_ascii_whitespace().next_back()?.parse().ok()
}

/// Returns whether the process of `thread` has joined the table with this `inode`.
fn follows_clock(thread: i32, inode: u64) -> bool {
    let inode = inode.to_string();
    // The fifth column of `maps` is the inode of the mapped file.
    let is_table = |line: &str| line.split_ascii_whitespace().nth(4) == Some(&inode);
    let has_table = match fs::read(format!("/proc/{thread}/maps")) {
        // `rw-s` marks the few mappings that are shared.
        Ok(maps) if !maps.is_empty() => String::from_utf8_lossy(&maps)
            .lines()
            .any(|line| line.contains("rw-s") && is_table(line)),
        // Root in a container cannot read the mappings of another user, such as PostgreSQL's, and
        // an exiting process has none. The handler is then the only evidence.
        _ => true,
    };
    has_table && Signals::of(thread).is_some_and(|signals| signals.handles_wake)
}

/// Returns whether the executable of `process` is Node. The name of the process would not do,
/// because `process.title` changes it.
fn is_node(process: i32) -> bool {
    let program = fs::read_link(format!("/proc/{process}/exe")).unwrap_or_default();
    program.ends_with("node") || program.ends_with("nodejs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_never_sleeps_has_a_run() {
        // This thread runs whenever it looks at itself.
        let process = Process {
            has_run: true,
            ..Process::default()
        };
        let mut members = Members::default();
        (members.processes).insert(std::process::id().cast_signed(), process);
        let start = Instant::now();
        let second = Duration::from_secs(1);
        assert_eq!(members.longest_run(start), Duration::ZERO);
        assert_eq!(members.longest_run(start + second), second);
    }

    #[test]
    fn reads_the_id_inside_a_container() {
        assert_eq!(
            innermost_id("Pid:\t812\nNSpid:\t812\t7\nNSpgid:\t1\n"),
            Some(7)
        );
        assert_eq!(innermost_id("Pid:\t812\n"), None);
    }

    #[test]
    fn the_process_that_asks_is_awake_and_a_missing_one_is_not() {
        assert!(is_awake(Pid::this().as_raw()));
        assert!(!is_awake(0));
    }
}
