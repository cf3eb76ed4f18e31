//! Mutation testing: finds the bugs that a suite of scenarios would miss.
//!
//! Each run is a scenario from the suite with one change, and uses the same warm servers as a
//! normal run. A control removes the scenario's fault steps. A mutant breaks the system: it enables
//! a deliberate bug, alters a call, or changes a setting or a reported total by 1.
//!
//! ```text
//! original suite ─▶ passing scenarios ─▶ controls: remove the faults ─▶ effective or vacuous
//!                          │
//!                          └─▶ mutants ─▶ targeted scenarios ─▶ caught?
//!                                                                 └─ no ─▶ other scenarios, in batches
//! ```

mod answer;
mod claim;
mod control;
mod course;
mod defect;
mod figures;
mod fingerprint;
mod found;
pub mod gate;
mod meant;
mod page;
mod results;
mod runner;
mod schedule;
mod setting;
mod tries;
mod unused;
mod variant;
mod wire;

pub use answer::Answer;
pub use course::{Course, Progress, ProveError, Request, known, prove};
pub use figures::figures_in;
pub use fingerprint::{fingerprint, of_manifest};
pub use found::{Found, Seen};
pub use results::{Results, Tried, VariantResult};
pub use unused::unused;
pub use variant::{Made, Mark, Variant, VariantKind};
