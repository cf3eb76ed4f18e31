//! How the processes of a system are run: the one thing that differs between the ways
//! to run a deployment. All of them give the same handle of a started process.
//!
//! ```text
//! DriverKind ── open ──▶ Driver: one for the run
//!                          └─ placement ──▶ Placement: where one instance runs
//!                                             └─ start ──▶ Child: one incarnation
//! ```

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::child::{Child, Start, StartError};

pub use rehearsal_core::driver::Room;

/// Runs processes, somewhere.
pub trait Driver: Send + Sync + 'static {
    /// The address of this machine at which its processes reach what the harness
    /// listens with.
    fn near_side(&self) -> IpAddr;

    /// A placement that nobody has. It is free again once it is dropped.
    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>>;

    /// Removes all that was made for processes, once all of them are dead.
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// Where one instance runs, through all its incarnations. It is reached at the same
/// address as long as it keeps its placement.
pub trait Placement: Debug + Send + Sync + 'static {
    /// Starts a process here, where no other runs.
    fn start<'a>(
        &'a self,
        start: Start,
        room: &'a Room,
    ) -> BoxFuture<'a, Result<Child, StartError>>;

    /// Where a process that is to listen does so. A new port each time.
    fn port(&self) -> io::Result<Port>;

    /// Whether its process shares the host's network. A placement with a network of its
    /// own also has the three methods below.
    fn is_host(&self) -> bool {
        true
    }

    /// Cuts the process off from everything: what it sends is lost without an answer,
    /// as is what is sent to it. It keeps its address.
    fn cut_off(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { Err(PlacementError::Host) })
    }

    /// Whether it is seen to be cut off.
    fn is_cut_off(&self) -> BoxFuture<'_, Result<bool, PlacementError>> {
        Box::pin(async { Ok(false) })
    }

    /// Ends [`Placement::cut_off`]. Connections that lived through it go on. Harmless
    /// otherwise.
    fn join(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { Ok(()) })
    }
}

/// A driver that is being opened.
pub type Opened<'a> = BoxFuture<'a, Result<Arc<dyn Driver>, DriverError>>;

/// An error of a driver's own.
pub type DriverError = Box<dyn std::error::Error + Send + Sync>;

/// A placement could not be cut off or joined.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    #[error(
        "a process of the host cannot be cut off: run with `--driver containers`, or use an outage of each dependency"
    )]
    Host,
    #[error(transparent)]
    Driver(DriverError),
}

impl PlacementError {
    /// Whether the process shares the host's network.
    pub fn is_host(&self) -> bool {
        matches!(self, Self::Host)
    }
}

/// Where a process listens, seen from both sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// What it binds.
    pub listen: SocketAddr,
    /// Where this machine reaches it.
    pub reached: SocketAddr,
}
