//! Shrinks the record of a test before it is saved.

use std::collections::HashSet;

use rehearsal_core::call::ReplyKind;

use crate::judge::test::Judge;
use crate::recording::test::TestRun;

/// Removes the calls of `run` that no rule looks at. Most calls of a test are from its startup, or
/// are polls that find nothing.
pub fn compact(judge: &Judge<'_>, run: &mut TestRun) {
    let Ok(observed) = &run.observed else {
        run.calls.clear();
        return;
    };
    let is_hit = |id| observed.hits.iter().flatten().any(|hit| hit.call == id);
    // The points of a second fault are numbered by the occurrences of their calls.
    let counts_polls = judge.test.is_none() || judge.behavior.request.pairs.is_some();
    let mut seen = HashSet::new();
    run.calls.retain(|answered| {
        let call = &answered.call;
        let is_in_flow = || {
            judge
                .flow
                .calls
                .iter()
                .any(|own| own.call.covers(&call.normalized))
        };
        let is_repeated_poll = !counts_polls
            && answered.answered >= observed.submitted
            && answered.conflict.is_none()
            && judge.workload.routine().is_idle_reply(answered)
            && (answered.kind == ReplyKind::Empty || !is_in_flow())
            && !seen.insert((
                call.incarnation.clone(),
                call.normalized.clone(),
                answered.kind,
            ));
        is_hit(call.id) || answered.answered >= observed.began() && !is_repeated_poll
    });
}
