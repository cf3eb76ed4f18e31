//! Crash-tests a system without requiring the user to write stages or scenarios. First, the system
//! runs twice without faults. These *baseline* runs show which crash points exist and what the
//! correct result is. Each fault is then injected at each crash point in a separate rehearsal,
//! called a *test*. The result of a test, such as `survived` or `lost`, is called its *mark*.
//!
//! ```text
//! two baseline runs ─▶ crash points, merged ─▶ one test per crash point and fault
//!         │                                              │
//!         └────────── compare the durable state ─────────┴─▶ marks ─▶ summary
//!                                                              └─▶ counterexamples
//! ```

mod baseline;
mod call_patterns;
mod counterexample;
mod difference;
mod driver;
mod explorer;
mod fault_kind;
pub mod gate;
mod mark;
mod pairs;
mod point;
mod results;
mod summary;
mod trial;

pub use counterexample::{
    Expected, Rerun, RerunResult, collect_reruns, write as write_counterexamples,
};
pub use difference::Difference;
pub use driver::{Exploration, ExploreError, Progress, Request, explore};
pub use fault_kind::FaultKind;
pub use mark::Mark;
pub use point::{CrashPoint, CrashPointGroup, Plan, TestCase};
pub use results::{Outcome, merge, read_outcomes, save_report};
pub use summary::Summary;
pub(crate) use trial::{Trial, TrialConfig, rehearse_both};
