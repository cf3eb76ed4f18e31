//! Starts one process. What happens between its birth and its exec cannot be said without
//! `unsafe`.
//!
//! Every process gets a thread of the harness that starts it, waits for it, and reaps
//! it. The thread must outlive the process: the kernel sends the parent-death signal
//! when the *thread* that started it ends.
//!
//! Until its exec the child lives in the harness's memory, as with `posix_spawn`, which cannot
//! set limits or that signal. A fork would copy the page tables, and make each page fault once
//! more, at a cost that grows with every rehearsal under way.

#![expect(
    unsafe_code,
    reason = "what happens before an exec cannot be said without it"
)]

use std::convert::Infallible;
use std::ffi::{CString, OsStr, OsString, c_char};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal};
use nix::unistd::{
    Gid, Pid, Uid, chdir, dup2_stderr, dup2_stdin, dup2_stdout, getppid, setpgid, setsid,
};
use rustix::process::{WaitOptions, waitpid};

use super::mark::Mark;
use crate::ExitOutcome;
use crate::kernel;
use crate::variables::Variables;

/// Where programs are looked for if there is no `PATH`, as by execvp(3).
const USUAL_PATH: &str = "/bin:/usr/bin";
/// Bytes of stack for the child, beside a copy of the list of its arguments.
const STACK: usize = 128 * 1024;

/// Whom a process runs as instead of the harness's own user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    pub user: Uid,
    pub group: Gid,
}

/// What the kernel needs to know to start a process.
#[derive(Debug)]
pub(crate) struct Launch {
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<OsString>,
    /// The whole environment.
    pub(crate) variables: Variables,
    pub(crate) directory: PathBuf,
    pub(crate) stdin: OwnedFd,
    pub(crate) stdout: File,
    pub(crate) stderr: File,
    pub(crate) account: Option<Account>,
    /// The most memory it may allocate, in bytes.
    pub(crate) memory: Option<u64>,
    /// What it and all that it starts can be found by.
    pub(crate) mark: Option<Mark>,
    pub(crate) ties: Ties,
}

/// How a process hangs together with the harness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ties {
    /// In a group of its own; dies with the thread that started it.
    Group,
    /// The same, and the first of a PID namespace: when it dies the kernel kills all
    /// that it started, wherever they went. Needs `CAP_SYS_ADMIN`, and the calling
    /// thread can start nothing else afterwards.
    Namespace,
    /// In a session of its own, outliving the harness.
    None,
}

impl Launch {
    /// Starts it from this thread. The caller has to [`reap`] it.
    pub(crate) fn spawn(self) -> io::Result<Pid> {
        let exec = Exec::of(&self)?;
        let (mut failure, tell) = io::pipe()?;
        let harness = Pid::this();
        keep_statuses()?;
        if self.ties == Ties::Namespace {
            kernel::unshare_pids()?;
        }
        let child = || {
            let Err(error) = self.prepare(harness).and_then(|()| exec.run());
            let _ = nix::unistd::write(&tell, &(error as i32).to_ne_bytes());
        };
        let mut stack = vec![0; STACK + size_of_val(exec.arguments.pointers.as_slice())];
        // Another account must never reach the harness's memory.
        let shares_memory = self.account.is_none();
        // No handler of ours may run in the child.
        let unblocked = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        // SAFETY: signals are blocked, and `child` makes system calls only: it neither
        // allocates, nor locks, nor panics.
        let born = unsafe { kernel::vfork(child, &mut stack, shares_memory) };
        unblocked
            .thread_set_mask()
            .expect("a mask that was in force");
        let pid = born?;
        drop(tell);
        // An exec closes the pipe with nothing in it.
        let mut number = [0; 4];
        if failure.read_exact(&mut number).is_err() {
            return Ok(pid);
        }
        reap(pid);
        Err(io::Error::from_raw_os_error(i32::from_ne_bytes(number)))
    }

    /// In the child: all but the exec.
    fn prepare(&self, harness: Pid) -> nix::Result<()> {
        dup2_stdin(&self.stdin)?;
        dup2_stdout(&self.stdout)?;
        dup2_stderr(&self.stderr)?;
        if let Some(Account { user, group }) = self.account {
            kernel::change_account(user, group)?;
        }
        forget_the_harness()?;
        if let Some(mark) = self.mark {
            mark.put();
        }
        if let Some(most) = self.memory {
            bound_memory(most)?;
        }
        if self.ties == Ties::None {
            setsid()?;
        } else {
            setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
            kernel::die_with_parent()?;
        }
        // The harness may have died before the line above. In a namespace of its own
        // a process cannot tell; there the watchdog sees to it.
        if self.ties == Ties::Group && getppid() != harness {
            return Err(Errno::ESRCH);
        }
        SigSet::empty().thread_set_mask()
    }
}

/// Waits for the end of a child, whose pid may then become another's.
pub(crate) fn reap(pid: Pid) -> ExitOutcome {
    let pid = rustix::process::Pid::from_raw(pid.as_raw()).expect("a child's pid is positive");
    match rustix::io::retry_on_intr(|| waitpid(Some(pid), WaitOptions::empty())) {
        Ok(Some((_, status))) => ExitStatus::from_raw(status.as_raw()).into(),
        Ok(None) | Err(_) => ExitOutcome::Unknown,
    }
}

/// What an exec takes, made where allocating is allowed.
struct Exec {
    directory: CString,
    /// Where the program may be, by the child's own `PATH`; each has a slash.
    places: Vec<CString>,
    arguments: List,
    variables: List,
}

/// Texts as C lists them.
struct List {
    /// Into the texts, and a null at the end.
    pointers: Vec<*const c_char>,
    _texts: Vec<CString>,
}

impl Exec {
    fn of(launch: &Launch) -> io::Result<Self> {
        let program = launch.program.as_os_str();
        let places = if program.as_bytes().contains(&b'/') {
            vec![c_string(program)?]
        } else {
            let path = launch.variables.get(OsStr::new("PATH"));
            std::env::split_paths(path.map_or(USUAL_PATH.as_ref(), OsString::as_os_str))
                .map(|directory| c_string(PathBuf::from(".").join(directory).join(program)))
                .collect::<io::Result<_>>()?
        };
        let arguments = launch.arguments.iter().map(OsString::as_os_str);
        let variables = launch.variables.iter();
        Ok(Self {
            directory: c_string(&launch.directory)?,
            places,
            arguments: List::of([program].into_iter().chain(arguments))?,
            variables: List::of(
                variables.map(|(name, value)| [name.as_os_str(), value].join("=".as_ref())),
            )?,
        })
    }

    /// In the child. Comes back only with why no program could be executed.
    fn run(&self) -> nix::Result<Infallible> {
        chdir(self.directory.as_c_str())?;
        let mut why = Errno::ENOENT;
        for place in &self.places {
            // SAFETY: a `List` ends with a null, and owns what it points to.
            match unsafe { kernel::exec(place, &self.arguments.pointers, &self.variables.pointers) }
            {
                Errno::ENOENT | Errno::ENOTDIR => {}
                Errno::EACCES => why = Errno::EACCES,
                other => return Err(other),
            }
        }
        Err(why)
    }
}

impl List {
    fn of(texts: impl Iterator<Item: AsRef<OsStr>>) -> io::Result<Self> {
        let texts: Vec<CString> = texts.map(c_string).collect::<io::Result<_>>()?;
        let pointers = texts.iter().map(|text| text.as_ptr());
        Ok(Self {
            pointers: pointers.chain([std::ptr::null()]).collect(),
            _texts: texts,
        })
    }
}

fn c_string(text: impl AsRef<OsStr>) -> io::Result<CString> {
    Ok(CString::new(text.as_ref().as_bytes())?)
}

/// In the child: signals that the harness ignores (one that was started with
/// `nohup`, or with `&` by a script) must reach the process, and a crash must not wait
/// for a core dump.
fn forget_the_harness() -> nix::Result<()> {
    for number in Signal::iterator() {
        // SAFETY: the default disposition runs no code of ours. KILL and STOP refuse.
        let _ = unsafe { signal(number, SigHandler::SigDfl) };
    }
    // A limit of one byte is also heeded where dumps go to a program (core(5)).
    let (_, hard) = getrlimit(Resource::RLIMIT_CORE)?;
    setrlimit(Resource::RLIMIT_CORE, hard.min(1), hard)
}

/// In the child: allocations beyond `most` bytes fail. Writable memory counts,
/// not address space, of which many runtimes reserve a lot and use little.
fn bound_memory(most: u64) -> nix::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_DATA)?;
    setrlimit(Resource::RLIMIT_DATA, hard.min(most), hard.min(most))
}

/// If the harness was started with SIGCHLD ignored, the kernel keeps no exit statuses
/// and gives pids away at once.
fn keep_statuses() -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .unwrap_or(0);
    if ignored & (1 << (Signal::SIGCHLD as u64 - 1)) != 0 {
        // SAFETY: the default disposition runs no code of ours; nobody's handler is lost.
        unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
