//! A claim or lock outlives the process that took it.

use rehearsal_manifest::presets::Shape;

use super::acknowledged_too_early::{early_removal, is_claim_of_library};
use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove_by_poison), Proof::Window(prove)],
    supersedes: &[Shape::SharedFate],
    explain,
    fix,
};

pub(super) fn prove<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    let kept = symptoms
        .kept
        .filter(|claim| !suspects.has_ended_for_good(claim));
    let given_up =
        early_removal(suspects, symptoms).filter(|call| is_claim_of_library(suspects.flow, call));
    kept.or(given_up)
}

/// A poison message never comes back after its first crash, in a library that is known for that.
fn prove_by_poison<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    let delivery = flow.delivery_before(&example.test)?;
    let is_proven = example.test.fault == FaultKind::Poison
        && example.hits == 1
        && delivery.kind == CallKind::Receive
        && flow
            .known_window(Shape::ClaimNotReleased, delivery)
            .is_some();
    is_proven.then_some(Blame(Some(delivery)))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("a claim or lock is never released: what {call} took stays taken")
}

fn fix(_: &Subject<'_>) -> String {
    "let the claim expire, so that another attempt can take over; a slow job can then run twice"
        .to_owned()
}
