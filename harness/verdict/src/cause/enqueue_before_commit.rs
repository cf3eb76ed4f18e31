//! A job can run before the data that it needs is committed.

use rehearsal_manifest::presets::Shape;

use super::proof::{Cause, Proof};
use super::race::{Race, hold};
use super::subject::Subject;
use super::suspects::{Suspects, has_call};
use super::symptoms::Symptoms;
use crate::model::conflict::{conflict, is_write};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, FlowCall};

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Race(prove_in_race), Proof::Window(prove)],
    // The request's own job is the other actor, which explains whatever that has seen or written.
    supersedes: &[Shape::CheckThenAct],
    explain,
    fix,
};

/// The rows of a request are rolled back, but its job stays.
fn prove<'a>(suspects: &Suspects<'a, '_>, symptoms: &Symptoms<'a, '_>) -> Option<&'a FlowCall> {
    suspects
        .uncommitted_enqueue()
        .filter(|_| symptoms.is_repeated)
}

/// A job of the actor has used state that the actor had yet to write or to commit.
fn prove_in_race<'a>(race: &Race<'a, '_>) -> Option<&'a FlowCall> {
    let is_enqueue = |call: &&FlowCall| {
        call.kind == CallKind::Enqueue
            && (call.call.dependency != race.held.call.dependency || race.is_in_database())
    };
    let events = race.outcome.sequence.as_slice();
    let (during, holder) = hold(events, race.held)?;
    if let Some(enqueue) = race.before.iter().copied().rfind(is_enqueue)
        && has_overtaken(race, enqueue, &race.rest, &events[during])
    {
        return Some(enqueue);
    }
    // A job that is enqueued only after the hold can still win its race by chance.
    let position = |own: &FlowCall| {
        events.iter().rposition(|event| {
            matches!(event, Event::Call { by, call, .. } if *by == holder && own.call.covers(call))
        })
    };
    let last = race
        .rest
        .iter()
        .rposition(|call| is_write(call) && call.kind != CallKind::Enqueue)?;
    let is_enqueue = |call: &&FlowCall| call.kind == CallKind::Enqueue;
    let first = race.rest[..last].iter().rposition(is_enqueue)?;
    let (enqueue, pending) = race.rest[first..=last].split_first()?;
    let meanwhile = events.get(position(enqueue)?..position(race.rest[last])?)?;
    let is_job_damaged = race
        .outcome
        .differences
        .iter()
        .all(|damage| jobs_of(race, enqueue).any(|call| is_write(call) && call.writes(damage)));
    (is_job_damaged && has_overtaken(race, enqueue, pending, meanwhile)).then_some(*enqueue)
}

/// Returns the calls of the jobs that follow `enqueue` without faults.
fn jobs_of<'a>(race: &Race<'a, '_>, enqueue: &FlowCall) -> impl Iterator<Item = &'a FlowCall> {
    let later = race
        .flow
        .calls
        .iter()
        .skip_while(|call| !std::ptr::eq(*call, enqueue));
    later
        .skip_while(|call| !call.kind.is_delivery())
        .filter(|call| {
            (call.kind == CallKind::Enqueue || !race.flow.is_library_call(call))
                && !race.rest.iter().any(|own| std::ptr::eq(*own, *call))
        })
}

/// Returns whether `events` have a call of the job of `enqueue` that conflicts with a `pending` write.
fn has_overtaken(
    race: &Race<'_, '_>,
    enqueue: &FlowCall,
    pending: &[&FlowCall],
    events: &[Event],
) -> bool {
    jobs_of(race, enqueue).any(|call| {
        has_call(events, call)
            && pending
                .iter()
                .any(|write| is_write(write) && conflict(write, call))
    })
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let job = call
        .strip_prefix("the call that enqueues ")
        .map_or_else(|| format!("the job from {call}"), str::to_owned);
    if subject.fault() == FaultKind::Race {
        format!(
            "enqueue before commit: {job} can run before {}",
            subject.held()
        )
    } else {
        format!(
            "enqueue before commit: {job} runs even if {} never happens",
            subject.next()
        )
    }
}

fn fix(_: &Subject<'_>) -> String {
    "enqueue the job after the commit, which a crash can then prevent, or through an outbox"
        .to_owned()
}
