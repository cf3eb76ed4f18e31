//! Says what has gone wrong in a window. The causes explain these symptoms.

use rehearsal_core::normalized::Verb;
use rehearsal_manifest::presets::Shape;

use super::suspects::{Suspects, has_call};
use crate::compare::{Difference, DifferenceKind, Direction, Extra};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::SecondChance;

/// The symptoms of one window. Each has a complete condition, and no two of these can hold together.
pub(super) struct Symptoms<'a, 'w> {
    /// The work was acknowledged while its call was held.
    pub(super) is_overtaken: bool,
    /// Work was done twice.
    pub(super) is_repeated: bool,
    /// This claim or lock was never given back.
    pub(super) kept: Option<&'a FlowCall>,
    /// A value is wrong, and not just left as it was.
    pub(super) wrong_value: Option<&'w Difference>,
    /// Work is missing. This call had taken its message off the queue, and nothing has retried it.
    pub(super) dropped: Option<&'a FlowCall>,
    /// Work is missing after an error, and nothing has retried it.
    pub(super) is_given_up: bool,
    /// Work is missing although it was tried again, or would be by a poll.
    pub(super) skipped: Option<Skipped<'a>>,
}

/// The `opening` write has taken effect, but the `closing` call never followed.
#[derive(Clone, Copy)]
pub(super) struct Skipped<'a> {
    pub(super) opening: &'a FlowCall,
    pub(super) closing: &'a FlowCall,
}

impl<'a, 'w> Symptoms<'a, 'w> {
    pub(super) fn new(suspects: &Suspects<'a, 'w>) -> Self {
        let window = suspects.window;
        let example = window.example();
        let fault = window.trigger.fault;
        let is_duplicate = window.key.kind == Mark::Duplicated;
        let is_stuck = example.mark == Mark::Stuck;
        let is_overtaken = example.test.awaits_acknowledgment && !is_duplicate;
        // If the job is stuck, a count that is too high is a side effect, such as that of its attempts.
        let is_repeated = is_duplicate && (!is_stuck || suspects.uncommitted_enqueue().is_some());
        // A retry cannot save a job that is doomed, so no advice fits it. Any other damage from two
        // deliveries at once has too many possible causes.
        let is_unfinished =
            !is_overtaken && !is_repeated && !fault.dooms_job() && !fault.overlaps();
        let unrecorded = suspects.unrecorded_delivery().filter(|_| is_unfinished);
        // A job whose delivery was never recorded has not run, so it has claimed and written nothing.
        let has_run = is_unfinished && unrecorded.is_none();
        let kept = claim(suspects)
            .or_else(|| abandoned_delivery(suspects))
            .filter(|_| has_run);
        // The state of a job that has not ended is not final.
        let has_ended = has_run && kept.is_none() && !is_stuck;
        let wrong_value = window.difference().filter(|value| {
            has_ended
                && !is_loss(suspects)
                && (suspects.is_rewritten(value)
                    || suspects.is_split()
                    || !is_left_unwritten(suspects, value))
        });
        let is_outage = fault == FaultKind::Outage;
        let target = suspects.target();
        let is_missing = has_ended && wrong_value.is_none() && (!is_outage || target.is_some());
        // The retries that an outage refuses make no call. If there were any, they have ended too early.
        let is_outlasted = is_missing
            && is_outage
            && target.is_some_and(|call| {
                suspects.count_after_fault(call) <= example.test.messages as usize
            });
        let is_unretried = is_missing && !is_outlasted && !suspects.is_retried();
        let removal = suspects.removal().filter(|_| is_unretried);
        let opening = suspects.opening_write();
        let is_marked_by_poll = suspects.is_polling() && opening.is_some();
        let is_given_up = is_outlasted
            || is_unretried && removal.is_none() && fault.fails_call() && !is_marked_by_poll;
        let is_skipped = is_missing && removal.is_none() && !is_given_up;
        let closing = suspects
            .closing
            .filter(|call| is_skipped && !is_made_as_usual(suspects, call));
        Self {
            is_overtaken,
            is_repeated,
            kept,
            wrong_value,
            dropped: unrecorded.or(removal),
            is_given_up,
            skipped: opening
                .zip(closing)
                .map(|(opening, closing)| Skipped { opening, closing }),
        }
    }
}

/// Returns the call that claimed the job or took a lock, if the example never gave it back.
fn claim<'a>(suspects: &Suspects<'a, '_>) -> Option<&'a FlowCall> {
    let example = suspects.window.example();
    let opening = *suspects.done.last()?;
    let mut own = example
        .differences
        .iter()
        .filter(|difference| opening.writes(difference));
    let is_claim = match opening.kind {
        CallKind::Receive => {
            example.mark == Mark::Stuck
                && suspects.window.trigger.fault.kills()
                && !suspects.occurs_after_fault(opening)
        }
        // A key that the fault-free runs leave too is a marker, and not a lock.
        CallKind::Lock => own.any(|difference| difference.kind == DifferenceKind::Unexpected),
        // A status such as `sending` is neither the first nor the last value of its column.
        CallKind::Write => own.any(|difference| {
            if difference.kind == DifferenceKind::Unexpected {
                return is_claim_of_row(suspects, opening, difference);
            }
            // A new row that the very next write completes guards no work.
            let is_insert = opening.call.facts.inserts();
            let completions = usize::from(is_insert);
            // After the job has marked its work in another way, a new row is only a log.
            let is_log = is_insert && has_earlier_write(suspects);
            // The retries that an outage refuses make no call, so they look like attempts that a claim has stopped.
            let is_outage = suspects.window.trigger.fault == FaultKind::Outage;
            has_intermediate_status(difference)
                && !is_log
                && !is_outage
                // A status that does not keep a second delivery from its work claims nothing.
                && example.second_chance != Some(SecondChance::RetryIsSafe)
                && suspects
                    .rest
                    .iter()
                    .skip(completions)
                    .any(|later| later.writes(difference))
        }),
        _ => false,
    };
    is_claim.then_some(opening)
}

/// Returns the delivery of a job that is stuck after a long downtime of its worker or its broker.
/// These faults are tested at only one point, so their window does not reach back to the delivery. Nor
/// does that of a crash late in a job, whose library is known to leave the job claimed.
fn abandoned_delivery<'a>(suspects: &Suspects<'a, '_>) -> Option<&'a FlowCall> {
    let mut done = suspects.done.iter().copied();
    let delivery = done.rfind(|call| call.kind == CallKind::Receive)?;
    let later = suspects.count_after_fault(delivery);
    let is_abandoned = match suspects.window.trigger.fault {
        FaultKind::LongKill => later == 0,
        // The test of an outage ends with a new message, which has a delivery of its own.
        FaultKind::Outage => {
            later <= 1 && suspects.target()?.call.dependency == delivery.call.dependency
        }
        // Django's worker commits its claim after the call that delivers the task.
        FaultKind::Kill => {
            let known = suspects
                .flow
                .known_window(Shape::ClaimNotReleased, delivery);
            later == 0 && known.is_some()
        }
        _ => false,
    };
    (is_abandoned && suspects.window.example().mark == Mark::Stuck).then_some(delivery)
}

/// Returns whether `opening` marks a row of a table that serves as a queue: the process does its work
/// next, and then deletes the row.
fn is_claim_of_row(suspects: &Suspects<'_, '_>, opening: &FlowCall, row: &Difference) -> bool {
    let deletes = |call: &FlowCall| {
        let mut statements = call.call.facts.statements().iter();
        call.writes(row) && statements.any(|statement| statement.verb == Verb::Delete)
    };
    let mut statements = opening.call.facts.statements().iter();
    statements.any(|statement| !statement.updated.is_empty())
        && suspects.rest.iter().skip(1).any(|later| deletes(later))
}

/// Returns whether the job has made a write of its own before the call that opens the window.
fn has_earlier_write(suspects: &Suspects<'_, '_>) -> bool {
    let earlier = suspects.done.iter().rev().skip(1);
    earlier
        .take_while(|call| !call.kind.is_delivery())
        .any(|call| call.kind == CallKind::Write && !suspects.flow.is_library_call(call))
}

fn is_loss(suspects: &Suspects<'_, '_>) -> bool {
    // A column that a job never got to fill looks wrong, but it is lost with the rest.
    let has_not_begun = suspects
        .done
        .last()
        .is_some_and(|call| call.kind.is_delivery() || call.kind == CallKind::Acknowledge);
    // So does one that comes after a call which an outage has refused to the end.
    let is_outage = suspects.window.trigger.fault == FaultKind::Outage;
    suspects.window.key.kind == Mark::Lost
        || suspects
            .window
            .difference()
            .is_some_and(|difference| difference.extra == Some(Extra::Undeleted))
        || (has_not_begun || is_outage) && suspects.window.example().mark == Mark::Lost
}

/// Returns whether a job sets the value of `difference` last, and has not made that call. The
/// value, such as the status `pending`, is then wrong only because the job is lost.
fn is_left_unwritten(suspects: &Suspects<'_, '_>, difference: &Difference) -> bool {
    let calls = suspects.flow.calls.iter();
    let from_jobs = calls.skip_while(|call| !call.kind.is_delivery());
    let last_write = from_jobs
        .filter(|call| call.kind == CallKind::Write && call.writes(difference))
        .last();
    last_write.is_some_and(|write| !has_call(&suspects.window.example().sequence, write))
}

/// Returns whether the example makes `call` after its fault, and that can only be this call.
fn is_made_as_usual(suspects: &Suspects<'_, '_>, call: &FlowCall) -> bool {
    let equal = suspects
        .flow
        .calls
        .iter()
        .filter(|other| other.call == call.call);
    // The sequence also has a call that the fault has failed.
    suspects.window.trigger.fault.kills() && equal.count() == 1 && suspects.occurs_after_fault(call)
}

/// Takes a string that has neither its initial nor its expected value for a status such as `sending`.
fn has_intermediate_status(difference: &Difference) -> bool {
    difference.changes.iter().any(|change| {
        change.direction == Direction::Unknown
            && change
                .actual
                .as_ref()
                .is_some_and(serde_json::Value::is_string)
    })
}
