//! Chooses the lines of a history that explain a failed test.

use rehearsal_checker::history::Event;
use rehearsal_checker::timeline;
use rehearsal_core::evidence::Moment;
use rehearsal_core::ids::CallId;
use rehearsal_verdict::model::routine::Routine;

use crate::system::deployment::Ended;

/// The number of calls on each side of the fault that an excerpt shows. That is enough for the
/// usual receive, write and delete, and the history has the rest.
const EXCERPT_CALLS: usize = 3;

/// Returns the history lines of the faults, and of the work just before and after the first.
pub(super) fn excerpt(routine: &Routine, ended: &Ended, fault_time: Option<Moment>) -> Vec<String> {
    let work = ended.calls.iter().filter(|call| routine.is_work(call));
    let (after, before): (Vec<_>, Vec<_>) =
        work.partition(|call| fault_time.is_some_and(|at| call.answered > at));
    let before = before.into_iter().rev().take(EXCERPT_CALLS);
    let shown = before.chain(after.into_iter().take(EXCERPT_CALLS));
    let shown: Vec<CallId> = shown.map(|answered| answered.call.id).collect();
    let mut faults = Vec::new();
    let mut has_exited = false;
    let cited = ended.entries.iter().filter(|entry| match &entry.event {
        Event::Called { call, .. } => shown.contains(call),
        Event::Triggered { fault, .. } if !faults.contains(fault) => {
            faults.push(*fault);
            true
        }
        Event::Exited { .. } => !std::mem::replace(&mut has_exited, true),
        _ => false,
    });
    let cited: Vec<u64> = cited.map(|entry| entry.seq).collect();
    timeline::failure_excerpt(&ended.entries, &cited)
}
