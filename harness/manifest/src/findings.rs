//! Reading `findings`: what a system may do and be right all the same.

use super::context::Context;
use super::keys;
use super::node::Node;
use super::table::Table;
use super::value::{choice, text};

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
        Self {
            two_owners: Level::Warn,
            redelivery: Level::Warn,
            finished_dead_letter: Level::Warn,
            early_delete: Level::Fail,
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
}

pub(crate) fn read_findings<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Findings> {
    let table = Table::read(cx, node, keys::FINDINGS, "`findings`")?;
    let mut level = |key: &'static str, usual: Level| {
        let Some(node) = table.get(key) else {
            return Some(usual);
        };
        let what = table.what(key);
        let written = text(cx, node, &what)?;
        Some(match choice(cx, node.span, what, written, Level::ALL)? {
            "off" => Level::Off,
            "fail" => Level::Fail,
            _ => Level::Warn,
        })
    };
    let usual = Findings::default();
    let early_delete = level("early_delete", usual.early_delete);
    let two_owners = level("two_owners", usual.two_owners);
    let redelivery = level("redelivery", usual.redelivery);
    let finished_dead_letter = level("finished_dead_letter", usual.finished_dead_letter);
    Some(Findings {
        early_delete: early_delete?,
        two_owners: two_owners?,
        redelivery: redelivery?,
        finished_dead_letter: finished_dead_letter?,
    })
}
