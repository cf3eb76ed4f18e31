//! A reader remembers its position, and passes a row that is committed late.

use rehearsal_core::normalized::Signature;

use super::proof::{Cause, Proof};
use super::race::Race;
use super::subject::Subject;
use crate::compare::{Difference, Direction};
use crate::model::conflict::{conflict, is_read, uses};
use crate::model::flow::{CallKind, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::RaceDamage(prove)],
    supersedes: &[],
    explain,
    fix,
};

/// A row has got its number, but is committed only after a later one. A reader that marks no rows has
/// processed the later one by then, and so has moved past the first.
fn prove<'a>(race: &Race<'a, '_>, damage: &Difference) -> Option<&'a FlowCall> {
    let commit = race
        .rest
        .iter()
        .find(|call| matches!(call.call.signature, Signature::Commit(_)))?;
    let insert = race
        .before
        .iter()
        .find(|call| call.call.facts.inserts() && conflict(call, commit))?;
    let mut later = race.others.iter();
    later.find(|other| other.call.facts.inserts() && conflict(insert, other))?;
    let work =
        later.find(|other| other.process != insert.process && other.kind != CallKind::Read)?;
    let calls = || race.flow.calls_of(work.process.as_str());
    let is_cursor =
        calls().all(|call| !call.kind.is_delivery() && (is_read(call) || !conflict(call, insert)));
    let is_missed =
        damage.direction() == Direction::TooLittle && calls().any(|call| uses(call, damage));
    let query = calls().find(|call| conflict(call, insert))?;
    (is_cursor && is_missed).then_some(query)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let held = subject.held();
    format!("a cursor skips a late commit: {call} has moved past the row before {held}")
}

fn fix(_: &Subject<'_>) -> String {
    "mark each row as processed instead of remembering a position; that costs a write for each row"
        .to_owned()
}
