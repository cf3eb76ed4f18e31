//! The evidence of one batch of a rollout, which is all that its verdict depends on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_manifest::{SavedManifest, Version};
use rehearsal_run::Shard;
use serde::{Deserialize, Serialize};

use super::run::{Order, Run};
use crate::compare::State;
use crate::model::health::StackTrace;
use crate::recording::control::FirstControls;

/// The options of a rollout.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The arguments that select the old version, such as `--from=v1`.
    pub from: Vec<String>,
    /// For how long both versions run during a deploy.
    pub overlap: Duration,
    pub order: Order,
    /// Whether a failed rollback fails the run.
    pub needs_rollback: bool,
    /// The kinds of message or the sampled jobs to test. Empty means all.
    pub job_names: Vec<String>,
    pub shard: Option<Shard>,
}

impl Request {
    /// A rolling update of a few replicas takes about this long.
    pub const DEFAULT_OVERLAP: Duration = Duration::from_mins(10);
}

/// Everything that one run of the harness has seen.
#[derive(Serialize, Deserialize)]
pub struct Recording {
    /// The old manifest, and then the new one.
    pub manifests: [SavedManifest; 2],
    pub request: Request,
    /// What the old and the new version do without any work. `None` if no job had to run.
    pub idle: Option<[FirstControls; 2]>,
    /// Whether the migration changes anything.
    pub migrates: bool,
    /// The files that declare packages and differ, although both versions have used the same packages.
    pub unbuilt: Vec<String>,
    pub subjects: Vec<Subject>,
}

/// Where a kind of message comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Form {
    /// A submission in the manifest.
    Action,
    /// A sample that is a request.
    Request,
    /// A sample that is a queue message, and so the same whichever version submits it.
    Message,
    /// Like `Message`, but a test has enqueued it, and not the application.
    TestMessage,
}

/// One kind of message, with its runs.
#[derive(Serialize, Deserialize)]
pub struct Subject {
    pub kind: String,
    pub form: Form,
    /// The job for which a sample was saved.
    pub job: Option<String>,
    /// The versions whose own manifests have this kind.
    pub declared: BTreeSet<Version>,
    /// Whether the process that gets the submission is a worker too, and so cannot be replaced after the workers.
    pub is_combined: bool,
    /// Whether saved results and a control run of each version show that it runs the same code in both versions.
    pub is_unchanged: bool,
    pub runs: Vec<(Run, Observation)>,
}

/// The reason why a run did not reach its end.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failure {
    /// The system has not accepted the message, or its setup.
    Refused(String),
    /// The rows of the sample do not fit the database.
    Rows(String),
    /// A process has not become ready.
    Start(String),
    Migration(String),
    Harness(String),
}

/// What one run has shown.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Observation {
    pub failure: Option<Failure>,
    /// The final state, unless there is a `failure`.
    pub state: Option<State>,
    /// The state before the warm-up, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold: Option<State>,
    /// The state just before the submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<State>,
    /// The state after all work, if the migration follows that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmigrated: Option<State>,
    /// The calls that have done work since the submission, each with the version of its process.
    pub calls: Vec<(Version, AnsweredCall)>,
    /// When the system first fell silent after the submission, if work was still pending then.
    pub paused: Option<Moment>,
    pub exceptions: Vec<(Version, StackTrace)>,
    /// The number of jobs that are left in each queue, or in another place such as a set of retries.
    pub waiting: BTreeMap<String, i64>,
    /// The number of messages in each dead-letter queue.
    pub dead: BTreeMap<String, i64>,
    /// The idempotency keys of the request whose reply was lost, and of its repeats.
    pub keys: Vec<String>,
    /// Whether the service has refused such a repeat, because it knows the key with other content.
    pub is_key_refused: bool,
    /// The addresses of the files that one version has changed, and that the other one cannot see.
    pub unshared_files: BTreeSet<String>,
    /// Whether the time of the overlap could not be skipped.
    pub lacks_clock: bool,
    pub history: Option<PathBuf>,
    pub duration: Duration,
}

impl Failure {
    pub(super) fn text(&self) -> &str {
        let (Self::Refused(text)
        | Self::Rows(text)
        | Self::Start(text)
        | Self::Migration(text)
        | Self::Harness(text)) = self;
        text
    }
}

impl Observation {
    /// Returns the calls with which workers have received messages.
    pub(super) fn deliveries(&self) -> impl Iterator<Item = (Version, &AnsweredCall)> {
        let calls = self.calls.iter().map(|(version, call)| (*version, call));
        calls.filter(|(_, call)| call.received > 0)
    }

    /// Returns how often each job was delivered. The key is `None` if the library names no job.
    pub(super) fn attempts(&self) -> BTreeMap<Option<&String>, usize> {
        let mut attempts = BTreeMap::new();
        for (_, call) in self.deliveries() {
            *attempts.entry(call.job.as_ref()).or_default() += call.received;
        }
        attempts
    }

    /// Returns the names of the jobs that workers have received or loaded.
    pub(super) fn jobs(&self) -> impl Iterator<Item = &String> {
        self.calls.iter().filter_map(|(_, call)| call.job.as_ref())
    }
}
