//! Drives the deployments of an exploration, and records what they show.
//!
//! An exploration tests a system under races, errors and crashes, without stages, scenarios or message
//! IDs. It submits one known workload to a fresh deployment, so everything that differs from an idle
//! deployment was caused by that workload.
//!
//! This crate decides nothing. `rehearsal-verdict` says which runs to make and how long to wait, and
//! judges the recording.
//!
//! | Module | Job |
//! |---|---|
//! | `driver` | Calls the others in order |
//! | `observe` | Makes the control runs, which have no faults |
//! | `run` | Makes the tests, each of which injects a fault in its own rehearsal |
//! | `system` | Drives one deployment |
//! | `rollout` | Makes the runs in which two versions meet |
//! | `source` | Finds the source line of each call |
//! | `store` | Appends each test to the journal and to the saved results |
//! | `journal_file`, `packed` | Mask, compress and read a journal |
//! | `results` | Writes the other files of a run, and merges runs |
//! | `saved` | Keeps results between runs, and decides whose inputs have changed |
//! | `repeat` | Runs the tests again that the gate is unsure about |
//! | `recheck` | Makes the control runs that confirm the other saved results |

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "a path such as `Activity::latest` is not generic over the lifetime of `Activity`"
)]

mod driver;
mod error;
mod exploration;
mod inject;
mod journal_file;
mod observe;
mod packed;
mod recheck;
mod repeat;
mod results;
pub mod rollout;
mod run;
mod saved;
mod source;
mod store;
mod system;

pub use driver::{Progress, explore};
pub use error::ExploreError;
pub use exploration::Exploration;
pub use observe::replay::{Replay, replay};
pub use repeat::repeat_suspects;
pub use results::{merge, read_journal, read_run};
pub use run::trial::{Inspection, Suspicion};
pub use system::timings::Timings;
