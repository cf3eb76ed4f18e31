//! Starts and signals the processes of the system under test, and cleans up after them.
//!
//! Each start of a process is called an *incarnation*. For example, `worker-1#2` is the second
//! start of the first `worker` instance. Each run also has a *record*: a directory that lists the
//! resources to clean up.
//!
//! ```text
//! RunGuard ── Registry: an on-disk list of resources to clean up
//!    │           ▲ records
//!    │        Child: one process, with its own process group and watcher thread
//!    │
//!    │           ▲ starts
//!    │        Driver: host processes or containers
//!    │
//!    ├─ finish: kills and removes every resource that is in the record or tagged with the run ID
//!    ├─ watchdog: a helper process that cleans up if the harness is killed
//!    └─ sweep: cleans up when the harness next starts, if the watchdog was also killed
//! ```

pub mod admission;
mod capture;
mod child;
#[cfg(feature = "containers")]
pub mod container;
#[cfg(not(feature = "containers"))]
#[path = "container/absent.rs"]
pub mod container;
mod data_base;
mod descendant;
mod disks;
mod driver;
mod drivers;
mod exit;
mod host;
mod http_client;
pub mod kernel;
mod kill;
mod log_limit;
mod log_masking;
mod open_files;
mod output;
mod package;
mod port;
pub mod procfs;
pub mod readiness;
mod registry;
mod run;
pub mod sockets;
mod sweep;
#[doc(hidden)]
pub mod testing;
mod variables;
mod watchdog;

pub use capture::flush_log;
pub use child::spawn::{Account, add_to_run};
pub use child::{Child, ProcessSpec, ProcessState, SignalError, StartError};
pub use data_base::{default_base, default_bases, layer_bases, library_bases};
pub use descendant::{Descendant, DescendantError};
pub use disks::{DiskFull, Disks};
pub use driver::{
    ContainerSettings, Driver, DriverError, OpenFuture, Placement, PlacementError, Port,
};
pub use drivers::{DriverContext, DriverKind};
pub use exit::ExitOutcome;
pub use http_client::http_client;
pub use log_masking::mask_logs;
pub use nix::sys::signal::Signal;
pub use nix::unistd::{Gid, Pid, Uid};
pub use open_files::raise_file_limit;
pub use output::Logs;
pub use package::Package;
pub use port::free_port;
pub use registry::{Leftover, Registry, RegistryError};
pub use run::{RunError, RunGuard, RunOptions};
pub use sweep::kill_server;
pub use sweep::{SweepReport, SweptRun, sweep, unrecorded};
pub use variables::{
    JAVA_OPTIONS, RUN_ID_VARIABLE, Variables, cache_directory, is_allowed, override_variable,
};
pub use watchdog::{WatchdogCommand, run_watchdog};
