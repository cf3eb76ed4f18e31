//! A write marks the work as done before it is.

use super::proof::{Cause, Proof};
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::model::flow::{CallKind, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Window(prove)],
    supersedes: &[],
    explain,
    fix,
};

pub(super) fn prove<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    let taken_row = symptoms
        .dropped
        .filter(|call| suspects.is_in_database(call));
    let skipped = symptoms.skipped.filter(|skipped| {
        !suspects.is_split() && (skipped.closing.kind != CallKind::Enqueue || suspects.is_polling())
    });
    taken_row.or(skipped.map(|skipped| skipped.opening))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let next = subject.next();
    format!("marked as done too early: after {call}, nothing tries {next} again")
}

fn fix(_: &Subject<'_>) -> String {
    "do the work first, and mark it as done afterwards; a crash in between then repeats it"
        .to_owned()
}
