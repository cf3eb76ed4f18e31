//! The traits that let the harness run processes either on the host or in containers. Every driver
//! represents a started process as a [`Child`].
//!
//! ```text
//! DriverKind ── open ──▶ Driver: one per run
//!                          └─ placement ──▶ Placement: where one instance runs
//!                                             └─ start ──▶ Child: one incarnation
//! ```

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::child::{Child, ProcessSpec, StartError};

pub use rehearsal_core::driver::ContainerSettings;

/// Manages the processes of the system under test for one run of the harness.
pub trait Driver: Send + Sync + 'static {
    /// Returns the host address at which the driver's processes can reach the proxies.
    fn host_address(&self) -> IpAddr;

    /// Reserves a [`Placement`] for one process instance. Dropping the placement releases it.
    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>>;

    /// Returns the images in which a program cannot start if it preloads `library`.
    fn incompatible_images<'a>(&'a self, library: &'a Path) -> BoxFuture<'a, Vec<String>> {
        let _ = library;
        Box::pin(async { Vec::new() })
    }

    /// Removes the driver's resources. Call this after all its processes have exited.
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The place where one process instance runs: either the host or a separate network namespace. The
/// instance keeps its address when it restarts.
pub trait Placement: Debug + Send + Sync + 'static {
    /// Starts a process. A placement runs only one process at a time.
    fn start<'a>(
        &'a self,
        spec: ProcessSpec,
        settings: &'a ContainerSettings,
    ) -> BoxFuture<'a, Result<Child, StartError>>;

    /// Allocates a new port for the process to listen on.
    fn port(&self) -> io::Result<Port>;

    /// Returns whether the process shares the host's network. If it does not, the placement must
    /// also implement the three methods below.
    fn is_host(&self) -> bool {
        true
    }

    /// Silently drops all traffic to and from the process. The process keeps its address.
    fn partition(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { Err(PlacementError::Host) })
    }

    /// Returns whether the process's traffic is in fact being dropped.
    fn is_partitioned(&self) -> BoxFuture<'_, Result<bool, PlacementError>> {
        Box::pin(async { Ok(false) })
    }

    /// Undoes [`Self::partition`], if it is in effect. Connections continue to work unless they
    /// timed out during the partition.
    fn heal(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { Ok(()) })
    }
}

/// The future that opens a driver.
pub type OpenFuture<'a> = BoxFuture<'a, Result<Arc<dyn Driver>, DriverError>>;

/// A driver-specific error.
pub type DriverError = Box<dyn std::error::Error + Send + Sync>;

/// An error from creating or healing a partition.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    #[error(
        "cannot partition a process that runs on the host; use `--driver containers`, or inject \
         an outage of each dependency instead"
    )]
    Host,
    #[error(transparent)]
    Driver(DriverError),
}

impl PlacementError {
    /// Returns whether the error occurred because the process shares the host's network.
    pub fn is_host(&self) -> bool {
        matches!(self, Self::Host)
    }
}

/// The addresses of a listening process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// The address that the process binds.
    pub listen: SocketAddr,
    /// The address that the harness connects to.
    pub connect: SocketAddr,
}
