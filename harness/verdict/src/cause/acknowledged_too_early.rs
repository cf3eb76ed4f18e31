//! The message leaves its queue before the work is done.

use rehearsal_manifest::presets::Shape;

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::judge::damage::Window;
use crate::model::fate::Fate;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove_by_vanishing), Proof::Window(prove)],
    // A failed job, and the messages that it had prefetched, are gone for the same reason.
    supersedes: &[Shape::SharedFate, Shape::FailureDropped],
    explain,
    fix,
};

pub(super) fn prove<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    let call = early_removal(suspects, symptoms)?;
    (!is_claim_of_library(suspects.flow, call)).then_some(call)
}

/// Returns whether the library keeps the message after `delivery`, and never takes over the job of a dead
/// worker. It may later fail that job, which then looks lost (`rq-defaults-inconclusive`).
pub(super) fn is_claim_of_library(flow: &Flow, delivery: &FlowCall) -> bool {
    let has_window = |shape| flow.known_window(shape, delivery).is_some();
    delivery.kind == CallKind::Receive
        && has_window(Shape::ClaimNotReleased)
        && !has_window(Shape::AcknowledgedTooEarly)
}

/// Returns the call after which the broker no longer delivers the message.
pub(super) fn early_removal<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    let is_acknowledgment = |call: &&FlowCall| call.kind == CallKind::Acknowledge;
    if symptoms.is_overtaken {
        let mut effects = suspects.rest.iter().chain(&suspects.done).copied();
        return effects.find(is_acknowledgment);
    }
    let removal = symptoms
        .dropped
        .filter(|call| !suspects.is_in_database(call))?;
    // If an acknowledgment lies inside the window, it is to blame instead of the delivery.
    let positions = suspects.window.positions.clone();
    let length = positions.map_or(0, |positions| positions.count() - 1);
    let mut inside = suspects
        .rest
        .iter()
        .copied()
        .take(length)
        .filter(is_acknowledgment);
    let later = inside.find(|call| call.call.dependency == removal.call.dependency);
    let is_recorded = removal.kind.is_delivery() && suspects.unrecorded_delivery().is_none();
    Some(later.filter(|_| is_recorded).unwrap_or(removal))
}

/// Returns the call that had taken a message off its queue, if the message is gone after its first crash or refusal.
pub(super) fn removal_before_vanishing<'a>(
    flow: &'a Flow,
    window: &Window<'_>,
) -> Option<&'a FlowCall> {
    let example = window.example();
    let earlier = flow.up_to(example.test.site.crash_point()?)?;
    let is_removal = |call: &&FlowCall| matches!(call.kind, CallKind::Take | CallKind::Acknowledge);
    let latest = earlier
        .into_iter()
        .rev()
        .skip(1)
        .find(|call| is_removal(call) || call.kind.is_delivery());
    let has_vanished = example.hits == 1 && example.fate_of_target() == Some(Fate::Vanished);
    latest.filter(|call| is_removal(call) && has_vanished)
}

fn prove_by_vanishing<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let fault = window.example().test.fault;
    // A table has no dead-letter queue, so a row that stayed in it would only be refused again.
    let removal = removal_before_vanishing(flow, window)
        .filter(|call| !flow.databases.contains(&call.call.dependency))?;
    // A library acknowledges a failed job whatever its settings.
    let is_refused = window.peers().any(super::failure_dropped::breaks_guarantee)
        && fault.dooms_job()
        && !flow.is_library_call(removal);
    (fault == FaultKind::Poison || is_refused).then_some(Blame(Some(removal)))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let next = subject.next();
    format!("acknowledged too early: {call} takes the message off its queue before {next}")
}

fn fix(_: &Subject<'_>) -> String {
    "acknowledge the message only after the work is committed; the job can then run twice"
        .to_owned()
}
