//! Works out how one row changed between two scans.

use rehearsal_core::ids::{Author, ConnectionId};
use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::QueueEffect;

use super::evidence::Evidence;
use super::state::{Row, RowAt, RowCopy, Rows};

/// The call that may have made a change.
pub(super) struct Suspects<'a> {
    pub(super) author: &'a Author,
    pub(super) connection: ConnectionId,
    pub(super) evidence: &'a Evidence,
}

/// Returns whether the row changed in a way that `actor` could have caused.
pub(super) fn is_changed(
    queue: &TableQueue,
    copy: Option<&RowCopy>,
    now: Option<&Row>,
    by: &Suspects<'_>,
) -> bool {
    match (copy, now) {
        (None, None) => false,
        (Some(copy), Some(now)) => match &copy.at {
            RowAt::Waiting => now.in_hand,
            RowAt::Hand => !now.in_hand || is_claimed_again(queue, copy, now, by),
            RowAt::Taken(on, _) => *on == by.connection,
        },
        _ => true,
    }
}

/// Returns whether the row is unchanged, so that `is_changed` is false for every actor.
pub(super) fn is_settled(queue: &TableQueue, copy: Option<&RowCopy>, now: Option<&Row>) -> bool {
    match (copy, now) {
        (None, None) => true,
        (Some(copy), Some(now)) => match &copy.at {
            RowAt::Waiting => !now.in_hand,
            RowAt::Hand => now.in_hand && !has_moved_on(queue, copy, now),
            RowAt::Taken(..) => false,
        },
        _ => false,
    }
}

/// Returns whether the row's own columns are consistent with a new claim.
fn has_moved_on(queue: &TableQueue, copy: &RowCopy, now: &Row) -> bool {
    if queue.claim.is_some() {
        // Clearing the claim column is not a claim.
        return now.turn.is_some() && copy.seen.turn != now.turn;
    }
    copy.seen.version != now.version
}

/// Returns whether an in-flight row was claimed again. If the queue has a `claim` expression, its
/// value must have changed. Otherwise, a writing call must have returned the row without naming it.
fn is_claimed_again(queue: &TableQueue, copy: &RowCopy, now: &Row, by: &Suspects<'_>) -> bool {
    has_moved_on(queue, copy, now)
        && (queue.claim.is_some()
            || (!by.evidence.only_reads()
                && by.evidence.brought(queue, &copy.row)
                && !by.evidence.names(queue, &copy.row)))
}

/// Applies a change to the tracked rows and returns its effects. A new row that another call has
/// already claimed stays waiting until that call is processed.
pub(super) fn apply(
    (name, queue): (&str, &TableQueue),
    rows: &mut Rows,
    (id, now): (&str, Option<&Row>),
    by: &Suspects<'_>,
    may_claim: bool,
) -> Vec<QueueEffect> {
    let mut effects = Vec::new();
    let Some(copy) = rows.copies.get_mut(id) else {
        if let Some(now) = now {
            let copy = rows.come(name, id, now);
            effects.push(QueueEffect::Sent(copy.item(name)));
            if now.in_hand && may_claim {
                effects.push(copy.deliver(name, by.author, RowAt::Hand));
            }
        }
        return effects;
    };
    let Some(now) = now else {
        let popped = matches!(copy.at, RowAt::Waiting) && by.evidence.brought(queue, id);
        if popped {
            effects.push(copy.deliver(name, by.author, RowAt::Hand));
        }
        effects.push(QueueEffect::Deleted(copy.item(name), copy.receipt()));
        rows.copies.remove(id);
        return effects;
    };
    match (&copy.at, now.in_hand) {
        (RowAt::Waiting, true) => effects.push(copy.deliver(name, by.author, RowAt::Hand)),
        (RowAt::Hand | RowAt::Taken(..), false) => effects.push(copy.release()),
        (RowAt::Taken(..), true) => copy.at = RowAt::Hand,
        (RowAt::Hand, true) if is_claimed_again(queue, copy, now, by) => {
            effects.push(copy.deliver(name, by.author, RowAt::Hand));
        }
        (RowAt::Hand, true) | (RowAt::Waiting, false) => {}
    }
    let turn = now.turn.clone().or(copy.seen.turn.take());
    copy.seen = Row {
        turn,
        ..now.clone()
    };
    effects
}
