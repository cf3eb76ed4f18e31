//! From the calls of a rehearsal without faults to the boundaries at which faults strike.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{CallId, Incarnation, MessageName, RoleName};
use rehearsal_core::shape::Shape;
use rehearsal_engine::rehearsal::Site;
use rehearsal_manifest::protocol::Wanted;

use super::{Boundary, Class};
use crate::explore::survey::QueueCalls;

/// A call of a process, with its two boundaries.
pub(super) struct Call {
    id: CallId,
    by: Incarnation,
    before: Option<Boundary>,
    after: Option<Boundary>,
    durable: bool,
    /// Whether it is part of the handling of the message.
    handles: bool,
    /// Whether it was made again: a poll, and no part of a start.
    again: bool,
}

/// The calls of a process in their order: those of the message's handling, and of the
/// others each shape once.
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

/// Which calls handle the message: those that name it, and those of nobody that the same
/// incarnation makes between two of them. A timer that happens to write meanwhile is none of
/// them: the points would differ from run to run.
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

/// The shortest name of a shape that means no other shape of the process.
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

/// A boundary of the call at this place, numbered as the fault will count it.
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
    // Where some of them name nobody, a fault could not tell whose they are.
    let anonymous = same().any(|(_, messages)| messages.is_empty());
    let counted =
        same().filter(|(at, messages)| *at <= index && (anonymous || messages.contains(of)));
    let mut nth = u32::try_from(counted.count()).ok()?;
    let message = (!anonymous).then(|| of.clone());
    // How often it polls before the message comes is chance; the first poll is always there.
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

/// Whether calls of this name are also made while no message is handled.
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

/// For what leaves the process alive: of polls the second is struck. A process that cannot
/// start may give up, and whoever started it starts it again.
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

/// Calls of somebody who has the message of a queue in hand: behind its receive, up to its
/// deletion.
pub(super) fn in_hand(calls: &[Call], queue: &QueueCalls) -> Vec<Class> {
    let mut classes = Vec::new();
    let mut has = false;
    for call in calls.iter().filter(|call| call.handles) {
        // What leaves no trace may name nobody, and two instances make it at once.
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

/// Boundaries between which nothing became durable, together.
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
    // Polls and timers of an idle process are one point each.
    for call in calls.iter().filter(|call| !call.handles) {
        let both = call.before.iter().chain(&call.after).cloned().collect();
        classes.extend(represented(both).map(|class| Class {
            is_idle: true,
            ..class
        }));
    }
    classes
}

/// The boundary that stands for its group: the first that tells whose it is.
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
