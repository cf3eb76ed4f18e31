//! A write marks the work as done before it is.

use rehearsal_manifest::presets::Shape;

use super::acknowledged_too_early::removal_before_vanishing;
use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove_by_poison), Proof::Window(prove)],
    // A crash loses the rows that were marked together with the poison one for the same reason.
    supersedes: &[Shape::SharedFate, Shape::FailureDropped],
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

fn prove_by_poison<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let mark = removal_before_vanishing(flow, window)?;
    let is_proven = window.example().test.fault == FaultKind::Poison
        && flow.databases.contains(&mark.call.dependency);
    is_proven.then_some(Blame(Some(mark)))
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
