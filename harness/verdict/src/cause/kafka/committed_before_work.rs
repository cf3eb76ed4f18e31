//! The offset of a record is committed before its work is done.

use rehearsal_manifest::presets::Shape;

use super::Mistake;
use super::client::{Client, library};
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    supersedes: &[],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let is_early =
        client.shape() == Some(Shape::AcknowledgedTooEarly) && !client.may_have_stored_offset();
    let is_proven = client.is_overtaken() || is_early;
    client.fetch.filter(|_| is_proven)
}

fn explain(subject: &Subject<'_>) -> String {
    format!(
        "committed before the work: the offset does not wait for {}",
        Client::around(subject).work()
    )
}

fn fix(subject: &Subject<'_>) -> String {
    library(subject.blamed).commit_later.into()
}
