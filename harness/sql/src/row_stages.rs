//! Matches changed rows of queue tables against stages, and finds the IDs in those rows.

use std::collections::BTreeMap;

use rehearsal_manifest::{Pattern, RowChange, Stage};
use rehearsal_proxy::call::{IdCandidate, Item, QueueEffect, Reply, Subject};

use super::SqlReply;
use crate::table;

/// Returns the values of the columns that `stage` captures. Columns without a value are skipped.
pub(super) fn captured_columns(
    stage: &Stage,
    value: impl Fn(&str) -> Option<String>,
) -> BTreeMap<String, String> {
    let capture_column = |(name, column): (&String, &String)| Some((name.clone(), value(column)?));
    stage.columns().filter_map(capture_column).collect()
}

/// Returns the queue row that `effect` refers to, if any.
fn item(effect: &QueueEffect) -> Option<&Item> {
    match effect {
        QueueEffect::Sent(item)
        | QueueEffect::Delivered(item, _)
        | QueueEffect::Deleted(item, _) => Some(item),
        QueueEffect::Released(_) | QueueEffect::Unobservable { .. } => None,
    }
}

/// Returns the IDs in the rows that a call affected.
pub(super) fn affected_ids(reply: &Reply) -> Vec<IdCandidate> {
    let Some(reply) = reply.get::<SqlReply>() else {
        return Vec::new();
    };
    let items = reply.effects.iter().filter_map(item);
    items.flat_map(item_ids).collect()
}

fn item_ids(item: &Item) -> Vec<IdCandidate> {
    let mut ids = table::ids_in_item(item);
    ids.push(IdCandidate::Exact(item.message_id.clone()));
    ids
}

/// Returns a `Subject` for each row change that matches `pattern`. It holds the row's IDs and the
/// values that `stage` captures. Returns `None` if no change matches.
pub(super) fn matching_rows(
    stage: &Stage,
    pattern: &Pattern,
    effects: &[QueueEffect],
) -> Option<Vec<Subject>> {
    let Pattern::Row {
        change,
        queue,
        becomes,
    } = pattern
    else {
        return None;
    };
    let is_match = |item: &Item| {
        item.queue == *queue
            && becomes.as_ref().is_none_or(|(column, value)| {
                let actual = table::column(item, column);
                actual.as_ref() == Some(value)
            })
    };
    let subjects = effects.iter().filter_map(|effect| match (change, effect) {
        (RowChange::Added, QueueEffect::Sent(item))
        | (RowChange::Claimed, QueueEffect::Delivered(item, _))
        | (RowChange::Finished, QueueEffect::Deleted(item, _)) => is_match(item).then(|| Subject {
            ids: item_ids(item),
            captured: captured_columns(stage, |column| table::column(item, column)),
            ..Subject::default()
        }),
        (RowChange::Released, QueueEffect::Released(receipt)) => {
            let is_same_queue = receipt.starts_with(&table::message_id(queue, ""));
            is_same_queue.then(|| Subject {
                ids: vec![IdCandidate::Exact(receipt.clone())],
                ..Subject::default()
            })
        }
        _ => None,
    });
    let subjects: Vec<Subject> = subjects.collect();
    (!subjects.is_empty()).then_some(subjects)
}
