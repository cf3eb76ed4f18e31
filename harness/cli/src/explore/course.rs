//! The course of an exploration: two rehearsals without faults, then one for each point.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_gherkin::{Interrupt, Shard};

use super::effect::Strike;
use super::explorer::Explorer;
use super::mark::Mark;
use super::point::{Plan, Point};
use super::results::{Journal, Outcome};
use crate::accepted::FileError;

/// What is to be explored.
#[derive(Clone, Debug)]
pub struct Request {
    /// The run that it belongs to.
    pub run: String,
    /// How many messages each rehearsal submits.
    pub messages: u32,
    /// At whose calls faults strike.
    pub of: MessageName,
    /// Of which processes; none: of all.
    pub processes: Vec<RoleName>,
    /// What is done at each point.
    pub strikes: Vec<Strike>,
    /// Whether boundaries are tried that are one to a dying process.
    pub unmerged: bool,
    /// Whether faults strike at every passage.
    pub every: bool,
    /// How many pairs of faults are tried; none: no pairs.
    pub pairs: Option<usize>,
    /// When no further point is begun.
    pub until: Option<Duration>,
    /// How many rehearsals run side by side.
    pub jobs: NonZeroUsize,
    /// Which share of the points.
    pub shard: Option<Shard>,
    /// Every random choice comes from it.
    pub seed: u64,
    /// Where results and histories go.
    pub directory: PathBuf,
    /// What an earlier run found already, by [`Point::key`].
    pub done: BTreeMap<String, Outcome>,
}

/// Why an exploration came to no answer.
#[derive(Debug, thiserror::Error)]
pub enum ExploreError {
    /// A rehearsal could not be run.
    #[error(transparent)]
    Rehearsal(#[from] RehearsalError),
    /// Results could not be kept.
    #[error(transparent)]
    Results(#[from] FileError),
    /// Without any fault something is wrong already.
    #[error("without any fault the system {}: {}", .mark.without_faults(), .reasons.join("; "))]
    Unsound {
        /// What became of it.
        mark: Mark,
        /// What was found.
        reasons: Vec<String>,
    },
    /// The manifest ignores what is not there.
    #[error("`explore.ignore` names `{name}`, which is no table, column, queue or service here{}", .nearest.as_ref().map(|nearest| format!("; did you mean `{nearest}`?")).unwrap_or_default())]
    Ignored {
        name: String,
        /// What is there.
        nearest: Option<String>,
    },
    /// Every point would survive, whatever the system does.
    #[error(
        "a lost message would go unseen: without faults it leaves no row, no outside write and nothing in a queue that is compared, and the manifest names no end"
    )]
    Blind,
    /// There is nothing to try.
    #[error("no process made a call that could be struck{}", .of.as_ref().map(|of| format!(" for {of}")).unwrap_or_default())]
    NoPoints {
        /// The message that was to be struck.
        of: Option<MessageName>,
    },
    /// It was interrupted before there was anything to tell.
    #[error("interrupted")]
    Interrupted,
}

/// What happens now.
#[derive(Debug)]
pub enum Progress<'a> {
    /// The points are known.
    Planned {
        /// All of them.
        plan: &'a Plan,
        /// How many are tried in this run.
        here: usize,
        /// How many of them an earlier run tried.
        done: usize,
        /// How long the rehearsals without faults took.
        took: Duration,
        /// What is not compared, in words.
        left_out: Vec<String>,
    },
    /// A point was tried.
    Tried {
        /// With which result.
        outcome: &'a Outcome,
        /// How many were tried by now.
        done: usize,
        /// Of how many.
        of: usize,
        /// How long the rest will take at this pace.
        left: Duration,
    },
}

/// What an exploration found.
#[derive(Debug)]
pub struct Course {
    /// All points.
    pub plan: Plan,
    /// What was found at each that was tried, in the order of the plan.
    pub outcomes: Vec<Outcome>,
    /// How long all points took.
    pub took: Duration,
    /// How long the rehearsals without faults took.
    pub survey: Duration,
    /// How many were tried in this run.
    pub tried: usize,
    /// Whether it was cut short.
    pub interrupted: bool,
}

/// Explores a system on a warm environment.
///
/// # Errors
/// When no answer can be had: see [`ExploreError`].
pub fn explore(
    environment: &Arc<Environment>,
    request: &Request,
    interrupt: &Interrupt,
    tell: &mut dyn FnMut(Progress<'_>),
) -> Result<Course, ExploreError> {
    let begun = Instant::now();
    let explorer = Explorer::new(environment, request, interrupt);
    let (baseline, plan) = explorer.without_faults()?;
    let mine = plan.share(request.shard);
    let system = &environment.manifest().name;
    let mut journal = Journal::create(&request.directory, &plan, system, request.shard)?;
    let mut outcomes: BTreeMap<usize, Outcome> = BTreeMap::new();
    let mut open = Vec::new();
    for (index, point) in mine {
        match request.outcome_of(&point.key()) {
            Some(outcome) => {
                journal.append(outcome)?;
                outcomes.insert(index, outcome.clone());
            }
            None => open.push((index, point)),
        }
    }
    let all = outcomes.len() + open.len();
    tell(Progress::Planned {
        plan: &plan,
        here: all,
        done: outcomes.len(),
        took: begun.elapsed(),
        left_out: baseline.left_out(),
    });
    let survey = begun.elapsed();
    let begun = Instant::now();
    let (before, due) = (outcomes.len(), open.len());
    let deadline = request.until.map(|until| begun + until);
    // A pair is tried once it is known that neither fault alone is too much.
    let (alone, pairs): (Vec<_>, Vec<_>) = open
        .into_iter()
        .partition(|(_, point)| point.then.is_none());
    for points in [alone, pairs] {
        if interrupt.is_raised() || deadline.is_some_and(|end| Instant::now() >= end) {
            break;
        }
        let (known, points) = without_failed_parts(points, &outcomes);
        let tried = explorer.try_points(&points, &baseline, request.jobs, deadline);
        for (index, outcome) in known.into_iter().chain(tried) {
            journal.append(&outcome)?;
            let done = outcomes.len() + 1;
            tell(Progress::Tried {
                outcome: &outcome,
                done,
                of: all,
                left: time_left(done - before, due, begun.elapsed(), request.until),
            });
            outcomes.insert(index, outcome);
        }
    }
    let took = begun.elapsed();
    let interrupted = interrupt.is_raised() && outcomes.len() < all;
    let mut outcomes: Vec<Outcome> = outcomes.into_values().collect();
    if !interrupted {
        explorer.with_one_message(&mut outcomes)?;
    }
    Ok(Course {
        interrupted,
        tried: outcomes.len() - before,
        outcomes,
        took,
        survey,
        plan,
    })
}

/// Values with the index of their point in the plan.
type Indexed<T> = Vec<(usize, T)>;

/// Splits off the pairs in which one fault already fails alone, and returns their outcomes.
fn without_failed_parts<'a>(
    mut points: Indexed<&'a Point>,
    outcomes: &BTreeMap<usize, Outcome>,
) -> (Indexed<Outcome>, Indexed<&'a Point>) {
    let failed: BTreeSet<String> = outcomes
        .values()
        .filter(|outcome| !matches!(outcome.mark, Mark::Survived | Mark::Unreached))
        .map(|outcome| outcome.point.key())
        .collect();
    let mut known = Vec::new();
    points.retain(|&(index, point)| {
        let mut parts = point.parts().into_iter();
        let part = parts.find(|part| point.then.is_some() && failed.contains(&part.key()));
        known.extend(part.iter().map(|part| (index, Outcome::known(point, part))));
        part.is_none()
    });
    (known, points)
}

/// Estimates how long the remaining points take at the pace so far.
fn time_left(tried: usize, due: usize, elapsed: Duration, limit: Option<Duration>) -> Duration {
    let count = |points: usize| u32::try_from(points).unwrap_or(u32::MAX);
    let left = (elapsed / count(tried)).saturating_mul(count(due - tried));
    limit.map_or(left, |limit| left.min(limit.saturating_sub(elapsed)))
}

impl Request {
    /// What an earlier exploration found at a point. What the harness failed at is tried again.
    fn outcome_of(&self, key: &str) -> Option<&Outcome> {
        let known = self.done.get(key);
        known.filter(|outcome| outcome.mark != Mark::Error)
    }
}
