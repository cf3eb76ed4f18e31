//! Says who can remove a finding.

use rehearsal_manifest::presets::Shape;

use super::proof::Proven;
use super::suspects::is_delivery_or_its_record;
use crate::compare::DifferenceKind;
use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{Outcome, ReasonId};

/// Who can remove a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// The code under test.
    Application,
    /// A worker library whose preset describes the window.
    Library {
        /// The library's name, such as `Celery`.
        name: String,
        /// What the library does in the window.
        behavior: String,
        /// The setting that closes the window, or else a way to live with it.
        fix: String,
        /// Whether no setting closes the window.
        is_unavoidable: bool,
    },
    /// Nobody, because the service cannot recognize a repeated request.
    TradeOff {
        /// The name of the dependency.
        service: String,
    },
}

impl Owner {
    /// Returns `application`, `library` or `trade-off`.
    pub fn id(&self) -> &'static str {
        match self {
            Self::Application => "application",
            Self::Library { .. } => "library",
            Self::TradeOff { .. } => "trade-off",
        }
    }
}

/// Returns the owner of the damage in `window`. That is the application, unless a library's known window, a
/// library's failed call or a trade-off explains it.
pub(super) fn find(flow: &Flow, window: &Window<'_>, cause: Option<Proven<'_>>) -> Owner {
    let known = cause.and_then(|cause| Some((cause.shape, cause.blamed?)));
    let owner = match known {
        // A library's window explains only an outage of its own broker.
        Some((Shape::NotResumed, call)) => library_owner(flow, Shape::NotResumed, call)
            .filter(|_| call.call.dependency.as_str() == window.example().test.site.owner()),
        _ => known
            .filter(|(shape, call)| !is_error_of_job(flow, window, *shape, call))
            .and_then(|(shape, call)| library_owner(flow, shape, call))
            .or_else(|| failed_library_call(flow, window))
            .or_else(|| trade_off(flow, window)),
    };
    owner.unwrap_or(Owner::Application)
}

/// Returns whether the fault makes a job fail after the library's call `opening`. A library's window of this
/// `shape` is about a crash.
pub(super) fn is_error_of_job(
    flow: &Flow,
    window: &Window<'_>,
    shape: Shape,
    opening: &FlowCall,
) -> bool {
    let example = window.example();
    let fault = window.trigger.fault;
    // To a broker that is down, a worker is as good as dead.
    let is_cut_off = fault == FaultKind::Outage && shape == Shape::ClaimNotReleased;
    fault.fails_call()
        && !is_cut_off
        && flow.unrecorded_delivery(&example.sequence).is_none()
        && flow
            .target(&example.test)
            .is_some_and(|target| !is_delivery_or_its_record(flow, opening, target))
}

fn library_owner(flow: &Flow, shape: Shape, blamed: &FlowCall) -> Option<Owner> {
    let (library, window) = flow.known_window(shape, blamed)?;
    Some(Owner::Library {
        name: library.name.clone(),
        behavior: window.behavior.clone(),
        fix: window.fix.clone(),
        is_unavoidable: window.unavoidable,
    })
}

/// Blames a worker library if work is missing after an error of a call that it makes around a job.
/// The job's code cannot catch that error. A repeated job is still the application's to handle.
fn failed_library_call(flow: &Flow, window: &Window<'_>) -> Option<Owner> {
    let test = &window.example().test;
    let target = flow.target(test)?;
    let mut libraries = flow.libraries.iter();
    let library = libraries.find(|library| library.dependency == target.call.dependency)?;
    let is_to_blame = test.fault.fails_call()
        && test.then.is_none()
        && matches!(window.key.kind, Mark::Lost | Mark::Stuck)
        && !test.fault.dooms_job()
        && window.tests.iter().all(|outcome| {
            flow.target(&outcome.test)
                .is_some_and(|call| is_around_job(flow, call))
        });
    is_to_blame.then(|| Owner::Library {
        name: library.name.clone(),
        behavior: "gives up on a job if one of its own calls fails".to_owned(),
        fix: "enqueue unfinished work again from a periodic task".to_owned(),
        is_unavoidable: true,
    })
}

/// Returns whether `target` fetches a job, or is a library's call before or after all of the job's own.
pub(super) fn is_around_job(flow: &Flow, target: &FlowCall) -> bool {
    // With a prefetched job, the acknowledgment can follow the calls of the job before it.
    if target.kind.is_delivery()
        || target.kind == CallKind::Acknowledge && flow.is_library_call(target)
    {
        return true;
    }
    let calls: Vec<&FlowCall> = flow.calls_of(target.process.as_str()).collect();
    let position = calls
        .iter()
        .take_while(|call| !std::ptr::eq(**call, target))
        .count();
    let (before, rest) = calls.split_at(position);
    let Some(delivery) = before.iter().rposition(|call| call.kind.is_delivery()) else {
        return false;
    };
    let is_library =
        |call: &&FlowCall| call.kind != CallKind::Enqueue && flow.is_library_call(call);
    let mut after = rest.iter().take_while(|call| !call.kind.is_delivery());
    is_library(&target) && (before[delivery + 1..].iter().all(is_library) || after.all(is_library))
}

/// Returns a trade-off if the damage is a single repeat of a request, and each test of the window
/// has one fault that makes this repeat unavoidable.
pub(super) fn trade_off(flow: &Flow, window: &Window<'_>) -> Option<Owner> {
    let difference = window.difference()?;
    let is_unavoidable = |outcome: &&Outcome| {
        let request = flow.repeatable_request(&outcome.test);
        // Accepting the repeat would leave the endless wait, so the test would still fail.
        !outcome.has_reason(ReasonId::NoTimeout)
            && outcome.test.then.is_none()
            && request.is_some_and(|request| request.writes(difference))
    };
    let is_trade_off = difference.kind == DifferenceKind::Duplicate
        && window.key.kind == Mark::Duplicated
        && window.amount == 1
        && window.tests.iter().all(is_unavoidable);
    is_trade_off.then(|| Owner::TradeOff {
        service: difference.store.clone(),
    })
}
