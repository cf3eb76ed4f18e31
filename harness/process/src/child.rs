//! One started process: what can be done to it, and how its end becomes known.

use std::ffi::OsString;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use rehearsal_core::redact::redactor;
use tokio::sync::watch;

use super::exit::ExitOutcome;
use super::output::Logs;
use super::process::spawn::Account;
use super::procfs::StartTime;
use super::registry::RegistryError;
use super::variables::Variables;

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
        source: Box<super::container::EngineError>,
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
}
