//! A job that cannot succeed keeps later jobs from running.

use rehearsal_manifest::presets::Shape;

use super::proof::{Cause, Proof};
use super::subject::Subject;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Reason(ReasonId::BlockedQueue)],
    // The database ends a deadlock, so the queue stays blocked for another reason.
    supersedes: &[Shape::Deadlock],
    explain,
    fix,
};

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("blocked queue: after {call} is refused for one message, it is never made for the next")
}

fn fix(_: &Subject<'_>) -> String {
    "go on with the next job after an error, and give up on a job after a few attempts; jobs can then overtake it".to_owned()
}
