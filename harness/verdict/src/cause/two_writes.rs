//! Two writes to one store are not in one transaction.

use super::proof::{Cause, Proof};
use super::subject::{Medium, Subject};
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::model::flow::{CallKind, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Window(prove)],
    supersedes: &[],
    explain,
    fix,
};

fn prove<'a>(suspects: &Suspects<'a, '_>, symptoms: &Symptoms<'a, '_>) -> Option<&'a FlowCall> {
    let is_partial = symptoms.skipped.is_some()
        || symptoms
            .wrong_value
            .is_some_and(|value| !suspects.is_rewritten(value));
    // The application cannot put a write of its library into a transaction.
    let is_own =
        |call: &FlowCall| call.kind == CallKind::Enqueue || !suspects.flow.is_library_call(call);
    let is_proven = is_partial && suspects.is_split() && suspects.closing.is_some_and(is_own);
    is_proven.then_some(*suspects.done.last()?)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let next = subject.next();
    format!("two writes without a transaction: {call} is kept even if {next} never follows")
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.medium() {
        Some(Medium::Objects | Medium::Http) => {
            "let a retry finish the remaining writes; each must then be safe to repeat"
        }
        Some(Medium::Keys) => "make both writes in one `MULTI` or one script",
        _ => "make both writes in one transaction",
    };
    fix.to_owned()
}
