//! The offset of a later record covers one that is not finished.

use super::Mistake;
use super::client::Client;
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    // The commit belongs to another record, so the order within one job does not matter.
    supersedes: &[Mistake::CommittedBeforeWork, Mistake::NoFlush],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let test = &client.example.test;
    let is_proven = client.is_overtaken() && test.awaits_acknowledgment && test.messages > 1;
    client.fetch.filter(|_| is_proven)
}

fn explain(subject: &Subject<'_>) -> String {
    format!(
        "committed past an unfinished record: the next record's offset covers one that still waits for {}",
        Client::around(subject).work()
    )
}

fn fix(_: &Subject<'_>) -> String {
    "handle one record of a partition at a time, or commit only up to the first unfinished one"
        .to_owned()
}
