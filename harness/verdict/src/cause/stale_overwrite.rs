//! A slow actor replaces a newer value with an older one.

use super::proof::{Cause, Proof};
use super::race::Race;
use super::stale_argument;
use super::subject::{Medium, Subject};
use crate::compare::Difference;
use crate::model::conflict::uses;
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::RaceDamage(prove)],
    supersedes: &[],
    explain,
    fix,
};

/// The actor copies a value to the damaged record, and its source has changed since.
fn prove<'a>(race: &Race<'a, '_>, damage: &Difference) -> Option<&'a FlowCall> {
    race.overwrite(damage)?;
    let is_copy = !race.reads().any(|read| uses(read, damage))
        && stale_argument::prove(race, damage).is_none();
    race.outdated_read().filter(|_| is_copy)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let overwrite = subject.overwrite();
    format!("stale overwrite: {overwrite} replaces a newer value with one from {call}")
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.medium() {
        Some(Medium::Objects | Medium::Http) => Medium::CONDITIONAL_WRITE,
        _ => "read and write in the same job under a lock, or let a version reject older writes",
    };
    fix.to_owned()
}
