//! The runs without faults: what each is asked to do, and what it has shown.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use rehearsal_core::evidence::{AnsweredCall, FileAccess, Moment};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::text::plural;
use rehearsal_manifest::Manifest;
use serde::{Deserialize, Serialize};

use crate::compare::State;
use crate::model::error::JudgeError;
use crate::model::health::{StackTrace, Symptoms};
use crate::model::pairs;
use crate::model::point::Load;
use crate::model::reuse::Kind;
use crate::model::routine::Routine;
use crate::timing::activity::longest_pause;
use crate::timing::finish::Pace;
use crate::timing::horizon::Age;
use crate::timing::late::LateWork;

/// What the control runs before the first test have shown.
#[derive(Clone, Serialize, Deserialize)]
pub struct FirstControls {
    pub routine: Arc<Routine>,
    /// States of systems that had no work.
    pub idle: Vec<State>,
    /// States of a system that had no work and was restarted.
    pub restarted: Vec<State>,
    /// The exceptions that those systems have printed.
    pub idle_exceptions: Vec<StackTrace>,
    /// The calls that the processes make only at startup.
    pub startup: Vec<AnsweredCall>,
    /// Whether a job is waiting even without any message.
    pub has_recurring_job: bool,
    /// Two fault-free runs for each kind and number of messages.
    #[serde(with = "pairs")]
    pub fault_free: BTreeMap<Load, Vec<FaultFree>>,
    /// The samples whose runs did not pass. They do not stop the others.
    pub failed: Vec<(Load, JudgeError)>,
    pub registered_jobs: BTreeSet<String>,
    /// The time between two scheduled runs, for the samples whose library has reported one.
    #[serde(default)]
    pub periods: BTreeMap<String, Duration>,
    /// The calls that a system has made in the minutes after its work, which come from its timers.
    #[serde(default)]
    pub timer_calls: BTreeSet<NormalizedCall>,
}

impl FirstControls {
    /// Returns what the runs without work have shown.
    #[must_use]
    pub fn without_loads(&self) -> Self {
        Self {
            fault_free: BTreeMap::new(),
            failed: Vec::new(),
            ..self.clone()
        }
    }

    /// Keeps only the runs of `kinds`, and returns whether there are any.
    pub(super) fn retain(&mut self, kinds: &BTreeSet<Kind>) -> bool {
        self.fault_free.retain(|load, _| kinds.contains(&load.kind));
        self.failed.retain(|(load, _)| kinds.contains(&load.kind));
        !self.fault_free.is_empty() || !self.failed.is_empty()
    }
}

/// The result of one fault-free run.
#[derive(Clone, Serialize, Deserialize)]
pub struct FaultFree {
    pub state: State,
    /// The state after each of the [extra](Serial::extra) messages that the system has accepted.
    pub later: Vec<State>,
    /// In the runs for a race or for a [victim](Load::victim): the state before the last message.
    pub earlier: Option<State>,
    /// The states that the system went through during [`Serial::age`].
    pub aged: Vec<State>,
    /// The calls that were made for the first message.
    pub calls: Vec<AnsweredCall>,
    /// When the client got the reply to its first submission.
    pub accepted: Option<Moment>,
    /// The calls that were made for the second message. Only a live test needs them.
    #[serde(skip)]
    pub next_calls: Vec<AnsweredCall>,
    /// The body with which the first message was delivered. Only a live run needs it.
    #[serde(skip)]
    pub delivered: Option<String>,
    /// See [`Serial::late`].
    pub late: Vec<(Option<String>, LateWork)>,
    /// Whether a delayed message was still in a queue at the end.
    pub leaves_delayed: bool,
    /// The signs that the job of the first message has failed.
    pub symptoms: Symptoms,
    /// Whether all processes were asleep at some time, which rules out a busy loop.
    pub has_slept: bool,
    /// A write that was refused in this run is one that the system can do without.
    pub file_access: FileAccess,
}

impl FaultFree {
    /// See [`Pace::longest_pause`].
    pub fn longest_pause(&self, manifest: &Manifest, routine: &Routine) -> Duration {
        longest_pause(
            &self.calls,
            routine,
            pause_limit(manifest, !self.late.is_empty()),
        )
    }

    /// Returns the result that the run has if its first extra message counts as part of its load.
    pub(crate) fn with_next_message(&self) -> Option<Self> {
        let (state, later) = self.later.split_first()?;
        Some(Self {
            state: state.clone(),
            later: later.to_vec(),
            ..self.clone()
        })
    }
}

/// The time until late work says nothing about how fast a job is, so it is not a pause.
pub fn pause_limit(manifest: &Manifest, has_late_work: bool) -> Duration {
    if has_late_work {
        manifest.limits.observe
    } else {
        Duration::MAX
    }
}

/// The question that a control answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// In which state does the workload end, and which values vary?
    First,
    /// Have two runs agreed on a varying value by chance? It is asked before the tests, at most twice.
    Resampled { is_last: bool },
    /// The same question, after a test has shown a difference.
    Refining,
    /// Does another order of the messages end in another state?
    OtherOrder,
    /// Which values vary in that other state?
    OtherOrderAgain,
    /// What if the first message of a race is finished before the second comes?
    PromptLateWork,
    /// Does a new instance add records of its own?
    AfterRestart,
    /// What if the client submits its message twice?
    SubmittedTwice,
    /// What does time alone change?
    Aged(Age),
    /// What is the state after a periodic job has run again, this much later?
    NextRun(Duration),
    /// What if both requests of a race are answered before their jobs run?
    QueuedJobs,
    /// Does a second instance take over a job that is still running?
    Rival,
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::First => "the expected state",
            Self::Resampled { .. } | Self::Refining => "the values that vary",
            Self::OtherOrder | Self::OtherOrderAgain => "another order of the messages",
            Self::PromptLateWork => "late work that is not deferred",
            Self::AfterRestart => "the records of a new instance",
            Self::SubmittedTwice => "a repeated submission",
            Self::Aged(_) => "the changes that time alone causes",
            Self::NextRun(_) => "the next run of a periodic job",
            Self::QueuedJobs => "two requests whose jobs wait",
            Self::Rival => "the length of a lease",
        })
    }
}

/// Tells apart the runs of one workload, which must differ in their directories and generated IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variant {
    pub purpose: Purpose,
    /// Whether this is the second of two runs that are compared with each other.
    pub is_second: bool,
}

impl Variant {
    /// The variant of the first control run, which the tests have too.
    pub const FIRST: Self = Self::pair(Purpose::First)[0];

    pub const fn pair(purpose: Purpose) -> [Self; 2] {
        [
            Self {
                purpose,
                is_second: false,
            },
            Self {
                purpose,
                is_second: true,
            },
        ]
    }

    /// Returns a number that differs between any two runs with the same order of messages.
    pub fn number(self) -> u8 {
        let first = match self.purpose {
            Purpose::First | Purpose::SubmittedTwice => 0,
            Purpose::Refining | Purpose::OtherOrder | Purpose::OtherOrderAgain => 2,
            Purpose::AfterRestart => 4,
            Purpose::Aged(Age::Late) => 6,
            Purpose::Aged(Age::Horizon) => 7,
            Purpose::PromptLateWork => 8,
            Purpose::Resampled { is_last: false } => 10,
            Purpose::Resampled { is_last: true } => 12,
            Purpose::NextRun(_) => 14,
            Purpose::QueuedJobs => 16,
            Purpose::Rival => 18,
        };
        first + u8::from(self.is_second)
    }

    /// Returns whether the run is one of the only two that an expected state is first derived from.
    pub fn is_of_first_pair(self) -> bool {
        matches!(self.purpose, Purpose::First | Purpose::SubmittedTwice)
    }
}

/// The description of one fault-free run.
#[derive(Clone, Debug)]
pub struct Serial {
    pub load: Load,
    /// The numbers of the messages, in the order of submission.
    pub order: Vec<u32>,
    /// The number of further messages to submit after the state has been read.
    pub extra: u32,
    pub variant: Variant,
    /// How long the system must be silent after each message.
    pub observe: Duration,
    /// The late work of each kind of message that has any.
    pub late: Vec<(Option<String>, LateWork)>,
    /// Whether all late work is awaited after the last message, instead of after its own.
    pub defers_late_work: bool,
    /// If set, this much time is skipped at the end.
    pub age: Option<(Age, Pace)>,
}

impl Serial {
    /// Describes a run that submits the messages of `load` in their natural order.
    pub fn new(load: &Load, variant: Variant, observe: Duration) -> Self {
        Self {
            load: load.clone(),
            order: (1..=load.messages).collect(),
            extra: 0,
            variant,
            observe,
            late: Vec::new(),
            // The second message of a race does not wait for it either.
            defers_late_work: load.is_race,
            age: None,
        }
    }

    /// Returns the number of distinct messages in `order`.
    pub fn count(&self) -> u32 {
        self.order.iter().copied().max().unwrap_or_default()
    }
}

/// The name of a further control.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ControlId {
    /// The workload that has asked for the control.
    pub(crate) load: Load,
    /// Whether the last message of that workload is a follow-up message.
    pub(crate) has_follow_up: bool,
    pub(crate) order: Vec<u32>,
    pub purpose: Purpose,
}

impl fmt::Display for ControlId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let messages = plural(self.order.len(), "message");
        write!(f, "the control run for {}, with {messages}", self.purpose)?;
        let mut kinds = self.load.kind.iter().chain(&self.load.against);
        kinds.try_for_each(|kind| write!(f, " ({kind})"))
    }
}

/// One or two fault-free runs that the judge asks for. They run at the same time.
#[derive(Clone, Debug)]
pub struct Control {
    pub id: ControlId,
    pub runs: Vec<Serial>,
}

/// The reason why something cannot be derived from the control runs.
#[derive(Clone, Debug)]
pub enum Unavailable {
    /// These controls have not run. Add their results to the [`FurtherControls`], and ask again.
    Missing(Vec<Control>),
    Failed(JudgeError),
}

impl Unavailable {
    /// Turns a failure into a value, so that `?` passes on only the request for controls.
    pub(crate) fn into_failure<T>(self) -> Result<Result<T, JudgeError>, Self> {
        match self {
            Self::Failed(error) => Ok(Err(error)),
            missing @ Self::Missing(_) => Err(missing),
        }
    }
}

impl From<JudgeError> for Unavailable {
    fn from(error: JudgeError) -> Self {
        Self::Failed(error)
    }
}

type Results = BTreeMap<ControlId, Result<Vec<FaultFree>, JudgeError>>;

/// The results of the controls that the judge has asked for. Clones share them.
#[derive(Clone, Default)]
pub struct FurtherControls(Arc<RwLock<Results>>);

impl FurtherControls {
    pub fn insert(&self, id: ControlId, result: Result<Vec<FaultFree>, JudgeError>) {
        let mut results = self.0.write().unwrap_or_else(PoisonError::into_inner);
        results.insert(id, result);
    }

    /// Takes the results of `other` for the loads that `is_kept`.
    pub(super) fn adopt(&self, other: &Self, is_kept: impl Fn(&Load) -> bool) {
        for (id, result) in other.except(&BTreeSet::new()) {
            if is_kept(&id.load) {
                self.insert(id, result);
            }
        }
    }

    /// Returns the results of all controls but the `known` ones.
    pub(crate) fn except(&self, known: &BTreeSet<ControlId>) -> Results {
        let results = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let new = results.iter().filter(|(id, _)| !known.contains(id));
        new.map(|(id, runs)| (id.clone(), runs.clone())).collect()
    }

    pub(crate) fn ids(&self) -> Vec<ControlId> {
        let results = self.0.read().unwrap_or_else(PoisonError::into_inner);
        results.keys().cloned().collect()
    }

    /// Returns one result for each run of `control`.
    pub(crate) fn get(&self, control: Control) -> Result<Vec<FaultFree>, Unavailable> {
        let results = self.0.read().unwrap_or_else(PoisonError::into_inner);
        match results.get(&control.id).cloned() {
            Some(Ok(runs)) if runs.len() == control.runs.len() => Ok(runs),
            Some(Err(error)) => Err(error.into()),
            _ => Err(Unavailable::Missing(vec![control])),
        }
    }
}

impl Serialize for FurtherControls {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        pairs::serialize(
            &self.0.read().unwrap_or_else(PoisonError::into_inner),
            serializer,
        )
    }
}

impl<'de> Deserialize<'de> for FurtherControls {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Arc::new(RwLock::new(pairs::deserialize(
            deserializer,
        )?))))
    }
}
