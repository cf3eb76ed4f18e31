//! Tells whether a process has finished its job after SIGTERM.

use rehearsal_core::evidence::{AnsweredCall, Hit};

use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::point::TestCase;

/// Returns whether the process at `hit` has left a later effect of its job to another process.
pub(super) fn has_skipped_effect(
    flow: &Flow,
    test: &TestCase,
    hit: &Hit,
    calls: &[AnsweredCall],
) -> bool {
    let Some(position) = flow.position(test) else {
        return false;
    };
    // If no process has the effect, only the first job needs it, or the test has damage.
    let is_left_to_others = |effect: &FlowCall| {
        let later = calls.iter().filter(|call| call.answered >= hit.at);
        let mut made = later
            .filter(|made| effect.call.covers(&made.call.normalized))
            .peekable();
        made.peek().is_some() && made.all(|made| made.call.incarnation != hit.incarnation)
    };
    let later = flow.effects(test.site.owner()).into_iter().skip(position);
    // A library that shuts down may acknowledge the job with another call, and skip its statistics.
    later
        .take_while(|effect| !effect.kind.is_delivery())
        .filter(|effect| effect.kind != CallKind::Acknowledge && !flow.is_library_call(effect))
        .any(is_left_to_others)
}

#[cfg(test)]
mod tests {
    use rehearsal_core::ids::FaultId;

    use super::*;
    use crate::for_tests::{after, by, call, flow, worker};
    use crate::model::fault_kind::FaultKind;

    /// Sends SIGTERM after `PUT /a`, which the worker calls at 10 ms.
    fn has_skipped(calls: &[AnsweredCall]) -> bool {
        let held = call("PUT /a", 10);
        let hit = Hit {
            fault: FaultId(1),
            incarnation: held.call.incarnation,
            call: held.call.id,
            values: [0; 2],
            at: held.answered,
        };
        let flow = flow("receive, PUT /a, insert b, ack, receive, insert c, ack");
        has_skipped_effect(&flow, &after(FaultKind::Shutdown, "PUT /a"), &hit, calls)
    }

    fn restarted(name: &str) -> AnsweredCall {
        by(worker(1, 2), call(name, 30))
    }

    #[test]
    fn a_job_is_finished_with_its_last_effect() {
        let mut calls = ["insert b", "ack", "insert c"].map(restarted).to_vec();
        assert!(has_skipped(&calls));
        calls.push(call("insert b", 20));
        assert!(!has_skipped(&calls));
    }

    #[test]
    fn the_effect_of_an_earlier_job_does_not_count() {
        assert!(has_skipped(&[call("insert b", 5), restarted("insert b")]));
    }

    #[test]
    fn a_job_may_skip_an_effect_that_only_the_first_one_needs() {
        assert!(!has_skipped(&[call("insert b", 5), restarted("ack")]));
    }
}
