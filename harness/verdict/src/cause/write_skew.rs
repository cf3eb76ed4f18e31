//! Two actors each miss the other's uncommitted write.

use super::proof::{Cause, Proof};
use super::race::Race;
use super::subject::{Medium, Subject};
use crate::compare::{Difference, DifferenceKind, REPLIES};
use crate::model::conflict::{conflict, is_read, is_write};
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::RaceDamage(prove)],
    supersedes: &[],
    explain,
    fix,
};

/// Each actor has missed the other's uncommitted write, so neither took the last step.
fn prove<'a>(race: &Race<'a, '_>, damage: &Difference) -> Option<&'a FlowCall> {
    let mut writes = race
        .before
        .iter()
        .chain(&race.rest)
        .filter(|call| is_write(call));
    let is_mutual = writes.any(|write| {
        race.others
            .iter()
            .any(|other| is_read(other) && conflict(write, other))
    });
    let is_skipped = damage.kind == DifferenceKind::Missing
        && damage.store != REPLIES
        && race.is_in_database()
        && !race.is_replaced(damage);
    race.outdated_read().filter(|_| is_mutual && is_skipped)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let held = subject.held();
    format!("write skew: {call} cannot see the other job's write before {held}")
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.medium() {
        Some(Medium::Keys) => Medium::WATCH,
        _ => "lock a row that both jobs share before either of them reads; they then take turns",
    };
    fix.to_owned()
}
