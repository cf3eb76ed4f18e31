//! A record that always fails keeps the later records of its partition waiting.

use rehearsal_manifest::presets::Shape;

use super::Mistake;
use super::client::Client;
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    // A record that still blocks its partition has not been committed.
    supersedes: &[Mistake::CommittedAfterError, Mistake::CommittedBeforeWork],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let test = &client.example.test;
    let never_succeeds =
        client.example.mark == Mark::Stuck && (test.every || test.fault.dooms_job());
    let is_proven =
        client.is_unexplained() && (client.shape() == Some(Shape::BlockedQueue) || never_succeeds);
    client.fetch.filter(|_| is_proven)
}

fn explain(_: &Subject<'_>) -> String {
    "a record blocks its partition: Kafka counts no attempts, and later records wait behind it"
        .to_owned()
}

fn fix(_: &Subject<'_>) -> String {
    "count the attempts, and after a few write the record to a dead-letter topic and commit it"
        .to_owned()
}
