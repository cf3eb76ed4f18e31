//! Mutation testing: finds the bugs that a suite of scenarios would miss.
//!
//! Each run takes a scenario from the suite and changes either the scenario or the system. A
//! *control* removes the scenario's fault steps, to check that the scenario then stops passing. A
//! *mutant* breaks the system: it enables a deliberate bug, alters a call, or makes a setting or a
//! reported total off by one.
//!
//! ```text
//! original suite ─▶ passing scenarios ─▶ controls: remove the faults ─▶ effective or vacuous
//!                          │
//!                          └─▶ mutants ─▶ targeted scenarios ─▶ caught?
//!                                                                 └─ no ─▶ other scenarios, in batches
//! ```

mod code;
mod control;
mod detection;
mod driver;
mod fingerprint;
pub mod gate;
mod html;
mod mutant;
mod protocol;
mod results;
mod results_page;
mod rounds;
mod runner;
mod schedule;
mod setting;
mod summary;
mod targets;
mod total;
mod unused;

pub use detection::{Detection, RunOutcome};
pub use driver::{MutateError, MutationRun, Progress, Request, mutate, static_mutants};
pub use fingerprint::{fingerprint, manifest_fingerprint};
pub use mutant::{BuildChange, Mark, Mutant, MutantKind};
pub use results::{MutantResult, MutantRun, Results};
pub use results_page::update_page;
pub use summary::Summary;
pub use unused::unused;
