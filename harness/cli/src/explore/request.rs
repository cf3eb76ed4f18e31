//! The options of an exploration, and the reasons why it can produce no results.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_run::accepted::FileError;
use rehearsal_run::{Keep, Shard};

use super::compare::Difference;
use super::fault_kind::FaultKind;
use super::mark::Mark;
use super::results::Outcome;

/// The number of messages for `terminate`, unless the user chose one. A worker that receives in
/// batches then has a batch in flight.
const DEFAULT_BATCH: u32 = 3;

/// The options of an exploration.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub struct Request {
    /// The run ID.
    pub run: String,
    /// The number of messages that each test submits. `None` depends on the fault.
    pub messages: Option<u32>,
    /// The processes to test. Empty means all.
    pub processes: Vec<RoleName>,
    /// The faults to inject at each crash point.
    pub fault_kinds: Vec<FaultKind>,
    /// Whether to test equivalent crash points separately.
    pub unmerged: bool,
    /// Whether to also test the calls that a process makes at startup and while it is idle.
    pub idle_points: bool,
    /// Whether to inject a fault every time its crash point is reached.
    pub every: bool,
    /// The maximum number of fault pairs to test. `None` disables pairs.
    pub pairs: Option<usize>,
    /// The ID of the only test to run.
    pub point: Option<String>,
    /// Whether to keep the deployment of that test running until the run is interrupted.
    pub inspect: bool,
    pub keep: Keep,
    /// A time limit, measured from the end of the control runs. No new test starts after it.
    pub until: Option<Duration>,
    /// The number of tests to run in parallel.
    pub jobs: NonZeroUsize,
    pub shard: Option<Shard>,
    pub seed: u64,
    /// The directory for results and histories.
    pub directory: PathBuf,
    /// The outcomes from the run that is being resumed, keyed by [`super::TestCase::key`].
    pub done: BTreeMap<String, Outcome>,
}

impl Request {
    /// Returns the number of messages to submit in the tests of `fault`.
    pub(super) fn messages_for(&self, fault: FaultKind) -> u32 {
        self.messages.unwrap_or(match fault {
            FaultKind::Terminate if !self.every => DEFAULT_BATCH,
            _ => 1,
        })
    }

    pub(super) fn selects(&self, role: &RoleName) -> bool {
        self.processes.is_empty() || self.processes.contains(role)
    }
}

/// The reason that an exploration produced no results.
#[derive(Debug, thiserror::Error)]
pub enum ExploreError {
    /// A rehearsal could not be run.
    #[error(transparent)]
    Rehearsal(#[from] RehearsalError),
    /// The results could not be saved.
    #[error(transparent)]
    Results(#[from] FileError),
    /// A fault-free run did not pass.
    #[error("even without faults, the system {}: {}\nhistory: {}", .mark.describe_without_faults(), .reasons.join("\n"), .history.display())]
    FailsWithoutFaults {
        mark: Mark,
        reasons: Vec<String>,
        history: PathBuf,
    },
    /// The fault-free runs did not write the same records, so there is no expected state.
    #[error("the fault-free runs ended in different states; only one of them has:\n{}", .0.iter().take(10).map(|it| format!("{}: {}", it.store, it.record)).collect::<Vec<_>>().join("\n"))]
    Unstable(Vec<Difference>),
    /// `explore.ignore` contains an unknown name.
    #[error("`explore.ignore` contains `{name}`, which is not a known table, column, key, queue or service{}", .nearest.as_ref().map(|nearest| format!("; did you mean `{nearest}`?")).unwrap_or_default())]
    UnknownIgnore {
        name: String,
        /// The closest known name.
        nearest: Option<String>,
    },
    /// No state can be compared, so every test would pass regardless of what the system does.
    #[error(
        "cannot detect lost messages: processing a message changed no table, key, queue, service \
         or file that is compared, and the manifest has no terminal state"
    )]
    NothingToCompare,
    /// There is nothing to test. The list explains why.
    #[error("found nothing to test: {}", .0.join("; "))]
    NoPoints(Vec<String>),
    /// `--point` names no test.
    #[error("no test has the ID `{0}`")]
    UnknownPoint(String),
    /// The run was interrupted before it had any results.
    #[error("interrupted")]
    Interrupted,
}

impl ExploreError {
    /// Returns whether the harness or its environment failed, and not the system under test.
    pub(super) fn is_harness_error(&self) -> bool {
        matches!(
            self,
            Self::Rehearsal(_)
                | Self::Results(_)
                | Self::FailsWithoutFaults {
                    mark: Mark::Error,
                    ..
                }
        )
    }
}
