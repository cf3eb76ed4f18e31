//! A job that cannot succeed is dropped without a record.

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use crate::judge::damage::Window;
use crate::model::fate::Fate;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::outcome::Outcome;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove)],
    supersedes: &[],
    explain,
    fix,
};

fn prove<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    // After a single crash, the message was lost and not given up.
    let has_given_up = example.test.fault.fails_call() || example.hits > 1;
    let is_proven = has_given_up && has_vanished(example) && window.peers().any(breaks_guarantee);
    is_proven.then(|| Blame(flow.target(&example.test)))
}

fn has_vanished(outcome: &Outcome) -> bool {
    outcome.test.fault.dooms_job() && outcome.fate_of_target() == Some(Fate::Vanished)
}

/// Returns whether a message has vanished in a test that demands a record of its failure.
pub(crate) fn breaks_guarantee(outcome: &Outcome) -> bool {
    let fault = outcome.test.fault;
    (fault.has_victim() || fault == FaultKind::RefusedRecipient) && has_vanished(outcome)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!(
        "a failure is dropped: after {call} fails for good, the message is gone, and nothing records that"
    )
}

fn fix(_: &Subject<'_>) -> String {
    "move the message to a dead-letter queue, or write the failure to a table, before you acknowledge it".to_owned()
}
