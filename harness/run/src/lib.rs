//! The parts of a run that do not depend on what it runs.
//!
//! Scenarios, explorations and mutation tests all start rehearsals in parallel, stop on Ctrl-C,
//! split their work into shards, compare their results with accepted ones, and end with an exit
//! code. This crate has those mechanisms. It knows nothing about Gherkin or crash points.

pub mod accepted;
mod exit;
pub mod guard;
mod hints;
mod host;
mod interrupt;
mod keep;
mod origin;
pub mod scheduler;
pub mod shards;
mod spare_cpu;

pub use exit::Exit;
pub use hints::{command_line, explain_hints, quote};
pub use host::{Host, HostError};
pub use interrupt::{Computation, Interrupt};
pub use keep::{Keep, KeepError};
pub use origin::Origin;
pub use rehearsal_core::run_directory::RunDirectory;
pub use scheduler::{Scheduler, Slot};
pub use shards::Shard;
