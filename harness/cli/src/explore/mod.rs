//! Crash-tests a system without stages, scenarios or message IDs.
//!
//! An exploration submits one known workload to a fresh deployment, so everything that differs from
//! an idle deployment was caused by that workload.
//!
//! ```text
//! control runs ─▶ routine (what an idle system does) ─▶ crash points ─▶ one test per point and fault
//!       │                                                                        │
//!       └───────▶ expected state ──────────────── compare ◀──────────────────────┘
//!                                                    └─▶ mark ─▶ summary and reports
//! ```
//!
//! A *test* injects a fault at one crash point in its own rehearsal. Its result, such as `survived`
//! or `lost`, is called its *mark*.

mod baseline;
mod compare;
mod control;
mod coverage;
mod deployment;
mod driver;
mod fault_kind;
pub mod gate;
mod inject;
mod mark;
mod plan;
mod point;
mod report;
mod request;
mod results;
mod routine;
mod summary;
mod trace;
mod trial;

pub use compare::{Change, Difference, DifferenceKind, Direction};
pub use coverage::Coverage;
pub use driver::{Exploration, Progress, explore};
pub use fault_kind::FaultKind;
pub use mark::Mark;
pub use plan::Plan;
pub use point::{CrashPoint, Phase, Site, TestCase};
pub use report::to_results;
pub use request::{ExploreError, Request};
pub use results::{FollowUp, Outcome, merge, resume, save_report};
pub use summary::{Summary, ignore_hint};
pub use trial::Inspection;
