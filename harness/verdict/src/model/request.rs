//! The options of an exploration.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_manifest::sample::is_sample;
use rehearsal_run::{Keep, Shard};
use serde::{Deserialize, Serialize};

use crate::model::fault_kind::FaultKind;
use crate::model::point::TestKey;

/// The number of messages for `terminate`, unless the user chose one. A worker that receives in
/// batches then has a batch in flight.
const DEFAULT_BATCH: u32 = 3;

/// The options of an exploration. A recording has only those that affect the plan or a verdict.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub struct Request {
    /// The run ID.
    #[serde(skip)]
    pub run: String,
    /// The number of messages that each test submits. `None` depends on the fault.
    pub messages: Option<u32>,
    /// The number of messages that wait during an outage or a shutdown. The first recordings have one.
    #[serde(default = "one_message")]
    pub backlog: u32,
    /// The processes to test. Empty means all.
    pub processes: Vec<RoleName>,
    /// The job types or samples to test. Empty means all.
    pub job_names: Vec<String>,
    /// The faults to inject at each crash point.
    pub fault_kinds: Vec<FaultKind>,
    /// Whether to test every call, including those at startup and while idle, without shortcuts.
    pub thorough: bool,
    /// Whether to test every read and every call of a library, as `thorough` does too.
    pub each_call: bool,
    /// Whether each read gets an error, and a transaction is held between its updates. The first recordings lack
    /// those tests.
    #[serde(default)]
    pub each_site: bool,
    /// Whether to inject a fault every time its crash point is reached.
    pub every: bool,
    /// Whether to wait in real time, instead of skipping the time in which nothing runs.
    pub real_time: bool,
    /// Whether a test may run on the processes of an earlier one.
    #[serde(skip)]
    pub reuse: bool,
    /// The maximum number of fault pairs to test. `None` disables pairs.
    pub pairs: Option<usize>,
    /// The ID of the only test to run.
    pub point: Option<String>,
    /// The only tests to run, if there are any. The gate uses this to repeat new failures.
    #[serde(skip)]
    pub only: Vec<TestKey>,
    /// Whether to keep the deployment of `point` running until the run is interrupted.
    #[serde(skip)]
    pub inspect: bool,
    /// Whether to measure the CPU time of the processes, which takes some itself.
    #[serde(skip)]
    pub measures_cpu: bool,
    #[serde(skip)]
    pub keep: Keep,
    /// A time limit for the control runs and the tests together.
    #[serde(skip)]
    pub until: Option<Duration>,
    /// The number of tests to run in parallel.
    #[serde(skip, default = "one_job")]
    pub jobs: NonZeroUsize,
    pub shard: Option<Shard>,
    pub seed: u64,
    /// The directory for results and histories.
    #[serde(skip)]
    pub directory: PathBuf,
}

fn one_message() -> u32 {
    1
}

fn one_job() -> NonZeroUsize {
    NonZeroUsize::MIN
}

impl Request {
    /// A system can tell an outage from a bad message only if several messages fail.
    pub const BACKLOG: u32 = 3;

    /// Creates the request of a plain `rehearse explore` that runs one test at a time.
    pub fn new(run: String, directory: PathBuf) -> Self {
        Self {
            run,
            messages: None,
            backlog: Self::BACKLOG,
            job_names: Vec::new(),
            processes: Vec::new(),
            fault_kinds: FaultKind::DEFAULT.into(),
            thorough: false,
            each_call: false,
            each_site: true,
            every: false,
            real_time: false,
            reuse: true,
            pairs: None,
            point: None,
            only: Vec::new(),
            inspect: false,
            measures_cpu: false,
            keep: Keep::default(),
            until: None,
            jobs: one_job(),
            shard: None,
            seed: 1,
            directory,
        }
    }

    /// Returns the number of messages to submit in the tests of `fault`.
    pub fn messages_for(&self, fault: FaultKind) -> u32 {
        self.messages.unwrap_or(match fault {
            FaultKind::Terminate if !self.every => DEFAULT_BATCH,
            // The second job gets a child that has been used before.
            FaultKind::KillChild if !self.every => 2,
            _ => 1,
        })
    }

    /// Returns whether the run may leave out tests and use fast waits. A single test is what a user
    /// runs to check a result, so it does neither.
    pub fn takes_shortcuts(&self) -> bool {
        !self.thorough && self.point.is_none()
    }

    /// Returns whether to test a `kind` of message that leads to `jobs`. `None` means that only a control
    /// run can tell its jobs.
    pub fn selects_kind(&self, kind: Option<&String>, jobs: Option<&[&String]>) -> bool {
        let matches = |name: &String| {
            Some(name) == kind || jobs.map_or(!is_sample(name), |jobs| jobs.contains(&name))
        };
        self.job_names.is_empty() || self.job_names.iter().any(matches)
    }

    pub(crate) fn selects(&self, role: &RoleName) -> bool {
        self.processes.is_empty() || self.processes.contains(role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_sample_selects_nothing_else() {
        let only = |name: &str| Request {
            job_names: vec![name.to_owned()],
            ..Request::new(String::new(), PathBuf::new())
        };
        let [job, sample] = ["ship", "ship#1"].map(str::to_owned);
        assert!(only("ship").selects_kind(Some(&sample), Some(&[&job])));
        assert!(only("ship").selects_kind(None, None));
        assert!(only("ship#1").selects_kind(Some(&sample), None));
        assert!(!only("ship#1").selects_kind(None, None));
        assert!(!only("ship#2").selects_kind(Some(&sample), Some(&[&job])));
    }
}
