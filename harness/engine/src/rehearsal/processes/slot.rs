//! The state of one instance of a role.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use nix::sys::signal::Signal;
use rehearsal_checker::history::DeathCause;
use rehearsal_core::ids::{Incarnation, RoleName};
use rehearsal_process::{Child, Placement};
use rehearsal_proxy::tap::Gate;
use tokio::sync::watch;

use super::super::process_error::ProcessError;
use super::super::wiring::Wiring;
use super::locked;

/// One instance of a role, across all its incarnations.
pub(super) struct Slot {
    pub(super) role: RoleName,
    pub(super) instance: u32,
    /// Whether the supervisor should keep the instance running.
    pub(super) wanted: watch::Sender<bool>,
    pub(super) now: watch::Sender<Now>,
    pub(super) current: watch::Sender<Option<Current>>,
    /// The host or container that the instance runs in. Allocated at its first start.
    pub(super) placement: Mutex<Option<Arc<dyn Placement>>>,
}

/// The state of an instance.
#[derive(Clone, Debug)]
pub(super) enum Now {
    Down,
    /// The process has exited, and its connections and deliveries are being cleaned up.
    Ending,
    Starting,
    Up,
    /// The supervisor has given up.
    Broken(Arc<ProcessError>),
}

/// A handle for signaling or connecting to the running incarnation.
#[derive(Clone)]
pub(super) struct Current {
    pub(super) incarnation: Incarnation,
    pub(super) child: Child,
    pub(super) gate: Arc<Gate>,
    /// The address of the proxy that clients connect to, if the process listens.
    pub(super) front: Option<SocketAddr>,
    /// The address of the process itself.
    pub(super) reached: Option<SocketAddr>,
    pub(super) cause: Arc<Mutex<Option<DeathCause>>>,
    /// Becomes true once the exit is in the history.
    pub(super) ended: watch::Receiver<bool>,
}

impl Current {
    /// Sends a signal and records `cause` as the reason for the exit that may follow. If the signal
    /// cannot be sent, the cause is reset so that a later crash still counts as unexpected.
    pub(super) fn signal_for(&self, signal: Signal, cause: DeathCause) -> Result<(), String> {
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
    pub(super) current: Current,
    pub(super) ended: watch::Sender<bool>,
    pub(super) around: Wiring,
    pub(super) placement: Arc<dyn Placement>,
}

impl Slot {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.role, self.instance)
    }

    /// Waits until the instance is up or will not start.
    pub(super) async fn up(&self) -> Result<(), ProcessError> {
        let mut now = self.now.subscribe();
        let reached = now
            .wait_for(|now| match now {
                Now::Up | Now::Broken(_) => true,
                // The process exited as expected and will not be restarted.
                Now::Down => !*self.wanted.borrow(),
                Now::Ending | Now::Starting => false,
            })
            .await;
        match reached.as_deref() {
            Ok(Now::Broken(error)) => Err(ProcessError::Broken(Arc::clone(error))),
            Ok(_) => Ok(()),
            Err(_) => Err(ProcessError::NotRunning {
                process: self.name(),
            }),
        }
    }

    /// Returns the running incarnation.
    pub(super) fn handle(&self) -> Option<Current> {
        self.current.borrow().clone()
    }
}
