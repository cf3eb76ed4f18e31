//! The public API. The crate root re-exports it.

#[cfg(feature = "custom-steps")]
mod custom_steps;
#[cfg(feature = "explore")]
mod explore;
mod fault;
mod handle;
mod harness;
mod history;
mod outcome;

#[cfg(feature = "explore")]
pub use explore::{Exploration, ExploreOptions};
pub use fault::{Fault, Outage};
pub use handle::Rehearsal;
pub use harness::Harness;
pub use history::HistoryEntry;
pub use outcome::{Outcome, Verdict};
pub use rehearsal_checker::check::Rule;
