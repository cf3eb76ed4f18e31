//! Tests a system without stages or scenarios. A rehearsal without faults reveals the crash points
//! and defines the correct result. Each fault is then injected at each crash point in a separate
//! rehearsal, called a test.
//!
//! ```text
//! two baseline runs ─▶ crash points, merged ─▶ one test per crash point and fault
//!         │                                              │
//!         └────────── compare the durable state ─────────┴─▶ marks ─▶ summary
//!                                                              └─▶ counterexamples
//! ```

mod answer;
mod baseline;
mod counterexample;
mod course;
mod difference;
mod effect;
mod explorer;
pub mod gate;
mod mark;
mod pairs;
mod point;
mod results;
mod survey;
mod trial;

pub use answer::Answer;
pub use counterexample::{Expected, Proof, Proven, proofs, write as write_counterexamples};
pub use course::{Course, ExploreError, Progress, Request, explore};
pub use difference::Difference;
pub use effect::Strike;
pub use mark::Mark;
pub use point::{Boundary, Class, Plan, Point};
pub use results::{Outcome, keep_report, merge, read_outcomes};
pub(crate) use trial::{Order, Trial, rehearse_both};
