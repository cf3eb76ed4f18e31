//! Determines how one row changed between two scans of a queue table. Each change is reported as a
//! *queue effect*: sent, delivered, released or deleted.

use rehearsal_core::ids::{Caller, ConnectionId};
use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::QueueEffect;

use super::evidence::Evidence;
use super::state::{Row, RowState, TrackedRow, TrackedRows};

/// The call that may have made a change.
pub(super) struct Actor<'a> {
    pub(super) caller: &'a Caller,
    pub(super) connection: ConnectionId,
    pub(super) evidence: &'a Evidence,
}

/// Returns whether the row changed in a way that `actor` could have caused.
pub(super) fn is_changed(
    queue: &TableQueue,
    tracked: Option<&TrackedRow>,
    current: Option<&Row>,
    actor: &Actor<'_>,
) -> bool {
    match (tracked, current) {
        (None, None) => false,
        (Some(tracked), Some(current)) => match &tracked.state {
            RowState::Waiting => current.in_flight,
            RowState::InFlight => {
                !current.in_flight || is_claimed_again(queue, tracked, current, actor)
            }
            RowState::Locked(connection, _) => *connection == actor.connection,
        },
        _ => true,
    }
}

/// Returns whether the row is unchanged. If it is, [`is_changed`] returns `false` for every actor.
pub(super) fn is_unchanged(
    queue: &TableQueue,
    tracked: Option<&TrackedRow>,
    current: Option<&Row>,
) -> bool {
    match (tracked, current) {
        (None, None) => true,
        (Some(tracked), Some(current)) => match &tracked.state {
            RowState::Waiting => !current.in_flight,
            RowState::InFlight => current.in_flight && !may_be_reclaimed(queue, tracked, current),
            RowState::Locked(..) => false,
        },
        _ => false,
    }
}

/// Returns whether the row's columns changed in a way that could mean that a worker claimed it
/// again.
fn may_be_reclaimed(queue: &TableQueue, tracked: &TrackedRow, current: &Row) -> bool {
    if queue.claim.is_some() {
        // Clearing the claim column is not a claim.
        return current.claim.is_some() && tracked.last_scan.claim != current.claim;
    }
    tracked.last_scan.version != current.version
}

/// Returns whether an in-flight row was claimed again.
///
/// If the queue has a `claim` expression, a new value of that expression means a new claim.
/// Otherwise, a new claim is a write that returns the row without having its ID in the SQL. This
/// excludes heartbeats, which update a row by its ID.
fn is_claimed_again(
    queue: &TableQueue,
    tracked: &TrackedRow,
    current: &Row,
    actor: &Actor<'_>,
) -> bool {
    may_be_reclaimed(queue, tracked, current)
        && (queue.claim.is_some()
            || (!actor.evidence.only_reads()
                && actor.evidence.returned_row(queue, &tracked.row_id)
                && !actor.evidence.mentions_row(queue, &tracked.row_id)))
}

/// Applies a change to the tracked rows and returns its effects.
///
/// A row may be inserted and claimed between two scans. If `may_claim` is false, `actor` only
/// inserted it. The row then counts as waiting until the claiming call is processed.
pub(super) fn apply(
    (name, queue): (&str, &TableQueue),
    rows: &mut TrackedRows,
    (id, current): (&str, Option<&Row>),
    actor: &Actor<'_>,
    may_claim: bool,
) -> Vec<QueueEffect> {
    let mut effects = Vec::new();
    let Some(tracked) = rows.tracked.get_mut(id) else {
        if let Some(current) = current {
            let tracked = rows.enqueue(name, id, current);
            effects.push(QueueEffect::Sent(tracked.item(name)));
            if current.in_flight && may_claim {
                effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
            }
        }
        return effects;
    };
    let Some(current) = current else {
        let popped =
            matches!(tracked.state, RowState::Waiting) && actor.evidence.returned_row(queue, id);
        if popped {
            effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
        }
        effects.push(QueueEffect::Deleted(tracked.item(name), tracked.receipt()));
        rows.tracked.remove(id);
        return effects;
    };
    match (&tracked.state, current.in_flight) {
        (RowState::Waiting, true) => {
            effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
        }
        (RowState::InFlight | RowState::Locked(..), false) => effects.push(tracked.release()),
        (RowState::Locked(..), true) => tracked.state = RowState::InFlight,
        (RowState::InFlight, true) if is_claimed_again(queue, tracked, current, actor) => {
            effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
        }
        (RowState::InFlight, true) | (RowState::Waiting, false) => {}
    }
    let claim = current.claim.clone().or(tracked.last_scan.claim.take());
    tracked.last_scan = Row {
        claim,
        ..current.clone()
    };
    effects
}
