//! Two actors wait for each other, and the one that is aborted does not recover.

use super::proof::{Cause, Proof};
use super::subject::Subject;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Reason(ReasonId::Deadlock)],
    supersedes: &[],
    explain,
    fix,
};

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("deadlock: {call} waits for a job that is waiting for this one")
}

fn fix(_: &Subject<'_>) -> String {
    "take the locks in the same order everywhere, and retry an aborted transaction".to_owned()
}
