//! Finds the tests that would try the same place in a job's code again.
//!
//! An application's jobs enqueue each other, so the samples of several jobs lead to the same code. Without this
//! module, the plan would grow with the number of ways to that code.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::call::ReplyKind;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::sample::is_sample;

use crate::fault::spot::{Spot, has_effect, is_library};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall};
use crate::model::point::TestCase;

/// A fault at one call of a job. The job's effects on both sides of that call decide what can be lost or repeated.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct JobSite<'a> {
    fault: FaultKind,
    messages: u32,
    awaits_acknowledgment: bool,
    job: &'a str,
    call: &'a NormalizedCall,
    reply: Option<ReplyKind>,
    behind: BTreeSet<&'a NormalizedCall>,
    ahead: BTreeSet<&'a NormalizedCall>,
    is_periodic: bool,
    has_files: bool,
}

impl<'a> JobSite<'a> {
    /// Returns `None` unless `test` is in a job with a name.
    fn of(test: &'a TestCase, flow: &'a Flow) -> Option<Self> {
        let spot = Spot::of(test, flow)?;
        let calls: Vec<_> = flow.calls_of(spot.point.process.as_str()).collect();
        let is_delivery = |call: &&FlowCall| call.kind.is_delivery();
        let at = spot.earlier.len();
        let start = calls[..=at].iter().rposition(is_delivery)?;
        let later = calls[at + 1..].iter().take_while(|call| !is_delivery(call));
        let end = at + 1 + later.count();
        let effects = |calls: &[&'a FlowCall]| {
            let own = calls.iter().copied();
            own.filter(|call| has_effect(call) && !is_library(flow, call))
                .map(|call| &call.call)
                .collect()
        };
        Some(Self {
            fault: test.fault,
            messages: test.messages,
            awaits_acknowledgment: test.awaits_acknowledgment,
            job: calls[start..end]
                .iter()
                .find_map(|call| call.job.as_deref())?,
            call: &spot.target.call,
            reply: spot.point.reply,
            behind: effects(&calls[start..at]),
            ahead: effects(&calls[at..end]),
            is_periodic: flow.is_periodic,
            has_files: flow.has_files,
        })
    }
}

/// The sample that tests each site.
#[derive(Default)]
pub(super) struct Sites<'a>(BTreeMap<JobSite<'a>, &'a str>);

impl<'a> Sites<'a> {
    /// Returns whether to keep `test`, which it is unless another sample has a test at its site.
    pub(super) fn claim(&mut self, test: &'a TestCase, flow: &'a Flow) -> bool {
        // The rival in a race is a copy of the whole sample.
        let sample = test.kind.as_deref();
        let sample = sample.filter(|kind| is_sample(kind) && test.fault != FaultKind::Race);
        sample.is_none_or(|sample| {
            JobSite::of(test, flow)
                .is_none_or(|site| *self.0.entry(site).or_insert(sample) == sample)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, test};

    /// Returns a flow in which each delivery is one of the job `mail`.
    fn mailing(calls: &str) -> Flow {
        let mut flow = flow(calls);
        for call in flow.calls.iter_mut().filter(|call| call.kind.is_delivery()) {
            call.job = Some("mail".to_owned());
        }
        flow
    }

    #[test]
    fn a_site_is_tested_for_one_sample_if_the_effects_around_it_are_equal() {
        let is_kept = |fault, kind: &str, calls| {
            let flows = [mailing("receive, update a, POST /mail"), mailing(calls)];
            let tests = ["mail#1", kind].map(|kind| TestCase {
                kind: Some(kind.to_owned()),
                ..test(fault, "POST /mail")
            });
            let mut sites = Sites::default();
            assert!(sites.claim(&tests[0], &flows[0]));
            sites.claim(&tests[1], &flows[1])
        };
        let as_child = "receive, update b, send, receive, select from c, update a, POST /mail";
        assert!(!is_kept(FaultKind::Kill, "report#1", as_child));
        assert!(is_kept(FaultKind::Race, "report#1", as_child));
        assert!(is_kept(FaultKind::Kill, "report", as_child));
        for other in [
            "receive, POST /mail",
            "receive, update a, POST /mail, update b",
        ] {
            assert!(is_kept(FaultKind::Kill, "mail#2", other), "{other}");
        }
    }
}
