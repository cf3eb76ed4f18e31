//! The broker cannot recognize a producer's retry.

use super::Mistake;
use super::client::{Client, library};
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    supersedes: &[Mistake::BlockedPartition],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let is_proven = client.is_retry_of_producer();
    client.repeated_produce().filter(|_| is_proven)
}

fn explain(_: &Subject<'_>) -> String {
    "produced twice: the broker cannot recognize the producer's retry".to_owned()
}

fn fix(subject: &Subject<'_>) -> String {
    library(subject.blamed).produce_once.into()
}
