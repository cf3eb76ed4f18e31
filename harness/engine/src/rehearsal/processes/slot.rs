//! The state of one instance of a role.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use nix::sys::signal::Signal;
use rehearsal_checker::history::ExitCause;
use rehearsal_core::ids::{Incarnation, RoleName};
use rehearsal_process::{Child, Placement};
use rehearsal_proxy::intercept::Gate;
use tokio::sync::watch;

use super::super::process_error::ProcessError;
use super::super::wiring::Wiring;
use super::locked;

/// One instance of a role, across all its incarnations.
pub(super) struct Slot {
    pub(super) role: RoleName,
    pub(super) instance: u32,
    /// Whether the supervisor should keep the instance running.
    pub(super) should_run: watch::Sender<bool>,
    /// While the instance waits for its restart: the end of its delay, on the rehearsal's clock.
    pub(super) restarts_at: Mutex<Option<Instant>>,
    pub(super) state: watch::Sender<SlotState>,
    pub(super) current: watch::Sender<Option<ProcessHandle>>,
    /// The host or container that the instance runs in. It is allocated when the instance first
    /// starts.
    pub(super) placement: Mutex<Option<Arc<dyn Placement>>>,
}

/// The state of an instance.
#[derive(Clone, Debug)]
pub(super) enum SlotState {
    Down,
    /// The process has exited, and its connections and deliveries are being cleaned up.
    Exiting,
    Starting,
    Up,
    /// The supervisor no longer restarts the instance because of this error.
    Failed(Arc<ProcessError>),
}

/// A handle to the running incarnation, which is used to send it signals and to connect to it.
#[derive(Clone)]
pub(super) struct ProcessHandle {
    pub(super) incarnation: Incarnation,
    pub(super) child: Child,
    pub(super) gate: Arc<Gate>,
    /// The proxy address for the harness's own requests. `None` if the process does not listen on a
    /// port.
    pub(super) client_address: Option<SocketAddr>,
    /// The address that the process itself listens on, without a proxy.
    pub(super) direct_address: Option<SocketAddr>,
    pub(super) cause: Arc<Mutex<Option<ExitCause>>>,
    /// A flag that becomes true once the process's exit has been recorded in the history.
    pub(super) ended: watch::Receiver<bool>,
}

impl ProcessHandle {
    /// Sends a signal and records `cause` as the exit reason. If sending fails, restores the old
    /// cause, so a later crash still counts as unexpected.
    pub(super) fn signal_for(&self, signal: Signal, cause: ExitCause) -> Result<(), String> {
        // The cause is set before the signal, because the supervisor reads it as soon as the
        // process exits.
        let before = *locked(&self.cause);
        locked(&self.cause).get_or_insert(cause);
        self.child.signal(signal).map_err(|error| {
            *locked(&self.cause) = before;
            error.to_string()
        })
    }
}

/// The supervisor's resources for the running incarnation.
pub(super) struct Running {
    pub(super) current: ProcessHandle,
    pub(super) ended: watch::Sender<bool>,
    pub(super) wiring: Wiring,
    pub(super) placement: Arc<dyn Placement>,
}

impl Slot {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.role, self.instance)
    }

    /// Returns whether the instance is starting, exiting or waiting to restart.
    pub(super) fn is_starting(&self) -> bool {
        match *self.state.borrow() {
            // Even without a restart, the in-flight messages have yet to be requeued.
            SlotState::Exiting => true,
            SlotState::Starting | SlotState::Down => *self.should_run.borrow(),
            SlotState::Up | SlotState::Failed(_) => false,
        }
    }

    /// Waits until the instance is ready, or until it is clear that the instance will not start.
    pub(super) async fn wait_until_up(&self) -> Result<(), ProcessError> {
        let mut state = self.state.subscribe();
        let result = state
            .wait_for(|state| match state {
                SlotState::Up | SlotState::Failed(_) => true,
                // The process exited as expected and will not be restarted.
                SlotState::Down => !*self.should_run.borrow(),
                SlotState::Exiting | SlotState::Starting => false,
            })
            .await;
        match result.as_deref() {
            Ok(SlotState::Failed(error)) => Err(ProcessError::Failed(Arc::clone(error))),
            Ok(_) => Ok(()),
            Err(_) => Err(ProcessError::NotRunning {
                process: self.name(),
            }),
        }
    }

    /// Returns the running incarnation.
    pub(super) fn handle(&self) -> Option<ProcessHandle> {
        self.current.borrow().clone()
    }
}
