//! A request is repeated with another idempotency key.

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use crate::judge::damage::Window;
use crate::model::flow::Flow;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove)],
    supersedes: &[],
    explain,
    fix,
};

fn prove<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    let repeated = window.difference()?;
    let request = flow
        .calls
        .iter()
        .find(|call| call.kind.is_request() && call.writes(repeated))?;
    example
        .has_reason(ReasonId::KeyChanged)
        .then_some(Blame(Some(request)))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let mut reasons = subject.window.example().reasons.iter();
    let keys = reasons.find(|reason| reason.id == ReasonId::KeyChanged);
    let keys = keys.map_or_default(|reason| format!("; {}", reason.text));
    format!("the idempotency key changes: each attempt sends {call} with a new key{keys}")
}

fn fix(_: &Subject<'_>) -> String {
    "derive the key from something that every attempt shares, such as the ID of the message, and from no time or random value".to_owned()
}
