//! The runs of a rollout, and their steps.

use std::fmt;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Version::{self, New, Old};
use serde::{Deserialize, Serialize};

pub use crate::model::direction::Direction;

/// The number of jobs that the old version has done before a migration. psycopg prepares a statement on its
/// sixth use, and only a prepared statement notices a new column.
pub const WARM_UPS: u32 = 6;

/// An order in which to deploy. Each lets the versions meet in more ways than the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Stop all old processes, migrate, and start the new ones.
    Stop,
    /// Migrate, replace the workers, and then replace the servers.
    WorkersFirst,
    /// Migrate, and then replace the processes in any order.
    Rolling,
    /// New processes may even start before the migration.
    Unordered,
}

impl Order {
    pub const ALL: [Self; 4] = [
        Self::Stop,
        Self::WorkersFirst,
        Self::Rolling,
        Self::Unordered,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::WorkersFirst => "workers-first",
            Self::Rolling => "rolling",
            Self::Unordered => "unordered",
        }
    }
}

/// Which version does what in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Script {
    /// One version does all the work.
    Reference(Version),
    /// The same again, which shows the values that vary.
    SecondReference(Version),
    OldMessage,
    /// Like `OldMessage`, but it is submitted after the migration, which has then not converted its rows.
    OldServer,
    NewMessage,
    NewSchema,
    OldSchema,
    /// Like `NewMessage`, but the new workers never come.
    Rollback,
    /// Like `NewSchema`, but the old processes start after the migration, and stay.
    OldRestarted,
}

/// One occurrence of a call by a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub process: RoleName,
    pub call: NormalizedCall,
    pub reply: ReplyKind,
    /// Which occurrence it is, counted from 1.
    pub nth: u32,
}

/// How far the workers of the submitting version get before they are replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cut {
    /// In a mixed run, they never get the message. In a reference, they are never replaced.
    None,
    /// They finish the job that enqueues another with this call.
    Enqueue(Call),
    /// They do all work that is due at once.
    Delayed,
    /// They make this request, but its reply is lost.
    LostReply(Call),
}

/// What happens before the message of a run. Runs can be compared only if this is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Prologue {
    /// The old version does [`WARM_UPS`] jobs.
    Warm,
    Cold,
    /// Like `Cold`, for a sample whose rows fit only the new schema.
    LateRows,
}

/// One rehearsal of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub script: Script,
    pub cut: Cut,
    pub prologue: Prologue,
}

/// How long the processes work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// For the time in which both versions run during a deploy.
    Overlap,
    /// Until no work is left, or the rest is hopeless.
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Replaces the processes that have another version. `None` stops them.
    Deploy {
        servers: Option<Version>,
        workers: Option<Version>,
    },
    Migrate,
    /// Loads the rows of a sample, which otherwise happens before the first step.
    LoadRows,
    /// Runs `messages.setup` or a sample's login, unless that has happened.
    SetUp,
    WarmUp,
    Submit(Version),
    /// Submits the message, and stops all processes at the [`Cut`].
    SubmitUntilCut(Version),
    Work(Wait),
}

const STOP: Step = Step::Deploy {
    servers: None,
    workers: None,
};

fn deploy(servers: Version, workers: impl Into<Option<Version>>) -> Step {
    Step::Deploy {
        servers: Some(servers),
        workers: workers.into(),
    }
}

impl Script {
    pub(super) fn direction(self) -> Direction {
        match self {
            Self::Reference(_) | Self::SecondReference(_) => Direction::Upgrade,
            Self::OldMessage | Self::OldServer => Direction::OldMessage,
            Self::NewMessage => Direction::NewMessage,
            Self::NewSchema => Direction::NewSchema,
            Self::OldSchema => Direction::OldSchema,
            Self::Rollback | Self::OldRestarted => Direction::Rollback,
        }
    }

    /// Returns the version that submits the message.
    pub(super) fn submitter(self) -> Version {
        match self {
            Self::Reference(version) | Self::SecondReference(version) => version,
            Self::OldMessage | Self::OldServer | Self::NewSchema | Self::OldRestarted => Old,
            Self::NewMessage | Self::OldSchema | Self::Rollback => New,
        }
    }
}

impl Run {
    /// Returns the steps. `migrates` is whether the migration changes anything.
    pub fn steps(&self, migrates: bool) -> Vec<Step> {
        let submitter = self.script.submitter();
        let is_cut = self.cut != Cut::None;
        let mut steps = self.first_steps();
        // This also restarts the old workers, so that only `NewSchema` tests their open connections.
        let migration: &[Step] = match (migrates, self.prologue) {
            (false, _) => &[],
            (true, Prologue::LateRows) => &[STOP, Step::Migrate, Step::LoadRows],
            (true, _) => &[STOP, Step::Migrate],
        };
        let submit = |workers: Option<Version>| match (is_cut, workers) {
            (true, _) => vec![
                deploy(submitter, submitter),
                Step::SetUp,
                Step::SubmitUntilCut(submitter),
            ],
            (false, None) => vec![deploy(submitter, None), Step::Submit(submitter)],
            (false, workers) => vec![
                deploy(submitter, workers),
                Step::SetUp,
                Step::Submit(submitter),
            ],
        };
        let finish = |version| [deploy(version, version), Step::Work(Wait::End)];
        let overlap = Step::Work(Wait::Overlap);
        let parts: &[&[Step]] = match self.script {
            Script::Reference(Old) | Script::SecondReference(Old) => {
                &[&submit(Some(Old)), &finish(Old), migration]
            }
            Script::Reference(New) | Script::SecondReference(New) | Script::OldServer => {
                &[migration, &submit(Some(New)), &finish(New)]
            }
            Script::OldMessage => &[&submit(None), migration, &finish(New)],
            Script::NewMessage => &[
                migration,
                &submit(Some(Old)),
                &[deploy(New, Old), overlap],
                &finish(New),
            ],
            Script::NewSchema => &[&[Step::Migrate, Step::Submit(Old), overlap], &finish(New)],
            Script::OldSchema => &[&submit(Some(New)), &[overlap, Step::Migrate], &finish(New)],
            Script::Rollback | Script::OldRestarted => {
                &[migration, &submit(Some(Old)), &finish(Old)]
            }
        };
        steps.extend(parts.concat());
        steps
    }

    fn first_steps(&self) -> Vec<Step> {
        let is_only_new = matches!(
            self.script,
            Script::Reference(New) | Script::SecondReference(New)
        );
        match self.prologue {
            Prologue::Warm => vec![deploy(Old, Old), Step::SetUp, Step::WarmUp],
            _ if is_only_new => Vec::new(),
            Prologue::Cold => vec![deploy(Old, Old), Step::SetUp],
            Prologue::LateRows => vec![deploy(Old, Old)],
        }
    }

    /// Returns the number of messages that the run submits.
    pub fn messages(&self) -> u32 {
        match self.prologue {
            Prologue::Warm => WARM_UPS + 1,
            Prologue::Cold | Prologue::LateRows => 1,
        }
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.script {
            Script::Reference(version) => write!(f, "the {version} version alone")?,
            Script::SecondReference(version) => write!(f, "the {version} version alone again")?,
            Script::OldServer => f.write_str("old message after the migration")?,
            Script::OldRestarted => f.write_str("rollback with an old message")?,
            script => script.direction().fmt(f)?,
        }
        match &self.cut {
            Cut::None => Ok(()),
            Cut::Enqueue(Call {
                process,
                call,
                nth: 1,
                ..
            }) => write!(f, ", enqueued by `{process}` with `{call}`"),
            Cut::Enqueue(Call {
                process, call, nth, ..
            }) => write!(f, ", enqueued by `{process}` with `{call}` (call {nth})"),
            Cut::Delayed => f.write_str(", delayed"),
            Cut::LostReply(Call { call, .. }) => write!(f, ", after a lost reply to `{call}`"),
        }
    }
}
