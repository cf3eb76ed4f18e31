//! Proving a suite: what could be wrong without any scenario noticing.
//!
//! Every try is a scenario of the suite with something changed, and runs like any other on
//! the same warm servers: fault lines left out (a control), or a few lines set up first that
//! break the system (a defect of the team's own, a call that misbehaves, a setting or a
//! claim that is off by one).
//!
//! ```text
//! suite as it is ─▶ green scenarios ─▶ controls: without their faults ─▶ what decides nothing
//!                        │
//!                        └─▶ what is broken, by kind ─▶ scenarios meant for them ─▶ seen?
//!                                                        └─ no ─▶ the others, several variants at once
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
