//! A call fails, and neither it nor its job is tried again.

use rehearsal_core::duration::describe;
use rehearsal_manifest::presets::Shape;

use super::owner::is_error_of_job;
use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use super::suspects::{Suspects, is_redelivered, is_retry_in_vain};
use super::symptoms::Symptoms;
use super::{acknowledged_too_early, claim_not_released, marked_too_early};
use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall};
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[
        Proof::Test(prove_set_aside),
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

/// The message was set aside at its first error, or before an outage was over.
fn prove_set_aside<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    let fault = example.test.fault;
    let is_proven = example.has_reason(ReasonId::SetAside)
        && fault.fails_call()
        && (fault == FaultKind::Outage || !is_redelivered(example))
        && !is_retry_in_vain(window);
    is_proven.then(|| Blame(flow.target(&example.test)))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let example = subject.window.example();
    let dependency = example.test.site.dependency();
    match (subject.fault(), example.outlasted) {
        (FaultKind::Outage, Some(time)) => format!(
            "an outage uses up the retries: a job is set aside after `{dependency}` has been down for {}",
            describe(time)
        ),
        (FaultKind::Outage, None) => format!(
            "retries do not outlast an outage: {call} is not tried again once `{dependency}` is back"
        ),
        (FaultKind::RateLimited, _) => format!(
            "a rate limit is taken for a refusal: after status 429, {call} is not tried again"
        ),
        (FaultKind::PartialBatch, _) => format!(
            "a failed entry is ignored: {call} succeeds as a whole, and the entry is not sent again"
        ),
        _ if example.has_reason(ReasonId::SetAside) => format!(
            "a dead letter without a retry: after {call} fails once, the message is set aside"
        ),
        _ => format!("an error is not retried: after {call} fails, the work is not tried again"),
    }
}

fn fix(subject: &Subject<'_>) -> String {
    let is_set_aside = subject.window.example().has_reason(ReasonId::SetAside);
    let fix = match subject.fault() {
        FaultKind::Outage if is_set_aside => {
            "pause while the dependency is down, or retry with growing delays for longer than `limits.outage`"
        }
        FaultKind::Outage => {
            "retry with growing delays for at least several minutes, and then keep the job in a dead-letter queue"
        }
        FaultKind::RateLimited => {
            "retry after status 429 as after 503, and wait for as long as `Retry-After` says"
        }
        FaultKind::PartialBatch => {
            "read the list of failed entries in the reply, and send those again"
        }
        _ if is_set_aside => "retry with a delay a few times before you set the message aside",
        _ => "retry the call, or let the queue retry the job, which must then be safe to repeat",
    };
    fix.to_owned()
}
