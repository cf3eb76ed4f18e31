//! Collects samples for `rehearse harvest`, so that nobody has to write a workload for each job.
//!
//! There are two sources. [`run_tests`] runs an application's test suite with the adapters in `python/` and `ruby/`,
//! and [`record_requests`] serves a deployment to a person. Both write to the [`Store`]. After each sample
//! has been replayed, [`select`] chooses those that are worth exploring. This crate prints nothing.

mod error;
mod relocation;
mod requests;
mod selection;
mod store;
mod test_run;

pub use error::HarvestError;
pub use requests::{Recorded, RecordingOptions, record_requests};
pub use selection::{Candidate, describe_partial_failures, select, summarize};
pub use store::Store;
pub use test_run::{TestRun, run_tests};
