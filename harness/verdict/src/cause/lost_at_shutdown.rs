//! A graceful shutdown loses work that a crash would not.

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use crate::judge::damage::Window;
use crate::judge::damage::damage;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::mark::Mark;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove)],
    supersedes: &[],
    explain,
    fix,
};

fn prove<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    let kills = || {
        window
            .peers()
            .filter(|other| other.test.fault == FaultKind::Kill)
    };
    let is_proven = example.test.fault == FaultKind::Shutdown
        && window.key.kind != Mark::Duplicated
        && kills().next().is_some()
        && kills().all(|kill| !damage(kill).contains_key(&window.key));
    is_proven.then(|| Blame(flow.target(&example.test)))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!(
        "work is lost at shutdown: after SIGTERM during {call}, a job is neither finished nor given back"
    )
}

fn fix(_: &Subject<'_>) -> String {
    "stop taking messages, finish the running jobs, and give back each one that does not finish in time".to_owned()
}
