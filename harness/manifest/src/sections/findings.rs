//! Reads `findings`. A *finding* is a behavior that is not always a bug, such as a redelivery. This
//! section sets the severity of each finding.

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, text};
use crate::yaml::node::Node;

/// The severity of each configurable check.
#[derive(Clone, Copy, Debug)]
pub struct Findings {
    /// The severity if two running processes work on the same job at the same time.
    pub two_owners: Level,
    /// The severity if a message is redelivered while it is in flight, although no fault was
    /// injected.
    pub redelivery: Level,
    /// The severity if a dead-letter queue contains a message for a finished job.
    pub finished_dead_letter: Level,
    /// The severity if a queue message is deleted before its job's terminal state is stored
    /// durably.
    pub early_delete: Level,
}

impl Default for Findings {
    fn default() -> Self {
        let default = |key| Level::from_name(FindingsKeys::ALL.key(key).default_literal());
        Self {
            two_owners: default(FindingsKeys::TWO_OWNERS),
            redelivery: default(FindingsKeys::REDELIVERY),
            finished_dead_letter: default(FindingsKeys::FINISHED_DEAD_LETTER),
            early_delete: default(FindingsKeys::EARLY_DELETE),
        }
    }
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The check is skipped.
    Off,
    /// The finding is reported, but the scenario passes.
    Warn,
    /// The scenario fails.
    Fail,
}

impl Level {
    const ALL: &'static [&'static str] = &["off", "warn", "fail"];

    /// Parses one of the names in [`Self::ALL`].
    fn from_name(word: &str) -> Self {
        match word {
            "off" => Self::Off,
            "fail" => Self::Fail,
            _ => Self::Warn,
        }
    }
}

keys! {
    FindingsKeys: "findings", "Severity of findings";

    /// The severity of `two-owners`: two running processes received the same job from one queue,
    /// and both kept working on it. Work means an attempt, a checkpoint, an external write or a
    /// terminal stage. If `attempts` is not set, any change counts as work.
    TWO_OWNERS("two_owners") { shape: Words(Level::ALL), default: Literal("warn"), example: "fail" }
    /// The severity of `redelivery`: a message was redelivered while it was in flight, although no
    /// fault was injected. This usually means that the visibility timeout is too short. A
    /// redelivery is not reported if the worker had moved on to other messages. It is also not
    /// reported if the worker's last action was to change the message's visibility timeout.
    REDELIVERY("redelivery") { shape: Words(Level::ALL), default: Literal("warn"), example: "off" }
    /// The severity of `finished-dead-letter`: when the system is idle, a dead-letter queue
    /// contains a message for a finished job. Redriving that message would repeat the work.
    FINISHED_DEAD_LETTER("finished_dead_letter") {
        shape: Words(Level::ALL),
        default: Literal("warn"),
        example: "fail",
    }
    /// The severity of `early-delete`: a message was deleted before its job was finished. Lower the
    /// severity for libraries with at-most-once delivery, such as huey, or Celery without
    /// `acks_late`. A lost job still fails the scenario. With `off`, one terminal state can also
    /// count for several subscribers.
    EARLY_DELETE("early_delete") {
        shape: Words(Level::ALL),
        default: Literal("fail"),
        example: "off",
    }
}

pub(crate) fn read_findings<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Findings> {
    let table = Table::read(cx, node, FindingsKeys::ALL, "`findings`")?;
    let mut level = |key: &'static str, default: Level| {
        let Some(node) = table.get(key) else {
            return Some(default);
        };
        let key_path = table.key_path(key);
        let written = text(cx, node, &key_path)?;
        choice(cx, node.span, key_path, written, Level::ALL).map(Level::from_name)
    };
    let default = Findings::default();
    let early_delete = level(FindingsKeys::EARLY_DELETE, default.early_delete);
    let two_owners = level(FindingsKeys::TWO_OWNERS, default.two_owners);
    let redelivery = level(FindingsKeys::REDELIVERY, default.redelivery);
    let finished_dead_letter = level(
        FindingsKeys::FINISHED_DEAD_LETTER,
        default.finished_dead_letter,
    );
    Some(Findings {
        early_delete: early_delete?,
        two_owners: two_owners?,
        redelivery: redelivery?,
        finished_dead_letter: finished_dead_letter?,
    })
}
