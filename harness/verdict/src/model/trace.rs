//! Derives crash points from the calls of fault-free runs.
//!
//! A crash destroys everything that is not durable. Two crash points with no durable change between
//! them are therefore equivalent, and are merged into one test. For example, crashing before a read
//! is equivalent to crashing after it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_core::ids::{CallId, Incarnation, RoleName};
use rehearsal_core::normalized::{NormalizedCall, Signature};

use crate::model::point::{CrashPoint, Phase};
use crate::model::routine::{Call, Routine};

/// The crash points of a workload, in the order in which they were reached.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    pub(crate) steps: Vec<Step>,
    /// The crash points that some runs reached and others did not.
    pub(crate) irregular: Vec<CrashPoint>,
    /// The calls that may write but have no crash point, because an idle process makes them too.
    pub(crate) idle_writes: BTreeSet<(RoleName, Call)>,
}

/// One crash point of a trace.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Step {
    pub(crate) point: CrashPoint,
    /// The point's call in the run from which the trace was made.
    pub(crate) id: CallId,
    /// Whether the point's call made a durable change.
    pub(crate) is_durable: bool,
    /// Whether the point's call leaves a transaction open.
    pub(crate) is_in_transaction: bool,
    /// Whether a child of the process made the call.
    pub(crate) is_from_child: bool,
    /// Whether the process had a queue message that it had not deleted or released.
    pub(crate) holds_message: bool,
    /// Whether the point's call received a queue message.
    is_delivery: bool,
    /// Whether the reply also occurs at every start of the process.
    pub(crate) is_startup_reply: bool,
    /// Whether the point came well before the reply to the request. See [`Trace::mark_request`].
    is_before_reply: bool,
    /// The process's previous point, unless a call that the workload caused changed something in
    /// between.
    follows: Option<CrashPoint>,
    /// Whether a call that an idle process makes too changed something since the previous point.
    follows_idle_write: bool,
}

/// How to treat the time between two calls, when a process can have effects that no proxy sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    /// Merge all points between two durable changes.
    Fully,
    /// Also test the last of those points, if the process may reply to its client before it.
    ExceptLast,
    /// Merge only the points before and after one call, because the process writes files.
    WithinCalls,
    /// Test every point.
    Never,
}

/// The generalized calls whose SQL identifiers differ between fault-free runs. An example is a write
/// to a partition that is named after a serial ID.
#[derive(Default)]
pub struct GeneratedNames(BTreeSet<NormalizedCall>);

impl GeneratedNames {
    pub(crate) fn learn(&mut self, runs: [&[AnsweredCall]; 2], routine: &Routine) {
        let distinct = runs.map(|run| {
            run.iter()
                .map(|answered| &answered.call.normalized)
                .collect::<BTreeSet<_>>()
        });
        let only_in = |run: usize| -> BTreeSet<NormalizedCall> {
            let calls = distinct[run].difference(&distinct[1 - run]);
            calls.map(|call| call.generalized()).collect()
        };
        self.0.extend(&only_in(0) & &only_in(1));
        // An idle call must not trigger a fault that is meant for work.
        let calls = runs.into_iter().flatten().map(|answered| &answered.call);
        for idle in calls.filter(|call| routine.is_idle_call(call)) {
            self.0.retain(|pattern| !pattern.covers(&idle.normalized));
        }
    }

    /// Returns the form of `call` that is the same in every run.
    pub(crate) fn resolve<'a>(&'a self, call: &'a NormalizedCall) -> &'a NormalizedCall {
        self.0
            .iter()
            .find(|pattern| pattern.covers(call))
            .unwrap_or(call)
    }
}

/// The part of a run that a trace covers.
#[derive(Clone, Copy)]
pub struct Span {
    pub(crate) phase: Phase,
    /// The start of the phase, if earlier calls are among those of the run.
    pub(crate) since: Option<Moment>,
    /// The number of messages that were submitted.
    pub(crate) messages: u32,
}

impl Span {
    /// All calls for one message.
    pub const ONE_MESSAGE: Self = Self {
        phase: Phase::Work,
        since: None,
        messages: 1,
    };
}

impl Trace {
    /// Returns the points of one run.
    ///
    /// Each call has two *sides*: the moment before it, which has no reply, and the moment after
    /// it. Each side becomes a point, unless it belongs to the routine of an idle process.
    pub fn new(
        calls: &[AnsweredCall],
        routine: &Routine,
        generated: &GeneratedNames,
        span: Span,
    ) -> Self {
        let Span {
            phase,
            since,
            messages,
        } = span;
        let sides = calls
            .iter()
            .filter(|answered| !answered.call.normalized.is_preparation());
        let sides = sides.flat_map(|answered| {
            [
                (answered.call.began, None, answered),
                (answered.answered, Some(answered.kind), answered),
            ]
        });
        let mut sides: Vec<_> = sides.filter(|(at, ..)| Some(*at) > since).collect();
        sides.sort_by_key(|(at, ..)| *at);
        let mut counts = HashMap::new();
        let mut counts_by_digest = HashMap::new();
        let mut processes: BTreeMap<&Incarnation, Progress> = BTreeMap::new();
        let mut steps = Vec::new();
        let mut idle_writes = BTreeSet::new();
        for (_, reply, answered) in sides {
            let process = &answered.call.incarnation;
            let call = &answered.call.normalized;
            let progress = processes.entry(process).or_default();
            let idle_values = routine.idle_values(&process.role, call, reply);
            let digests = &answered.call.values;
            // Whether the request has the values of an idle process, or `None` if they cannot tell.
            let is_usual =
                idle_values.map(|idle| digests.iter().any(|digest| idle.contains(digest)));
            // Count the occurrences without those that have idle values. `nth` numbers the point.
            // `similar` counts only the requests that are equal except for numbers, IDs and times.
            let stable = generated.resolve(call);
            let nth = counts.entry((&process.role, stable, reply)).or_insert(0);
            *nth += u32::from(is_usual != Some(true));
            let similar = counts_by_digest.entry((&process.role, call, reply, digests[1]));
            let similar = similar.or_insert(0);
            *similar += u32::from(is_usual != Some(true));
            // A call that an idle process makes too can still be work: if it is a write with
            // unusual values or, when the values cannot tell, if it gets an unusual reply that is
            // not empty.
            //
            // Once there is data, a periodic call can keep finding or reporting it, so only one
            // occurrence per message counts as work. One script can serve several purposes, so that
            // limit applies to `similar` requests if the values are known.
            let is_idle = routine.is_idle_call(&answered.call)
                && match (reply, is_usual) {
                    (_, Some(is_usual)) => is_usual || !answered.is_durable || *similar > messages,
                    (None | Some(ReplyKind::Empty), _) => true,
                    (Some(ReplyKind::Messages), _) => routine.is_idle_reply(answered),
                    (Some(ReplyKind::Data), _) => {
                        routine.is_idle_reply(answered) || *nth > messages
                    }
                };
            if is_idle {
                // The reply to a commit is empty, even if its transaction has claimed a job.
                let is_commit = matches!(call.signature, Signature::Commit(_));
                let has_changed = reply.is_some_and(|kind| kind != ReplyKind::Empty || is_commit);
                progress.has_idle_write |= answered.is_durable && has_changed;
                if answered.is_durable && (has_changed || is_commit) {
                    idle_writes.insert((process.role.clone(), Arc::clone(call)));
                }
                continue;
            }
            let point = CrashPoint {
                process: process.role.clone(),
                call: stable.clone(),
                reply,
                nth: *nth,
                phase,
            };
            steps.push(progress.step(point, answered, routine));
        }
        // Remove the idle writes that have a point after all. For a commit, only a point before it
        // counts, because a process can have other effects inside a transaction.
        let covers_call = |point: &&CrashPoint| {
            point.reply.is_none() || !matches!(point.call.signature, Signature::Commit(_))
        };
        for point in steps.iter().map(|step| &step.point).filter(covers_call) {
            idle_writes.retain(|(role, call)| *role != point.process || **call != point.call);
        }
        Self {
            steps,
            irregular: Vec::new(),
            idle_writes,
        }
    }

    /// Marks the points of `server` that are well before the reply that its client has `accepted`.
    pub(crate) fn mark_request(
        &mut self,
        server: &RoleName,
        calls: &[AnsweredCall],
        accepted: Moment,
    ) {
        let own = calls.iter().filter(|answered| {
            answered.call.incarnation.role == *server && answered.answered < accepted
        });
        // A call that the server does not await can also finish before the reply has arrived. A whole
        // further call after it makes that unlikely.
        let last_start = own.clone().map(|answered| answered.call.began).max();
        let early: BTreeSet<CallId> = own
            .filter(|answered| Some(answered.answered) < last_start)
            .map(|answered| answered.call.id)
            .collect();
        for step in &mut self.steps {
            step.is_before_reply = early.contains(&step.id);
        }
    }

    /// Keeps the points that `other` has too, and merges only what both allow to be merged.
    pub(crate) fn intersect(mut self, other: &Self) -> Self {
        let mut others: HashMap<_, _> =
            other.steps.iter().map(|step| (&step.point, step)).collect();
        self.steps.retain_mut(|step| {
            let Some(other) = others.remove(&step.point) else {
                self.irregular.push(step.point.clone());
                return false;
            };
            step.is_durable |= other.is_durable;
            step.holds_message &= other.holds_message;
            step.is_before_reply &= other.is_before_reply;
            // A heartbeat falls between the same two calls in both runs only by chance.
            step.follows_idle_write &= other.follows_idle_write;
            step.follows
                .take_if(|previous| other.follows.as_ref() != Some(previous));
            true
        });
        self.irregular.extend(others.into_keys().cloned());
        self
    }

    /// Leaves out the points of each call with more than `max_rounds`, except in its first and last `kept` rounds.
    /// The remaining points merge as they did before.
    pub(crate) fn without_inner_rounds(&self, max_rounds: u32, kept: u32) -> Self {
        let points = self.steps.iter().map(|step| &step.point);
        // A later round replaces an earlier one.
        let rounds: HashMap<_, _> = points
            .map(|point| ((&point.process, &point.call, point.reply), point.nth))
            .collect();
        let mut left_out: HashMap<&CrashPoint, (Option<&CrashPoint>, bool)> = HashMap::new();
        let mut steps = Vec::new();
        for step in &self.steps {
            let point = &step.point;
            let previous = step.follows.as_ref();
            let bridge = previous.and_then(|previous| left_out.remove(previous));
            let (follows, has_idle_write) = bridge.unwrap_or((previous, false));
            let follows_idle_write = step.follows_idle_write || has_idle_write;
            let last = rounds[&(&point.process, &point.call, point.reply)];
            if last > max_rounds && point.nth > kept && point.nth + kept <= last {
                left_out.insert(point, (follows, follows_idle_write));
            } else {
                steps.push(Step {
                    follows: follows.cloned(),
                    follows_idle_write,
                    ..step.clone()
                });
            }
        }
        Self {
            steps,
            irregular: self.irregular.clone(),
            idle_writes: self.idle_writes.clone(),
        }
    }

    pub(crate) fn points(&self) -> Vec<CrashPoint> {
        self.steps.iter().map(|step| step.point.clone()).collect()
    }

    pub(crate) fn contains(&self, point: &CrashPoint) -> bool {
        self.steps.iter().any(|step| step.point == *point)
    }

    /// Returns whether the work can be done without reaching `point`, because its call is a read or a delivery.
    /// For example, a sweeper reads a job only if it runs while the job is in flight.
    pub(crate) fn is_optional(&self, point: &CrashPoint) -> bool {
        let step = self.steps.iter().find(|step| step.point == *point);
        step.is_some_and(|step| !step.is_durable || step.is_delivery)
    }

    /// Returns whether the runs behind this trace made every call of `other`. One delivery may replace another,
    /// because the timing can decide whether a poll or a blocking read gets a job (`streaq-polls-often`).
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let known = || {
            self.steps
                .iter()
                .map(|step| &step.point)
                .chain(&self.irregular)
        };
        let is_known = |new: &CrashPoint| {
            known().any(|point| point.process == new.process && point.call == new.call)
        };
        let lacks_delivery = |role: &RoleName| {
            let mut deliveries = self.steps.iter().filter(|step| step.is_delivery);
            deliveries.any(|step| step.point.process == *role && !other.contains(&step.point))
        };
        other.steps.iter().all(|new| {
            is_known(&new.point) || new.is_delivery && lacks_delivery(&new.point.process)
        })
    }

    /// Returns the groups of equivalent points of `role`. The first point of a group is tested.
    pub(crate) fn groups(&self, role: &RoleName, merge: Merge) -> Vec<Vec<&CrashPoint>> {
        let mut groups: Vec<Vec<&CrashPoint>> = Vec::new();
        for step in self.steps.iter().filter(|step| step.point.process == *role) {
            let is_after = step.point.reply.is_some();
            let may_merge = match merge {
                Merge::Fully | Merge::ExceptLast => true,
                Merge::WithinCalls => is_after,
                Merge::Never => false,
            };
            let previous = step.follows.as_ref();
            let previous = previous.filter(|_| may_merge && !step.follows_idle_write);
            let mut earlier = groups.iter_mut().rev();
            match earlier.find(|group| previous.is_some() && group.last().copied() == previous) {
                Some(group) => group.push(&step.point),
                None => groups.push(vec![&step.point]),
            }
        }
        if merge != Merge::ExceptLast {
            return groups;
        }
        // Give the last point of a group its own test if the process may have replied by then.
        let split = groups.into_iter().flat_map(|mut group| {
            let may_have_replied = self
                .steps
                .iter()
                .any(|step| group.last() == Some(&&step.point) && !step.is_before_reply);
            let last =
                (group.len() > 1 && may_have_replied).then(|| group.split_off(group.len() - 1));
            std::iter::once(group).chain(last)
        });
        split.collect()
    }
}

/// The position of one process in a trace.
#[derive(Default)]
struct Progress {
    /// The latest point, unless something durable has happened since.
    previous: Option<CrashPoint>,
    has_idle_write: bool,
    held_messages: usize,
}

impl Progress {
    fn step(&mut self, point: CrashPoint, answered: &AnsweredCall, routine: &Routine) -> Step {
        let is_after = point.reply.is_some();
        let is_durable = answered.is_durable;
        if is_after {
            let held = self.held_messages + answered.received;
            self.held_messages = held.saturating_sub(answered.settled);
        }
        let previous = self.previous.take();
        let has_changed_state = is_after && is_durable;
        let follows = if has_changed_state { None } else { previous };
        // The next point can merge with this one only if no durable change can lie between them. A
        // durable call allows that only after its reply, and only if the process waits for it.
        let is_exact = is_after && answered.is_awaited;
        self.previous = (is_exact || !is_durable).then(|| point.clone());
        Step {
            point,
            id: answered.call.id,
            is_durable,
            is_in_transaction: answered.is_in_transaction,
            is_from_child: answered.is_from_child,
            holds_message: self.held_messages > 0,
            is_delivery: answered.received > 0,
            is_startup_reply: routine.is_startup_reply(answered),
            is_before_reply: false,
            follows,
            follows_idle_write: std::mem::take(&mut self.has_idle_write),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{at, call, poll, receive, routine, routine_of};

    /// Builds consecutive calls. `ACK` gets no reply.
    fn calls(names: &[&str]) -> Vec<AnsweredCall> {
        let calls = (0..).zip(names).map(|(index, name)| AnsweredCall {
            is_awaited: *name != "ACK",
            ..call(name, 2 * index)
        });
        calls.collect()
    }

    fn trace_with(routine: &Routine, calls: &[AnsweredCall], since: Option<Moment>) -> Trace {
        Trace::new(
            calls,
            routine,
            &GeneratedNames::default(),
            Span {
                phase: Phase::Work,
                since,
                messages: 1,
            },
        )
    }

    fn trace(names: &[&str]) -> Trace {
        trace_with(&Routine::default(), &calls(names), None)
    }

    #[test]
    fn generalizes_only_the_names_that_vary() {
        let one = calls(&[
            "ledger_2025",
            "ledger_2026",
            "events_353",
            "tmp_9f3a_ab",
            "log_1",
        ]);
        let other = calls(&["ledger_2025", "ledger_2026", "events_408", "tmp_deadbeef_7"]);
        let mut generated = GeneratedNames::default();
        generated.learn([&one, &other], &Routine::default());
        let resolved = one
            .iter()
            .map(|answered| generated.resolve(&answered.call.normalized));
        assert_eq!(
            resolved.map(ToString::to_string).collect::<Vec<_>>(),
            ["ledger_2025", "ledger_2026", "events_$", "tmp_$", "log_1"]
        );
    }

    fn tested(trace: &Trace, merge: Merge) -> String {
        let groups = trace.groups(&"worker".into(), merge);
        let first = groups.iter().map(|group| group[0].location(&[]));
        first.collect::<Vec<_>>().join(", ").replace('"', "")
    }

    #[test]
    fn points_merge_across_the_rounds_that_are_left_out() {
        let shortened = |name| {
            let names = [&["A"][..], &[name; 6], &["B"]].concat();
            let trace = trace_with(&Routine::default(), &calls(&names), None);
            tested(&trace.without_inner_rounds(5, 1), Merge::Fully)
        };
        assert_eq!(shortened("read"), "before A, after A, after B");
        assert_eq!(
            shortened("W"),
            "before A, after A, after W, before W (call 6), after W (call 6), after B"
        );
    }

    #[test]
    fn poll_has_a_point_only_after_it_has_found_work() {
        let calls = [poll(100), receive(200), call("A", 300), poll(400)];
        let points = |since| tested(&trace_with(&routine(), &calls, since), Merge::Never);
        assert_eq!(points(None), "after poll, before A, after A");
        assert_eq!(points(Some(at(300))), "after A");
    }

    #[test]
    fn idle_write_has_no_point_but_separates_its_neighbors() {
        let routine = routine_of(&[call("BEAT", 200), call("BEAT", 700)]);
        let trace = trace_with(&routine, &calls(&["A", "BEAT", "B"]), None);
        assert_eq!(
            tested(&trace, Merge::Fully),
            "before A, after A, before B, after B"
        );
        assert_eq!(trace.idle_writes.len(), 1);
    }

    #[test]
    fn idle_statement_with_other_values_is_work_once_for_each_message() {
        let routine = routine_of(&[call("EVAL", 200), call("EVAL", 700)]);
        let mut calls = calls(&["EVAL"; 3]);
        for work in &mut calls[1..] {
            work.call.values = [7; 2];
        }
        let trace = trace_with(&routine, &calls, None);
        assert_eq!(tested(&trace, Merge::Never), "before EVAL, after EVAL");
    }

    #[test]
    fn merges_points_between_durable_changes() {
        let trace = trace(&["A", "read", "A"]);
        let tested = |merge| tested(&trace, merge);
        assert_eq!(tested(Merge::Fully), "before A, after A, after A (call 2)");
        assert_eq!(
            tested(Merge::ExceptLast),
            "before A, after A, before A (call 2), after A (call 2)"
        );
        assert_eq!(
            tested(Merge::WithinCalls),
            "before A, after A, before read, before A (call 2), after A (call 2)"
        );
    }

    #[test]
    fn does_not_merge_after_a_call_without_a_reply() {
        assert_eq!(
            tested(&trace(&["ACK", "B"]), Merge::Fully),
            "before ACK, after ACK, before B, after B"
        );
    }

    #[test]
    fn does_not_merge_across_a_write_that_only_one_run_made() {
        let both = trace(&["A", "B"]).intersect(&trace(&["A", "X", "B"]));
        assert_eq!(
            tested(&both, Merge::Fully),
            "before A, after A, before B, after B"
        );
        assert_eq!(both.irregular.len(), 2);
    }

    #[test]
    fn server_gets_a_second_kill_only_near_its_reply_or_after_it() {
        let names = ["A", "B", "C", "D"];
        let mut trace = trace(&names);
        let calls = calls(&names);
        trace.mark_request(&"worker".into(), &calls, calls[3].call.began);
        assert_eq!(
            tested(&trace, Merge::ExceptLast),
            "before A, after A, after B, before C, after C, before D, after D"
        );
    }
}
