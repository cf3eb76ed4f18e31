//! Starts and signals the processes of the system under test, and cleans up after them.
//!
//! ```text
//! RunGuard ── Registry: an on-disk list of resources to clean up
//!    │           ▲ records
//!    │        Child: one process, with its own process group and watcher thread
//!    │
//!    │           ▲ starts
//!    │        Driver: host processes or containers
//!    │
//!    ├─ finish: kills and removes everything that is recorded or has the run ID
//!    ├─ watchdog: does the same if the harness is killed
//!    └─ sweep: does the same at the next start, if the watchdog was also killed
//! ```

mod capture;
mod child;
#[cfg(feature = "containers")]
pub mod container;
#[cfg(not(feature = "containers"))]
#[path = "container/absent.rs"]
pub mod container;
mod deaths;
mod driver;
mod drivers;
mod exit;
mod host;
pub mod kernel;
mod log_bound;
mod offspring;
mod open_files;
mod output;
mod port;
pub mod procfs;
pub mod readiness;
mod registry;
mod run;
pub mod sockets;
mod sweep;
mod variables;
mod watchdog;

pub use capture::flush_log;
pub use child::spawn::Account;
pub use child::{Child, ProcessState, SignalError, Start, StartError};
pub use driver::{Driver, DriverError, Opened, Placement, PlacementError, Port, Room};
pub use drivers::{DriverKind, Opening};
pub use exit::ExitOutcome;
pub use nix::sys::signal::Signal;
pub use nix::unistd::{Gid, Pid, Uid};
pub use offspring::{Offspring, OffspringError};
pub use open_files::raise_file_limit;
pub use output::Logs;
pub use port::free_port;
pub use registry::{Leftover, Registry, RegistryError};
pub use run::{RunError, RunGuard, RunOptions};
pub use sweep::end_server;
pub use sweep::{SweepReport, SweptRun, sweep, unrecorded};
pub use variables::{RUN_ID_VARIABLE, Variables, is_allowed};
pub use watchdog::{Reexecute, guard};
