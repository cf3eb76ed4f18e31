//! Determines how one row of a queue table changed between two scans. In a *scan*, the harness
//! reads the table.
//!
//! Each change is reported as a `QueueEffect`, which says that the row was sent, delivered,
//! released or deleted. In this module, `tracked` is the row's last reported state, and `current`
//! is the row in the latest scan.
//!
//! A worker can take a row in two ways. It can commit a change that marks the row as taken
//! (`InFlight`), or lock the row in a transaction that stays open while it works (`Locked`).

use rehearsal_core::ids::{Caller, ConnectionId};
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_proxy::call::QueueEffect;

use super::evidence::Evidence;
use super::state::{Row, RowState, TrackedRow, TrackedRows};

/// Describes a call that may have changed a row.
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
            // An actor has just ended its transaction. That releases its lock, even if the row's
            // content is the same.
            RowState::Locked(connection, _) => *connection == actor.connection,
        },
        _ => true,
    }
}

/// Returns whether the row is certainly unchanged. In that case, [`is_changed`] returns `false` for
/// every actor.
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

/// Returns whether an in-flight row shows signs of a new claim. A worker *claims* a row when it
/// takes the row for processing.
fn may_be_reclaimed(queue: &TableQueue, tracked: &TrackedRow, current: &Row) -> bool {
    if queue.claim.is_some() {
        // If the queue's `claim` expression became null, no worker has claimed the row.
        return current.claim.is_some() && tracked.last_scan.claim != current.claim;
    }
    tracked.last_scan.version != current.version
}

/// Returns whether an in-flight row was claimed again.
///
/// If the queue has a `claim` expression, a new value means a new claim. Otherwise, `actor` must
/// have updated the row and received its ID without sending it. This excludes heartbeats, which
/// update a row by its ID.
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

/// What a scan of a queue has found for one row.
#[derive(Clone, Copy)]
pub(super) struct ScannedRow<'a> {
    pub(super) queue_name: &'a str,
    pub(super) queue: &'a TableQueue,
    pub(super) id: &'a str,
    /// `None` if the row has left the queue.
    pub(super) current: Option<&'a Row>,
}

/// Updates `rows` with the current state of one row, and returns the resulting queue effects.
///
/// A row can be inserted by one call and claimed by another before the next scan. Set `may_claim`
/// to `false` if `actor` can only have inserted the row. The row then counts as waiting until the
/// harness processes the call that claimed it.
pub(super) fn apply(
    rows: &mut TrackedRows,
    row: ScannedRow<'_>,
    actor: &Actor<'_>,
    may_claim: bool,
) -> Vec<QueueEffect> {
    let ScannedRow {
        queue_name: name,
        queue,
        id,
        current,
    } = row;
    let mut effects = Vec::new();
    // A row that is not tracked yet is new.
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
    // A tracked row that the scan did not find has left the queue.
    let Some(current) = current else {
        // `DELETE ... RETURNING` receives and removes a row at once, so no scan sees it in flight.
        let popped =
            matches!(tracked.state, RowState::Waiting) && actor.evidence.returned_row(queue, id);
        if popped {
            effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
        }
        effects.push(QueueEffect::Deleted(tracked.item(name), tracked.receipt()));
        rows.tracked.remove(id);
        return effects;
    };
    // The row is still in the queue. Compare its tracked state with the scan.
    match (&tracked.state, current.in_flight) {
        (RowState::Waiting, true) => {
            effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
        }
        (RowState::InFlight | RowState::Locked(..), false) => effects.push(tracked.release()),
        // The row was already reported as delivered when it was locked.
        (RowState::Locked(..), true) => tracked.state = RowState::InFlight,
        (RowState::InFlight, true) if is_claimed_again(queue, tracked, current, actor) => {
            effects.push(tracked.deliver(name, actor.caller, RowState::InFlight));
        }
        (RowState::InFlight, true) | (RowState::Waiting, false) => {}
    }
    // Remember the last claim across a null, so that the same value does not count as a new claim.
    let claim = current.claim.clone().or(tracked.last_scan.claim.take());
    tracked.last_scan = Row {
        claim,
        ..current.clone()
    };
    effects
}
