//! What round trips say of the rows of tables that are queues.

use rehearsal_manifest::{Pattern, RowChange, Stage};
use rehearsal_proxy::call::{IdCandidate, Item, QueueEffect, Reply, Subject};

use super::PgReply;
use super::subject::columns;
use crate::proxy::table;

/// The element that an effect on a queue is about, where it says so.
fn item(effect: &QueueEffect) -> Option<&Item> {
    match effect {
        QueueEffect::Sent(item)
        | QueueEffect::Delivered(item, _)
        | QueueEffect::Deleted(item, _) => Some(item),
        QueueEffect::Released(_) | QueueEffect::Unseen { .. } => None,
    }
}

/// The ids of the rows that a call did something to.
pub(super) fn affected_ids(reply: &Reply) -> Vec<IdCandidate> {
    let Some(reply) = reply.get::<PgReply>() else {
        return Vec::new();
    };
    let items = reply.effects.iter().filter_map(item);
    items.flat_map(item_ids).collect()
}

fn item_ids(item: &Item) -> Vec<IdCandidate> {
    let mut ids = table::ids_in_item(item);
    ids.push(IdCandidate::Exact(item.copy.clone()));
    ids
}

/// The rows that became what a pattern says, if any did.
pub(super) fn became(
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
    let is_so = |item: &Item| {
        item.queue == *queue
            && becomes.as_ref().is_none_or(|(column, value)| {
                let seen = table::column(item, column);
                seen.as_ref() == Some(value)
            })
    };
    let subjects = effects.iter().filter_map(|effect| match (change, effect) {
        (RowChange::Added, QueueEffect::Sent(item))
        | (RowChange::Claimed, QueueEffect::Delivered(item, _))
        | (RowChange::Finished, QueueEffect::Deleted(item, _)) => is_so(item).then(|| Subject {
            ids: item_ids(item),
            captured: columns(stage, |column| table::column(item, column)),
            ..Subject::default()
        }),
        (RowChange::Released, QueueEffect::Released(receipt)) => {
            let of_queue = receipt.starts_with(&table::copy_id(queue, ""));
            of_queue.then(|| Subject {
                ids: vec![IdCandidate::Exact(receipt.clone())],
                ..Subject::default()
            })
        }
        _ => None,
    });
    let subjects: Vec<Subject> = subjects.collect();
    (!subjects.is_empty()).then_some(subjects)
}
