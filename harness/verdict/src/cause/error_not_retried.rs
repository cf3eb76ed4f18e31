//! A call fails, and neither it nor its job is tried again.

use rehearsal_manifest::presets::Shape;

use super::owner::is_error_of_job;
use super::proof::{Cause, Proof};
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use super::{acknowledged_too_early, claim_not_released, marked_too_early};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[
        Proof::Window(prove),
        Proof::Window(prove_in_window_of_library),
    ],
    // Their fixes protect against a crash, and do not retry a job that has failed.
    supersedes: &[
        Shape::AcknowledgedTooEarly,
        Shape::MarkedTooEarly,
        Shape::ClaimNotReleased,
    ],
    explain,
    fix,
};

fn prove<'a>(suspects: &Suspects<'a, '_>, symptoms: &Symptoms<'a, '_>) -> Option<&'a FlowCall> {
    let target = suspects.target()?;
    // A caller that awaits no reply, as after a publish without confirms, sees no error.
    let is_proven = symptoms.is_given_up && target.is_awaited
        || symptoms
            .kept
            .is_some_and(|claim| suspects.has_ended_for_good(claim));
    is_proven.then_some(target)
}

/// The job fails in a window that its library is known for. The library's setting would not retry it.
fn prove_in_window_of_library<'a>(
    suspects: &Suspects<'a, '_>,
    symptoms: &Symptoms<'a, '_>,
) -> Option<&'a FlowCall> {
    let windows = [
        (
            Shape::AcknowledgedTooEarly,
            acknowledged_too_early::prove(suspects, symptoms),
        ),
        (
            Shape::MarkedTooEarly,
            marked_too_early::prove(suspects, symptoms),
        ),
        (
            Shape::ClaimNotReleased,
            claim_not_released::prove(suspects, symptoms),
        ),
    ];
    let Suspects { flow, window, .. } = suspects;
    let is_proven = windows.into_iter().any(|(shape, opening)| {
        opening.is_some_and(|call| {
            flow.known_window(shape, call).is_some() && is_error_of_job(flow, window, shape, call)
        })
    });
    suspects.target().filter(|_| is_proven)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    match subject
        .blamed
        .filter(|_| subject.fault() == FaultKind::Outage)
    {
        Some(blamed) => format!(
            "retries do not outlast an outage: {call} is not tried again once `{}` is back",
            blamed.call.dependency
        ),
        None => format!("an error is not retried: after {call} fails, the work is not tried again"),
    }
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.fault() {
        FaultKind::Outage => {
            "retry with growing delays for at least several minutes, and then keep the job in a dead-letter queue"
        }
        _ => "retry the call, or let the queue retry the job, which must then be safe to repeat",
    };
    fix.to_owned()
}
