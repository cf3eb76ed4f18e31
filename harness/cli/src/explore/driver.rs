//! Runs `rehearse explore`: first two baseline rehearsals without faults, then one rehearsal per
//! test. A test injects a fault at one crash point.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_gherkin::{Interrupt, Shard};

use super::explorer::Explorer;
use super::fault_kind::FaultKind;
use super::mark::Mark;
use super::point::{Plan, TestCase};
use super::results::{Journal, Outcome};
use crate::accepted::FileError;

/// The options of an exploration.
#[derive(Clone, Debug)]
pub struct Request {
    /// The run ID.
    pub run: String,
    /// The number of messages that each rehearsal submits.
    pub messages: u32,
    /// Faults are injected while this message is being processed.
    pub target: MessageName,
    /// The processes to test. Empty means all.
    pub processes: Vec<RoleName>,
    /// The faults to inject at each crash point.
    pub fault_kinds: Vec<FaultKind>,
    /// Whether to test equivalent crash points separately.
    pub unmerged: bool,
    /// Whether to inject a fault every time its crash point is reached.
    pub every: bool,
    /// The maximum number of fault pairs to test. `None` disables pairs.
    pub pairs: Option<usize>,
    /// A time limit, measured from the end of the baseline. No new test starts after it has passed.
    pub until: Option<Duration>,
    /// The number of rehearsals to run in parallel.
    pub jobs: NonZeroUsize,
    pub shard: Option<Shard>,
    pub seed: u64,
    /// The directory for results and histories.
    pub directory: PathBuf,
    /// The outcomes from the run that is being resumed, keyed by [`TestCase::key`].
    pub done: BTreeMap<String, Outcome>,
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
    /// The baseline itself did not pass.
    #[error("even without faults, the system {}: {}", .mark.describe_baseline(), .reasons.join("; "))]
    BaselineFailed { mark: Mark, reasons: Vec<String> },
    /// `explore.ignore` contains an unknown name.
    #[error("`explore.ignore` contains `{name}`, which is not a known table, column, queue or service{}", .nearest.as_ref().map(|nearest| format!("; did you mean `{nearest}`?")).unwrap_or_default())]
    UnknownIgnore {
        name: String,
        /// The closest known name.
        nearest: Option<String>,
    },
    /// No state can be compared, so every test would pass regardless of what the system does.
    #[error(
        "cannot detect lost messages: the manifest has no terminal state, and the system did not \
         change any table, service or queue that `explore` checks"
    )]
    NothingToCompare,
    /// There is nothing to test.
    #[error("found no crash points{}: the selected faults do not apply to any call that the processes made", .target.as_ref().map(|name| format!(" for {name}")).unwrap_or_default())]
    NoPoints {
        /// The target message.
        target: Option<MessageName>,
    },
    /// The run was interrupted before it had any results.
    #[error("interrupted")]
    Interrupted,
}

/// A progress event.
#[derive(Debug)]
pub enum Progress<'a> {
    /// The baseline runs have finished, and the list of tests has been built.
    Planned {
        plan: &'a Plan,
        /// The number of tests in this shard.
        in_shard: usize,
        /// The number of results reused from the run that is being resumed.
        done: usize,
        /// The duration of the baseline.
        duration: Duration,
        /// One description for each table, service or queue that is excluded from the comparison.
        excluded: Vec<String>,
    },
    /// A test has finished.
    Tested {
        outcome: &'a Outcome,
        /// The number of finished tests.
        done: usize,
        /// The number of tests in this shard.
        total: usize,
        /// The estimated remaining time.
        remaining: Duration,
    },
}

/// The results of an exploration.
#[derive(Debug)]
pub struct Exploration {
    pub plan: Plan,
    /// The outcomes of the finished tests, in plan order.
    pub outcomes: Vec<Outcome>,
    /// The time taken to run the tests, excluding the baseline.
    pub duration: Duration,
    /// The duration of the baseline.
    pub baseline_time: Duration,
    /// The number of tests that ran, excluding results reused from an earlier run.
    pub tested: usize,
    pub interrupted: bool,
}

/// Runs the baseline and then the tests. `environment` must already be running.
///
/// # Errors
/// See [`ExploreError`].
pub fn explore(
    environment: &Arc<Environment>,
    request: &Request,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Exploration, ExploreError> {
    let started = Instant::now();
    let explorer = Explorer::new(environment, request, interrupt);
    let (baseline, plan) = explorer.run_baseline()?;
    let shard_points = plan.for_shard(request.shard);
    let system = &environment.manifest().name;
    let mut journal = Journal::create(&request.directory, &plan, system, request.shard)?;
    let mut outcomes: BTreeMap<usize, Outcome> = BTreeMap::new();
    let mut pending = Vec::new();
    for (index, point) in shard_points {
        match request.previous_outcome(&point.key()) {
            Some(outcome) => {
                journal.append(outcome)?;
                outcomes.insert(index, outcome.clone());
            }
            None => pending.push((index, point)),
        }
    }
    let all = outcomes.len() + pending.len();
    on_progress(Progress::Planned {
        plan: &plan,
        in_shard: all,
        done: outcomes.len(),
        duration: started.elapsed(),
        excluded: baseline.excluded(),
    });
    let baseline_time = started.elapsed();
    let started = Instant::now();
    let (reused, planned) = (outcomes.len(), pending.len());
    let deadline = request.until.map(|until| started + until);
    // Run the single-fault tests first. If one of them fails, every pair that includes its fault
    // can be skipped.
    let (singles, pairs): (Vec<_>, Vec<_>) = pending
        .into_iter()
        .partition(|(_, point)| point.then.is_none());
    for points in [singles, pairs] {
        if interrupt.is_raised() || deadline.is_some_and(|end| Instant::now() >= end) {
            break;
        }
        let (skipped, points) = skip_pairs_with_failed_fault(points, &outcomes);
        let tested = explorer.test_points(&points, &baseline, request.jobs, deadline);
        for (index, outcome) in skipped.into_iter().chain(tested) {
            journal.append(&outcome)?;
            let done = outcomes.len() + 1;
            on_progress(Progress::Tested {
                outcome: &outcome,
                done,
                total: all,
                remaining: time_left(done - reused, planned, started.elapsed(), request.until),
            });
            outcomes.insert(index, outcome);
        }
    }
    let duration = started.elapsed();
    let interrupted = interrupt.is_raised() && outcomes.len() < all;
    let mut outcomes: Vec<Outcome> = outcomes.into_values().collect();
    if !interrupted {
        explorer.minimize_failures(&mut outcomes)?;
    }
    Ok(Exploration {
        interrupted,
        tested: outcomes.len() - reused,
        outcomes,
        duration,
        baseline_time,
        plan,
    })
}

/// A list of values, each with the index of its test in the plan.
type Indexed<T> = Vec<(usize, T)>;

/// Skips each pair that includes a fault that did not pass alone. Returns the skipped outcomes and
/// the remaining tests.
fn skip_pairs_with_failed_fault<'a>(
    mut points: Indexed<&'a TestCase>,
    outcomes: &BTreeMap<usize, Outcome>,
) -> (Indexed<Outcome>, Indexed<&'a TestCase>) {
    let failed: BTreeSet<String> = outcomes
        .values()
        .filter(|outcome| !matches!(outcome.mark, Mark::Survived | Mark::Unreached))
        .map(|outcome| outcome.point.key())
        .collect();
    let mut skipped = Vec::new();
    points.retain(|&(index, point)| {
        let mut parts = point.parts().into_iter();
        let part = parts.find(|part| point.then.is_some() && failed.contains(&part.key()));
        skipped.extend(
            part.iter()
                .map(|part| (index, Outcome::skipped(point, part))),
        );
        part.is_none()
    });
    (skipped, points)
}

/// Estimates how long the remaining tests will take, based on the average so far.
fn time_left(
    tested: usize,
    planned: usize,
    elapsed: Duration,
    limit: Option<Duration>,
) -> Duration {
    let count = |points: usize| u32::try_from(points).unwrap_or(u32::MAX);
    let left = (elapsed / count(tested)).saturating_mul(count(planned - tested));
    limit.map_or(left, |limit| left.min(limit.saturating_sub(elapsed)))
}

impl Request {
    /// Returns the saved outcome of the test `key`, when resuming a run. Harness errors are left
    /// out, so that those tests run again.
    fn previous_outcome(&self, key: &str) -> Option<&Outcome> {
        let known = self.done.get(key);
        known.filter(|outcome| outcome.mark != Mark::Error)
    }
}
