//! A write is committed, but the job that belongs to it is never enqueued.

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

fn prove<'a>(suspects: &Suspects<'a, '_>, symptoms: &Symptoms<'a, '_>) -> Option<&'a FlowCall> {
    let skipped = symptoms.skipped?;
    let is_proven =
        skipped.closing.kind == CallKind::Enqueue && !suspects.is_polling() && !suspects.is_split();
    is_proven.then_some(skipped.opening)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let next = subject.next();
    format!("commit without enqueue: after {call}, nothing tries {next} again")
}

fn fix(_: &Subject<'_>) -> String {
    "write the job to an outbox in the same transaction, or enqueue it again on a retry; it can then run twice".to_owned()
}
