//! The course of an exploration: two rehearsals without faults, then one for each point.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use tokio::sync::Semaphore;

use super::baseline::Baseline;
use super::effect::Strike;
use super::explorer::Explorer;
use super::mark::Mark;
use super::point::{Plan, Point};
use super::results::{Outcome, Results, ResultsError};
use crate::gherkin::{Interrupt, Shard};
use crate::ids::{MessageName, RoleName};
use crate::rehearsal::{Environment, RehearsalError};

/// How many rehearsals may linger for each that runs: each has a deployment of its own.
const LINGERING: usize = 3;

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
    Results(#[from] ResultsError),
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
pub async fn explore(
    environment: &Arc<Environment>,
    request: &Request,
    interrupt: &Interrupt,
    tell: &mut dyn FnMut(Progress<'_>),
) -> Result<Course, ExploreError> {
    let begun = Instant::now();
    let explorer = Explorer {
        environment,
        request,
        alone: false,
    };
    let (baseline, plan) = tokio::select! {
        found = explorer.without_faults() => found?,
        () = interrupt.raised() => return Err(ExploreError::Interrupted),
    };
    let mine = plan.share(request.shard);
    let mut results = Results::begin(&request.directory, &plan)?;
    let mut outcomes: BTreeMap<usize, Outcome> = BTreeMap::new();
    let mut open = Vec::new();
    for (index, point) in mine {
        match request.outcome_of(&point.key()) {
            Some(outcome) => {
                results.keep(outcome)?;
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
    let mut trying = Trying {
        explorer: &explorer,
        baseline: &baseline,
        interrupt,
        results,
        before: outcomes.len(),
        todo: open.len(),
        all,
        outcomes,
        begun,
        stopped: false,
    };
    // A pair is tried once it is known that neither fault alone is too much.
    let (alone, pairs): (Vec<_>, Vec<_>) = open
        .into_iter()
        .partition(|(_, point)| point.then.is_none());
    let cut = trying.try_all(alone, tell).await? || trying.try_all(pairs, tell).await?;
    let Trying {
        outcomes,
        before,
        stopped,
        ..
    } = trying;
    let took = begun.elapsed();
    let tried = outcomes.len() - before;
    let complete = outcomes.len() >= all;
    let mut outcomes: Vec<Outcome> = outcomes.into_values().collect();
    if !cut {
        explorer.with_one_message(&mut outcomes, interrupt).await?;
    }
    Ok(Course {
        interrupted: cut || (!complete && !stopped),
        tried,
        outcomes,
        took,
        survey,
        plan,
    })
}

/// Points that are being tried.
struct Trying<'a> {
    explorer: &'a Explorer<'a>,
    baseline: &'a Arc<Baseline>,
    interrupt: &'a Interrupt,
    results: Results,
    outcomes: BTreeMap<usize, Outcome>,
    before: usize,
    todo: usize,
    all: usize,
    begun: Instant,
    /// Whether its time was over before all were tried.
    stopped: bool,
}

impl Trying<'_> {
    /// Tries points side by side; true: it was cut short.
    async fn try_all(
        &mut self,
        open: Vec<(usize, &Point)>,
        tell: &mut dyn FnMut(Progress<'_>),
    ) -> Result<bool, ExploreError> {
        let (explorer, baseline, interrupt) = (self.explorer, self.baseline, self.interrupt);
        let failed: BTreeSet<String> = self
            .outcomes
            .values()
            .filter(|outcome| !matches!(outcome.mark, Mark::Survived | Mark::Unreached))
            .map(|outcome| outcome.point.key())
            .collect();
        let limit = explorer.request.until.map(|until| self.begun + until);
        let count = open.len();
        let failed = &failed;
        let jobs = explorer.request.jobs.get().min(count.max(1));
        let turns = &Arc::new(Semaphore::new(jobs));
        let trying = open.into_iter().map(|(index, point)| async move {
            let turn = Arc::clone(turns).acquire_owned().await.ok();
            let over = limit.is_some_and(|limit| Instant::now() >= limit);
            if interrupt.is_raised() || over {
                return None;
            }
            let known = point
                .parts()
                .into_iter()
                .find(|part| point.then.is_some() && failed.contains(&part.key()));
            let outcome = match known {
                Some(part) => Outcome::known(point, &part),
                None => explorer.try_point(index, point, baseline, turn).await,
            };
            Some((index, outcome))
        });
        let mut trying = futures::stream::iter(trying).buffer_unordered(jobs * (1 + LINGERING));
        let mut tried = 0;
        loop {
            let next = tokio::select! {
                next = trying.next() => next,
                () = interrupt.urgent() => return Ok(true),
            };
            let Some(next) = next else { break };
            let Some((index, outcome)) = next else {
                continue;
            };
            tried += 1;
            self.results.keep(&outcome)?;
            self.outcomes.insert(index, outcome);
            self.report(index, tell);
        }
        self.stopped |= tried < count && !interrupt.is_raised();
        Ok(interrupt.is_raised() && tried < count)
    }

    fn report(&self, index: usize, tell: &mut dyn FnMut(Progress<'_>)) {
        let tried = self.outcomes.len() - self.before;
        let elapsed = self.begun.elapsed();
        let per_point = elapsed.div_f64(f64::from(u32::try_from(tried).unwrap_or(1).max(1)));
        let rest = u32::try_from(self.todo.saturating_sub(tried)).unwrap_or_default();
        let left = per_point.saturating_mul(rest);
        let until = self.explorer.request.until;
        tell(Progress::Tried {
            outcome: &self.outcomes[&index],
            done: self.outcomes.len(),
            of: self.all,
            left: until.map_or(left, |until| left.min(until.saturating_sub(elapsed))),
        });
    }
}

impl Request {
    /// What an earlier exploration found at a point. What the harness failed at is tried again.
    fn outcome_of(&self, key: &str) -> Option<&Outcome> {
        let known = self.done.get(key);
        known.filter(|outcome| outcome.mark != Mark::Error)
    }
}
