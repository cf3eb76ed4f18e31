//! A message is a dead letter, but its status still says that it waits.

use super::proof::{Cause, Proof};
use super::subject::Subject;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Reason(ReasonId::StaysPending)],
    supersedes: &[],
    explain,
    fix,
};

fn explain(subject: &Subject<'_>) -> String {
    let state = &subject.window.key.state;
    format!(
        "a status stays pending: the message becomes a dead letter, and nothing updates `{state}`"
    )
}

fn fix(_: &Subject<'_>) -> String {
    "set a status such as `failed` at the last attempt, or from a consumer of the dead-letter queue"
        .to_owned()
}
