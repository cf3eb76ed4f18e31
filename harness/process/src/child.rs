//! One started process: what can be done to it, and how its end becomes known.

pub(crate) mod mark;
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
use rehearsal_core::redact::redactor;
use tokio::sync::{oneshot, watch};

use self::mark::Mark;
use self::spawn::{Account, Launch, Ties, reap};
use crate::capture::LogPipe;
use crate::exit::ExitOutcome;
use crate::output::Logs;
use crate::procfs::{self, StartTime};
use crate::registry::RegistryError;
use crate::variables::{self, Variables};
use crate::{Leftover, Registry, deaths};

/// What to start and where.
#[derive(Clone, Debug)]
pub struct Start {
    /// What errors, logs and records call it: `worker-1#2`.
    pub name: String,
    /// The program; with a `/` it is relative to `directory`, else looked up in PATH.
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// Variables beyond the allow-list.
    pub environment: Variables,
    /// The directory it works in.
    pub directory: PathBuf,
    /// Where its output goes.
    pub logs: Logs,
    /// Whom it runs as, if not as the harness's own user.
    pub account: Option<Account>,
    /// The most memory it may use, in bytes. In a container more kills it; as a host
    /// process an allocation that needs more fails.
    pub memory: Option<u64>,
    /// Whether it gets a PID namespace of its own, where that is allowed: for servers
    /// whose children leave their group. It is then process 1 in there, which ignores
    /// every signal that it does not handle; never do this to a process under
    /// rehearsal.
    pub namespace: bool,
}

impl Start {
    /// Registers the secrets in the environment and arguments before the process can print them.
    pub(crate) fn register_secrets(&self) {
        for (name, value) in &self.environment {
            redactor().observe_variable(&name.to_string_lossy(), &value.to_string_lossy());
        }
        for argument in &self.arguments {
            redactor().add_url_passwords(&argument.to_string_lossy());
        }
    }
}

/// What a process is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessState {
    /// Running, or ready to.
    Running,
    /// Stopped by SIGSTOP or the like.
    Stopped,
    /// Dead and reaped; its group is dead too.
    Exited(ExitOutcome),
}

/// A process could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Program or directory is missing, may not be executed, or the kernel refused.
    #[error("cannot start `{name}`: {reason}")]
    Launch {
        name: String,
        /// What is wrong, and with which file.
        reason: String,
        /// What the kernel said.
        #[source]
        source: io::Error,
    },
    /// Its log could not be opened.
    #[error("cannot start `{name}`: its log {} cannot be written: {source}", path.display())]
    Log {
        name: String,
        path: PathBuf,
        source: io::Error,
    },
    /// The container engine refused.
    #[error("cannot start `{name}` in a container: {source}")]
    Engine {
        name: String,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// It could not be recorded, so it was killed again.
    #[error("cannot start `{name}`: {source}")]
    Record { name: String, source: RegistryError },
}

/// A signal could not be delivered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignalError {
    /// There is nothing left to signal.
    #[error("cannot send {signal} to `{name}`: it {outcome}")]
    Gone {
        name: String,
        signal: Signal,
        outcome: ExitOutcome,
    },
    /// It is process 1 of its container, for which the kernel throws such signals away.
    #[error(
        "{signal} to `{name}` has no effect: as process 1 of its container it only gets signals that it handles"
    )]
    Ignored { name: String, signal: Signal },
    /// The kernel refused.
    #[error("cannot send {signal} to `{name}` (pid {pid}): {source}")]
    Refused {
        name: String,
        signal: Signal,
        pid: Pid,
        /// What the kernel said.
        source: Errno,
    },
}

/// One started process. Clones are handles of the same one; when the last is dropped
/// it is killed.
#[derive(Clone, Debug)]
pub struct Child {
    shared: Arc<Shared>,
    _last: Arc<KillOnDrop>,
}

/// How signals reach a process, whatever it runs in.
pub(crate) trait Control: Send + Sync + std::fmt::Debug + 'static {
    /// Delivers a signal to the process itself, or to all that came of it. `ENOTSUP`
    /// where the kernel would throw it away.
    fn deliver(&self, signal: Signal, group: bool) -> Result<(), Errno>;
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) pid: Pid,
    pub(crate) started: StartTime,
    pub(crate) logs: Logs,
    pub(crate) control: Box<dyn Control>,
    pub(crate) state: watch::Sender<ProcessState>,
    /// Whether the pid was given back. Held while signalling and while reaping, so
    /// that no signal can reach a later process with the same pid.
    pub(crate) reaped: Mutex<bool>,
}

#[derive(Debug)]
struct KillOnDrop(Arc<Shared>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.deliver(Signal::SIGKILL, true);
    }
}

impl Child {
    /// The handle of a process that a driver started and watches.
    pub(crate) fn of(shared: &Arc<Shared>) -> Self {
        Self {
            _last: Arc::new(KillOnDrop(Arc::clone(shared))),
            shared: Arc::clone(shared),
        }
    }

    /// What errors, logs and records call it.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Its pid. After its end the number may belong to somebody else: never signal
    /// it except through this handle.
    pub fn pid(&self) -> Pid {
        self.shared.pid
    }

    /// When it started.
    pub fn started(&self) -> StartTime {
        self.shared.started
    }

    /// Where its output goes.
    pub fn logs(&self) -> &Logs {
        &self.shared.logs
    }

    /// What it is doing now.
    pub fn state(&self) -> ProcessState {
        *self.shared.state.borrow()
    }

    /// How it ended, if it did.
    pub fn outcome(&self) -> Option<ExitOutcome> {
        match self.state() {
            ProcessState::Exited(outcome) => Some(outcome),
            ProcessState::Running | ProcessState::Stopped => None,
        }
    }

    /// Sends a signal to the process itself.
    ///
    /// # Errors
    /// When it is gone, or the kernel refuses.
    pub fn signal(&self, signal: Signal) -> Result<(), SignalError> {
        self.shared.deliver(signal, false)
    }

    /// Sends a signal to the process and all in its group.
    ///
    /// # Errors
    /// When it is gone, or the kernel refuses.
    pub fn signal_group(&self, signal: Signal) -> Result<(), SignalError> {
        self.shared.deliver(signal, true)
    }

    /// Resolves once the process is dead and reaped and nothing of its group is left.
    /// Any number may wait.
    pub fn exited(&self) -> impl Future<Output = ExitOutcome> + Send + use<> {
        let mut state = self.shared.state.subscribe();
        async move {
            let exited = state
                .wait_for(|state| matches!(state, ProcessState::Exited(_)))
                .await;
            match exited.as_deref() {
                Ok(ProcessState::Exited(outcome)) => *outcome,
                // The watching thread publishes an end before it drops the sender.
                _ => ExitOutcome::Unknown,
            }
        }
    }

    /// Resolves once the kernel reports the process stopped (true), or dead (false).
    pub async fn stopped(&self) -> bool {
        self.reached(ProcessState::Stopped).await
    }

    /// Resolves once the kernel reports the process running again (true), or dead
    /// (false).
    pub async fn running(&self) -> bool {
        self.reached(ProcessState::Running).await
    }

    async fn reached(&self, wanted: ProcessState) -> bool {
        let mut state = self.shared.state.subscribe();
        let reached = state
            .wait_for(|state| *state == wanted || matches!(state, ProcessState::Exited(_)))
            .await;
        reached.is_ok_and(|state| *state == wanted)
    }

    /// Kills it with its group and waits for its end.
    pub async fn kill(&self) -> ExitOutcome {
        // Refused only when it is gone already.
        let _ = self.signal_group(Signal::SIGKILL);
        self.exited().await
    }

    /// Asks it to end with SIGTERM, and kills it after `grace`.
    pub async fn stop(&self, grace: Duration) -> ExitOutcome {
        if self.signal(Signal::SIGTERM).is_ok() {
            // A stopped process takes the signal only once it goes on.
            let _ = self.signal(Signal::SIGCONT);
            if let Ok(outcome) = tokio::time::timeout(grace, self.exited()).await {
                return outcome;
            }
        }
        self.kill().await
    }

    /// Starts a process of a run and records it there.
    ///
    /// # Errors
    /// When it cannot be started; nothing is left running then.
    pub async fn start(start: Start, registry: &Registry) -> Result<Self, StartError> {
        let ties = if start.namespace {
            Ties::Namespace
        } else {
            Ties::Group
        };
        let variables = variables::compose(
            registry.ambient().clone(),
            &start.environment,
            registry.run(),
        );
        start.register_secrets();
        let (pipes, stdout, stderr) =
            open_pipes(&start.logs).map_err(|(path, source)| StartError::Log {
                name: start.name.clone(),
                path,
                source,
            })?;
        let failed = |source: io::Error| StartError::Launch {
            name: start.name.clone(),
            reason: reason(&source, &start.program, &start.directory),
            source,
        };
        let mark = Mark::next_of(registry.run());
        let launch = Launch {
            program: start.program.clone(),
            arguments: start.arguments,
            variables,
            directory: start.directory.clone(),
            stdin: File::open("/dev/null").map_err(failed)?.into(),
            stdout,
            stderr,
            account: start.account,
            memory: start.memory,
            mark: Some(mark),
            ties,
        };
        let child = launch_watched(launch, start.name.clone(), start.logs, pipes)
            .await
            .map_err(failed)?;
        let record = Leftover::Process {
            name: start.name.clone(),
            pid: child.pid().as_raw(),
            started: child.started(),
        };
        registry
            .register(&record)
            .map_err(|source| StartError::Record {
                name: start.name,
                source,
            })?;
        let logs = child.logs().clone();
        registry.cut_logs().keep(logs, child.exited());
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

    /// Publishes what the process is doing, if that is new.
    #[cfg_attr(not(feature = "containers"), allow(dead_code))]
    pub(crate) fn publish(&self, state: ProcessState) {
        self.state.send_if_modified(|known| {
            let new = !matches!(known, ProcessState::Exited(_)) && *known != state;
            if new {
                *known = state;
            }
            new
        });
    }

    /// Publishes the end: no signal is delivered any more.
    #[cfg_attr(not(feature = "containers"), allow(dead_code))]
    pub(crate) fn end(&self, outcome: ExitOutcome) {
        *self.reaped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.publish(ProcessState::Exited(outcome));
    }

    fn deliver(&self, signal: Signal, group: bool) -> Result<(), SignalError> {
        let reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        let name = self.name.clone();
        if *reaped {
            let outcome = match *self.state.borrow() {
                ProcessState::Exited(outcome) => outcome,
                ProcessState::Running | ProcessState::Stopped => ExitOutcome::Unknown,
            };
            return Err(SignalError::Gone {
                name,
                signal,
                outcome,
            });
        }
        self.control
            .deliver(signal, group)
            .map_err(|source| match source {
                Errno::ENOTSUP => SignalError::Ignored { name, signal },
                source => SignalError::Refused {
                    name,
                    signal,
                    pid: self.pid,
                    source,
                },
            })
    }

    /// Publishes every change of the process's state until its end.
    fn watch(&self, mark: Option<Mark>, pipes: &[Arc<LogPipe>]) {
        let wait = |flags| crate::kernel::wait_for_child(self.pid, flags);
        let look = WaitPidFlag::WEXITED
            | WaitPidFlag::WSTOPPED
            | WaitPidFlag::WCONTINUED
            | WaitPidFlag::WNOWAIT;
        loop {
            match wait(look) {
                Ok(WaitStatus::Stopped(..)) => {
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
                // Dead. EINVAL is a death by a signal that nix has no name for.
                Ok(_) | Err(_) => break,
            }
        }
        self.end_offspring(mark);
        for pipe in pipes {
            pipe.finish();
        }
        let mut reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = reap(self.pid);
        *reaped = true;
        self.state.send_replace(ProcessState::Exited(outcome));
    }

    /// Kills what is left of the group, and what left it: a daemon that goes on would do
    /// the work of a process that counts as dead. The group's leader is dead and not
    /// reaped yet, so its number cannot have become somebody else's.
    fn end_offspring(&self, mark: Option<Mark>) {
        let is_meant = |pid| {
            // Only what is younger can have come of it.
            let escaped = |mark: Mark| mark.is_on(pid) && procfs::is_since(pid, self.started);
            getpgid(Some(pid)) == Ok(self.pid) || mark.is_some_and(escaped)
        };
        deaths::end_all(GROUP_DEATH, is_meant, || {
            let _ = killpg(self.pid, Signal::SIGKILL);
        });
    }
}

/// How long members of a dead process's group may take to die of SIGKILL. Only a
/// process stuck in the kernel takes longer, and it cannot be helped.
const GROUP_DEATH: Duration = Duration::from_secs(2);

/// A child of this process, signalled by its pid.
#[derive(Debug)]
struct OwnChild(Pid);

impl Control for OwnChild {
    fn deliver(&self, signal: Signal, group: bool) -> Result<(), Errno> {
        if group {
            killpg(self.0, signal)
        } else {
            kill(self.0, signal)
        }
    }
}

type Pipes = Vec<Arc<LogPipe>>;

/// Returns the pipes to the logs, and the standard output and error for the process.
fn open_pipes(logs: &Logs) -> Result<(Pipes, File, File), (PathBuf, io::Error)> {
    let failed = |error| (logs.stdout.clone(), error);
    let (out_writer, err_writer) = logs.open()?;
    let (out_pipe, stdout) = LogPipe::open(&logs.stdout, out_writer).map_err(failed)?;
    if logs.stdout == logs.stderr {
        // One pipe keeps the order of the two streams.
        let stderr = stdout.try_clone().map_err(failed)?;
        return Ok((vec![out_pipe], stdout, stderr));
    }
    let (err_pipe, stderr) = LogPipe::open(&logs.stderr, err_writer).map_err(failed)?;
    Ok((vec![out_pipe, err_pipe], stdout, stderr))
}

/// Starts a process from a thread of its own, which then watches it to its end.
async fn launch_watched(
    launch: Launch,
    name: String,
    logs: Logs,
    pipes: Pipes,
) -> io::Result<Child> {
    let (tell, told) = oneshot::channel();
    let mark = launch.mark;
    thread::Builder::new()
        .name(format!("watch {name}"))
        .stack_size(256 * 1024)
        .spawn(move || {
            let pid = match launch.spawn() {
                Ok(pid) => pid,
                Err(error) => {
                    let _ = tell.send(Err(error));
                    return;
                }
            };
            // Our own child and not reaped: it has an entry, dead or alive.
            let started = procfs::stat(pid).map_or(StartTime(0), |stat| stat.started);
            let shared = Arc::new(Shared::new(name, pid, started, logs, OwnChild(pid)));
            // A caller that gave up drops the handle, which kills the process.
            let _ = tell.send(Ok(Child::of(&shared)));
            shared.watch(mark, &pipes);
        })?;
    told.await
        .unwrap_or_else(|_| Err(io::Error::other("the thread that starts it ended")))
}

fn reason(error: &io::Error, program: &Path, directory: &Path) -> String {
    let (file, program) = (program, program.display());
    if !directory.is_dir() {
        return format!(
            "its working directory {} does not exist",
            directory.display()
        );
    }
    if file.as_os_str().is_empty() {
        return "the name of its program is empty".to_owned();
    }
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            if !file.as_os_str().as_encoded_bytes().contains(&b'/') =>
        {
            format!(
                "there is no program `{program}` in its `PATH`, or its first line names an interpreter that is not there; a file beside the manifest is `./{program}`"
            )
        }
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            if let Some(interpreter) = interpreter(&directory.join(file)) {
                return format!(
                    "the first line of `{program}` names `{interpreter}`, and there is no such program here"
                );
            }
            format!(
                "there is no program `{program}` (looked for from {}); is it built?",
                directory.display()
            )
        }
        io::ErrorKind::PermissionDenied if directory.join(file).is_dir() => {
            format!("`{program}` is a directory, and no program")
        }
        io::ErrorKind::PermissionDenied => {
            format!("`{program}` may not be executed: {error}; `chmod +x` lets it")
        }
        _ => format!("`{program}`: {error}"),
    }
}

/// What the first line of a script says shall run it, where it is one.
fn interpreter(script: &Path) -> Option<String> {
    let mut line = Vec::new();
    let script = File::open(script).ok()?;
    let mut script = io::BufReader::new(io::Read::take(script, 512));
    io::BufRead::read_until(&mut script, b'\n', &mut line).ok()?;
    let line = String::from_utf8_lossy(line.strip_prefix(b"#!")?);
    // To the kernel a carriage return is a part of the name.
    let name = line.split([' ', '\t', '\n']).find(|it| !it.is_empty())?;
    Some(name.replace('\r', "\\r"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn why_a_program_is_not_found_goes_by_how_it_is_named() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("dos"), "#!/bin/sh\r\ntrue\r\n").unwrap();
        let why = |program: &str| {
            reason(
                &io::ErrorKind::NotFound.into(),
                program.as_ref(),
                directory.path(),
            )
        };
        assert!(why("./dos").contains(r"names `/bin/sh\r`"));
        assert!(why("dos").contains("in its `PATH`"));
        assert!(why("").contains("is empty"));
    }
}
