//! A record is written again if the work is repeated.

use super::Mistake;
use super::client::{Client, has_group};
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
    let is_proven = !client.is_retry_of_producer();
    client.repeated_produce().filter(|_| is_proven)
}

fn explain(_: &Subject<'_>) -> String {
    "produced twice: the record is written again if the work is repeated".to_owned()
}

fn fix(subject: &Subject<'_>) -> String {
    let deduplicate = "let the topic's consumers drop duplicates";
    // Only the offset of a group can be a part of a transaction.
    if Client::around(subject).fetch.is_some_and(has_group) {
        format!(
            "write the record and the offset in one transaction, and read with `read_committed`; or {deduplicate}"
        )
    } else {
        deduplicate.to_owned()
    }
}
