//! Crash points and the test plan. Each call has two crash points: before it and after it.
//!
//! When a process crashes, only the data that it has committed survives. Two crash points with no
//! commit between them are therefore equivalent, and are merged into one test. For example,
//! crashing after one call is equivalent to crashing before the next. Crashing before a read is
//! equivalent to crashing after it.

mod calls;

use std::fmt;

use rehearsal_core::call::Side;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Fault, Point as FaultPoint, Times};
use rehearsal_gherkin::Shard;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::{CallPattern, Protocol};
use serde::{Deserialize, Serialize};

use self::calls::{
    for_nonfatal_faults, in_flight_groups, merged_groups, process_calls, unmerged_groups,
};
use super::call_patterns::QueueCalls;
use super::fault_kind::FaultKind;
use super::pairs;
use super::trial::Trial;

/// The moment just before or after a call, identified in a way that is stable across rehearsals.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CrashPoint {
    /// The process that makes the call.
    pub process: RoleName,
    pub side: Side,
    /// A pattern that matches the normalized call.
    pub call: String,
    /// If the process makes several calls that match `call`, this selects one of them. The first is
    /// 1.
    pub nth: u32,
    /// The message that the call belongs to, or `None` if the call contains no message ID.
    pub message: Option<MessageName>,
}

/// A group of equivalent crash points.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashPointGroup {
    /// The crash point that is tested.
    pub crash_point: CrashPoint,
    /// The other crash points in the group.
    pub merged: Vec<CrashPoint>,
    /// Whether the call processes no message. Examples are polls, background calls and startup
    /// calls.
    #[serde(default)]
    pub is_idle: bool,
}

/// One test: a fault to inject at a crash point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestCase {
    pub group: CrashPointGroup,
    pub fault: FaultKind,
    /// Whether to inject the fault every time the message reaches the crash point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every: bool,
    /// The second fault of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<Box<TestCase>>,
}

/// All tests of an exploration, ordered by process and call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub points: Vec<TestCase>,
    /// All crash points, in call order.
    #[serde(default)]
    pub order: Vec<CrashPoint>,
    /// The number of possible fault pairs. The pairs that were chosen for testing are at the end of
    /// `points`.
    #[serde(default)]
    pub pairs: usize,
}

impl CrashPoint {
    fn fault_point(&self) -> FaultPoint {
        FaultPoint::Call {
            role: self.process.clone(),
            instance: None,
            side: self.side,
            pattern: CallPattern::parse(&self.call).expect("a normalized call is a valid pattern"),
        }
    }

    /// Describes the crash point without its process, such as `after "DeleteMessage" of M1`.
    pub fn location(&self) -> String {
        let side = match self.side {
            Side::Before => "before",
            Side::After => "after",
        };
        let target = self
            .message
            .as_ref()
            .map_or_else(|| "any message".to_owned(), ToString::to_string);
        format!("{side} \"{}\" of {target}{}", self.call, self.call_number())
    }

    fn call_number(&self) -> String {
        match self.nth {
            1 => String::new(),
            nth => format!(" (call {nth})"),
        }
    }
}

impl fmt::Display for CrashPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.process, self.location())
    }
}

impl TestCase {
    /// Returns the name that identifies this test in saved results. It consists of the fault, the
    /// process and the crash point.
    pub fn key(&self) -> String {
        let every = if self.every { " every time" } else { "" };
        let own = format!("{} {}{every}", self.fault, self.group.crash_point);
        match &self.then {
            None => own,
            Some(then) => format!("{own}, and {}", then.key()),
        }
    }

    /// Splits a pair into two single-fault tests. A single-fault test is returned unchanged.
    pub fn parts(&self) -> Vec<Self> {
        let single = |point: &Self| Self {
            then: None,
            ..point.clone()
        };
        std::iter::once(self)
            .chain(self.then.as_deref())
            .map(single)
            .collect()
    }

    /// Returns the faults to inject. The second fault of a pair is optional, because its crash
    /// point may never be reached.
    pub(super) fn faults(&self) -> Vec<Fault> {
        let mut faults = self.own_faults(false);
        if let Some(then) = &self.then {
            faults.extend(then.own_faults(true));
        }
        faults
    }

    fn own_faults(&self, is_optional: bool) -> Vec<Fault> {
        let crash_point = &self.group.crash_point;
        let effects = self.fault.effects(self.protocol()).into_iter();
        effects
            .map(|effect| {
                Fault::new(
                    effect,
                    crash_point.fault_point(),
                    match &crash_point.message {
                        Some(message) => MessageFilter::Only(vec![message.clone()]),
                        None => MessageFilter::Any,
                    },
                    match crash_point.nth {
                        _ if self.every => Times::Every,
                        1 => Times::First(1),
                        nth => Times::Nth(nth),
                    },
                )
                .with_optional(is_optional)
            })
            .collect()
    }

    pub fn protocol(&self) -> &'static dyn Protocol {
        CallPattern::parse(&self.group.crash_point.call)
            .expect("a normalized call is a valid pattern")
            .protocol()
    }
}

/// The options that determine the test plan.
pub(super) struct PlanOptions<'a> {
    pub(super) target: &'a MessageName,
    pub(super) processes: &'a [RoleName],
    pub(super) fault_kinds: &'a [FaultKind],
    /// Whether to test equivalent crash points separately.
    pub(super) unmerged: bool,
    /// Whether to inject a fault every time its crash point is reached.
    pub(super) every: bool,
    /// The maximum number of fault pairs to test, and the seed for choosing them at random. `None`
    /// disables pairs.
    pub(super) pairs: Option<(usize, u64)>,
}

impl Plan {
    /// Builds the plan from the calls of a baseline run.
    pub(super) fn new(manifest: &Manifest, trial: &Trial, options: &PlanOptions<'_>) -> Self {
        let mut plan = Self::default();
        let queue_calls = QueueCalls::from_trial(trial);
        for (role, process) in &manifest.processes {
            if !options.processes.is_empty() && !options.processes.contains(role) {
                continue;
            }
            // When faults are injected every time, skip a process that accepts submissions and
            // consumes no queue. Such a process would crash on every submission, so the system
            // would never accept the message and could not lose it.
            let only_accepts =
                manifest.messages.submit.role() == Some(role) && process.consumes.is_empty();
            if options.every
                && only_accepts
                && options.processes.is_empty()
                && manifest.processes.len() > 1
            {
                continue;
            }
            let calls = process_calls(role, &trial.calls, options.target);
            let can_redeliver = process.consumes.iter().all(|(dependency, queue)| {
                manifest.dependencies[dependency]
                    .config
                    .has_visibility(queue)
            });
            plan.order.extend(
                unmerged_groups(&calls)
                    .into_iter()
                    .map(|group| group.crash_point),
            );
            for fault in options.fault_kinds {
                let groups = match (fault.stops_process(), options.unmerged) {
                    _ if fault.redelivers() && !can_redeliver => Vec::new(),
                    _ if fault.redelivers() => in_flight_groups(&calls, &queue_calls),
                    (true, false) => merged_groups(&calls),
                    (true, true) => unmerged_groups(&calls),
                    (false, _) => for_nonfatal_faults(&calls),
                };
                let suitable = groups.into_iter().filter(|group| {
                    let side = group.crash_point.side;
                    let pattern = CallPattern::parse(&group.crash_point.call);
                    if *fault == FaultKind::Duplicated
                        && pattern.is_ok_and(|it| it.check_duplication().is_err())
                    {
                        return false;
                    }
                    // If the fault is injected every time, use only crash points that belong to a
                    // specific message. A fault that hit every message would stop the system from
                    // doing any work.
                    fault.side().is_none_or(|only| only == side)
                        && (!options.every || group.crash_point.message.is_some())
                });
                let points = suitable.map(|group| TestCase {
                    group,
                    fault: *fault,
                    every: options.every,
                    then: None,
                });
                plan.points
                    .extend(points.filter(|point| fault.supports(point.protocol())));
            }
        }
        if let Some((max_pairs, seed)) = options.pairs {
            let all = pairs::all_pairs(&plan.points);
            plan.pairs = all.len();
            plan.points.extend(pairs::sample(all, max_pairs, seed));
        }
        plan
    }

    /// Returns the index of `crash_point` in `order`. A repeated call, such as a poll, may be
    /// listed there only once. In that case, returns the index of its first occurrence.
    pub(super) fn position(&self, crash_point: &CrashPoint) -> Option<usize> {
        let find = |crash_point: &CrashPoint| self.order.iter().position(|one| one == crash_point);
        find(crash_point).or_else(|| {
            find(&CrashPoint {
                nth: 1,
                ..crash_point.clone()
            })
        })
    }

    /// Returns the tests of one shard, each with its index in the plan. Tests are sorted by name
    /// before they are divided among the shards. The plan's own order cannot be used, because it
    /// depends on the timing of background calls and so differs between machines.
    pub fn for_shard(&self, shard: Option<Shard>) -> Vec<(usize, &TestCase)> {
        let mut points: Vec<(usize, &TestCase)> = self.points.iter().enumerate().collect();
        if let Some(shard) = shard {
            points.sort_by_cached_key(|(_, point)| (point.then.is_some(), point.key()));
            let assigned = points.into_iter().skip(shard.number - 1).step_by(shard.of);
            points = assigned.collect();
            points.sort_by_key(|(index, _)| *index);
        }
        points
    }

    /// Counts the crash points that the single-fault tests cover, including merged ones.
    pub fn covered(points: &[&TestCase]) -> usize {
        let single = points.iter().filter(|point| point.then.is_none());
        single.map(|point| 1 + point.group.merged.len()).sum()
    }
}

#[cfg(test)]
mod tests;
