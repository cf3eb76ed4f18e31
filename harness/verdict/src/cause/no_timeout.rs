//! A call waits for its reply without a time limit.

use rehearsal_manifest::presets::Shape;

use super::proof::{Cause, Proof};
use super::subject::Subject;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Reason(ReasonId::NoTimeout)],
    // Other work waits behind the call.
    supersedes: &[
        Shape::BlockedQueue,
        Shape::Deadlock,
        Shape::ErrorNotRetried,
        Shape::KeyChanges,
    ],
    explain,
    fix,
};

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("no timeout: {call} waits for its reply without a limit")
}

fn fix(_: &Subject<'_>) -> String {
    "give the call a timeout, after which it may still take effect; if it has a longer one, set `limits.idle` above it".to_owned()
}
