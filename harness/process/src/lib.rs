//! Starts the processes of the system under rehearsal, does things to them, and leaves
//! nothing behind.
//!
//! ```text
//! RunGuard ── Registry: what must be gone at the end, on disk
//!    │           ▲ records
//!    │        Child: one started process; its own group, a thread that watches it
//!    │
//!    │           ▲ starts
//!    │        Driver: processes of the host, or containers
//!    │
//!    ├─ finish: kills and removes what is recorded or bears the run's id
//!    ├─ watchdog: does the same when the harness was killed
//!    └─ sweep: does the same at the next start, when the watchdog was killed too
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
