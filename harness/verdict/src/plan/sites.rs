//! Finds the tests that would try the same place in a job's code again.
//!
//! An application's jobs enqueue each other, so the samples of several jobs lead to the same code. Without this
//! module, the plan would grow with the number of ways to that code.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::call::ReplyKind;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::sample::is_sample;

use crate::fault::spot::{Spot, has_effect, is_library};
use crate::model::conflict::conflict;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall};
use crate::model::point::TestCase;

/// A shorter run of reads is tested in full.
const MIN_LONG_RUN: usize = 8;
/// The reads at the start of a long run that are tested, as the first rounds of a loop are.
const FIRST_READS: usize = 2;

/// A fault at one call of a job. The job's effects on both sides of that call decide what can be lost or repeated.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct JobSite<'a> {
    fault: FaultKind,
    messages: u32,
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

/// Returns whether `test` is inside a long run of reads, and exists only because a file may be written there. An
/// export that makes a hundred queries would otherwise get two hundred tests.
pub(super) fn is_amid_queries(test: &TestCase, flow: &Flow) -> bool {
    let Some(spot) = Spot::of(test, flow) else {
        return false;
    };
    let is_for_files = match test.fault {
        FaultKind::Kill => true,
        FaultKind::Race => {
            test.against.is_none()
                && !test.in_one_process
                && !flow.calls.iter().any(|other| conflict(spot.target, other))
        }
        _ => false,
    };
    let is_query = |call: &&FlowCall| !has_effect(call);
    let earlier = spot.earlier.iter().copied().rev();
    let before = earlier.take_while(is_query).count();
    let later = flow.calls_of(spot.point.process.as_str());
    let rest = later.skip(spot.earlier.len()).take_while(is_query).count();
    is_for_files
        && flow.has_files
        && spot.covered.iter().all(is_query)
        && before >= FIRST_READS
        && rest > 1
        && before + rest >= MIN_LONG_RUN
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

    #[test]
    fn a_long_run_of_reads_is_tested_for_files_at_its_start_and_its_end() {
        let tested = |fault, length: usize| {
            let reads: Vec<_> = ('a'..)
                .take(length)
                .map(|table| format!("select from {table}"))
                .collect();
            let flow = Flow {
                has_files: true,
                ..flow(&format!("receive, {}, update e", reads.join(", ")))
            };
            let is_tested = |at: &usize| !is_amid_queries(&test(fault, &reads[*at]), &flow);
            (0..length).filter(is_tested).collect::<Vec<_>>()
        };
        assert_eq!(tested(FaultKind::Kill, 10), [0, 1, 9]);
        // The job also writes the fifth table.
        assert_eq!(tested(FaultKind::Race, 10), [0, 1, 4, 9]);
        assert_eq!(tested(FaultKind::Rejected, 10).len(), 10);
        assert_eq!(tested(FaultKind::Kill, 7).len(), 7);
    }
}
