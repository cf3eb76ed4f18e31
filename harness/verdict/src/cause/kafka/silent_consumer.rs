//! The consumer stops polling while it backs off, and so loses its partition.

use super::Mistake;
use super::client::Client;
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    // The eviction explains why the work was repeated.
    supersedes: &[
        Mistake::ProducerRetry,
        Mistake::ProducedAgain,
        Mistake::BlockedPartition,
        Mistake::CommittedAfterError,
        Mistake::CommittedBeforeWork,
    ],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let example = client.example;
    let is_proven = client.is_unexplained()
        && example.has_reason(ReasonId::Evicted)
        && example.test.fault.fails_call()
        && example.mark == Mark::Duplicated;
    client.fetch.filter(|_| is_proven)
}

fn explain(_: &Subject<'_>) -> String {
    "the session ended during the job, so the record was read again".to_owned()
}

fn fix(_: &Subject<'_>) -> String {
    "keep sending heartbeats while the job waits, or raise the session timeout; and make the job safe to repeat".to_owned()
}
