//! Reading `findings`: what a system may do and be right all the same.

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, text};
use crate::yaml::node::Node;

/// What a system may do and be right all the same, each with what it makes of a scenario.
#[derive(Clone, Copy, Debug)]
pub struct Findings {
    /// Two living processes worked on one job at once.
    pub two_owners: Level,
    /// A message was delivered again while its owner had it in hand, and no fault had struck.
    pub redelivery: Level,
    /// A copy of a job that has its end lies in a dead-letter queue.
    pub finished_dead_letter: Level,
    /// A message was deleted before its end was durable.
    pub early_delete: Level,
}

impl Default for Findings {
    fn default() -> Self {
        let default = |key| Level::named(FindingsKeys::ALL.key(key).default_literal());
        Self {
            two_owners: default(FindingsKeys::TWO_OWNERS),
            redelivery: default(FindingsKeys::REDELIVERY),
            finished_dead_letter: default(FindingsKeys::FINISHED_DEAD_LETTER),
            early_delete: default(FindingsKeys::EARLY_DELETE),
        }
    }
}

/// What a finding makes of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// It is not looked for.
    Off,
    /// It is told, and the scenario passes.
    Warn,
    /// The scenario fails.
    Fail,
}

impl Level {
    const ALL: &'static [&'static str] = &["off", "warn", "fail"];

    /// Converts one of [`Self::ALL`].
    fn named(word: &str) -> Self {
        match word {
            "off" => Self::Off,
            "fail" => Self::Fail,
            _ => Self::Warn,
        }
    }
}

keys! {
    FindingsKeys: "findings", "What may be right all the same";

    /// Two living processes that received a job from one queue both went on working on it:
    /// `two-owners`. Work is an attempt (`attempts`), an announced stage, an outside write, an end;
    /// where no attempts are declared, whatever changed something.
    TWO_OWNERS("two_owners") { shape: Words(Level::ALL), default: Literal("warn"), example: "fail" }
    /// A message was delivered again while its owner had it in hand, and no fault had struck:
    /// `redelivery`. It is hidden for less time than the work takes, and nobody asks for more. An
    /// owner that asks for more messages and touches this one no more has let go of it, and so has
    /// one that last said for how long it stays hidden.
    REDELIVERY("redelivery") { shape: Words(Level::ALL), default: Literal("warn"), example: "off" }
    /// A dead-letter queue holds a copy of a job that has its end, once all is quiet:
    /// `finished-dead-letter`. Whoever puts such copies back does the work again.
    FINISHED_DEAD_LETTER("finished_dead_letter") {
        shape: Words(Level::ALL),
        default: Literal("warn"),
        example: "fail",
    }
    /// `early-delete`, which is a broken rule unless it is lowered here: for a library that
    /// promises at most once (huey, Celery without `acks_late`). A job that is then really lost
    /// still fails. With `off` one end may also answer for several subscribers.
    EARLY_DELETE("early_delete") {
        shape: Words(Level::ALL),
        default: Literal("fail"),
        example: "off",
    }
}

pub(crate) fn read_findings<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Findings> {
    let table = Table::read(cx, node, FindingsKeys::ALL, "`findings`")?;
    let mut level = |key: &'static str, usual: Level| {
        let Some(node) = table.get(key) else {
            return Some(usual);
        };
        let what = table.what(key);
        let written = text(cx, node, &what)?;
        choice(cx, node.span, what, written, Level::ALL).map(Level::named)
    };
    let usual = Findings::default();
    let early_delete = level(FindingsKeys::EARLY_DELETE, usual.early_delete);
    let two_owners = level(FindingsKeys::TWO_OWNERS, usual.two_owners);
    let redelivery = level(FindingsKeys::REDELIVERY, usual.redelivery);
    let finished_dead_letter = level(
        FindingsKeys::FINISHED_DEAD_LETTER,
        usual.finished_dead_letter,
    );
    Some(Findings {
        early_delete: early_delete?,
        two_owners: two_owners?,
        redelivery: redelivery?,
        finished_dead_letter: finished_dead_letter?,
    })
}
