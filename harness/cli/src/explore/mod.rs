//! Exploring: every point at which a process can die or a call can fail is found in a
//! rehearsal without faults, and tried in a rehearsal of its own. No stage and no scenario
//! is needed; what is right is what happens without faults.
//!
//! ```text
//! two rehearsals without faults ─▶ points, merged ─▶ one rehearsal for each point × effect
//!            │                                                     │
//!            └───────── what is durable at the end ── compared ────┘─▶ marks ─▶ answer
//!                                                                        └─▶ counterexamples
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
