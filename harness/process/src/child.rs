//! A handle to a started process, for signaling it and waiting for it to exit.

pub(crate) mod marker;
pub(crate) mod spawn;

use std::ffi::OsString;
use std::fs::File;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus};
use nix::unistd::{Pid, getpgid};
use rehearsal_containment::{Confinement, Routes, contain_this_thread};
use rehearsal_core::redact::redactor;
use tokio::sync::{oneshot, watch};

use self::marker::Marker;
use self::spawn::{Account, Isolation, Launch, reap};
use crate::capture::{LogPipe, move_log};
use crate::exit::ExitOutcome;
use crate::output::{Logs, open_log};
use crate::procfs::{self, StartTime};
use crate::registry::RegistryError;
use crate::variables::{self, Variables};
use crate::{Leftover, Registry, kill};

/// The configuration of a process to start.
#[derive(Clone, Debug)]
pub struct ProcessSpec {
    /// The name that identifies the process in errors, logs and cleanup records, such as
    /// `worker-1#2`.
    pub name: String,
    /// The program. If the path contains a `/`, it is relative to `directory`. Otherwise, the
    /// program is looked up in `PATH`.
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// Variables to set in addition to the few that are inherited from the harness.
    pub environment: Variables,
    /// The working directory.
    pub directory: PathBuf,
    pub logs: Logs,
    /// The user and group to run as. Defaults to those of the harness.
    pub account: Option<Account>,
    /// The memory limit in bytes. A process in a container is killed if it exceeds the limit. A
    /// process on the host is not killed, but its allocations fail.
    pub memory: Option<u64>,
    /// Whether to run in a new PID namespace, if permitted. Use this for servers whose child
    /// processes leave the process group.
    ///
    /// Never set this for a process under test. The process would be PID 1 in its namespace, and
    /// PID 1 ignores every signal for which it has no handler.
    pub namespace: bool,
    /// Where the process and its descendants may connect. Without routes, they keep the whole
    /// network, which suits only a server of the harness or a `build` command.
    pub routes: Option<Routes>,
    /// Where a host process and its descendants may write. Without it, they can change any file.
    pub files: Option<Arc<Confinement>>,
}

impl ProcessSpec {
    /// Finds secrets in the environment and arguments, and registers them so that they are masked
    /// if the process prints them.
    pub(crate) fn register_secrets(&self) {
        for (name, value) in &self.environment {
            redactor().observe_variable(&name.to_string_lossy(), &value.to_string_lossy());
        }
        for argument in &self.arguments {
            redactor().add_url_passwords(&argument.to_string_lossy());
        }
    }
}

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessState {
    Running,
    /// Suspended by a signal such as SIGSTOP.
    Stopped,
    /// The process has exited and has been reaped. The other processes in its group have been
    /// killed.
    Exited(ExitOutcome),
}

/// An error from starting a process.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The program or its working directory is missing or unusable.
    #[error("cannot start `{name}`: {reason}")]
    Launch {
        name: String,
        reason: String,
        #[source]
        source: io::Error,
    },
    #[error("cannot start `{name}`: cannot write its log {}: {source}", path.display())]
    Log {
        name: String,
        path: PathBuf,
        source: io::Error,
    },
    #[error("cannot start `{name}` in a container: {source}")]
    Engine {
        name: String,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The process could not be registered for cleanup, so it was killed.
    #[error("cannot start `{name}`: {source}")]
    Record { name: String, source: RegistryError },
}

/// An error from sending a signal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignalError {
    /// The process has already exited.
    #[error("cannot send {signal} to `{name}`: it {outcome}")]
    Exited {
        name: String,
        signal: Signal,
        outcome: ExitOutcome,
    },
    /// The kernel discards the signal because the process is PID 1 of its container.
    #[error(
        "{signal} has no effect on `{name}`: it is PID 1 of its container and has no handler \
         for this signal"
    )]
    Ignored { name: String, signal: Signal },
    #[error("cannot send {signal} to `{name}` (PID {pid}): {source}")]
    Failed {
        name: String,
        signal: Signal,
        pid: Pid,
        source: Errno,
    },
}

/// A handle to a started process. Clones refer to the same process. Dropping the last clone kills
/// the process.
#[derive(Clone, Debug)]
pub struct Child {
    shared: Arc<Shared>,
    _kill_on_drop: Arc<KillOnDrop>,
}

/// The processes that get a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    Process,
    /// The process and its descendants.
    Group,
}

/// Delivers signals to a host process or a container.
pub(crate) trait Control: Send + Sync + std::fmt::Debug + 'static {
    /// Returns `ENOTSUP` if the kernel would discard the signal.
    fn deliver(&self, signal: Signal, recipient: Recipient) -> Result<(), Errno>;
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) pid: Pid,
    pub(crate) started: StartTime,
    pub(crate) logs: Logs,
    pub(crate) control: Box<dyn Control>,
    pub(crate) state: watch::Sender<ProcessState>,
    /// Whether the process has been reaped. After that, the kernel can reuse its PID. Signaling and
    /// reaping both hold this lock, so a signal never reaches the wrong process.
    pub(crate) reaped: Mutex<bool>,
}

#[derive(Debug)]
struct KillOnDrop(Arc<Shared>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.deliver(Signal::SIGKILL, Recipient::Group);
    }
}

impl Child {
    /// Creates the handle for a process that a driver has started.
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            _kill_on_drop: Arc::new(KillOnDrop(Arc::clone(shared))),
            shared: Arc::clone(shared),
        }
    }

    /// Returns the name that identifies the process in errors, logs and cleanup records.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the PID. The kernel can reuse a PID after the process exits, so use [`Self::signal`]
    /// instead of signaling the PID directly.
    pub fn pid(&self) -> Pid {
        self.shared.pid
    }

    pub fn started(&self) -> StartTime {
        self.shared.started
    }

    /// Returns the logs with which the process has started.
    pub fn logs(&self) -> &Logs {
        &self.shared.logs
    }

    /// Makes a host process whose output goes to the log `old` continue in the log `new`.
    ///
    /// # Errors
    /// Fails if `new` cannot be created.
    pub fn move_log(&self, old: &Path, new: &Path, registry: &Registry) -> io::Result<()> {
        move_log(old, new, &open_log(new)?)?;
        registry
            .log_limiter()
            .watch(Logs::combined(new), self.exited());
        Ok(())
    }

    pub fn state(&self) -> ProcessState {
        *self.shared.state.borrow()
    }

    /// Returns the exit status, or `None` if the process has not exited.
    pub fn outcome(&self) -> Option<ExitOutcome> {
        match self.state() {
            ProcessState::Exited(outcome) => Some(outcome),
            ProcessState::Running | ProcessState::Stopped => None,
        }
    }

    /// Sends a signal to the process, but not to the rest of its group.
    ///
    /// # Errors
    /// Fails if the process has exited or the signal cannot be delivered.
    pub fn signal(&self, signal: Signal) -> Result<(), SignalError> {
        self.shared.deliver(signal, Recipient::Process)
    }

    /// Sends a signal to the whole process group.
    ///
    /// # Errors
    /// Fails if the process has exited or the signal cannot be delivered.
    pub fn signal_group(&self, signal: Signal) -> Result<(), SignalError> {
        self.shared.deliver(signal, Recipient::Group)
    }

    /// Waits until the process has been reaped and its process group is gone. Several tasks can
    /// wait at once.
    pub fn exited(&self) -> impl Future<Output = ExitOutcome> + Send + use<> {
        let mut state = self.shared.state.subscribe();
        async move {
            let exited = state
                .wait_for(|state| matches!(state, ProcessState::Exited(_)))
                .await;
            match exited.as_deref() {
                Ok(ProcessState::Exited(outcome)) => *outcome,
                // This should not happen, because the task that watches the process always
                // publishes the exit before it drops the sender.
                _ => ExitOutcome::Unknown,
            }
        }
    }

    /// Waits until the process is suspended. Returns `false` if it exits first.
    pub async fn stopped(&self) -> bool {
        self.wait_for_state(ProcessState::Stopped).await
    }

    /// Waits until the process is running. Returns `false` if it exits first.
    pub async fn running(&self) -> bool {
        self.wait_for_state(ProcessState::Running).await
    }

    async fn wait_for_state(&self, expected: ProcessState) -> bool {
        let mut state = self.shared.state.subscribe();
        let result = state
            .wait_for(|state| *state == expected || matches!(state, ProcessState::Exited(_)))
            .await;
        result.is_ok_and(|state| *state == expected)
    }

    /// Kills the process group and waits for the process to exit.
    pub async fn kill(&self) -> ExitOutcome {
        // This only fails if the process has already exited.
        let _ = self.signal_group(Signal::SIGKILL);
        self.exited().await
    }

    /// Sends SIGTERM, and kills the process if it has not exited after `grace`.
    pub async fn stop(&self, grace: Duration) -> ExitOutcome {
        if self.signal(Signal::SIGTERM).is_ok() {
            // Resume the process in case it is suspended. Otherwise it could not handle the
            // SIGTERM.
            let _ = self.signal(Signal::SIGCONT);
            if let Ok(outcome) = tokio::time::timeout(grace, self.exited()).await {
                return outcome;
            }
        }
        self.kill().await
    }

    /// Starts a host process and registers it for cleanup.
    ///
    /// # Errors
    /// Fails if the process cannot be started or registered. Nothing is left running in that case.
    pub async fn start(spec: ProcessSpec, registry: &Registry) -> Result<Self, StartError> {
        let isolation = if spec.namespace {
            Isolation::Namespace
        } else {
            Isolation::Group
        };
        let variables = variables::compose(
            registry.environment().clone(),
            &spec.environment,
            registry.run(),
        );
        spec.register_secrets();
        let (pipes, stdout, stderr) =
            open_pipes(&spec.logs).map_err(|(path, source)| StartError::Log {
                name: spec.name.clone(),
                path,
                source,
            })?;
        let failed = |source: io::Error| StartError::Launch {
            name: spec.name.clone(),
            reason: reason(&source, &spec.program, &spec.directory),
            source,
        };
        let marker = Marker::next(registry.run());
        let launch = Launch {
            program: spec.program.clone(),
            arguments: spec.arguments,
            variables,
            // Entering a view changes the working directory.
            directory: std::path::absolute(Path::new(".").join(&spec.directory)).map_err(failed)?,
            stdin: File::open("/dev/null").map_err(failed)?.into(),
            stdout,
            stderr,
            account: spec.account,
            memory: spec.memory,
            marker: Some(marker),
            isolation,
            files: spec.files,
        };
        let child = launch_watched(launch, spec.routes, spec.name.clone(), spec.logs, pipes)
            .await
            .map_err(failed)?;
        let record = Leftover::Process {
            name: spec.name.clone(),
            pid: child.pid().as_raw(),
            started: child.started(),
        };
        // On an error, dropping `child` kills the process, so none is left without a record.
        registry
            .register(&record)
            .map_err(|source| StartError::Record {
                name: spec.name,
                source,
            })?;
        let logs = child.logs().clone();
        registry.log_limiter().watch(logs, child.exited());
        Ok(child)
    }
}

impl Shared {
    pub(crate) fn new(
        name: String,
        pid: Pid,
        started: StartTime,
        logs: Logs,
        control: impl Control,
    ) -> Self {
        Self {
            name,
            pid,
            started,
            logs,
            control: Box::new(control),
            state: watch::Sender::new(ProcessState::Running),
            reaped: Mutex::new(false),
        }
    }

    /// Sets the state and wakes the tasks that wait for it. Does nothing if the process has already
    /// exited.
    #[cfg_attr(not(feature = "containers"), allow(dead_code))]
    pub(crate) fn publish(&self, state: ProcessState) {
        self.state.send_if_modified(|known| {
            let changed = !matches!(known, ProcessState::Exited(_)) && *known != state;
            if changed {
                *known = state;
            }
            changed
        });
    }

    /// Sets the state to `Exited`. After this, attempts to signal the process fail.
    #[cfg_attr(not(feature = "containers"), allow(dead_code))]
    pub(crate) fn publish_exit(&self, outcome: ExitOutcome) {
        *self.reaped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.publish(ProcessState::Exited(outcome));
    }

    fn deliver(&self, signal: Signal, recipient: Recipient) -> Result<(), SignalError> {
        let reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        let name = self.name.clone();
        if *reaped {
            let outcome = match *self.state.borrow() {
                ProcessState::Exited(outcome) => outcome,
                ProcessState::Running | ProcessState::Stopped => ExitOutcome::Unknown,
            };
            return Err(SignalError::Exited {
                name,
                signal,
                outcome,
            });
        }
        self.control
            .deliver(signal, recipient)
            .map_err(|source| match source {
                Errno::ENOTSUP => SignalError::Ignored { name, signal },
                source => SignalError::Failed {
                    name,
                    signal,
                    pid: self.pid,
                    source,
                },
            })
    }

    /// Blocks until the process has exited, and updates `state` whenever the process stops, resumes
    /// or exits.
    fn watch(&self, marker: Option<Marker>, pipes: &[Arc<LogPipe>]) {
        let wait = |flags| crate::kernel::wait_for_child(self.pid, flags);
        // `WNOWAIT` leaves a zombie, which keeps the PID reserved until `kill_descendants` is done.
        let flags_without_reaping = WaitPidFlag::WEXITED
            | WaitPidFlag::WSTOPPED
            | WaitPidFlag::WCONTINUED
            | WaitPidFlag::WNOWAIT;
        loop {
            match wait(flags_without_reaping) {
                Ok(WaitStatus::Stopped(..)) => {
                    // Consume the event, or the next wait would return it again. Do not block,
                    // because the process may have resumed or exited in the meantime.
                    if let Ok(WaitStatus::Stopped(..)) =
                        wait(WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG)
                    {
                        self.state.send_replace(ProcessState::Stopped);
                    }
                }
                Ok(WaitStatus::Continued(_)) => {
                    if let Ok(WaitStatus::Continued(_)) =
                        wait(WaitPidFlag::WCONTINUED | WaitPidFlag::WNOHANG)
                    {
                        self.state.send_replace(ProcessState::Running);
                    }
                }
                Err(Errno::EINTR) => {}
                // The process exited. `nix` returns `EINVAL` if an unknown signal killed the
                // process.
                Ok(_) | Err(_) => break,
            }
        }
        // Clean up before publishing the exit, so that a waiter finds no descendants and complete
        // logs.
        self.kill_descendants(marker);
        for pipe in pipes {
            pipe.finish();
        }
        let mut reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = reap(self.pid);
        *reaped = true;
        self.state.send_replace(ProcessState::Exited(outcome));
    }

    /// Kills the other processes in the process group, and any descendants that left the group.
    /// Otherwise a descendant could continue the dead process's work.
    ///
    /// The process group ID equals `self.pid`. The kernel cannot have reused that number, because
    /// the process has not been reaped yet.
    fn kill_descendants(&self, marker: Option<Marker>) {
        let is_descendant = |pid| {
            // The marker identifies descendants that left the group. Also check the start time,
            // because a descendant cannot be older than `self.pid`.
            let escaped =
                |marker: Marker| marker.matches(pid) && procfs::started_since(pid, self.started);
            getpgid(Some(pid)) == Ok(self.pid) || marker.is_some_and(escaped)
        };
        kill::kill_all(GROUP_KILL_TIMEOUT, is_descendant, || {
            let _ = killpg(self.pid, Signal::SIGKILL);
        });
    }
}

/// The time to wait for a process group to exit after SIGKILL. Only a process that is stuck in the
/// kernel takes longer.
const GROUP_KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// A direct child of the harness, signaled by its PID.
#[derive(Debug)]
struct HostChild(Pid);

impl Control for HostChild {
    fn deliver(&self, signal: Signal, recipient: Recipient) -> Result<(), Errno> {
        match recipient {
            Recipient::Process => kill(self.0, signal),
            Recipient::Group => killpg(self.0, signal),
        }
    }
}

type Pipes = Vec<Arc<LogPipe>>;

/// Opens the log pipes. Also returns the files to use as the process's stdout and stderr.
fn open_pipes(logs: &Logs) -> Result<(Pipes, File, File), (PathBuf, io::Error)> {
    let failed = |error| (logs.stdout.clone(), error);
    let (out_writer, err_writer) = logs.open()?;
    let (out_pipe, stdout) = LogPipe::open(&logs.stdout, out_writer).map_err(failed)?;
    if logs.stdout == logs.stderr {
        // Use one pipe for stdout and stderr, so that their lines appear in the log in the order
        // that they were written.
        let stderr = stdout.try_clone().map_err(failed)?;
        return Ok((vec![out_pipe], stdout, stderr));
    }
    let (err_pipe, stderr) = LogPipe::open(&logs.stderr, err_writer).map_err(failed)?;
    Ok((vec![out_pipe, err_pipe], stdout, stderr))
}

/// Starts a process from a dedicated thread. The thread then watches the process until it exits.
///
/// The thread must outlive the process, because Linux sends the parent-death signal when the thread
/// that started the process exits.
async fn launch_watched(
    launch: Launch,
    routes: Option<Routes>,
    name: String,
    logs: Logs,
    pipes: Pipes,
) -> io::Result<Child> {
    let (sender, receiver) = oneshot::channel();
    let marker = launch.marker;
    thread::Builder::new()
        .name(format!("watch {name}"))
        .stack_size(256 * 1024)
        .spawn(move || {
            // The process inherits the filter from this thread, so it never runs without it.
            let spawned = routes
                .map_or(Ok(()), contain_this_thread)
                .and_then(|()| launch.spawn());
            let pid = match spawned {
                Ok(pid) => pid,
                Err(error) => {
                    let _ = sender.send(Err(error));
                    return;
                }
            };
            // An unreaped child always has a `/proc` entry, even if it has already exited.
            let started = procfs::stat(pid).map_or(StartTime(0), |stat| stat.started);
            let shared = Arc::new(Shared::new(name, pid, started, logs, HostChild(pid)));
            // If the caller has stopped waiting, `send` fails and the `Child` is dropped, which
            // kills the process.
            let _ = sender.send(Ok(Child::new(&shared)));
            shared.watch(marker, &pipes);
        })?;
    receiver
        .await
        .unwrap_or_else(|_| Err(io::Error::other("the launcher thread exited unexpectedly")))
}

fn reason(error: &io::Error, program: &Path, directory: &Path) -> String {
    let file = program;
    let program = program.display();
    // A missing directory gives the same error as a missing program, so rule it out first.
    if !directory.is_dir() {
        return format!(
            "its working directory {} does not exist",
            directory.display()
        );
    }
    if file.as_os_str().is_empty() {
        return "the program name is empty".to_owned();
    }
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            if !file.as_os_str().as_encoded_bytes().contains(&b'/') =>
        {
            format!(
                "`{program}` was not found in `PATH`, or its `#!` interpreter is missing; if \
                 the file is next to the manifest, use `./{program}`"
            )
        }
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            if let Some(interpreter) = interpreter(&directory.join(file)) {
                return format!(
                    "the interpreter `{interpreter}` in the `#!` line of `{program}` was not found"
                );
            }
            format!(
                "`{program}` was not found in {}; check that it has been built",
                directory.display()
            )
        }
        io::ErrorKind::PermissionDenied if directory.join(file).is_dir() => {
            format!("`{program}` is a directory, not a program")
        }
        io::ErrorKind::PermissionDenied => {
            format!("cannot execute `{program}`: {error}; make it executable with `chmod +x`")
        }
        _ => format!("`{program}`: {error}"),
    }
}

/// Returns the interpreter in a script's `#!` line.
fn interpreter(script: &Path) -> Option<String> {
    let mut line = Vec::new();
    let script = File::open(script).ok()?;
    let mut script = io::BufReader::new(io::Read::take(script, 512));
    io::BufRead::read_until(&mut script, b'\n', &mut line).ok()?;
    let line = String::from_utf8_lossy(line.strip_prefix(b"#!")?);
    // Do not split at `\r`, because the kernel treats it as part of the interpreter's name.
    let name = line
        .split([' ', '\t', '\n'])
        .find(|word| !word.is_empty())?;
    Some(name.replace('\r', "\\r"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explains_missing_program() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("crlf"), "#!/bin/sh\r\ntrue\r\n").unwrap();
        let describe = |program: &str| {
            reason(
                &io::ErrorKind::NotFound.into(),
                program.as_ref(),
                directory.path(),
            )
        };
        assert!(describe("./crlf").contains(r"`/bin/sh\r`"));
        assert!(describe("crlf").contains("`PATH`"));
        assert!(describe("").contains("is empty"));
    }
}
