//! A test harness that finds races, lost messages and duplicates in background jobs.
//!
//! rehearsal starts the deployment that a `rehearsal.yaml` describes, proxies every connection,
//! kills processes or fails calls at exact points, and checks that no message was lost, processed
//! twice or stuck.
//!
//! - [`Harness`] runs feature files under `cargo test` or nextest, with the built-in steps and your
//!   own. It also runs a rehearsal from a plain Rust test.
//! - [`Harness::explore`] finds the crash points of the system and tests each one, like
//!   `rehearse explore`. The [`explore`] module has its options and results.
//! - [`Rehearsal`] is the handle that custom steps and plain tests use.
//!
//! # Cargo features
//!
//! All features are on by default. To build faster, list only those that your manifest needs:
//!
//! ```toml
//! [dev-dependencies]
//! rehearsal = { path = "../rehearsal/harness/rehearsal", default-features = false, features = ["postgres", "redis"] }
//! ```
//!
//! | Feature | Needed for |
//! |---|---|
//! | `postgres`, `mysql`, `redis`, `sqs`, `s3`, `amqp`, `kafka`, `smtp` | A dependency with that `protocol`. HTTP is always available. |
//! | `containers` | The container driver and `provide: container`. |
//! | `custom-steps` | `Harness::run_features_with`. |
//! | `explore` | `Harness::explore`, and the steps that run an exploration. |
//! | `sqlite` | An exploration of a system that changes SQLite files. |
//! | `logging` | The harness's own log, which `REHEARSE_LOG` turns on. |
//!
//! If a manifest uses a protocol whose feature is off, the run fails before anything starts, and
//! the error names the feature.

#![warn(missing_docs)]

mod api;
mod helper;
#[cfg(feature = "logging")]
mod logging;
mod programs;
#[cfg(feature = "sqs")]
#[allow(missing_docs, reason = "internal")]
mod serve_queue;
#[allow(missing_docs, reason = "internal")]
mod steps;
#[allow(missing_docs, reason = "internal")]
mod suite;
#[doc(hidden)]
pub mod test_target;

pub use api::{Fault, Harness, HistoryEntry, Outage, Outcome, Rehearsal, Rule, Verdict};

/// The options and the results of [`Harness::explore`].
#[cfg(feature = "explore")]
pub mod explore {
    pub use rehearsal_core::state::StoreKind;
    pub use rehearsal_manifest::presets::Shape;
    pub use rehearsal_verdict::{
        BadField, Change, Coverage, CrashPoint, DamageKey, Damaged, Difference, DifferenceKind,
        Direction, Expectation, Extra, FaultKind, Finding, FollowUp, Gap, Mark, MarkReason,
        Obstacle, Outcome as TestOutcome, Owner, Phase, ReasonId, SecondChance, Severity, Site,
        TestCase, Warning,
    };

    pub use crate::api::{Exploration, ExploreOptions};
}

/// Used by the `rehearse` command. Not part of the public API.
#[doc(hidden)]
pub mod internal {
    #[cfg(feature = "logging")]
    pub use crate::logging::init as init_logging;

    #[cfg(feature = "sqs")]
    pub mod serve_queue {
        pub use crate::serve_queue::*;
    }
    pub mod steps {
        pub use crate::steps::*;
    }
    pub mod suite {
        pub use crate::suite::*;
    }
}
