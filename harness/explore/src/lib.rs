//! Tests a system under races, errors and crashes, without stages, scenarios or message IDs.
//!
//! An exploration submits one known workload to a fresh deployment, so everything that differs from
//! an idle deployment was caused by that workload.
//!
//! ```text
//! control runs ─▶ routine (what an idle system does) ─▶ crash points ─▶ one test per point and fault
//!       │                                                                        │
//!       └───────▶ expected state ──────────────── compare ◀──────────────────────┘
//!                                                    └─▶ mark ─▶ findings ─▶ reports
//! ```
//!
//! A *test* injects a fault at one crash point in its own rehearsal. Its result, such as `survived`
//! or `lost`, is called its *mark*.
//!
//! `driver` calls the stages in this order, and each is a folder:
//!
//! | Stage | Result |
//! |---|---|
//! | `observe` | `Behavior`: the calls and the final state of the system without faults |
//! | `plan` | [`TestPlan`]: the tests, and what they do not cover |
//! | `run`, which asks `judge` | An [`Outcome`] for each test |
//! | `report` | The [`Finding`]s, the [`Summary`] and the result of the [`gate`] |
//!
//! `model` has the values that they share, `compare` compares two states, `source` finds source lines,
//! and `system` drives one deployment. `model`, `compare`, `plan` and `judge` do no I/O and receive the
//! time as a value, so their tests need no server.

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "a path such as `Activity::latest` is not generic over the lifetime of `Activity`"
)]

mod compare;
mod driver;
#[cfg(test)]
mod for_tests;
mod judge;
mod model;
mod observe;
mod plan;
mod report;
mod run;
mod source;
mod system;

pub use compare::{Change, Difference, DifferenceKind, Direction, Expectation};
pub use driver::{Progress, explore};
pub use judge::damage::DamageKey;
pub use model::coverage::{Coverage, Gap, Obstacle};
pub use model::effects::{Effect, Effects};
pub use model::error::ExploreError;
pub use model::fault_kind::FaultKind;
pub use model::jobs::{JobCoverage, SkippedSample};
pub use model::mark::Mark;
pub use model::outcome::{FollowUp, MarkReason, Outcome, ReasonId};
pub use model::point::{BadField, CrashPoint, Phase, Site, TestCase, TestKey};
pub use model::request::Request;
pub use observe::replay::{Replay, replay};
pub use plan::TestPlan;
pub use report::exploration::Exploration;
pub use report::finding::{Finding, findings};
pub use report::gate;
pub use report::results::{Outcomes, merge, read, resume};
pub use report::shape::Owner;
pub use report::summary::{Rerun, Section, Summary};
pub use run::trial::{Inspection, Suspicion};
pub use system::timings::Timings;
