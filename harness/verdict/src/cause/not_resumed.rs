//! A worker stays alive after an outage, but does no more work.

use rehearsal_manifest::presets::Shape;

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use crate::judge::damage::Window;
use crate::model::flow::Flow;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove)],
    // A worker that has stopped also looks as if it were waiting.
    supersedes: &[
        Shape::NoTimeout,
        Shape::BlockedQueue,
        Shape::Deadlock,
        Shape::ErrorNotRetried,
    ],
    explain,
    fix,
};

fn prove<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    // An outage before the workload hits no call.
    let delivery = || flow.calls.iter().find(|call| call.kind.is_delivery());
    example
        .has_reason(ReasonId::NotResumed)
        .then(|| Blame(flow.target(&example.test).or_else(delivery)))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("a worker does not resume: after the outage, {call} is never made for a new message")
}

fn fix(_: &Subject<'_>) -> String {
    "reconnect without a limit on the attempts and subscribe again, or exit so that the process is restarted".to_owned()
}
