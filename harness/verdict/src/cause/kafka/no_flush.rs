//! The work counts as done while its record is still in the producer's buffer.

use super::Mistake;
use super::client::{Client, is_produce, library};
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    // The record is lost in the producer, whatever the consumer does.
    supersedes: &[
        Mistake::CommittedBeforeWork,
        Mistake::CommittedAfterError,
        Mistake::NoOffset,
        Mistake::BlockedPartition,
    ],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let test = &client.example.test;
    let mut servers = client.flow.servers.iter();
    // A client repeats a failed request, so a server can lose its only write only after its reply.
    let has_replied = client.shape().is_none()
        && client.example.mark == Mark::Lost
        && test.fault.kills()
        && servers.any(|server| server.as_str() == test.site.owner());
    let is_proven =
        (client.is_overtaken() || has_replied) && client.next_write.is_some_and(is_produce);
    client.next_write.filter(|_| is_proven)
}

fn explain(subject: &Subject<'_>) -> String {
    format!(
        "produced without a flush: the work counts as done before the broker has confirmed {}",
        Client::around(subject).work()
    )
}

fn fix(subject: &Subject<'_>) -> String {
    let await_produce = library(subject.blamed).await_produce;
    match Client::around(subject).fetch {
        // The calls do not show which of the two is missing.
        Some(fetch) => format!(
            "{await_produce}; if you do, {}",
            library(Some(fetch)).commit_later
        ),
        None => await_produce.into(),
    }
}
