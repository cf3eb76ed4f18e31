//! What the deployments of one test have shown.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_checker::check::{CheckResult, Finding, QUEUE_MESSAGES, Rule, Violation};
use rehearsal_checker::history::{Entry, Event, ExitCause};
use rehearsal_core::evidence::{
    AnsweredCall, FileAccess, Hit, Moment, Reason, RejectionCause, is_default,
};
use rehearsal_core::ids::FaultId;
use serde::{Deserialize, Serialize};

use crate::compare::State;
use crate::model::outcome::{MarkReason, ReasonId};
use crate::model::point::{CrashPoint, TestCase};
use crate::recording::shortfall::Shortfall;
use crate::timing::finish::{Unfinished, WaitEnd};
use crate::timing::horizon::Age;

/// One test, with the attempts that decide its outcome.
#[derive(Serialize, Deserialize)]
pub struct RecordedTest {
    pub test: TestCase,
    pub first: Attempt,
    /// The attempt on fresh processes and in careful steps, if the first needed to be confirmed.
    pub confirmation: Option<Attempt>,
    /// The real time that all attempts took.
    pub duration: Duration,
    /// Whether it comes from the recording of an earlier exploration.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_reused: bool,
}

/// The last of a series of attempts. The earlier ones missed their fault.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    /// The number of this attempt in its series, from 1.
    pub number: u32,
    /// The equivalent point that was used, because the system did not make the planned call.
    pub substitute: Option<CrashPoint>,
    /// The error says why the harness could not start a deployment.
    pub run: Result<TestRun, String>,
    /// The latest of the earlier attempts in which a held call timed out, and the state was then wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damaged: Option<Box<Self>>,
}

/// What one deployment has shown.
#[derive(Serialize, Deserialize)]
pub struct TestRun {
    /// The path of the history, from the run's directory.
    pub history: PathBuf,
    /// Whether the follow-up message was due even if the fault stops its process.
    pub forces_follow_up: bool,
    pub observed: Result<Observed, Abort>,
    /// The calls up to the shutdown, in the order of their replies.
    pub calls: Vec<AnsweredCall>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub check: Check,
    #[serde(default, skip_serializing_if = "is_default")]
    pub incidents: Incidents,
    #[serde(default, skip_serializing_if = "is_default")]
    pub file_access: FileAccess,
    /// The history lines around the fault, if the test did not pass.
    pub excerpt: Vec<String>,
    /// Whether the judge has asked for more time that the deployment could not give.
    pub is_out_of_time: bool,
}

/// An error that has ended a test after its deployment had started.
#[derive(Serialize, Deserialize)]
pub struct Abort {
    pub cause: AbortCause,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AbortCause {
    /// A process exits again and again.
    CrashLoop,
    /// A restarted process is asleep, and never becomes ready.
    NeverReady,
    Harness,
}

/// What a test saw while its deployment was running.
#[derive(Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Observed {
    /// When the workload began.
    pub submitted: Moment,
    pub injected: Injected,
    /// Why the client first repeated a submission that may have succeeded.
    pub uncertain_submission: Option<String>,
    pub has_repeated_submission: bool,
    /// The first hit of each fault.
    pub hits: Vec<Option<Hit>>,
    pub recovered: Settled,
    /// When the work for `recovered` ended.
    pub recovered_at: Moment,
    /// The reason why time could not be skipped as far as the test asked.
    pub obstacle: Option<String>,
    /// The state after the follow-up message.
    pub follow_up: Option<Settled>,
    /// Whether the state was right until the watch for late effects, so that any damage comes from a
    /// timer that the fault has started.
    pub was_right_at_first: bool,
    /// See [`ReasonId::BlockedQueue`] and [`ReasonId::NotResumed`].
    pub is_blocked: bool,
    /// Whether any wait was fast.
    pub has_hurried: bool,
    /// The two idempotency keys with which a service has got the same write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_keys: Option<[String; 2]>,
    /// The other fields are from before this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_run: Option<SecondRun>,
}

/// A way in which the job of a damaged test gets to run once more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Chance {
    /// The job is periodic, so this run also happens in production.
    NextRun {
        period: Duration,
        /// The time from the first submission to the second. It is the period, or the horizon if that
        /// is longer, because the test has waited for that.
        interval: Duration,
    },
    /// Another job is periodic, and reads what this one writes. It runs as the second message.
    Sweep {
        /// The kind of message of that job.
        kind: String,
        period: Duration,
        interval: Duration,
    },
    /// Nothing repeats the job. The run shows what a retry would do.
    Redelivery,
}

/// What the system did after the message was submitted again.
#[derive(Serialize, Deserialize)]
pub struct SecondRun {
    pub chance: Chance,
    pub state: State,
}

impl Observed {
    /// Returns whether the fault has hit, and the system has then given up on its only message.
    pub fn allows_second_chance(&self) -> bool {
        self.hits.iter().all(Option::is_some)
            && self.recovered.is_idle()
            && self.follow_up.is_none()
            && self.injected.endless_wait.is_none()
            && self.injected.rejection.is_none()
    }

    /// Returns when the test began. A race at startup holds its call before the first message.
    pub(crate) fn began(&self) -> Moment {
        let fault = self.hits.iter().flatten().next();
        fault.map_or(self.submitted, |hit| hit.at.min(self.submitted))
    }
}

/// What happened while the faults were injected.
#[derive(Default, Serialize, Deserialize)]
pub struct Injected {
    /// The engine's faults, one for each part of the test that is injected at a call.
    pub faults: Vec<FaultId>,
    pub rejection: Option<Rejection>,
    /// The reason why the fault could not have its full effect.
    #[serde(deserialize_with = "Shortfall::read")]
    pub shortfall: Option<Shortfall>,
    /// Facts about the faults that limit what a pass means.
    pub notes: Vec<String>,
    /// How long a process has waited for a call that is never answered, if it did not give up.
    pub endless_wait: Option<Duration>,
    /// Whether a process stopped waiting for a call that a race test held. That is an error for the
    /// process, so any damage need not come from the race.
    pub has_timed_out: bool,
    /// The state just before the caller got its first permanent error.
    pub state_at_error: Option<State>,
    /// The evidence that a poison message would kill its worker for ever. The fault has then ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endless_loop: Option<EndlessLoop>,
    /// The time from the start of an outage until a message was set aside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlasted: Option<Duration>,
    /// Whether a held process took its own message again, so that its lease was ended a second time. That counts as
    /// another hit of the fault.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_expired_twice: bool,
    /// Whether a process exited after SIGTERM without waiting for its call.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_abandoned_job: bool,
}

/// The evidence that a crash loop has no end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndlessLoop {
    /// Several attempts in a row have found the same durable state, so nothing counts them.
    Uncounted,
    /// There were more attempts than any common library allows.
    Unlimited,
}

/// The client gave up on submitting a message.
#[derive(Serialize, Deserialize)]
pub struct Rejection {
    pub reason: String,
    pub cause: RejectionCause,
}

/// The state in which the system settled after a workload.
#[derive(Serialize, Deserialize)]
pub struct Settled {
    pub state: State,
    pub unfinished: Option<Unfinished>,
    pub circumstances: Circumstances,
    /// The long waits that have led to `state`, starting with the first.
    pub waits: Vec<Wait>,
}

impl Settled {
    pub fn pending(&self) -> &[Reason] {
        self.unfinished
            .as_ref()
            .map_or(&[], |unfinished| &unfinished.reasons)
    }

    pub fn is_idle(&self) -> bool {
        self.pending().is_empty()
    }

    /// Returns whether any wait has ended for this reason.
    pub fn has_wait_end(&self, end: WaitEnd) -> bool {
        self.waits.iter().any(|wait| wait.end == end)
    }
}

/// The facts at the time of a state that can excuse a difference in it.
#[derive(Serialize, Deserialize)]
pub struct Circumstances {
    /// The time of the last reply so far.
    pub until: Moment,
    /// When the follow-up message was submitted. Its writes are not those of the first job.
    pub followed_up: Option<Moment>,
    /// The first hit of the first fault.
    pub hit: Option<Hit>,
    /// How often each fault has been triggered.
    pub hit_counts: Vec<usize>,
    /// The name of each message that has reached a terminal state, with the last such state.
    pub terminals: Vec<(String, String)>,
    /// A dead-letter queue that has a message. The first recordings name it only if the fault persists.
    pub dead_letters: Option<String>,
    /// The number of messages in all dead-letter queues. The first recordings lack it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dead_letter_count: usize,
}

/// A wait in skipped time.
#[derive(Serialize, Deserialize)]
pub struct Wait {
    pub age: Age,
    /// The state at its start, and whether no work was pending then.
    pub before: State,
    pub was_idle: bool,
    pub end: WaitEnd,
    /// The state before the wait leaped ahead in time, and whether no work was pending then. Set
    /// only if the wait has leaped while no long timer was known.
    pub before_leap: Option<(State, bool)>,
}

/// The results of the checker that a test can rely on.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// The errors, apart from calls of unknown messages. Those are harmless, because the comparison
    /// needs no correlation.
    pub(crate) errors: Vec<MarkReason>,
    pub(crate) inconclusive: Vec<MarkReason>,
    /// The violations that cannot come from an overlooked event, apart from `queue_mismatches`.
    pub(crate) violations: Vec<MarkReason>,
    /// The violations which say that the queues have other messages than the harness has counted.
    pub(crate) queue_mismatches: Vec<MarkReason>,
    /// The first request that a stub has no route for.
    pub(crate) unmatched_request: Option<MarkReason>,
}

impl Check {
    /// `entries` is the history that was checked.
    pub fn new(result: &CheckResult, entries: &[Entry]) -> Self {
        let diagnostic =
            |finding: &Finding| MarkReason::new(ReasonId::Diagnostic(finding.kind), &finding.text);
        let rule = |violation: &Violation| {
            MarkReason::new(ReasonId::Rule(violation.rule), &violation.text)
        };
        let counts_queues = |entry: &Entry| matches!(&entry.event, Event::Counted { total, .. } if total == QUEUE_MESSAGES);
        let is_queue_mismatch = |violation: &&Violation| {
            let mut cited = entries
                .iter()
                .filter(|entry| violation.evidence.contains(&entry.seq));
            violation.rule == Rule::TotalMismatch && cited.any(counts_queues)
        };
        let certain = result
            .violations
            .iter()
            .filter(|violation| !result.is_ambiguous(violation));
        let (queue_mismatches, violations): (Vec<_>, Vec<_>) = certain.partition(is_queue_mismatch);
        let errors = result
            .errors
            .iter()
            .filter(|error| !result.ambiguities.contains(error));
        Self {
            errors: errors.map(diagnostic).collect(),
            inconclusive: result.inconclusive.iter().map(diagnostic).collect(),
            violations: violations.into_iter().map(rule).collect(),
            queue_mismatches: queue_mismatches.into_iter().map(rule).collect(),
            unmatched_request: result.unmatched_request().map(diagnostic),
        }
    }
}

/// The events of a history that the harness did not cause, and from which a system may recover.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct Incidents {
    pub(crate) network_warnings: Vec<String>,
    /// Describes the first consumer that lost its partitions during a job.
    pub(crate) eviction: Option<String>,
    /// Describes each process that exited by itself.
    pub(crate) exits: BTreeSet<String>,
}

impl Incidents {
    pub fn new(entries: &[Entry], network_warnings: Vec<String>) -> Self {
        let eviction = entries.iter().find_map(|entry| match &entry.event {
            Event::Evicted {
                caller,
                reason,
                receipts,
            } if !receipts.is_empty() => Some(format!(
                "{caller} lost its partitions during a job, because {reason}"
            )),
            _ => None,
        });
        let exits = entries.iter().filter_map(|entry| match &entry.event {
            Event::Exited {
                incarnation,
                code,
                signal,
                cause: ExitCause::Unexpected,
                ..
            } => {
                let status = code.map(|code| format!("code {code}")).or(signal.clone());
                Some(format!(
                    "`{}` exited by itself with {}",
                    incarnation.role, status?
                ))
            }
            _ => None,
        });
        Self {
            network_warnings,
            eviction,
            exits: exits.collect(),
        }
    }
}
