//! Starts and stops what the rehearsals of a run share, such as its servers.

use std::io;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;

use crate::guard;
use crate::interrupt::Interrupt;

/// It is short, so that the end of a phase is noticed quickly.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A failure of the harness around the setup or the teardown of a run.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    #[error("cannot start the async runtime: {0}")]
    Runtime(io::Error),
    #[error("cannot start a thread for {phase}: {error}")]
    Thread {
        phase: &'static str,
        error: io::Error,
    },
    #[error("{phase} timed out after {limit:?}")]
    TimedOut {
        phase: &'static str,
        limit: Duration,
    },
    #[error("{0}")]
    Panicked(String),
}

/// The async runtime on which the shared resources of a run live. Their tasks end when it is dropped.
///
/// Each phase runs on another thread. The calling thread keeps calling `wait`, which may block for the given
/// time, and can show the progress meanwhile.
pub struct Host {
    /// It is `None` only while the host is dropped.
    runtime: Option<Runtime>,
    interrupt: Interrupt,
    /// The time after which a thread that has missed its limit is abandoned.
    grace: Duration,
}

impl Host {
    /// # Errors
    /// If the runtime cannot start.
    pub fn start(interrupt: &Interrupt, grace: Duration) -> Result<Self, HostError> {
        guard::install_panic_hook();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build();
        Ok(Self {
            runtime: Some(runtime.map_err(HostError::Runtime)?),
            interrupt: interrupt.clone(),
            grace,
        })
    }

    /// Runs `setup`. Returns `None` if the run is interrupted, and `setup` does not end soon afterward.
    ///
    /// # Errors
    /// If `setup` panics.
    pub fn set_up<T: Send + 'static>(
        &self,
        setup: impl Future<Output = T> + Send + 'static,
        wait: impl FnMut(Duration),
    ) -> Result<Option<T>, HostError> {
        let interrupt = self.interrupt.clone();
        self.run("run setup", None, wait, async move {
            tokio::select! {
                result = setup => Some(result),
                () = guard::interrupt_grace_expired(&interrupt) => None,
            }
        })
    }

    /// Runs `teardown`. Returns `None` if the run is interrupted twice.
    ///
    /// # Errors
    /// If `teardown` panics, or takes longer than `limit`.
    pub fn tear_down<T: Send + 'static>(
        &self,
        teardown: impl Future<Output = T> + Send + 'static,
        limit: Duration,
        wait: impl FnMut(Duration),
    ) -> Result<Option<T>, HostError> {
        let interrupt = self.interrupt.clone();
        self.run("run teardown", Some(limit), wait, async move {
            tokio::select! {
                result = teardown => Some(result),
                () = interrupt.urgent() => None,
            }
        })
    }

    fn run<T: Send + 'static>(
        &self,
        phase: &'static str,
        limit: Option<Duration>,
        mut wait: impl FnMut(Duration),
        future: impl Future<Output = Option<T>> + Send + 'static,
    ) -> Result<Option<T>, HostError> {
        let runtime = self.runtime.as_ref().expect("the host is not dropped");
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name(phase.to_owned());
        let thread = thread.spawn(move || {
            guard::capture_panics(|| {
                std::panic::catch_unwind(AssertUnwindSafe(|| handle.block_on(future)))
            })
        });
        let thread = thread.map_err(|error| HostError::Thread { phase, error })?;
        let started = Instant::now();
        let mut urgent_since = None;
        while !thread.is_finished() {
            wait(POLL_INTERVAL);
            if let Some(limit) = limit.filter(|limit| started.elapsed() > *limit + self.grace) {
                return Err(HostError::TimedOut { phase, limit });
            }
            if self.interrupt.is_urgent()
                && urgent_since.get_or_insert_with(Instant::now).elapsed() > self.grace
            {
                return Ok(None);
            }
        }
        let (result, panics) = thread
            .join()
            .unwrap_or_else(|panic| (Err(panic), Vec::new()));
        result.map_err(|panic| HostError::Panicked(guard::describe_panic(&*panic, &panics, phase)))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(self.grace);
        }
    }
}
