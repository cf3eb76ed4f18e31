//! The consumer gives a record up after an error, and commits its offset.

use rehearsal_manifest::presets::Shape;

use super::Mistake;
use super::client::{Client, library};
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    supersedes: &[],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    // The consumer has retried, but not for long enough.
    let has_given_up = client.shape().is_none()
        && client.example.mark == Mark::Lost
        && client.example.test.fault.hits_retries()
        && client.has_commit();
    let is_proven =
        client.is_unexplained() && (client.shape() == Some(Shape::ErrorNotRetried) || has_given_up);
    client.fetch.filter(|_| is_proven)
}

fn explain(_: &Subject<'_>) -> String {
    "committed after an error: the consumer gives the record up, and Kafka does not deliver it again".to_owned()
}

fn fix(subject: &Subject<'_>) -> String {
    "retry temporary errors, and write a record that still fails to a dead-letter topic before the commit".to_owned() + library(subject.blamed).handle_errors()
}
