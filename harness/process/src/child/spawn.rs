//! Spawns a process. The setup between `clone` and `exec` requires `unsafe`.
//!
//! For each process, the harness has one thread that starts the process, waits for it and reaps it.
//! The kernel is asked to kill the process when its parent dies, using the *parent-death signal*
//! (`PR_SET_PDEATHSIG`). The kernel sends that signal when the parent thread exits, even if the
//! harness keeps running. The thread must therefore outlive the process.
//!
//! This module uses `clone`, so that the child shares the harness's memory until `exec`.
//! `posix_spawn` also shares memory, but it cannot set resource limits or the parent-death signal.
//! `fork` would copy the page tables and cause extra page faults, and that cost grows with the
//! number of running rehearsals.

#![expect(unsafe_code, reason = "setting up a child before `exec` requires it")]

use std::convert::Infallible;
use std::ffi::{CString, OsStr, OsString, c_char};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal};
use nix::unistd::{
    Gid, Pid, Uid, chdir, dup2_stderr, dup2_stdin, dup2_stdout, getppid, setpgid, setsid,
};
use rehearsal_containment::Confinement;
use rehearsal_core::ids::RunId;
use rustix::process::{WaitOptions, waitpid};

use super::marker::Marker;
use crate::ExitOutcome;
use crate::kernel;
use crate::variables::{RUN_ID_VARIABLE, Variables};

/// The search path if `PATH` is not set, as in execvp(3).
const DEFAULT_PATH: &str = "/bin:/usr/bin";
/// The size of the child's stack in bytes. `Launch::spawn` adds room for a copy of the argument
/// pointers.
const STACK_SIZE: usize = 128 * 1024;

/// The user and group to run a process as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    pub user: Uid,
    pub group: Gid,
}

/// The low-level configuration of a process to spawn.
#[derive(Debug)]
pub(crate) struct Launch {
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<OsString>,
    /// The complete environment.
    pub(crate) variables: Variables,
    pub(crate) directory: PathBuf,
    pub(crate) stdin: OwnedFd,
    pub(crate) stdout: File,
    pub(crate) stderr: File,
    pub(crate) account: Option<Account>,
    /// The memory limit in bytes.
    pub(crate) memory: Option<u64>,
    /// The marker that identifies the process and its descendants.
    pub(crate) marker: Option<Marker>,
    pub(crate) isolation: Isolation,
    /// Which files the process can change. `None` means all.
    pub(crate) files: Option<Arc<Confinement>>,
}

/// How a process is isolated from the harness, and whether it outlives the harness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// The process runs in a new process group. It is killed when the thread that started it exits.
    Group,
    /// Like `Group`, but the process is also PID 1 of a new PID namespace. When it exits, the
    /// kernel kills all its descendants.
    ///
    /// Requires `CAP_SYS_ADMIN`. The calling thread cannot start other processes afterward.
    Namespace,
    /// The process runs in a new session, and keeps running after the harness exits.
    Detached,
}

impl Launch {
    /// Spawns the process from this thread. The caller must [`reap`] it.
    pub(crate) fn spawn(self) -> io::Result<Pid> {
        let exec = Exec::new(&self)?;
        let (mut failure, failure_writer) = io::pipe()?;
        let harness = Pid::this();
        restore_sigchld()?;
        if self.isolation == Isolation::Namespace {
            kernel::unshare_pids()?;
        }
        let child = || {
            let Err(error) = self.prepare(harness).and_then(|()| exec.run());
            let _ = nix::unistd::write(&failure_writer, &(error as i32).to_ne_bytes());
        };
        let mut stack = vec![0; STACK_SIZE + size_of_val(exec.arguments.pointers.as_slice())];
        // A process that runs as another user must never have access to the harness's memory.
        let shares_memory = self.account.is_none();
        // Block all signals, so that the harness's signal handlers cannot run in the child.
        let unblocked = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        // SAFETY: all signals are blocked, and `child` only makes system calls. It does not
        // allocate, lock or panic.
        let spawned = unsafe { kernel::vfork(child, &mut stack, shares_memory) };
        unblocked
            .thread_set_mask()
            .expect("the previous signal mask is valid");
        let pid = spawned?;
        // Close our copy of the writing end first, or the read below would never see the pipe
        // close.
        drop(failure_writer);
        // If the child fails, it writes the error number to the pipe. If `exec` succeeds, the pipe
        // is closed and the read fails.
        let mut number = [0; 4];
        if failure.read_exact(&mut number).is_err() {
            return Ok(pid);
        }
        reap(pid);
        Err(io::Error::from_raw_os_error(i32::from_ne_bytes(number)))
    }

    /// Sets up the child before `exec`. Runs in the child.
    fn prepare(&self, harness: Pid) -> nix::Result<()> {
        dup2_stdin(&self.stdin)?;
        dup2_stdout(&self.stdout)?;
        dup2_stderr(&self.stderr)?;
        if let Some(files) = &self.files {
            files.enter()?;
        }
        if let Some(Account { user, group }) = self.account {
            kernel::change_account(user, group)?;
        }
        if let Some(marker) = self.marker {
            marker.apply();
        }
        if let Some(limit) = self.memory {
            limit_memory(limit)?;
        }
        if self.isolation == Isolation::Detached {
            setsid()?;
        } else {
            setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
            kernel::die_with_parent()?;
        }
        // If the harness died before the parent-death signal was set up, the signal will never
        // arrive, so give up now. This check is impossible in a new PID namespace, where the parent
        // is not visible. In that case, the harness's watchdog process kills the child instead.
        if self.isolation == Isolation::Group && getppid() != harness {
            return Err(Errno::ESRCH);
        }
        // Any call that the seccomp filter stops, such as `sigaction`, must come after this point. The
        // child has a copy of the filter's listener, so it would wait forever for a dead harness.
        reset_inherited_state()?;
        SigSet::empty().thread_set_mask()
    }
}

/// Tags `command` as a process of `run`, so that it and its descendants are killed when the run ends
/// or the harness dies. Unlike a [`Child`](super::Child), it keeps the terminal and the environment.
pub fn add_to_run(command: &mut Command, run: &RunId) {
    let marker = Marker::next(run);
    command.env(RUN_ID_VARIABLE, run.as_str());
    let tag = move || {
        marker.apply();
        Ok(())
    };
    // SAFETY: `Marker::apply` only makes system calls.
    unsafe { command.pre_exec(tag) };
}

/// Waits for a child to exit. Its PID can be reused afterward.
pub(crate) fn reap(pid: Pid) -> ExitOutcome {
    let pid = rustix::process::Pid::from_raw(pid.as_raw()).expect("a child's PID is positive");
    match rustix::io::retry_on_intr(|| waitpid(Some(pid), WaitOptions::empty())) {
        Ok(Some((_, status))) => ExitStatus::from_raw(status.as_raw()).into(),
        Ok(None) | Err(_) => ExitOutcome::Unknown,
    }
}

/// The arguments of `exec`, built in the parent because the child must not allocate.
struct Exec {
    directory: CString,
    /// The program's possible paths, based on the child's `PATH`. Each path contains a slash, so
    /// that `exec` does not search `PATH` again.
    candidates: Vec<CString>,
    arguments: CStringArray,
    variables: CStringArray,
}

/// A null-terminated array of C strings.
struct CStringArray {
    /// Pointers into the strings, followed by a null pointer.
    pointers: Vec<*const c_char>,
    _strings: Vec<CString>,
}

impl Exec {
    fn new(launch: &Launch) -> io::Result<Self> {
        let program = launch.program.as_os_str();
        let candidates = if program.as_bytes().contains(&b'/') {
            vec![c_string(program)?]
        } else {
            let path = launch.variables.get(OsStr::new("PATH"));
            std::env::split_paths(path.map_or(DEFAULT_PATH.as_ref(), OsString::as_os_str))
                .map(|directory| c_string(PathBuf::from(".").join(directory).join(program)))
                .collect::<io::Result<_>>()?
        };
        let arguments = launch.arguments.iter().map(OsString::as_os_str);
        let variables = launch.variables.iter();
        Ok(Self {
            directory: c_string(&launch.directory)?,
            candidates,
            arguments: CStringArray::new([program].into_iter().chain(arguments))?,
            variables: CStringArray::new(
                variables.map(|(name, value)| [name.as_os_str(), value].join("=".as_ref())),
            )?,
        })
    }

    /// Executes the program, and only returns on failure. Runs in the child.
    fn run(&self) -> nix::Result<Infallible> {
        chdir(self.directory.as_c_str())?;
        let mut error = Errno::ENOENT;
        for candidate in &self.candidates {
            // SAFETY: a `CStringArray` is null-terminated and owns the strings it points to.
            match unsafe {
                kernel::exec(
                    candidate,
                    &self.arguments.pointers,
                    &self.variables.pointers,
                )
            } {
                Errno::ENOENT | Errno::ENOTDIR => {}
                Errno::EACCES => error = Errno::EACCES,
                other => return Err(other),
            }
        }
        Err(error)
    }
}

impl CStringArray {
    fn new(strings: impl Iterator<Item: AsRef<OsStr>>) -> io::Result<Self> {
        let strings: Vec<CString> = strings.map(c_string).collect::<io::Result<_>>()?;
        let pointers = strings.iter().map(|text| text.as_ptr());
        Ok(Self {
            pointers: pointers.chain([std::ptr::null()]).collect(),
            _strings: strings,
        })
    }
}

fn c_string(text: impl AsRef<OsStr>) -> io::Result<CString> {
    Ok(CString::new(text.as_ref().as_bytes())?)
}

/// Resets signal dispositions and disables core dumps. Runs in the child.
///
/// A child inherits the set of ignored signals. Without the reset, the child would ignore every
/// signal that the harness ignores, such as SIGHUP under `nohup`. Core dumps are disabled because
/// writing one delays the exit of a crashed process.
fn reset_inherited_state() -> nix::Result<()> {
    for number in Signal::iterator() {
        // SAFETY: the default disposition runs no handler. `signal` fails harmlessly for SIGKILL
        // and SIGSTOP.
        let _ = unsafe { signal(number, SigHandler::SigDfl) };
    }
    // Use a limit of 1 instead of 0. A limit of 0 does not disable core dumps that the kernel pipes
    // to a program (see core(5)).
    let (_, hard) = getrlimit(Resource::RLIMIT_CORE)?;
    setrlimit(Resource::RLIMIT_CORE, hard.min(1), hard)
}

/// Makes allocations beyond the limit fail. Runs in the child.
///
/// This limits writable memory instead of address space, because many runtimes reserve far more
/// address space than they use.
fn limit_memory(limit: u64) -> nix::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_DATA)?;
    setrlimit(Resource::RLIMIT_DATA, hard.min(limit), hard.min(limit))
}

/// Restores the default SIGCHLD disposition if the harness ignores that signal. While SIGCHLD is
/// ignored, the kernel reaps children automatically. Their exit statuses would be lost, and their
/// PIDs could be reused at once.
fn restore_sigchld() -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .unwrap_or(0);
    if ignored & (1 << (Signal::SIGCHLD as u64 - 1)) != 0 {
        // SAFETY: the default disposition runs no handler. The signal was ignored, so no existing
        // handler is replaced.
        unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
