//! Derives crash points from the calls of a baseline run.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{CallId, Incarnation, MessageName, RoleName};
use rehearsal_core::shape::Shape;
use rehearsal_engine::rehearsal::Site;
use rehearsal_manifest::protocol::Wanted;

use super::{Boundary, Class};
use crate::explore::survey::QueueCalls;

/// A call and its two crash points.
pub(super) struct Call {
    id: CallId,
    by: Incarnation,
    before: Option<Boundary>,
    after: Option<Boundary>,
    durable: bool,
    /// Whether the call is part of processing the target message.
    handles: bool,
    /// Whether the call was repeated, which distinguishes a poll from a startup call.
    again: bool,
}

/// Returns a process's calls in order: all calls for the target message, and one of each kind of
/// call that belongs to no message.
pub(super) fn calls_of(role: &RoleName, survey: &[Site], of: &MessageName) -> Vec<Call> {
    let own = survey.iter().filter(|site| site.incarnation.role == *role);
    let sites: Vec<&Site> = own.collect();
    let of_message = handling(&sites, of);
    let mut idle: BTreeSet<&Shape> = BTreeSet::new();
    let mut calls = Vec::new();
    for (index, site) in sites.iter().enumerate() {
        let handles = of_message.contains(&index);
        let messages = site.messages();
        let of_others = !messages.is_empty() && !messages.contains(of);
        if of_others {
            continue;
        }
        let is_known = sites
            .iter()
            .enumerate()
            .any(|(other, another)| of_message.contains(&other) && another.shape == site.shape);
        if !handles && (is_known || !idle.insert(&site.shape)) {
            continue;
        }
        let name = name_of(&site.shape, &sites);
        let again = sites
            .iter()
            .filter(|other| other.shape == site.shape)
            .count()
            > 1;
        let boundary = |side: Side| boundary(role, side, &name, index, &sites, of, &of_message);
        calls.push(Call {
            id: site.call,
            by: site.incarnation.clone(),
            before: boundary(Side::Before),
            after: site.after.as_ref().and_then(|_| boundary(Side::After)),
            durable: site.durable,
            handles,
            again,
        });
    }
    calls
}

/// Returns the indexes of the calls that process the target message. These are the calls that
/// contain its ID, and anonymous calls that the same incarnation makes between them. Timers are
/// excluded, because they would make the plan differ between runs.
fn handling(sites: &[&Site], of: &MessageName) -> BTreeSet<usize> {
    let mut spans: BTreeMap<&Incarnation, (usize, usize)> = BTreeMap::new();
    for (index, site) in sites.iter().enumerate() {
        if site.messages().contains(of) {
            let span = spans.entry(&site.incarnation).or_insert((index, index));
            span.1 = index;
        }
    }
    let within = |index: usize| {
        let (site, messages) = (sites[index], sites[index].messages());
        let span = spans.get(&site.incarnation);
        let between = span.is_some_and(|(first, last)| (*first..=*last).contains(&index));
        messages.contains(of) || (between && messages.is_empty())
    };
    let idle =
        (0..sites.len()).filter(|index| !within(*index) && sites[*index].messages().is_empty());
    let timers: BTreeSet<&Shape> = idle
        .map(|index| sites[index])
        .filter(|site| site.durable)
        .map(|site| &site.shape)
        .collect();
    let is_timer = |site: &Site| !site.named && timers.contains(&site.shape);
    (0..sites.len())
        .filter(|index| within(*index) && !is_timer(sites[*index]))
        .collect()
}

/// Returns the shortest pattern that matches this call and no other call of the process.
fn name_of(shape: &Shape, sites: &[&Site]) -> String {
    let names = shape.names();
    let whole = names.last().cloned().unwrap_or_default();
    let tells_apart = |name: &String| {
        Wanted::parse(name).is_ok_and(|wanted| {
            wanted.is(shape)
                && sites
                    .iter()
                    .all(|site| site.shape == *shape || !wanted.is(&site.shape))
        })
    };
    names.into_iter().find(tells_apart).unwrap_or(whole)
}

/// Returns a crash point of the call at `index`, numbered the way the fault injector counts calls.
fn boundary(
    role: &RoleName,
    side: Side,
    name: &str,
    index: usize,
    sites: &[&Site],
    of: &MessageName,
    handled: &BTreeSet<usize>,
) -> Option<Boundary> {
    let wanted = Wanted::parse(name).ok()?;
    if !wanted.is(&sites[index].shape) {
        return None;
    }
    let same = || {
        let named = sites
            .iter()
            .enumerate()
            .filter(|(_, other)| wanted.is(&other.shape));
        named.filter_map(|(at, other)| match side {
            Side::Before => Some((at, &other.before)),
            Side::After => Some((at, other.after.as_ref()?)),
        })
    };
    // If some matching calls contain no message ID, the fault cannot be limited to one message.
    let anonymous = same().any(|(_, messages)| messages.is_empty());
    let counted =
        same().filter(|(at, messages)| *at <= index && (anonymous || messages.contains(of)));
    let mut nth = u32::try_from(counted.count()).ok()?;
    let message = (!anonymous).then(|| of.clone());
    // The number of polls before a message arrives varies, but there is always a first one.
    if anonymous && is_poll(name, sites, handled) {
        nth = nth.min(1);
    }
    (nth > 0).then(|| Boundary {
        process: role.clone(),
        side,
        call: name.to_owned(),
        nth,
        message,
    })
}

/// Returns whether matching calls are also made while no message is being processed.
fn is_poll(name: &str, sites: &[&Site], handled: &BTreeSet<usize>) -> bool {
    let Ok(wanted) = Wanted::parse(name) else {
        return false;
    };
    let idle = |(index, site): (usize, &&Site)| !handled.contains(&index) && wanted.is(&site.shape);
    sites.iter().enumerate().any(idle)
}

pub(super) fn each(calls: &[Call]) -> Vec<Class> {
    let boundaries = calls
        .iter()
        .flat_map(|call| call.before.iter().chain(&call.after));
    boundaries.map(|boundary| class(boundary.clone())).collect()
}

/// Returns the crash points for faults that do not stop the process. Polls get the fault on their
/// second call, because a process may reasonably exit if a call fails during startup.
pub(super) fn each_alive(calls: &[Call]) -> Vec<Class> {
    let mut classes = Vec::new();
    for call in calls.iter().filter(|call| call.handles || call.again) {
        for boundary in call.before.iter().chain(&call.after) {
            let mut boundary = boundary.clone();
            if !call.handles && boundary.message.is_none() {
                boundary.nth = 2;
            }
            classes.push(class(boundary));
        }
    }
    classes
}

/// Returns the crash points at which the message is in flight: after its receive, up to its delete.
pub(super) fn in_hand(calls: &[Call], queue: &QueueCalls) -> Vec<Class> {
    let mut classes = Vec::new();
    let mut has = false;
    for call in calls.iter().filter(|call| call.handles) {
        // Skip reads: they may contain no message ID, and both instances make them at the same
        // time.
        if has && call.durable {
            let known = call.before.iter().filter(|one| one.message.is_some());
            classes.extend(known.cloned().map(class));
        }
        has = (has || queue.receives.contains(&call.id)) && !queue.settles(call.id);
    }
    classes
}

fn class(boundary: Boundary) -> Class {
    Class {
        boundary,
        merged: Vec::new(),
        is_idle: false,
    }
}

/// Groups the crash points that have no commit between them.
pub(super) fn merged(calls: &[Call]) -> Vec<Class> {
    let mut classes = Vec::new();
    let mut open: BTreeMap<&Incarnation, Vec<Boundary>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.handles) {
        let group = open.entry(&call.by).or_default();
        group.extend(call.before.clone());
        if call.durable {
            classes.extend(represented(std::mem::take(group)));
        }
        group.extend(call.after.clone());
    }
    classes.extend(open.into_values().filter_map(represented));
    // Each poll or timer of an idle process is one group.
    for call in calls.iter().filter(|call| !call.handles) {
        let both = call.before.iter().chain(&call.after).cloned().collect();
        classes.extend(represented(both).map(|class| Class {
            is_idle: true,
            ..class
        }));
    }
    classes
}

/// Builds a group, represented by its first crash point that has a message.
fn represented(mut group: Vec<Boundary>) -> Option<Class> {
    if group.is_empty() {
        return None;
    }
    let named = group.iter().position(|boundary| boundary.message.is_some());
    let boundary = group.remove(named.unwrap_or(0));
    Some(Class {
        merged: group,
        ..class(boundary)
    })
}
