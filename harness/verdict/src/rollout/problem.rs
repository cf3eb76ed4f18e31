//! Finds what has gone wrong in one run.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::ids::RoleName;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::plural;
use rehearsal_manifest::Version;

use super::recording::{Failure, Observation};
use crate::compare::{Deviation, DeviationKind, skeleton};
use crate::model::health::StackTrace;

const MAX_ERROR_LEN: usize = 240;

/// A sign that a run has gone wrong. An earlier variant says more about the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Symptom {
    FailedMigration,
    FailedStart,
    Refused,
    /// A job is in a dead-letter queue.
    Dead,
    /// A job has failed, and still waits for another attempt.
    Failing,
    /// A job waits in a queue, and no worker takes it.
    Stranded,
    /// A job has failed, and nothing has tried it again.
    Discarded,
    State(DeviationKind),
    /// A job has failed, and has succeeded later.
    Retried,
}

impl Symptom {
    pub(super) fn is_error(self) -> bool {
        !matches!(self, Self::Retried | Self::State(DeviationKind::Blend))
    }

    pub(super) fn id(self) -> &'static str {
        match self {
            Self::FailedMigration => "failed-migration",
            Self::FailedStart => "failed-start",
            Self::Refused => "refused",
            Self::Dead => "dead",
            Self::Failing => "failing",
            Self::Stranded => "stranded",
            Self::Discarded => "discarded",
            Self::State(DeviationKind::Missing) => "missing",
            Self::State(DeviationKind::Extra) => "extra",
            Self::State(DeviationKind::Wrong) => "wrong",
            Self::State(DeviationKind::Blend) => "blend",
            Self::Retried => "retried",
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) symptom: Symptom,
    /// The queue, record or field, if there is one.
    pub(super) address: String,
    /// The kind of store that has the record or field.
    store: Option<StoreKind>,
    pub(super) amount: usize,
    pub(super) text: String,
}

impl Problem {
    fn new(symptom: Symptom, address: &str, text: impl Into<String>) -> Self {
        Self {
            symptom,
            address: address.to_owned(),
            store: None,
            amount: 1,
            text: text.into(),
        }
    }

    /// Returns whether work was done twice. An extra key does not show that, because a library keeps a failed job in keys.
    pub(super) fn is_duplicate(&self) -> bool {
        self.symptom == Symptom::State(DeviationKind::Extra) && self.store != Some(StoreKind::Keys)
    }

    pub(super) fn is_among(&self, others: &[Self]) -> bool {
        others.iter().any(|other| {
            other.symptom == self.symptom
                && other.address == self.address
                && other.amount >= self.amount
        })
    }
}

/// An exception that no reference has.
#[derive(Clone, Debug)]
pub(super) struct Exception {
    pub(super) version: Version,
    pub(super) process: RoleName,
    /// Its type and message.
    pub(super) error: String,
    /// The job that has raised it, if that is known.
    pub(super) job: Option<String>,
}

impl Exception {
    fn new(version: Version, trace: &StackTrace, run: &Observation) -> Self {
        static TYPE: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"[\w.:]*(?:Error|Exception): .*").expect("the regex is valid")
        });
        // A logger puts the time and the thread in front.
        let line = trace.headline();
        let error = TYPE.find(line).map_or(line, |found| found.as_str());
        let own = run.calls.iter().filter(|(own, call)| {
            *own == version && call.call.incarnation.role == *trace.process()
        });
        let jobs: Vec<&String> = own.filter_map(|(_, call)| call.job.as_ref()).collect();
        let is_named = |job: &&String| trace.mentions(job.rsplit(['.', ':']).next().unwrap_or(job));
        let only = jobs
            .first()
            .copied()
            .filter(|first| jobs.iter().all(|job| job == first));
        Self {
            version,
            process: trace.process().clone(),
            error: error.chars().take(MAX_ERROR_LEN).collect(),
            job: jobs.iter().copied().rfind(is_named).or(only).cloned(),
        }
    }

    /// Returns the error without its IDs and numbers.
    pub(super) fn key(&self) -> String {
        skeleton(&self.error)
    }
}

/// What is known to be normal.
pub(super) struct Normal<'a> {
    /// The references. That of the version which submits the message comes first.
    pub(super) references: Vec<&'a Observation>,
    /// The exceptions that the systems without work print.
    pub(super) idle: Vec<&'a StackTrace>,
    /// The processes whose exceptions show that a job has failed.
    pub(super) workers: &'a [RoleName],
    /// The version whose workers get a fault, so that their exceptions mean nothing.
    pub(super) disturbed: Option<Version>,
}

impl Normal<'_> {
    /// Returns the reasons why the work of `run` has not finished as usual, and the exception behind them.
    pub(super) fn find_unfinished(&self, run: &Observation) -> (Vec<Problem>, Option<Exception>) {
        let exception = self.find_exception(run);
        if let Some(failure) = &run.failure {
            let symptom = match failure {
                Failure::Migration(_) => Symptom::FailedMigration,
                Failure::Start(_) => Symptom::FailedStart,
                Failure::Refused(_) | Failure::Rows(_) | Failure::Harness(_) => Symptom::Refused,
            };
            return (vec![Problem::new(symptom, "", failure.text())], exception);
        }
        let mut problems = Vec::new();
        for (queue, count) in self.surplus(run, |run| &run.dead) {
            let text = format!("`{queue}` has {}", plural(count, "dead job"));
            problems.push(Problem::new(Symptom::Dead, queue, text));
        }
        for (queue, count) in self.surplus(run, |run| &run.waiting) {
            let jobs = plural(count, "job");
            problems.push(match exception {
                Some(_) => Problem::new(
                    Symptom::Failing,
                    queue,
                    format!("`{queue}` still has {jobs}"),
                ),
                None => Problem::new(
                    Symptom::Stranded,
                    queue,
                    format!("`{queue}` still has {jobs}, which no worker takes"),
                ),
            });
        }
        if problems.is_empty() && exception.is_some() {
            problems.push(if self.has_retry(run) {
                Problem::new(
                    Symptom::Retried,
                    "",
                    "the work is late, but a later attempt has finished it",
                )
            } else {
                Problem::new(Symptom::Discarded, "", "the job is not tried again")
            });
        }
        (problems, exception)
    }

    fn find_exception(&self, run: &Observation) -> Option<Exception> {
        let references = self.references.iter().flat_map(|run| &run.exceptions);
        let known = references
            .map(|(_, trace)| trace)
            .chain(self.idle.iter().copied());
        let known: Vec<StackTrace> = known.cloned().collect();
        // In a chain of exceptions, the last one has the application's frames.
        let (version, trace) = run.exceptions.iter().rfind(|(version, trace)| {
            let is_relevant = match run.failure {
                Some(Failure::Migration(_)) => false,
                Some(_) => true,
                None => self.workers.contains(trace.process()) && self.disturbed != Some(*version),
            };
            is_relevant && !trace.is_among(&known)
        })?;
        Some(Exception::new(*version, trace, run))
    }

    /// Returns the places in which `run` has more jobs than any reference, and how many more.
    fn surplus<'r>(
        &self,
        run: &'r Observation,
        counts: fn(&Observation) -> &BTreeMap<String, i64>,
    ) -> Vec<(&'r String, i64)> {
        let surplus = counts(run).iter().map(|(place, count)| {
            let usual = self
                .references
                .iter()
                .filter_map(|run| counts(run).get(place));
            (place, count - usual.max().unwrap_or(&0))
        });
        surplus.filter(|(_, count)| *count > 0).collect()
    }

    /// Returns whether any job was delivered more often than the version that has enqueued it needs.
    fn has_retry(&self, run: &Observation) -> bool {
        run.attempts().into_iter().any(|(job, count)| {
            let mut references = self.references.iter();
            count
                > references
                    .find_map(|run| run.attempts().get(&job).copied())
                    .unwrap_or(1)
        })
    }
}

/// Adds the `deviations` of a state to the `problems` of its work. An error hides the warnings.
pub(super) fn combine(mut problems: Vec<Problem>, mut deviations: Vec<Deviation>) -> Vec<Problem> {
    // A library keeps a failed job in keys of its own.
    let lacks_effect = deviations
        .iter()
        .any(|one| one.kind == DeviationKind::Missing);
    if problems
        .iter()
        .any(|problem| problem.symptom.is_error() || lacks_effect)
    {
        deviations.retain(|one| one.store != StoreKind::Keys || one.kind != DeviationKind::Extra);
    }
    problems.extend(deviations.into_iter().map(|deviation| Problem {
        symptom: Symptom::State(deviation.kind),
        address: deviation.address,
        store: Some(deviation.store),
        amount: deviation.amount,
        text: deviation.text,
    }));
    if problems.iter().any(|problem| problem.symptom.is_error()) {
        problems.retain(|problem| problem.symptom.is_error());
    }
    problems
}
