//! Mutation testing: finds the bugs that a suite of scenarios would miss.
//!
//! Each run takes a scenario from the suite and changes either the scenario or the system. A
//! *control* removes the scenario's fault steps, to check that the scenario then stops passing. A
//! *mutant* enables a deliberate bug in the system.
//!
//! [`mutate`] generates the mutants, tests them and returns [`Results`]. A [`Journal`] saves the
//! progress for `--resume`, and [`Coverage`] compares the results with the accepted ones.
//!
//! ```text
//! original suite ─▶ passing scenarios ─▶ controls: remove the faults ─▶ effective or vacuous
//!                          │
//!                          └─▶ mutants ─▶ targeted scenarios ─▶ caught?
//!                                                                 └─ no ─▶ other scenarios, in batches
//! ```

mod accepted;
mod code;
mod control;
mod detection;
mod driver;
mod error;
mod gate;
mod journal;
mod mutant;
mod progress;
mod results;
mod rounds;
mod runner;
mod schedule;
mod summary;
mod targets;

pub use accepted::AcceptedMutants;
pub use detection::Detection;
pub use driver::{MutationRequest, MutationRun, mutate};
pub use error::MutateError;
pub use gate::Coverage;
pub use journal::Journal;
pub use mutant::{BuildChange, Mark, Mutant, MutantKind};
pub use progress::Progress;
pub use results::{MutantResult, MutantRun, Results};
pub use summary::Summary;
