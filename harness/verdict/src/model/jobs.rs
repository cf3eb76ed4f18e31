//! Which of an application's job types an exploration has run.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::text::plural;
use serde::{Deserialize, Serialize};

const NEVER_ENQUEUED: &str = "no action or sample leads to it";

/// The job types that are known, and what became of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCoverage {
    /// All job types of the application. It is empty if they are unknown.
    pub registered: BTreeSet<String>,
    /// The job types that ran, each with the kinds of message that lead to it.
    pub explored: BTreeMap<String, BTreeSet<Option<String>>>,
    /// The samples that have no tests.
    pub skipped: Vec<SkippedSample>,
    /// Whether `--job` has chosen the job types, so that the others are not missed.
    pub is_selection: bool,
}

/// A sample that does not work even without faults, or that was not tried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedSample {
    pub name: String,
    pub job: Option<String>,
    pub reason: String,
    /// See [`JudgeError::is_certain`](crate::JudgeError::is_certain).
    pub is_certain: bool,
    /// Whether the run had no time to try it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_postponed: bool,
}

impl JobCoverage {
    /// Returns the names of the samples that `--for` has left to a later run.
    pub fn postponed(&self) -> BTreeSet<&str> {
        let postponed = self.skipped.iter().filter(|sample| sample.is_postponed);
        postponed.map(|sample| sample.name.as_str()).collect()
    }

    /// Returns each job type that never ran, with the reason.
    pub fn untested(&self) -> BTreeMap<&str, &str> {
        let mut jobs: BTreeMap<&str, &str> = self
            .registered
            .iter()
            .filter(|_| !self.is_selection)
            .map(|job| (job.as_str(), NEVER_ENQUEUED))
            .collect();
        // The reason of a job's first sample comes last, and so stays.
        for sample in self.skipped.iter().rev() {
            jobs.insert(sample.job.as_ref().unwrap_or(&sample.name), &sample.reason);
        }
        jobs.retain(|job, _| !self.explored.contains_key(*job));
        jobs
    }

    /// Returns a text such as `12 of 14 job types`.
    pub fn count(&self) -> String {
        let explored = self.explored.len();
        if !self.registered.is_empty() {
            let missing = self
                .registered
                .iter()
                .filter(|job| !self.explored.contains_key(*job));
            return format!(
                "{explored} of {}",
                plural(explored + missing.count(), "job type")
            );
        }
        match explored {
            0 => "an unknown share of the job types".to_owned(),
            _ => format!(
                "{} of an unknown total (see `explore.jobs`)",
                plural(explored, "job type")
            ),
        }
    }

    /// Lists what never ran, in one line for each reason.
    pub(crate) fn describe_untested(&self) -> Vec<String> {
        let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (job, reason) in self.untested() {
            names.entry(reason).or_default().push(job);
        }
        for sample in &self.skipped {
            if sample
                .job
                .as_ref()
                .is_some_and(|job| self.explored.contains_key(job))
            {
                names.entry(&sample.reason).or_default().push(&sample.name);
            }
        }
        names
            .iter()
            .map(|(reason, names)| format!("`{}`: {reason}", names.join("`, `")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop() -> JobCoverage {
        let skipped = |job: &str| SkippedSample {
            name: format!("{job}#1"),
            job: Some(job.to_owned()),
            reason: "fails".to_owned(),
            is_certain: true,
            is_postponed: false,
        };
        JobCoverage {
            registered: ["ship", "refund", "mail"].map(str::to_owned).into(),
            explored: [("ship".to_owned(), [None].into())].into(),
            skipped: vec![skipped("mail"), skipped("ship")],
            is_selection: false,
        }
    }

    #[test]
    fn each_job_that_never_ran_has_a_reason() {
        assert_eq!(
            shop().untested(),
            [("mail", "fails"), ("refund", NEVER_ENQUEUED)].into()
        );
        assert_eq!(shop().count(), "1 of 3 job types");
    }

    #[test]
    fn a_broken_sample_is_listed_even_if_another_runs_its_job() {
        assert_eq!(shop().describe_untested()[0], "`mail`, `ship#1`: fails");
    }

    #[test]
    fn samples_do_not_tell_the_total() {
        let coverage = JobCoverage {
            registered: BTreeSet::new(),
            ..shop()
        };
        assert!(coverage.count().contains("unknown"));
    }
}
