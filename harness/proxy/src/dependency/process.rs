//! The life cycle of an embedded server that is one process on this machine.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rehearsal_process::readiness::{Condition, NotReady, max_timeout, wait_until_ready};
use rehearsal_process::{Child, Pid, ProcessSpec, Registry, StartError};

use super::server::running_pid;

/// A server did not start. None of its processes is left.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    NotReady(#[from] Box<NotReady>),
}

/// A server's process, which can be killed and started again with the same command.
pub struct ServerProcess {
    launcher: Launcher,
    child: Mutex<Child>,
}

struct Launcher {
    spec: ProcessSpec,
    registry: Registry,
    timeout: Duration,
    readiness: Box<dyn Fn(&Child) -> Condition + Send + Sync>,
}

impl Launcher {
    async fn launch(&self) -> Result<Child, LaunchError> {
        let child = Child::start(self.spec.clone(), &self.registry).await?;
        let condition = (self.readiness)(&child);
        if let Err(error) =
            wait_until_ready(&child, self.timeout, max_timeout(self.timeout), condition).await
        {
            child.kill().await;
            return Err(Box::new(error).into());
        }
        Ok(child)
    }
}

impl ServerProcess {
    /// Starts the process and waits for `readiness`. `timeout` also applies to each restart, so it must
    /// allow for crash recovery.
    ///
    /// # Errors
    /// Fails if the program cannot run, exits, or is not ready in time.
    pub async fn start(
        spec: ProcessSpec,
        registry: &Registry,
        timeout: Duration,
        readiness: impl Fn(&Child) -> Condition + Send + Sync + 'static,
    ) -> Result<Self, LaunchError> {
        let launcher = Launcher {
            spec,
            registry: registry.clone(),
            timeout,
            readiness: Box::new(readiness),
        };
        let child = Mutex::new(launcher.launch().await?);
        Ok(Self { launcher, child })
    }

    /// Returns the latest process, which may have exited.
    pub fn child(&self) -> Child {
        self.child
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns `None` while the server is down.
    pub fn pid(&self) -> Option<Pid> {
        running_pid(&self.child())
    }

    /// Kills the process, and describes its end with the server's `name`.
    pub async fn kill(&self, name: &str) -> String {
        let outcome = self.child().kill().await;
        format!("{name} {outcome}")
    }

    /// Kills the process if it still runs, and starts a new one.
    ///
    /// # Errors
    /// Returns the text of a [`LaunchError`].
    pub async fn restart(&self) -> Result<(), String> {
        self.child().kill().await;
        let child = self
            .launcher
            .launch()
            .await
            .map_err(|error| error.to_string())?;
        *self.child.lock().unwrap_or_else(PoisonError::into_inner) = child;
        Ok(())
    }
}
