//! Guards the tests that run on *warm* processes, which have already run another test.
//!
//! Their stores are reset, but their memory is not. A set of seen IDs or an open circuit breaker could
//! keep a job from doing what the test is about.

use std::collections::HashMap;

use rehearsal_core::evidence::{AnsweredCall, Hit};
use rehearsal_core::ids::{Incarnation, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Manifest;

use crate::behavior::Behavior;
use crate::judge::test::Judge;
use crate::model::flow::Flow;
use crate::model::point::{CrashPoint, Phase};
use crate::model::routine::Routine;
use crate::model::trace::GeneratedNames;
use crate::recording::control::{FaultFree, Purpose, Serial};
use crate::recording::test::Observed;

/// How often each role has made each call.
type Effects<'a> = HashMap<(&'a RoleName, &'a NormalizedCall), u32>;

/// What fresh processes do for one message.
pub(super) struct Usual<'a> {
    pub(super) calls: &'a [AnsweredCall],
    pub(super) flow: &'a Flow,
    pub(super) routine: &'a Routine,
    pub(super) generated: &'a GeneratedNames,
}

impl<'a> Usual<'a> {
    /// Counts the calls that change something. Reads and a library's declarations do not count, because many
    /// belong only to a first use.
    fn effects(&self, calls: impl Iterator<Item = &'a AnsweredCall>) -> Effects<'a> {
        let is_effect = |answered: &&AnsweredCall| {
            let is_write = answered.wrote && !self.flow.is_upkeep(&answered.call.normalized);
            self.routine.is_work(answered)
                && (is_write || answered.sent > 0 || answered.received > 0)
        };
        let mut effects = Effects::new();
        for AnsweredCall { call, .. } in calls.filter(is_effect) {
            let key = (
                &call.incarnation.role,
                self.generated.resolve(&call.normalized),
            );
            *effects.entry(key).or_default() += 1;
        }
        effects
    }

    /// Returns whether the `calls` for `messages` messages have had all usual effects, and no others.
    fn is_matched_by(&self, calls: &'a [AnsweredCall], messages: u32) -> bool {
        let made = self.effects(calls.iter());
        let allowed = self.effects(self.calls.iter());
        is_within(&allowed, &made, 1) && is_within(&made, &allowed, messages)
    }

    /// Returns whether the `calls` for `messages` messages have had the usual effects, up to the `hit` of
    /// the fault at `point`. Without a hit, all calls count.
    pub(super) fn is_followed_by(
        &self,
        calls: &'a [AnsweredCall],
        messages: u32,
        point: &CrashPoint,
        hit: Option<&Hit>,
    ) -> bool {
        let Some(hit) = hit else {
            return self.is_matched_by(calls, messages);
        };
        let is_early =
            |answered: &&AnsweredCall| answered.answered <= hit.at && answered.call.id != hit.call;
        let made = self.effects(calls.iter().filter(is_early));
        let allowed = self.effects(self.calls.iter());
        // Other processes go on at their own speed, so only the one with the fault must have got this far.
        let own = || {
            let calls = self.calls.iter();
            calls.filter(|answered| answered.call.incarnation.role == point.process)
        };
        let mut at_point = own().filter(|answered| self.counts_toward(point, answered));
        let is_on_time = at_point.nth(point.nth as usize - 1).is_none_or(|target| {
            let required = self.effects(own().filter(|other| other.answered < target.call.began));
            // A reset can change a reply, as when it removes the key of a worker's heartbeat. A fault that
            // waits for the usual reply then hits a later call of the same form, which is another point.
            let ahead = self.effects(own().filter(|other| other.call.began > target.answered));
            let is_hit = |other: &&AnsweredCall| other.call.incarnation == hit.incarnation;
            let reached = self.effects(calls.iter().filter(is_early).filter(is_hit));
            let is_late = point.phase == Phase::Work
                && ahead.iter().any(|(key, times)| {
                    count(&reached, key) + times > messages * count(&allowed, key)
                });
            is_within(&required, &made, 1) && !is_late
        });
        is_on_time && is_within(&made, &allowed, messages)
    }

    /// Returns whether `answered` is one of the occurrences that number `point`.
    fn counts_toward(&self, point: &CrashPoint, answered: &AnsweredCall) -> bool {
        let call = &answered.call;
        let idle = self
            .routine
            .idle_values(&point.process, &call.normalized, point.reply);
        point.call.covers(&call.normalized)
            && point.reply.is_none_or(|reply| reply == answered.kind)
            && !idle.is_some_and(|idle| call.values.iter().any(|digest| idle.contains(digest)))
    }
}

/// Returns whether `limit`, taken `times` times, has all of `effects`.
fn is_within<'a>(effects: &Effects<'a>, limit: &Effects<'a>, times: u32) -> bool {
    let mut effects = effects.iter();
    effects.all(|(key, made)| *made <= times * count(limit, key))
}

fn count<'a>(effects: &Effects<'a>, key: &(&'a RoleName, &'a NormalizedCall)) -> u32 {
    effects.get(key).copied().unwrap_or_default()
}

/// Returns the processes that a failed call may have left broken. `hits` are those of the faults that
/// fail calls, in a test that did not pass. Only a later job shows that a worker has recovered.
pub(super) fn unfit(manifest: &Manifest, hits: &[Hit], calls: &[AnsweredCall]) -> Vec<Incarnation> {
    let has_worked_again = |hit: &&Hit| {
        let is_server = manifest
            .processes
            .get(&hit.incarnation.role)
            .is_some_and(|process| process.listens && process.consumes.is_empty());
        let mut later = calls.iter().filter(|answered| {
            answered.call.incarnation == hit.incarnation && answered.answered > hit.at
        });
        later.any(|answered| answered.received > 0 || is_server && answered.is_durable)
    };
    let unproven = hits.iter().filter(|hit| !has_worked_again(hit));
    unproven.map(|hit| hit.incarnation.clone()).collect()
}

/// Returns whether processes that have run another test have acted like fresh ones until their fault.
pub fn has_usual_start(judge: &Judge<'_>, observed: &Observed, calls: &[AnsweredCall]) -> bool {
    let Some(point) = judge.test.and_then(|test| test.site.crash_point()) else {
        return false;
    };
    let usual = Usual {
        calls: &judge.workload.runs[0].calls,
        flow: judge.flow,
        routine: judge.workload.routine(),
        generated: &judge.behavior.baseline.generated_names,
    };
    let work = &calls[calls.partition_point(|call| call.answered < observed.submitted)..];
    let hit = observed.hits.first().and_then(Option::as_ref);
    usual.is_followed_by(work, judge.workload.load.messages, point, hit)
}

/// Returns whether [`has_usual_effects`] can vouch for `run` on processes that other control runs share. Those
/// must also keep their clock near the time for which the rows of a sample are loaded.
pub fn can_share_processes(run: &Serial) -> bool {
    run.late.is_empty()
        && match run.variant.purpose {
            Purpose::First
            | Purpose::Resampled { .. }
            | Purpose::Refining
            | Purpose::OtherOrder
            | Purpose::OtherOrderAgain
            | Purpose::SubmittedTwice => true,
            Purpose::PromptLateWork
            | Purpose::AfterRestart
            | Purpose::Aged(_)
            | Purpose::NextRun(_)
            | Purpose::QueuedJobs
            | Purpose::Rival => false,
        }
}

/// Returns whether the first message of `run` has had the same effects in `result` as on fresh processes.
pub fn has_usual_effects(behavior: &Behavior, run: &Serial, result: &FaultFree) -> bool {
    let kind = run.load.kind_of(run.order[0]);
    let mut workloads = behavior.baseline.workloads.values();
    let workload = workloads.find(|workload| workload.load.kind.as_deref() == kind);
    let flow = behavior
        .flows
        .iter()
        .find(|flow| flow.kind.as_deref() == kind);
    workload.zip(flow).is_some_and(|(workload, flow)| {
        let usual = Usual {
            calls: &workload.runs[0].calls,
            flow,
            routine: workload.routine(),
            generated: &behavior.baseline.generated_names,
        };
        usual.is_matched_by(&result.calls, 1)
    })
}

/// Returns the processes that must not run another test, after one that did not pass. `hits` has the
/// last hit of each fault.
pub fn unfit_processes(
    judge: &Judge<'_>,
    hits: &[Hit],
    calls: &[AnsweredCall],
) -> Vec<Incarnation> {
    if judge.only_holds_calls() {
        return Vec::new();
    }
    unfit(judge.manifest(), hits, calls)
}

#[cfg(test)]
mod tests {
    use rehearsal_core::ids::FaultId;

    use super::*;
    use crate::for_tests::{call, flow, manifest, receive, routine, test, worker};
    use crate::model::fault_kind::FaultKind;

    /// Returns these calls, 10 ms apart. All but `select` are writes.
    fn calls(names: &str) -> Vec<AnsweredCall> {
        let numbered = names.split(", ").zip((2000..).step_by(10));
        let to_call = |(name, millis): (&str, u64)| AnsweredCall {
            wrote: !name.starts_with("select"),
            is_durable: !name.starts_with("select"),
            ..call(name, millis)
        };
        numbered.map(to_call).collect()
    }

    fn hit(answered: &AnsweredCall) -> Hit {
        Hit {
            fault: FaultId(1),
            incarnation: answered.call.incarnation.clone(),
            call: answered.call.id,
            values: [0; 2],
            at: answered.answered,
        }
    }

    /// Compares a test that injects a fault at `POST /mail` with a job that sends it third.
    fn is_usual(made: &str) -> bool {
        const JOB: &str = "select from a, update a, POST /mail, update b";
        let made = calls(made);
        let test = test(FaultKind::Rejected, "POST /mail");
        let point = test.site.crash_point().unwrap();
        let target = made
            .iter()
            .find(|answered| point.call.covers(&answered.call.normalized));
        let usual = Usual {
            calls: &calls(JOB),
            flow: &flow(JOB),
            routine: &routine(),
            generated: &GeneratedNames::default(),
        };
        usual.is_followed_by(&made, 1, point, target.map(hit).as_ref())
    }

    #[test]
    fn only_effects_before_the_fault_must_be_the_usual_ones() {
        for (made, expected) in [
            ("select from a, update a, POST /mail", true),
            ("update a, POST /mail, update c", true),
            ("select from c, update a, POST /mail", true),
            ("select from a, POST /mail", false),
            ("update a, update a, POST /mail", false),
            ("update a, update c, POST /mail", false),
            ("update a, update b", false),
            ("update a, update b, POST /mail", false),
        ] {
            assert_eq!(is_usual(made), expected, "{made}");
        }
    }

    #[test]
    fn a_worker_is_unfit_until_it_takes_another_job() {
        let mut made = calls("POST /mail, update a");
        let hits = [hit(&made[0])];
        assert_eq!(unfit(&manifest(""), &hits, &made), [worker(1, 1)]);
        made.push(receive(3000));
        assert_eq!(unfit(&manifest(""), &hits, &made), []);
    }
}
