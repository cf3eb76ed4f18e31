//! Derives crash points from the calls of a baseline run.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::call::Side;
use rehearsal_core::ids::{CallId, Incarnation, MessageName, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_engine::rehearsal::SurveyedCall;
use rehearsal_manifest::protocol::CallPattern;

use super::{CrashPoint, CrashPointGroup};
use crate::explore::call_patterns::QueueCalls;

/// A call and its two crash points.
pub(super) struct Call {
    id: CallId,
    incarnation: Incarnation,
    before: Option<CrashPoint>,
    after: Option<CrashPoint>,
    durable: bool,
    /// Whether the call is part of processing the target message.
    is_processing: bool,
    /// Whether the process made this call more than once. A poll is repeated, but a startup call is
    /// not.
    is_repeated: bool,
}

/// Returns the calls that `role` made, in order. Includes every call that processes the `target`
/// message. A call that belongs to no message, such as a poll, is included only the first time that
/// it occurs.
pub(super) fn process_calls(
    role: &RoleName,
    survey: &[SurveyedCall],
    target: &MessageName,
) -> Vec<Call> {
    let own = survey
        .iter()
        .filter(|surveyed| surveyed.incarnation.role == *role);
    let surveyed_calls: Vec<&SurveyedCall> = own.collect();
    let target_calls = processing_calls(&surveyed_calls, target);
    let mut idle: BTreeSet<&NormalizedCall> = BTreeSet::new();
    let mut calls = Vec::new();
    for (index, surveyed) in surveyed_calls.iter().enumerate() {
        let is_processing = target_calls.contains(&index);
        let messages = surveyed.messages();
        let is_for_other_message = !messages.is_empty() && !messages.contains(target);
        if is_for_other_message {
            continue;
        }
        let is_known = surveyed_calls.iter().enumerate().any(|(other, another)| {
            target_calls.contains(&other) && another.normalized == surveyed.normalized
        });
        if !is_processing && (is_known || !idle.insert(&surveyed.normalized)) {
            continue;
        }
        let name = shortest_pattern(&surveyed.normalized, &surveyed_calls);
        let is_repeated = surveyed_calls
            .iter()
            .filter(|other| other.normalized == surveyed.normalized)
            .count()
            > 1;
        let crash_point = |side: Side| {
            crash_point(
                role,
                side,
                &name,
                index,
                &surveyed_calls,
                target,
                &target_calls,
            )
        };
        calls.push(Call {
            id: surveyed.call,
            incarnation: surveyed.incarnation.clone(),
            before: crash_point(Side::Before),
            after: surveyed
                .after
                .as_ref()
                .and_then(|_| crash_point(Side::After)),
            durable: surveyed.durable,
            is_processing,
            is_repeated,
        });
    }
    calls
}

/// Returns the indexes of the calls that process the `target` message.
///
/// Calls without a message, such as `BEGIN`, count if one incarnation makes them between two calls
/// for `target`. Periodic background calls never count, because their timing would make the plan
/// differ between runs.
fn processing_calls(surveyed_calls: &[&SurveyedCall], target: &MessageName) -> BTreeSet<usize> {
    let mut spans: BTreeMap<&Incarnation, (usize, usize)> = BTreeMap::new();
    for (index, surveyed) in surveyed_calls.iter().enumerate() {
        if surveyed.messages().contains(target) {
            let span = spans.entry(&surveyed.incarnation).or_insert((index, index));
            span.1 = index;
        }
    }
    let is_processing = |index: usize| {
        let (surveyed, messages) = (surveyed_calls[index], surveyed_calls[index].messages());
        let span = spans.get(&surveyed.incarnation);
        let between = span.is_some_and(|(first, last)| (*first..=*last).contains(&index));
        messages.contains(target) || (between && messages.is_empty())
    };
    let idle = (0..surveyed_calls.len())
        .filter(|index| !is_processing(*index) && surveyed_calls[*index].messages().is_empty());
    let background_calls: BTreeSet<&NormalizedCall> = idle
        .map(|index| surveyed_calls[index])
        .filter(|surveyed| surveyed.durable)
        .map(|surveyed| &surveyed.normalized)
        .collect();
    let is_background_call = |surveyed: &SurveyedCall| {
        !surveyed.has_id && background_calls.contains(&surveyed.normalized)
    };
    (0..surveyed_calls.len())
        .filter(|index| is_processing(*index) && !is_background_call(surveyed_calls[*index]))
        .collect()
}

/// Returns the shortest pattern that matches `normalized` and no different call in
/// `surveyed_calls`.
fn shortest_pattern(normalized: &NormalizedCall, surveyed_calls: &[&SurveyedCall]) -> String {
    let names = normalized.names();
    let full_name = names.last().cloned().unwrap_or_default();
    let is_unique = |name: &String| {
        CallPattern::parse(name).is_ok_and(|pattern| {
            pattern.matches(normalized)
                && surveyed_calls.iter().all(|surveyed| {
                    surveyed.normalized == *normalized || !pattern.matches(&surveyed.normalized)
                })
        })
    };
    names.into_iter().find(is_unique).unwrap_or(full_name)
}

/// Returns the crash point before or after the call at `index`. This function must count matching
/// calls exactly as the engine does when it injects a fault, so that `nth` selects the same call.
fn crash_point(
    role: &RoleName,
    side: Side,
    name: &str,
    index: usize,
    surveyed_calls: &[&SurveyedCall],
    target: &MessageName,
    target_calls: &BTreeSet<usize>,
) -> Option<CrashPoint> {
    let pattern = CallPattern::parse(name).ok()?;
    if !pattern.matches(&surveyed_calls[index].normalized) {
        return None;
    }
    let matching = || {
        let candidates = surveyed_calls
            .iter()
            .enumerate()
            .filter(|(_, other)| pattern.matches(&other.normalized));
        candidates.filter_map(|(other_index, other)| match side {
            Side::Before => Some((other_index, &other.before)),
            Side::After => Some((other_index, other.after.as_ref()?)),
        })
    };
    // If some matching calls contain no message ID, the fault cannot be limited to one message.
    let anonymous = matching().any(|(_, messages)| messages.is_empty());
    let counted = matching().filter(|(other_index, messages)| {
        *other_index <= index && (anonymous || messages.contains(target))
    });
    let mut nth = u32::try_from(counted.count()).ok()?;
    let message = (!anonymous).then(|| target.clone());
    // The number of polls varies between runs, so only the first poll is a reliable target.
    if anonymous && is_poll(name, surveyed_calls, target_calls) {
        nth = nth.min(1);
    }
    (nth > 0).then(|| CrashPoint {
        process: role.clone(),
        side,
        call: name.to_owned(),
        nth,
        message,
    })
}

/// Returns whether `name` is a poll. Any call that also occurs outside the target message's
/// processing counts as one.
fn is_poll(name: &str, surveyed_calls: &[&SurveyedCall], target_calls: &BTreeSet<usize>) -> bool {
    let Ok(pattern) = CallPattern::parse(name) else {
        return false;
    };
    let idle = |(index, surveyed): (usize, &&SurveyedCall)| {
        !target_calls.contains(&index) && pattern.matches(&surveyed.normalized)
    };
    surveyed_calls.iter().enumerate().any(idle)
}

pub(super) fn unmerged_groups(calls: &[Call]) -> Vec<CrashPointGroup> {
    let crash_points = calls
        .iter()
        .flat_map(|call| call.before.iter().chain(&call.after));
    crash_points
        .map(|crash_point| single_group(crash_point.clone()))
        .collect()
}

/// Returns the crash points for faults that do not stop the process. If a call is a poll, its
/// second occurrence is used. The first poll is part of startup, and it is reasonable for a process
/// to exit on an error during startup.
pub(super) fn for_nonfatal_faults(calls: &[Call]) -> Vec<CrashPointGroup> {
    let mut groups = Vec::new();
    for call in calls
        .iter()
        .filter(|call| call.is_processing || call.is_repeated)
    {
        for crash_point in call.before.iter().chain(&call.after) {
            let mut crash_point = crash_point.clone();
            if !call.is_processing && crash_point.message.is_none() {
                crash_point.nth = 2;
            }
            groups.push(single_group(crash_point));
        }
    }
    groups
}

/// Returns the crash points at which the target message has been received but not yet deleted or
/// released.
pub(super) fn in_flight_groups(calls: &[Call], queue: &QueueCalls) -> Vec<CrashPointGroup> {
    let mut groups = Vec::new();
    let mut is_in_flight = false;
    for call in calls.iter().filter(|call| call.is_processing) {
        // These tests run two instances. If a call contains no message ID, the fault could hit the
        // instance that does not hold the message. Reads may contain no ID, so use only writes.
        if is_in_flight && call.durable {
            let known = call.before.iter().filter(|one| one.message.is_some());
            groups.extend(known.cloned().map(single_group));
        }
        is_in_flight =
            (is_in_flight || queue.receives.contains(&call.id)) && !queue.ends_delivery(call.id);
    }
    groups
}

fn single_group(crash_point: CrashPoint) -> CrashPointGroup {
    CrashPointGroup {
        crash_point,
        merged: Vec::new(),
        is_idle: false,
    }
}

/// Groups the crash points that have no commit between them.
pub(super) fn merged_groups(calls: &[Call]) -> Vec<CrashPointGroup> {
    let mut groups = Vec::new();
    let mut open: BTreeMap<&Incarnation, Vec<CrashPoint>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.is_processing) {
        let group = open.entry(&call.incarnation).or_default();
        group.extend(call.before.clone());
        if call.durable {
            groups.extend(to_group(std::mem::take(group)));
        }
        group.extend(call.after.clone());
    }
    groups.extend(open.into_values().filter_map(to_group));
    // For a poll or background call, merge the crash points before and after the call.
    for call in calls.iter().filter(|call| !call.is_processing) {
        let both = call.before.iter().chain(&call.after).cloned().collect();
        groups.extend(to_group(both).map(|idle_group| CrashPointGroup {
            is_idle: true,
            ..idle_group
        }));
    }
    groups
}

/// Builds a group from equivalent crash points. The group tests its first point, preferring points
/// that have a message.
fn to_group(mut group: Vec<CrashPoint>) -> Option<CrashPointGroup> {
    if group.is_empty() {
        return None;
    }
    let with_message = group
        .iter()
        .position(|crash_point| crash_point.message.is_some());
    let crash_point = group.remove(with_message.unwrap_or(0));
    Some(CrashPointGroup {
        merged: group,
        ..single_group(crash_point)
    })
}
