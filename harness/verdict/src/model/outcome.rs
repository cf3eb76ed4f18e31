//! The result of one test.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_checker::check::{FindingKind, Rule};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::compare::{Difference, describe_all};
use crate::model::fate::Fate;
use crate::model::flow::{Event, FlowCall};
use crate::model::mark::Mark;
use crate::model::point::TestCase;

/// The result of one test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Outcome {
    /// The fault, and the place at which it was injected.
    pub test: TestCase,
    /// The result, such as `survived` or `lost`.
    pub mark: Mark,
    /// The unfinished work, rule violations and errors that explain the result.
    pub reasons: Vec<MarkReason>,
    /// The differences from the fault-free runs.
    pub differences: Vec<Difference>,
    /// What has become of each message, from M1 on. An entry is `None` if the state does not tell.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fates: Vec<Option<Fate>>,
    /// How often the first fault was injected. For a poison message, it is the number of attempts.
    #[serde(default)]
    pub hits: usize,
    /// The time from the start of an outage until the system set a message aside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlasted: Option<Duration>,
    /// Whether a process exited after SIGTERM without finishing its job.
    #[serde(skip)]
    pub has_abandoned_job: bool,
    /// Facts that limit what a pass means, but do not fail the test.
    pub notes: Vec<String>,
    /// The result of the follow-up message, if the test called for one.
    pub follow_up: Option<FollowUp>,
    /// What happened when the job of a failed test ran once more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_chance: Option<SecondChance>,
    /// Whether the state is that of a system that never got any work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_untouched: bool,
    /// The time from the fault to the end of the work, in the system's own time, if the test survived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Duration>,
    /// Whether the test ran in an earlier exploration, and nothing that it depends on has changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reused: bool,
    /// The number of times that the test ran. A test is retried if its fault is not triggered.
    pub attempts: u32,
    /// The duration of all attempts.
    pub duration: Duration,
    /// The path of the history file, if the deployment started.
    pub history: Option<PathBuf>,
    /// The history lines that explain the result.
    pub excerpt: Vec<String>,
    /// Whether a long wait has ended early.
    #[serde(skip)]
    pub is_cut_short: bool,
    /// Whether the test went to the horizon with no work pending, in case a periodic task repairs it.
    #[serde(skip)]
    pub awaited_sweeper: bool,
    /// The work and the faults in order, if the test did not pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sequence: Vec<Event>,
    /// The faults that can follow this one, if pairs were requested. The flag of each tells whether
    /// only recovery makes its call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub second_faults: Vec<(bool, TestCase)>,
}

/// The result of the *follow-up message*: one more message after a correct recovery, which shows
/// whether the system still works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FollowUp {
    Passed,
    Failed,
    /// The message was not submitted, because the control runs for it did not pass.
    Skipped,
}

/// The result of running the job of a failed test once more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SecondChance {
    /// The job is periodic, with this period, and its next run has repaired the damage.
    RepairedByNextRun(Duration),
    /// The job is periodic. The differences of the test are those that remain after its next run.
    OutlastsNextRun(Duration),
    /// A second delivery has led to the correct state.
    RetryIsSafe,
    /// A second delivery has done this work again.
    RetryRepeats(Box<Difference>),
    /// Work was still missing or wrong after a second delivery.
    RetryFails,
}

impl SecondChance {
    /// Returns whether the job has run again, and has left its work unfinished.
    pub(crate) fn is_in_vain(&self) -> bool {
        matches!(self, Self::OutlastsNextRun(_) | Self::RetryFails)
    }
}

/// One reason for the mark of a test, other than a difference in the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkReason {
    /// The kind of reason.
    pub id: ReasonId,
    /// The description for the user. Its wording is not stable.
    pub text: String,
}

/// The kind of a [`MarkReason`]. In JSON it is the string that [`ReasonId::as_str`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReasonId {
    /// The history violates a rule of the checker.
    Rule(Rule),
    /// The checker could not reach a verdict.
    Diagnostic(FindingKind),
    /// Work was pending at the time limit.
    UnfinishedWork,
    /// The state was read at the time limit, and the system may have repaired it later.
    TimeLimit,
    /// A process could not start again after the fault.
    CannotStart,
    /// The client gave up on submitting a message.
    NotAccepted,
    /// The client repeated a submission for a reason other than the fault.
    RepeatedSubmission,
    /// The state was correct after the fault, but not after the follow-up message.
    FollowUpFailed,
    /// The system did not make the call at which the fault was to be injected.
    NotReached,
    /// The fault was triggered, but could not have its full effect.
    FaultIncomplete,
    /// The harness could not run the test, or a control run that the test needs.
    RehearsalFailed,
    /// The harness refused a write, which may have caused the failure.
    RefusedWrite,
    /// A process never stopped waiting for a reply.
    NoTimeout,
    /// After a permanent error, the next message never got as far as the refused call.
    BlockedQueue,
    /// After an outage, the work of a new message never began.
    NotResumed,
    /// The recovery took longer than `limits.recovery`.
    SlowRecovery,
    /// The database aborted a statement to end a deadlock.
    Deadlock,
    /// In a race, a statement violated a unique constraint.
    UniqueViolation,
    /// A running consumer lost its partitions, because it was silent for too long.
    Evicted,
    /// A message kills its worker at every attempt, and nothing ends that.
    CrashLoop,
    /// A message was set aside, although the fault has not made it impossible.
    SetAside,
    /// A message without a fault is not done, because another one was impossible.
    SharedFate,
    /// A message was set aside, but the status that its submission wrote does not show that.
    StaysPending,
    /// A request was repeated with another idempotency key.
    KeyChanged,
}

impl ReasonId {
    /// The variants that do not come from the checker.
    const OWN: [Self; 22] = [
        Self::UnfinishedWork,
        Self::TimeLimit,
        Self::CannotStart,
        Self::NotAccepted,
        Self::RepeatedSubmission,
        Self::FollowUpFailed,
        Self::NotReached,
        Self::FaultIncomplete,
        Self::RehearsalFailed,
        Self::RefusedWrite,
        Self::NoTimeout,
        Self::BlockedQueue,
        Self::NotResumed,
        Self::SlowRecovery,
        Self::Deadlock,
        Self::UniqueViolation,
        Self::Evicted,
        Self::CrashLoop,
        Self::SetAside,
        Self::SharedFate,
        Self::StaysPending,
        Self::KeyChanged,
    ];

    /// Returns the stable ID, such as `message-lost`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rule(rule) => rule.id(),
            Self::Diagnostic(kind) => kind.id(),
            Self::UnfinishedWork => "unfinished-work",
            Self::TimeLimit => "time-limit",
            Self::CannotStart => "cannot-start",
            Self::NotAccepted => "not-accepted",
            Self::RepeatedSubmission => "repeated-submission",
            Self::FollowUpFailed => "follow-up-failed",
            Self::NotReached => "not-reached",
            Self::FaultIncomplete => "fault-incomplete",
            Self::RehearsalFailed => "rehearsal-failed",
            Self::RefusedWrite => "refused-write",
            Self::NoTimeout => "no-timeout",
            Self::BlockedQueue => "blocked-queue",
            Self::NotResumed => "not-resumed",
            Self::SlowRecovery => "slow-recovery",
            Self::Deadlock => "deadlock",
            Self::UniqueViolation => "unique-violation",
            Self::Evicted => "evicted",
            Self::CrashLoop => "crash-loop",
            Self::SetAside => "set-aside",
            Self::SharedFate => "shared-fate",
            Self::StaysPending => "stays-pending",
            Self::KeyChanged => "key-changed",
        }
    }

    /// Returns whether `rehearse explain` has a page for the ID.
    pub fn has_page(self) -> bool {
        matches!(self, Self::Rule(_) | Self::Diagnostic(_))
    }

    pub(crate) fn parse(id: &str) -> Option<Self> {
        Self::all().find(|reason| reason.as_str() == id)
    }

    fn all() -> impl Iterator<Item = Self> {
        let rules = Rule::ALL.iter().copied().map(Self::Rule);
        let diagnostics = FindingKind::ALL.iter().copied().map(Self::Diagnostic);
        rules.chain(diagnostics).chain(Self::OWN)
    }
}

impl Hash for ReasonId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl Ord for ReasonId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl PartialOrd for ReasonId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for ReasonId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for ReasonId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let id = String::deserialize(deserializer)?;
        Self::parse(&id).ok_or_else(|| serde::de::Error::custom(format!("unknown reason `{id}`")))
    }
}

impl MarkReason {
    pub(crate) fn new(id: ReasonId, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { id, text }
    }
}

impl fmt::Display for MarkReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.id.has_page() {
            write!(f, "{}: ", self.id.as_str())?;
        }
        f.write_str(&self.text)
    }
}

impl Outcome {
    /// Creates the outcome of a test that hit a harness error.
    pub fn error(test: &TestCase, error: &impl fmt::Display) -> Self {
        Self {
            test: test.clone(),
            mark: Mark::Error,
            reasons: vec![MarkReason::new(
                ReasonId::RehearsalFailed,
                error.to_string(),
            )],
            differences: Vec::new(),
            fates: Vec::new(),
            hits: 0,
            outlasted: None,
            has_abandoned_job: false,
            notes: Vec::new(),
            follow_up: None,
            second_chance: None,
            is_untouched: false,
            recovery: None,
            is_reused: false,
            attempts: 1,
            duration: Duration::ZERO,
            history: None,
            excerpt: Vec::new(),
            is_cut_short: false,
            awaited_sweeper: false,
            sequence: Vec::new(),
            second_faults: Vec::new(),
        }
    }

    pub(crate) fn has_reason(&self, id: ReasonId) -> bool {
        self.reasons.iter().any(|reason| reason.id == id)
    }

    /// Returns the fate of the victim, or of the only message.
    pub(crate) fn fate_of_target(&self) -> Option<Fate> {
        let number = self
            .test
            .load()
            .victim
            .or((self.test.messages == 1).then_some(1))?;
        *self.fates.get(number as usize - 1)?
    }

    /// Returns the events that came after the first fault.
    pub(crate) fn after_fault(&self) -> impl Iterator<Item = &Event> + Clone {
        self.sequence
            .iter()
            .skip_while(|event| !matches!(event, Event::Fault { .. }))
    }

    /// Returns how often the sequence has `call`.
    pub(crate) fn count(&self, call: &FlowCall) -> usize {
        let events = self.sequence.iter();
        events.filter(|event| event.is(call)).count()
    }

    /// Returns the lines that say why the test did not pass.
    pub fn problems(&self) -> Vec<String> {
        let reasons = self.reasons.iter().map(ToString::to_string);
        reasons.chain(describe_all(&self.differences)).collect()
    }

    /// Returns the pairs that start with this test's fault. See `second_faults` for the flag.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (bool, TestCase)> {
        self.second_faults.iter().map(|(is_recovery_only, then)| {
            let pair = TestCase {
                then: Some(Box::new(then.clone())),
                ..self.test.clone()
            };
            (*is_recovery_only, pair)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_id_survives_json() {
        for id in ReasonId::all() {
            let json = serde_json::to_value(id).unwrap();
            assert_eq!(serde_json::from_value::<ReasonId>(json).unwrap(), id);
        }
        assert!(serde_json::from_str::<ReasonId>("\"nope\"").is_err());
    }

    #[test]
    fn json_page_lists_every_own_id() {
        let page = include_str!("../../../../docs/reference/json.md");
        for id in ReasonId::OWN.map(ReasonId::as_str) {
            assert!(page.contains(&format!("`{id}`")), "{id}");
        }
    }
}
