//! Finds the processes of a rehearsal, and tells whether all their threads sleep.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use rehearsal_preload::program::{self, Unaffected};

use crate::obstacle::Obstacle;
use crate::table::{Id, Table, WAKE, cpu_time};

/// The processes that must sleep before time can be skipped.
#[derive(Default)]
pub(crate) struct Members {
    processes: BTreeMap<i32, Process>,
    /// See [`Table::arrivals`].
    arrivals: usize,
    /// The CPU time that the processes were seen to use.
    pub(crate) cpu: Duration,
}

#[derive(Default)]
struct Process {
    cpu: Duration,
    /// Whether it has run since its threads and children were last listed.
    has_run: bool,
    /// The files `stat` and `children` of each thread. They stay open, because they are read
    /// thousands of times, and because an open file cannot refer to a later process with the same ID.
    threads: Vec<(File, File)>,
    /// The ID of each thread in its own PID namespace, and in the harness's.
    ids: Vec<(Id, i32)>,
    /// The name under which it was last seen to follow the clock. `exec` changes the name.
    follows_as: Option<String>,
    is_stopped: bool,
    /// Whether the harness has started it and has yet to see it exit.
    is_root: bool,
    /// Since when every look has found one of its threads running or waiting for a CPU.
    running_since: Option<Instant>,
}

/// Selected fields of a thread's `stat` file.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    name: String,
    state: char,
    threads: usize,
    /// Whether the process handles [`WAKE`], which would otherwise kill it.
    can_wake: bool,
}

impl Members {
    /// Adds the processes that the harness has started, and those that have joined `table`. The
    /// second kind includes database sessions and daemons, which descend from none of the first.
    pub(crate) fn admit(&mut self, roots: &[i32], table: &Table, inode: u64) {
        let mut arrivals = Vec::new();
        for arrival in table.arrivals(&mut self.arrivals) {
            match arrival {
                Id::Global(id) => arrivals.push(id),
                Id::Local { namespace, .. } => arrivals.extend(processes_in(namespace)),
            }
        }
        // The ID may belong to an unrelated process by now, which must never get a signal.
        arrivals.retain(|it| !self.processes.contains_key(it) && maps_file(*it, inode));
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
    /// Fails if a sleeping process does not follow the clock.
    pub(crate) fn are_asleep(&mut self) -> Result<bool, Obstacle> {
        if self.have_run() {
            return Ok(false);
        }
        let (mut children, mut obstacle) = (Vec::new(), None);
        for (id, process) in &mut self.processes {
            match process.is_asleep(*id, &mut children) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) => obstacle = Some(error),
            }
        }
        let count = self.processes.len();
        for child in children {
            self.processes.entry(child).or_default();
        }
        if self.processes.len() > count || self.have_run() {
            return Ok(false);
        }
        for process in self.processes.values_mut() {
            (process.has_run, process.running_since) = (false, None);
        }
        obstacle.map_or(Ok(true), Err)
    }

    /// Returns for how long one process has been running at every call of this function.
    pub(crate) fn longest_run(&mut self, now: Instant) -> Duration {
        let runs = self.processes.iter_mut().filter_map(|(id, process)| {
            let threads = process.has_run.then(|| open_threads(*id));
            let mut stats =
                (threads.iter().flatten()).filter_map(|(it, _)| Stat::parse(&read(it)?));
            let since = process.running_since.unwrap_or(now);
            process.running_since = stats.any(|it| it.state == 'R').then_some(since);
            Some(now - process.running_since?)
        });
        runs.max().unwrap_or_default()
    }

    fn have_run(&mut self) -> bool {
        let mut have_run = false;
        self.processes.retain(|id, process| {
            let cpu = cpu_time(*id);
            if cpu != Some(process.cpu) {
                self.cpu += cpu.unwrap_or_default().saturating_sub(process.cpu);
                (process.cpu, process.has_run, have_run) = (cpu.unwrap_or_default(), true, true);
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
        let mut ids = self.processes.values().flat_map(|it| &it.ids);
        ids.find_map(|(local, global)| (*local == id).then_some(*global))
    }

    pub(crate) fn contains(&self, process: i32) -> bool {
        self.processes.contains_key(&process)
    }

    /// Returns whether a process is suspended, so that its timers cannot fire.
    pub(crate) fn is_stopped(&self, process: i32) -> bool {
        self.processes.get(&process).is_some_and(|it| it.is_stopped)
    }

    /// Returns whether it is safe to send [`WAKE`] to a process now.
    pub(crate) fn can_wake(&self, process: i32) -> bool {
        let process = self.processes.get(&process);
        let thread = process.and_then(|it| it.threads.first());
        let stat = thread.and_then(|(stat, _)| Stat::parse(&read(stat)?));
        stat.is_some_and(|it| it.can_wake)
    }
}

impl Process {
    /// Also adds the process's children to `children`, if it may have new ones.
    fn is_asleep(&mut self, id: i32, children: &mut Vec<i32>) -> Result<bool, Obstacle> {
        let stats = self.threads.iter();
        let stats: Option<Vec<Stat>> = stats.map(|(it, _)| Stat::parse(&read(it)?)).collect();
        let Some(stats) = stats.filter(|all| all.first().is_some_and(|it| it.threads == all.len()))
        else {
            // A thread that starts in between changes the count, so it is found next time.
            self.threads = open_threads(id);
            self.ids = local_ids(id);
            return Ok(false);
        };
        if stats.iter().any(|it| matches!(it.state, 'R' | 'D')) {
            return Ok(false);
        }
        if self.has_run {
            for list in self.threads.iter().filter_map(|(_, it)| read(it)) {
                children.extend(list.split(' ').filter_map(|it| it.parse::<i32>().ok()));
            }
        }
        let Some(main) = stats.into_iter().find(|it| it.state != 'Z') else {
            // The harness is about to restart its own child.
            return Ok(!self.is_root);
        };
        self.is_stopped = matches!(main.state, 'T' | 't');
        if !main.can_wake {
            return Err(Obstacle::NotLoaded(main.name));
        }
        if self.follows_as.as_ref() != Some(&main.name) {
            if kill(Pid::from_raw(id), None) == Err(Errno::EPERM) {
                return Err(Obstacle::OtherUser(main.name));
            }
            // Go handles every signal, and its programs that use C load the library in vain.
            if is_go(id) {
                return Err(Obstacle::Go(main.name));
            }
            self.follows_as = Some(main.name);
        }
        Ok(true)
    }
}

impl Stat {
    fn parse(line: &str) -> Option<Self> {
        // The name is in parentheses, and can itself contain spaces and parentheses.
        let (name, rest) = line.split_once('(')?.1.rsplit_once(") ")?;
        // proc_pid_stat(5) numbers these fields 3, 20 and 34.
        let mut fields = rest.split_ascii_whitespace();
        Some(Self {
            name: name.to_owned(),
            state: fields.next()?.chars().next()?,
            threads: fields.nth(16)?.parse().ok()?,
            can_wake: fields.nth(13)?.parse::<u64>().ok()? >> (WAKE - 1) & 1 == 1,
        })
    }
}

fn read(file: &File) -> Option<String> {
    let mut buffer = [0; 4096];
    let count = file.read_at(&mut buffer, 0).ok()?;
    Some(String::from_utf8_lossy(&buffer[..count]).into_owned())
}

fn open_threads(process: i32) -> Vec<(File, File)> {
    let entries = fs::read_dir(format!("/proc/{process}/task"));
    let threads = entries.into_iter().flatten().flatten().filter_map(|entry| {
        let open = |name| File::open(entry.path().join(name)).ok();
        Some((open("stat")?, open("children")?))
    });
    threads.collect()
}

/// Returns the numbers among the names in a directory of `/proc`.
fn list_ids(directory: &str) -> impl Iterator<Item = i32> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|it| it.file_name().to_str()?.parse().ok())
}

fn pid_namespace(process: i32) -> Option<u64> {
    Some(fs::metadata(format!("/proc/{process}/ns/pid")).ok()?.ino())
}

fn processes_in(namespace: u64) -> impl Iterator<Item = i32> {
    list_ids("/proc").filter(move |it| pid_namespace(*it) == Some(namespace))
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
    let ids = status.lines().find_map(|it| it.strip_prefix("NSpid:"))?;
    ids.split_ascii_whitespace().next_back()?.parse().ok()
}

fn maps_file(process: i32, inode: u64) -> bool {
    let (maps, inode) = (
        fs::read_to_string(format!("/proc/{process}/maps")),
        inode.to_string(),
    );
    let is_table = |line: &str| line.split_ascii_whitespace().nth(4) == Some(&inode);
    // `rw-s` marks the few mappings that are shared.
    maps.is_ok_and(|all| all.lines().filter(|it| it.contains("rw-s")).any(is_table))
}

fn is_go(process: i32) -> bool {
    program::inspect(format!("/proc/{process}/exe").as_ref()) == Some(Unaffected::Go)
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
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        assert_eq!(members.longest_run(start), Duration::ZERO);
        assert_eq!(members.longest_run(start + second), second);
    }

    #[test]
    fn parses_the_state_of_a_thread() {
        let line = "71 (a (b) c) S 1 71 71 0 -1 4194304 88 0 0 0 0 0 0 0 20 0 3 0 5512 5603328 225 \
            18446744073709551615 1 1 0 0 0 0 0 4096 32770 1 0 0 17 1 0 0 0 0 0";
        let expected = Stat {
            name: "a (b) c".to_owned(),
            state: 'S',
            threads: 3,
            can_wake: true,
        };
        assert_eq!(Stat::parse(line), Some(expected));
        assert!(!Stat::parse(&line.replace("32770", "2")).unwrap().can_wake);
    }

    #[test]
    fn reads_the_id_inside_a_container() {
        assert_eq!(
            innermost_id("Pid:\t812\nNSpid:\t812\t7\nNSpgid:\t1\n"),
            Some(7)
        );
        assert_eq!(innermost_id("Pid:\t812\n"), None);
    }
}
