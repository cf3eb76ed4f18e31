//! What `/proc` tells about one thread.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;

use crate::table::WAKE;

/// A `stat` file has 52 numbers of at most 20 digits, and most are far shorter.
const MAX_STAT_LEN: usize = 1024;

/// The files stay open, because they are read thousands of times, and because an open file cannot
/// refer to a later thread with the same ID.
pub(crate) struct Thread {
    id: i32,
    stat: File,
    children: File,
    /// The kernel's function in which the thread sleeps. A kernel without symbols lacks this file.
    wchan: Option<File>,
    /// Opened on first use, because few threads need it.
    syscall: std::sync::OnceLock<Option<File>>,
}

/// Selected fields of a thread's `stat` file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stat {
    pub(crate) program: Program,
    pub(crate) state: char,
    pub(crate) threads: usize,
}

/// Tells apart the programs that one process runs with `exec`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Program {
    pub(crate) name: String,
    /// The address of its stack, which also changes if a program runs itself with other variables.
    stack: u64,
}

/// What a thread's `status` file tells about [`WAKE`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Signals {
    pub(crate) handles_wake: bool,
    pub(crate) has_pending_wake: bool,
}

impl Thread {
    pub(crate) fn open(process: i32, id: i32) -> Option<Self> {
        let open = |name| File::open(format!("/proc/{process}/task/{id}/{name}")).ok();
        Some(Self {
            id,
            stat: open("stat")?,
            children: open("children")?,
            wchan: open("wchan"),
            syscall: std::sync::OnceLock::new(),
        })
    }

    pub(crate) fn id(&self) -> i32 {
        self.id
    }

    pub(crate) fn stat(&self) -> Option<Stat> {
        // Every look reads this file of every thread, so it is parsed in place.
        let mut buffer = [0; MAX_STAT_LEN];
        let count = self.stat.read_at(&mut buffer, 0).ok()?;
        Stat::parse(&buffer[..count])
    }

    pub(crate) fn children(&self) -> Vec<i32> {
        let list = read(&self.children).unwrap_or_default();
        list.split(' ').filter_map(|id| id.parse().ok()).collect()
    }

    /// Returns the system call in which the thread sleeps, as in `proc_pid_syscall(5)`.
    pub(crate) fn system_call(&self) -> Option<String> {
        let open = || File::open(format!("/proc/{}/syscall", self.id)).ok();
        read(self.syscall.get_or_init(open).as_ref()?)
    }

    /// Returns how often the thread has gone to sleep.
    pub(crate) fn sleeps(&self) -> Option<u64> {
        let status = read(&File::open(format!("/proc/{}/status", self.id)).ok()?)?;
        let (_, rest) = status.split_once("\nvoluntary_ctxt_switches:\t")?;
        rest.lines().next()?.parse().ok()
    }

    /// Returns whether the thread runs, or waits for a CPU, a disk or the seccomp supervisor. A job that loads
    /// its modules spends most of its time on the last.
    pub(crate) fn is_at_work(&self) -> bool {
        let is_running = || {
            self.stat()
                .is_some_and(|stat| matches!(stat.state, 'R' | 'D'))
        };
        // The supervisor may answer between the first two reads.
        is_running() || self.is_supervised() || is_running()
    }

    /// Returns whether the thread sleeps until the seccomp supervisor answers its system call.
    pub(crate) fn is_supervised(&self) -> bool {
        // The name of the function depends on what the compiler has inlined.
        self.wait_channel()
            .is_some_and(|name| name.contains("seccomp"))
    }

    /// Returns the kernel's function in which the thread sleeps, or `0` if it runs.
    fn wait_channel(&self) -> Option<String> {
        let file = self.wchan.as_ref()?;
        // Since Linux 6.12, a thread that falls asleep on a busy CPU can stay on the run queue, where it
        // has no wait channel. A read of its system call returns once it has left the queue.
        read(file).filter(|name| name != "0").or_else(|| {
            self.system_call();
            read(file)
        })
    }
}

impl Stat {
    fn parse(line: &[u8]) -> Option<Self> {
        // The name is in parentheses, and can itself contain any byte.
        let name_start = line.iter().position(|byte| *byte == b'(')? + 1;
        let name_end = line.iter().rposition(|byte| *byte == b')')?;
        let name = String::from_utf8_lossy(line.get(name_start..name_end)?);
        let rest = str::from_utf8(&line[name_end + 1..]).ok()?;
        // proc_pid_stat(5) numbers these fields 3, 20 and 28.
        let mut fields = rest.split_ascii_whitespace();
        Some(Self {
            state: fields.next()?.chars().next()?,
            threads: fields.nth(16)?.parse().ok()?,
            program: Program {
                name: name.into_owned(),
                stack: fields.nth(7)?.parse().ok()?,
            },
        })
    }
}

impl Signals {
    /// Returns `None` if the thread has exited.
    pub(crate) fn of(thread: i32) -> Option<Self> {
        // `fs::read` would start with a tiny buffer, because the file claims to be empty.
        let mut status = Vec::with_capacity(4096);
        File::open(format!("/proc/{thread}/status"))
            .ok()?
            .read_to_end(&mut status)
            .ok()?;
        Self::parse(&String::from_utf8_lossy(&status))
    }

    fn parse(status: &str) -> Option<Self> {
        let field = |name: &str| status.split_once(name)?.1.lines().next();
        let has_wake = |name| {
            let signals = u64::from_str_radix(field(name)?, 16).ok()?;
            // Signals are numbered from 1, and the bits of the mask from 0.
            Some(signals & (1 << (WAKE - 1)) != 0)
        };
        if field("State:\t")?.starts_with('Z') {
            return None;
        }
        Some(Self {
            handles_wake: has_wake("SigCgt:\t")?,
            has_pending_wake: has_wake("SigPnd:\t")?,
        })
    }
}

fn read(file: &File) -> Option<String> {
    let mut buffer = [0; 4096];
    let count = file.read_at(&mut buffer, 0).ok()?;
    Some(String::from_utf8_lossy(&buffer[..count]).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_state_of_a_thread() {
        let line = "71 (a (b) c) S 1 71 71 0 -1 4194304 88 0 0 0 0 0 0 0 20 0 3 0 5512 5603328 225 \
            18446744073709551615 1 1 9000 0 0 0 0 4096 32770 1 0 0 17 1 0 0 0 0 0";
        let expected = Stat {
            program: Program {
                name: "a (b) c".to_owned(),
                stack: 9000,
            },
            state: 'S',
            threads: 3,
        };
        assert_eq!(Stat::parse(line.as_bytes()), Some(expected));
    }

    #[test]
    fn parses_the_signals_of_a_living_thread() {
        let status = "State:\tS\nSigPnd:\t0000000100008000\nSigCgt:\t0000000080000002\n";
        let expected = Signals {
            handles_wake: true,
            has_pending_wake: false,
        };
        assert_eq!(Signals::parse(status), Some(expected));
        assert_eq!(Signals::parse(&status.replace("\tS", "\tZ")), None);
    }

    #[test]
    fn thread_that_sleeps_on_a_busy_cpu_has_a_wait_channel() {
        use std::sync::atomic::{AtomicBool, Ordering};
        use std::sync::mpsc::channel;

        let is_done = AtomicBool::new(false);
        let (start, starts) = channel();
        let (report, reports) = channel();
        let channels: Vec<_> = std::thread::scope(|scope| {
            for _ in 0..std::thread::available_parallelism().unwrap().get() {
                scope.spawn(|| {
                    while !is_done.load(Ordering::Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            scope.spawn(move || {
                for () in starts {
                    // Only a thread that has used more than its share stays on the run queue.
                    let since = std::time::Instant::now();
                    while since.elapsed().as_millis() < 2 {}
                    report.send(nix::unistd::gettid().as_raw()).unwrap();
                }
            });
            let look = |_| {
                start.send(()).unwrap();
                let id = reports.recv().unwrap();
                let thread = Thread::open(id, id).unwrap();
                while thread.stat().unwrap().state != 'S' {}
                thread.wait_channel()
            };
            let channels = (0..30).map(look).collect();
            is_done.store(true, Ordering::Relaxed);
            drop(start);
            channels
        });
        assert!(!channels.contains(&Some("0".to_owned())), "{channels:?}");
    }
}
