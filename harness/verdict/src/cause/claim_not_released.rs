//! A claim or lock outlives the process that took it.

use super::acknowledged_too_early::{early_removal, is_claim_of_library};
use super::proof::{Cause, Proof};
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::model::flow::FlowCall;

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
    let kept = symptoms
        .kept
        .filter(|claim| !suspects.has_ended_for_good(claim));
    let given_up =
        early_removal(suspects, symptoms).filter(|call| is_claim_of_library(suspects.flow, call));
    kept.or(given_up)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("a claim or lock is never released: what {call} took stays taken")
}

fn fix(_: &Subject<'_>) -> String {
    "let the claim expire, so that another attempt can take over; a slow job can then run twice"
        .to_owned()
}
