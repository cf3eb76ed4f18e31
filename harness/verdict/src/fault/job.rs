//! Finds the jobs of a flow, and the call that stands for the work of each.

use rehearsal_core::normalized::Signature;

use super::planner::{Planner, Work};
use super::spot::is_library;
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::point::{CrashPoint, Phase};

/// One delivery in a flow, and the calls of its process up to the next.
pub(super) struct Job<'f> {
    flow: &'f Flow,
    pub(super) delivery: &'f FlowCall,
    /// Each call with the number of its occurrence.
    calls: Vec<(&'f FlowCall, u32)>,
}

impl<'f> Job<'f> {
    /// Returns the jobs of `flow` that run in a selected process.
    fn all(planner: &Planner<'_>, flow: &'f Flow) -> Vec<Self> {
        let mut jobs = Vec::new();
        for role in planner.roles() {
            let own: Vec<&FlowCall> = flow.calls_of(role.as_str()).collect();
            let mut current: Option<Self> = None;
            let is_polled = is_polled_job(&own);
            for (index, &call) in own.iter().enumerate() {
                if call.kind.is_delivery() || is_polled && index == 0 {
                    let calls = Vec::new();
                    jobs.extend(current.replace(Self {
                        flow,
                        delivery: call,
                        calls,
                    }));
                } else if let Some(job) = &mut current {
                    let same = own[..=index].iter().filter(|other| other.call == call.call);
                    job.calls.push((call, same.fold(0, |count, _| count + 1)));
                }
            }
            jobs.extend(current);
        }
        jobs
    }

    /// Returns a point in one job for each `group`, as far as that job belongs to `work`. The job is the first
    /// in which `choose` finds a point. Samples come last, because their copies are not separate messages.
    pub(super) fn once_for_each<G: PartialEq>(
        planner: &Planner<'_>,
        work: &Work<'f>,
        group: impl Fn(&Self) -> G,
        choose: impl Fn(&Self) -> Option<CrashPoint>,
    ) -> Vec<CrashPoint> {
        let mut flows: Vec<&Flow> = work.flows.iter().collect();
        flows.sort_by_key(|flow| {
            flow.kind
                .as_deref()
                .is_some_and(rehearsal_manifest::sample::is_sample)
        });
        let mut covered = Vec::new();
        let mut points = Vec::new();
        for job in flows.into_iter().flat_map(|flow| Self::all(planner, flow)) {
            if let Some(point) = choose(&job).filter(|_| !covered.contains(&group(&job))) {
                covered.push(group(&job));
                points.extend((job.flow.kind == work.flow.kind).then_some(point));
            }
        }
        points
    }

    /// Returns the process, and the call with which it takes jobs from one queue.
    pub(super) fn queue(&self) -> (String, String) {
        let FlowCall { process, call, .. } = self.delivery;
        (process.to_string(), format!("{} {call}", call.dependency))
    }

    /// Returns the points before the job's requests to services, starting with those that show their message.
    pub(super) fn requests(&self, planner: &Planner<'_>) -> Vec<(&'f FlowCall, CrashPoint)> {
        let mut requests = self.points();
        requests.retain(|(_, point)| planner.protocol_at(point).is_service());
        requests.sort_by_key(|(call, _)| !call.names_message);
        requests
    }

    /// Returns the call that stands for the job's work, and the point before it. That is its first request, or else
    /// its last write. A careful job has counted its attempt by then.
    pub(super) fn work(&self, planner: &Planner<'_>) -> Option<(&'f FlowCall, CrashPoint)> {
        let mut own = self.points();
        own.retain(|(call, _)| !is_library(self.flow, call));
        // The commit that finishes a job in a table can hold its writes.
        let is_write = |call: &FlowCall| match call.kind {
            CallKind::Read => false,
            CallKind::Acknowledge => matches!(call.call.signature, Signature::Commit(_)),
            _ => true,
        };
        let last = own.iter().rposition(|(call, _)| is_write(call));
        // A commit shows no message, but the statements before it do.
        let leading = last.iter().flat_map(|last| {
            let earlier = own[..*last].iter().rev();
            [&own[*last]]
                .into_iter()
                .chain(earlier.take_while(|(call, _)| !is_write(call)))
        });
        let mut candidates = self.requests(planner);
        candidates.extend(leading.cloned());
        // A job that only writes files has no such call.
        candidates.extend(own.last().cloned());
        let best = candidates.iter().position(|(call, _)| call.names_message);
        candidates.into_iter().nth(best.unwrap_or_default())
    }

    /// Returns the point before the first occurrence of each call.
    fn points(&self) -> Vec<(&'f FlowCall, CrashPoint)> {
        let first = self.calls.iter().filter(|(_, nth)| *nth == 1);
        let with_point = |&(call, nth): &(&'f FlowCall, u32)| {
            let point = CrashPoint {
                process: call.process.clone(),
                call: call.call.clone(),
                reply: None,
                nth,
                phase: Phase::Work,
            };
            (call, point)
        };
        first.map(with_point).collect()
    }
}

/// Returns whether `calls` work on a row that no statement claims: they read it, and mark it as done. A relay has no
/// work of its own, so no message can be poison to it.
fn is_polled_job(calls: &[&FlowCall]) -> bool {
    let has = |kind| calls.iter().any(|call| call.kind == kind);
    has(CallKind::Acknowledge)
        && !has(CallKind::Enqueue)
        && !calls.iter().any(|call| call.kind.is_delivery())
}
