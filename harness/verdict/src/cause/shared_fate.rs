//! Good messages fail because a bad one is beside them.

use super::proof::{Cause, Proof};
use super::subject::Subject;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Reason(ReasonId::SharedFate)],
    supersedes: &[],
    explain,
    fix,
};

fn explain(subject: &Subject<'_>) -> String {
    let event = if subject.fault().kills() {
        "crash"
    } else {
        "failure"
    };
    format!(
        "good messages share the fate of a bad one: each {event} at {} counts against them too",
        subject.call()
    )
}

fn fix(_: &Subject<'_>) -> String {
    "acknowledge each message of a batch by itself; after a crash, take one message at a time"
        .to_owned()
}
