//! Without any commit, the next consumer starts at the end of the partition.

use rehearsal_manifest::presets::Shape;

use super::Mistake;
use super::client::{Client, library};
use crate::cause::proof::{Cause, Proof};
use crate::cause::subject::Subject;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;

pub(super) const CAUSE: Cause<Mistake> = Cause {
    proofs: &[Proof::Kafka(prove)],
    // Nothing was committed at all.
    supersedes: &[Mistake::CommittedBeforeWork],
    explain,
    fix,
};

fn prove<'a>(client: &Client<'a>) -> Option<&'a FlowCall> {
    let is_proven = client.is_unexplained()
        && matches!(client.shape(), None | Some(Shape::AcknowledgedTooEarly))
        && !client.may_have_stored_offset()
        && client.example.test.fault == FaultKind::Kill
        && client.example.mark == Mark::Lost
        && !client.has_commit();
    client.fetch.filter(|_| is_proven)
}

fn explain(_: &Subject<'_>) -> String {
    "no committed offset: the next consumer starts at the end of the partition".to_owned()
}

fn fix(subject: &Subject<'_>) -> String {
    format!(
        "let a consumer without an offset start at the beginning: {}",
        library(subject.blamed).start_earliest
    )
}
