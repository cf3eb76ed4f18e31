//! The reasons why an exploration can produce no results.

use std::path::PathBuf;

use rehearsal_core::duration::describe;
use rehearsal_core::ids::RoleName;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::sample::SEPARATOR;
use rehearsal_run::Exit;
use serde::{Deserialize, Serialize};

use crate::compare::{Difference, ignore_hint};
use crate::model::coverage::Gap;
use crate::model::health::Overrun;
use crate::model::jobs::SkippedSample;
use crate::model::mark::Mark;

/// The reason that an exploration produced no results.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum JudgeError {
    /// The harness or its environment failed in a control run.
    #[error("{0}")]
    Harness(String),
    /// A fault-free run did not pass.
    #[error("even without faults, the system {}: {}\nhistory: {}", .mark.describe_without_faults(), .reasons.join("\n"), .history.display())]
    FailsWithoutFaults {
        mark: Mark,
        reasons: Vec<String>,
        history: PathBuf,
    },
    /// The job of this kind of message fails in the fault-free runs.
    #[error("even without faults, the job of a `{kind}` message seems to fail: {}", .signs.join("\n"))]
    JobFails { kind: String, signs: Vec<String> },
    /// The job of this kind of message outlasts its lease in the fault-free runs.
    #[error(
        "even without faults, a `{kind}` message can be delivered again while its job is running\n\
         cause: the lease is shorter than the work: the visibility timeout on `{}` ends after {}, and the job takes {}",
        .overrun.dependency, describe(.overrun.lease), describe(.overrun.work)
    )]
    LeaseTooShort { kind: String, overrun: Overrun },
    /// This kind of message changes nothing, although another kind does.
    #[error("even without faults, a `{0}` message changes nothing that is compared")]
    NoEffect(String),
    /// The fault-free runs did not write the same records, so there is no expected state.
    #[error("the system is unstable even without faults; only one of the fault-free runs has:\n{}", .0.iter().take(10).map(|difference| format!("{}: {}", difference.store, difference.record)).collect::<Vec<_>>().join("\n"))]
    Unstable(Vec<Difference>),
    /// `explore.ignore` contains an unknown name.
    #[error("`explore.ignore` contains `{name}`, which is not a known table, column, key, queue or service{}", .nearest.as_ref().map_or_default(|nearest| format!("; did you mean `{nearest}`?")))]
    UnknownIgnore {
        name: String,
        /// The closest known name.
        nearest: Option<String>,
    },
    /// `explore.set_aside` contains an unknown name.
    #[error("`explore.set_aside` contains `{name}`, which is not a known table, key or queue{}", .nearest.as_ref().map_or_default(|nearest| format!("; did you mean `{nearest}`?")))]
    UnknownSetAside {
        name: String,
        nearest: Option<String>,
    },
    /// An entry of `explore.periodic` names nothing that is submitted.
    #[error(
        "`explore.periodic` names `{name}`, which is neither a kind of message nor a known job{}",
        .nearest.as_ref().map_or_default(|nearest| format!("; did you mean `{nearest}`?"))
    )]
    UnknownPeriodic {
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
    #[error("found nothing to test: {}", .0.iter().map(Gap::to_string).collect::<Vec<_>>().join("; "))]
    NoPoints(Vec<Gap>),
    /// The request names a process that the manifest does not have.
    #[error("unknown process `{name}`")]
    UnknownProcess { name: String, known: Vec<String> },
    /// `--job` names nothing that runs.
    #[error("no action or sample leads to the job `{name}`")]
    UnknownJob {
        name: String,
        /// The name of a sampled job that is `name` with its module, or of the kind that `name` mentions.
        full_name: Option<String>,
    },
    /// The manifest has only samples, and none of them works.
    #[error("no sample works even without faults:\n{}", .0.iter().map(|sample| format!("`{}`: {}", sample.name, sample.reason)).collect::<Vec<_>>().join("\n"))]
    NoUsableSample(Vec<SkippedSample>),
    /// The time limit has left the control runs of a sample to a later run.
    #[error("`--for` left no time for its control runs")]
    Postponed,
    /// `--point` names no test.
    #[error("no test has the ID `{0}`")]
    UnknownPoint(String),
}

impl JudgeError {
    /// Returns the error for `--job name`, given the names of all actions and samples.
    pub fn unknown_job<'a>(name: String, kinds: impl Iterator<Item = &'a String>) -> Self {
        let suffix = format!(".{name}");
        let mut jobs = kinds.filter_map(|kind| kind.split(SEPARATOR).next());
        // A finding calls a job without a name `PROCESS (KIND)`.
        let is_meant = |job: &&str| job.ends_with(&suffix) || name.ends_with(&format!(" ({job})"));
        let full_name = jobs.find(is_meant).map(str::to_owned);
        Self::UnknownJob { name, full_name }
    }

    /// Checks that `manifest` has each of the `processes` to test.
    ///
    /// # Errors
    /// Returns [`Self::UnknownProcess`] for the first one that it lacks.
    pub fn check_processes(processes: &[RoleName], manifest: &Manifest) -> Result<(), Self> {
        match processes
            .iter()
            .find(|role| !manifest.processes.contains_key(*role))
        {
            None => Ok(()),
            Some(name) => Err(Self::UnknownProcess {
                name: name.to_string(),
                known: manifest.processes.keys().map(RoleName::to_string).collect(),
            }),
        }
    }

    /// Returns the verdict of the exploration.
    pub fn exit(&self) -> Exit {
        match self {
            Self::FailsWithoutFaults { mark, .. } => mark.exit(),
            Self::LeaseTooShort { .. } => Exit::Failed,
            Self::UnknownJob { .. }
            | Self::UnknownIgnore { .. }
            | Self::UnknownSetAside { .. }
            | Self::UnknownPeriodic { .. }
            | Self::UnknownProcess { .. }
            | Self::UnknownPoint(_) => Exit::Invalid,
            Self::Harness(_) => Exit::HarnessError,
            // The cause may be a stub or the seed data, so these are not the system's failures.
            Self::JobFails { .. }
            | Self::NoEffect(_)
            | Self::NothingToCompare
            | Self::Unstable(_)
            | Self::NoUsableSample(_)
            | Self::Postponed
            | Self::NoPoints(_) => Exit::Inconclusive,
        }
    }

    /// Returns the verdict under `--check`. The jobs worked when the findings were accepted, so one
    /// that no longer does is a regression.
    pub fn exit_of_gate(&self) -> Exit {
        match self {
            Self::JobFails { .. } | Self::NoEffect(_) | Self::NothingToCompare => Exit::Failed,
            _ => self.exit(),
        }
    }

    /// Returns advice on how to fix the cause.
    pub fn help(&self) -> Option<String> {
        let help = match self {
            // The system may only need more time, and the reason says how to allow that.
            Self::FailsWithoutFaults {
                mark: Mark::Inconclusive,
                ..
            } => return None,
            Self::FailsWithoutFaults { .. } => {
                "make the system pass without faults first, because `explore` uses that run as the \
                 expected result"
            }
            Self::NothingToCompare => {
                "write the result to a dependency or a file, remove entries from `explore.ignore`, list a \
                 file that is also written at startup under `explore.compare`, or define a state under `terminal`"
            }
            Self::JobFails { kind, .. } => {
                return Some(format!(
                    "make the job succeed, because each test is compared with this run; if the error \
                     is intended, add `explore: {{ may_fail: [{kind}] }}` to the manifest"
                ));
            }
            Self::LeaseTooShort { kind, .. } => {
                return Some(format!(
                    "extend the lease while the job runs, or make it longer than the slowest job; if a second \
                     delivery is harmless, add `explore: {{ may_fail: [{kind}] }}` to the manifest"
                ));
            }
            Self::NoEffect(kind) => {
                return Some(format!(
                    "check its `submit` and the seed data; if it has work only after another action, \
                     add `explore: {{ may_do_nothing: [{kind}] }}` to the manifest"
                ));
            }
            Self::UnknownJob {
                full_name: Some(full_name),
                ..
            } => return Some(format!("did you mean `{full_name}`?")),
            Self::UnknownJob { .. } => {
                "use the name under which the library registers the job, a key of `messages.kinds`, or the name of a file in rehearsal-samples without `.json`"
            }
            Self::UnknownPoint(_) => {
                "copy the whole command from the `rerun:` line of the failure; if your fix has changed the calls, run `rehearse explore` without `--point`"
            }
            Self::Unstable(differences) => return ignore_hint(differences),
            Self::UnknownProcess { name, known } => {
                let nearest = rehearsal_manifest::nearest(name, known.iter().map(String::as_str));
                return Some(match nearest {
                    Some(nearest) => format!("did you mean `{nearest}`?"),
                    None => format!("available processes: {}", known.join(", ")),
                });
            }
            _ => return None,
        };
        Some(help.to_owned())
    }

    /// Says in one line why a sample cannot be tested.
    pub fn describe_for_sample(&self) -> String {
        let text = match self {
            Self::JobFails { signs, .. } => {
                format!("it fails without a fault: {}", signs.join("; "))
            }
            Self::FailsWithoutFaults { reasons, .. } => {
                // The advice after the semicolon is for a hand-written action.
                let reason = reasons[0].split("; ").next().unwrap_or_default();
                format!("it does not finish without a fault: {reason}")
            }
            Self::NoEffect(_) => "it changes nothing that is compared".to_owned(),
            other => other.to_string(),
        };
        let mut line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        // An exception or a row can fill a screen, and the history of the control run has the rest.
        if let Some((end, _)) = line.char_indices().nth(300) {
            line.replace_range(end.., "…");
        }
        line
    }

    /// Returns whether the harness or its environment failed, and not the system under test.
    pub fn is_harness_error(&self) -> bool {
        self.exit() == Exit::HarnessError
    }

    /// Returns whether a job has failed or done nothing, which is no matter of chance or of the machine's load.
    pub fn is_certain(&self) -> bool {
        matches!(self, Self::JobFails { .. } | Self::NoEffect(_)) || self.exit() == Exit::Failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_without_its_module_gets_the_full_name() {
        let kinds = ["shop.reship#1", "shop.ship#request1"].map(str::to_owned);
        let help = |name: &str| JudgeError::unknown_job(name.to_owned(), kinds.iter()).help();
        assert_eq!(help("ship").unwrap(), "did you mean `shop.ship`?");
        assert_eq!(help("worker (shop.ship)"), help("ship"));
        assert!(!help("hip").unwrap().contains("did you mean"));
    }
}
