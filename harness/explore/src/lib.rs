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
//! The modules form three layers:
//!
//! | Layer | Modules | Rule |
//! |---|---|---|
//! | data | `request`, `point`, `fault_kind`, `mark`, `outcome`, `coverage`, `error` | Text for people is derived from these types, and never read back. |
//! | decisions | `routine`, `activity`, `finish`, `trace`, `late`, `plan`, `selection`, `confirm`, `race`, `compare`, `classify`, `flow`, `damage`, `shape`, `finding` | They do no I/O and receive the time as a value, so their tests need no server. |
//! | effects | `deployment`, `serial`, `control`, `baseline`, `inject`, `trial`, `driver` | They start rehearsals and ask the decisions what to do. Only `clock` reads the time. |
//!
//! `results` saves the outcomes and `gate` checks them. `wording`, `diagram` and `summary` present them.

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "a path such as `Activity::latest` is not generic over the lifetime of `Activity`"
)]

mod activity;
mod baseline;
mod classify;
mod clock;
mod compare;
mod confirm;
mod control;
mod coverage;
mod damage;
mod deployment;
mod diagram;
mod doomed;
mod driver;
mod effects;
mod error;
mod fault_kind;
mod finding;
mod finish;
mod flow;
#[cfg(test)]
mod for_tests;
pub mod gate;
mod health;
mod horizon;
mod inject;
mod late;
mod mark;
mod outcome;
mod place;
mod plan;
mod point;
mod project_files;
mod race;
mod request;
mod results;
mod retry_traces;
mod routine;
mod selection;
mod serial;
mod shape;
mod source;
mod summary;
mod sweepers;
mod timings;
mod trace;
mod trial;
mod uncompared;
mod wording;

pub use compare::{Change, Difference, DifferenceKind, Direction, Expectation};
pub use coverage::{Coverage, Gap, Obstacle};
pub use damage::DamageKey;
pub use driver::{Exploration, Progress, explore};
pub use effects::{Effect, Effects};
pub use error::ExploreError;
pub use fault_kind::FaultKind;
pub use finding::{Finding, findings};
pub use mark::Mark;
pub use outcome::{FollowUp, MarkReason, Outcome, ReasonId};
pub use plan::TestPlan;
pub use point::{BadField, CrashPoint, Phase, Site, TestCase, TestKey};
pub use request::Request;
pub use results::{Outcomes, merge, read, resume};
pub use shape::Owner;
pub use summary::{Rerun, Section, Summary};
pub use timings::Timings;
pub use trial::{Inspection, Suspicion};
