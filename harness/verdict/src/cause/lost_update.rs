//! Two actors read a value, and each writes back its own change.

use super::proof::{Cause, Proof};
use super::race::Race;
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

/// The actor reads the damaged record, another one uses it, and the first writes it back.
fn prove<'a>(race: &Race<'a, '_>, damage: &Difference) -> Option<&'a FlowCall> {
    let read = race.reads().rfind(|read| uses(read, damage))?;
    // After a locking read, it is the other actor that writes an outdated value.
    let is_locked = read.call.facts.statements().iter().any(|one| one.locks);
    (!is_locked && race.is_contended(race.overwrite(damage)?)).then_some(read)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let overwrite = subject.overwrite();
    format!("lost update: {overwrite} overwrites a change that was made after {call}")
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.medium() {
        Some(Medium::Objects | Medium::Http) => Medium::CONDITIONAL_WRITE,
        Some(Medium::Keys) => Medium::WATCH,
        _ => {
            "change the value in one statement, or read it with `for update`; other jobs then wait for that row"
        }
    };
    fix.to_owned()
}
