//! Decides what an exploration tests and what its results mean, from a [`Journal`] alone.
//!
//! This crate does no I/O and reads no clock, so a saved exploration gets the verdict that it got
//! live. `rehearsal-explore` drives the deployments. It asks this crate what to run, and records what
//! happens.
//!
//! ```text
//! control runs ─▶ behavior ─▶ plan ─▶ one test per crash point and fault
//!                    │                        │ recorded
//!                    └─ expected state ─▶  judge ─▶ outcomes ─▶ findings ─▶ gate
//! ```
//!
//! | Module | Result |
//! |---|---|
//! | [`recording`] | The evidence: the calls, faults, pending work and states of each run |
//! | [`journal`] | The recordings of one exploration, as they are stored |
//! | [`behavior`] | The calls and the final states of the system without faults |
//! | `fault` | The tests of each fault, and the words for them |
//! | [`plan`] | [`TestPlan`]: the tests, and what they do not cover |
//! | [`judge`] | An [`Outcome`] for each test, or a request for more time or for a control run |
//! | `cause` | The cause of some damage, its fix and its [`Owner`] |
//! | `finding` | The [`Finding`]s, each of which needs one change |
//! | `report` | The [`Summary`] and the result of the [`gate`] |
//!
//! [`analyze`] calls them in that order. [`model`] has the values that they share, [`compare`]
//! compares two states, and [`timing`] says how long to wait. The result of a test in one word,
//! such as `lost`, is called its *mark*. [`rollout`] plans and judges the runs of two versions.

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "a path such as `Activity::latest` is not generic over the lifetime of `Activity`"
)]

mod analysis;
pub mod behavior;
mod cause;
pub mod compare;
mod fault;
mod finding;
#[cfg(test)]
mod for_tests;
mod guarantees;
pub mod journal;
pub mod judge;
pub mod model;
pub mod plan;
pub mod recording;
mod report;
pub mod rollout;
pub mod timing;

pub use analysis::{Analysis, Missing, add_concurrent_runs, analyze, judge_tests};
pub use cause::Owner;
pub use compare::{Change, Difference, DifferenceKind, Direction, Expectation, Extra};
pub use finding::diagram::{Diagram, DiagramEvent, EventKind};
pub use finding::place::{Location, Place};
pub use finding::warning::Warning;
pub use finding::{Explanation, Finding, Severity, findings};
pub use guarantees::{GuaranteeReport, GuaranteeResult};
pub use journal::Journal;
pub use judge::damage::{DamageKey, Damaged, Trigger, damage};
pub use model::coverage::{Coverage, Gap, Obstacle};
pub use model::effects::{Effect, Effects};
pub use model::error::JudgeError;
pub use model::fate::Fate;
pub use model::fault_kind::FaultKind;
pub use model::guarantee::Guarantee;
pub use model::jobs::{JobCoverage, SkippedSample};
pub use model::mark::Mark;
pub use model::outcome::{FollowUp, MarkReason, Outcome, ReasonId, SecondChance};
pub use model::point::{BadField, CrashPoint, Phase, Site, TestCase, TestKey};
pub use model::request::Request;
pub use plan::TestPlan;
pub use recording::Recording;
pub use report::gate;
pub use report::reported::{Basis, FaultBasis, ReportedFinding, RolloutBasis, SharedProblems};
pub use report::safety::{JobReport, Safety};
pub use report::summary::{Effort, Summary};
