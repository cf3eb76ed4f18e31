//! A write takes effect again if it is repeated.

use rehearsal_core::state::StoreKind;

use super::proof::{Cause, Proof};
use super::subject::{Medium, Subject};
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::compare::DifferenceKind;
use crate::model::conflict::{conflict, is_read, uses};
use crate::model::flow::{CallKind, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Window(prove_duplicate), Proof::Window(prove_rewrite)],
    supersedes: &[],
    explain,
    fix,
};

fn prove_duplicate<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    let is_repeated = symptoms.is_repeated && suspects.uncommitted_enqueue().is_none();
    is_repeated.then(|| repeated_write(suspects))?
}

fn prove_rewrite<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    suspects
        .is_rewritten(symptoms.wrong_value?)
        .then_some(*suspects.done.last()?)
}

/// Returns the call to blame for a duplicate. That is usually the last write to the damaged
/// state before the window, or else the call that opens the window.
fn repeated_write<'a>(suspects: &Suspects<'a, '_>) -> Option<&'a FlowCall> {
    let difference = suspects.window.difference()?;
    let is_write =
        |call: &&FlowCall| !call.kind.is_delivery() && call.kind != CallKind::Acknowledge;
    // A request changes only its own service. A write causes other work only if something reads it.
    let may_cause = |call: &&FlowCall| match call.kind {
        CallKind::Request | CallKind::IdempotentRequest => {
            call.call.dependency.as_str() == difference.store
        }
        CallKind::Enqueue => true,
        _ => {
            let mut readers = suspects.flow.calls.iter();
            uses(call, difference)
                || difference.store_kind == StoreKind::Queue
                    && difference.store.split('/').next() == Some(call.call.dependency.as_str())
                || call.call.facts.calls_function()
                || readers.any(|reader| is_read(reader) && conflict(reader, call))
        }
    };
    // A library's record of a delivery is not what the job repeats.
    let is_own =
        |call: &&FlowCall| call.kind == CallKind::Enqueue || !suspects.flow.is_library_call(call);
    // If the process writes the damaged state itself, a write to other state is not the cause.
    let is_direct = suspects.done.iter().any(|call| call.writes(difference));
    let opening = suspects
        .done
        .last()
        .copied()
        .filter(is_write)
        .filter(may_cause)
        .filter(is_own)
        .filter(|call| !is_direct || call.kind != CallKind::Write || call.writes(difference));
    // With two instances, the window opens before the write.
    let mut later = suspects.rest.iter().copied();
    let direct = later.find(|call| call.writes(difference));
    match difference.store_kind {
        // No call writes a file.
        StoreKind::Files => None,
        _ if suspects.window.trigger.fault.overlaps() => direct.or(opening),
        // The window can open with another call than the one that is repeated.
        _ => suspects
            .done
            .iter()
            .copied()
            .rfind(|call| {
                call.writes(difference)
                    && is_write(call)
                    && (difference.kind == DifferenceKind::Duplicate
                        || suspects.occurs_after_fault(call))
            })
            .or(opening)
            .or(direct.filter(|call| suspects.occurs_after_fault(call))),
    }
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!("a write is not idempotent: {call} takes effect again if the work is repeated")
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.medium() {
        Some(Medium::Http) => {
            "send the same idempotency key on every attempt, and name its header under the route's `idempotency`"
        }
        Some(Medium::Mail) => {
            "give each mail its own job, or record each one as sent and skip it on a retry; a crash can still repeat one"
        }
        Some(Medium::Queue) => {
            "make the job that it enqueues safe to run twice, or give that job a fixed ID"
        }
        _ => {
            "give the write a key that is the same on every attempt, or record in the same step that it is done"
        }
    };
    fix.to_owned()
}
