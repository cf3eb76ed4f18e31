//! Points: the calls of a system, before and after, and which of them are one to a process
//! that dies there.
//!
//! A process that dies leaves nothing but what is durable. Two boundaries between which
//! nothing became durable are therefore one point: after a call, and before the next;
//! before and after a call that changes nothing for good.

mod calls;

use std::fmt;

use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Fault, Point as FaultPoint, Times};
use rehearsal_gherkin::Shard;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::{Protocol, Wanted};
use serde::{Deserialize, Serialize};

use self::calls::{calls_of, each, each_alive, in_hand, merged};
use super::effect::Strike;
use super::pairs;
use super::survey::QueueCalls;
use super::trial::Trial;

/// One boundary of a call, as it can be found again in another rehearsal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Boundary {
    /// Whose call.
    pub process: RoleName,
    pub side: Side,
    /// What names it: a part of its shape.
    pub call: String,
    /// Which of the process's calls of that name, from 1.
    pub nth: u32,
    /// With which message; none: whichever, because the call names nobody.
    pub message: Option<MessageName>,
}

/// A boundary together with those that are the same to a process that dies there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Class {
    /// The one that is tried.
    pub boundary: Boundary,
    /// The others.
    pub merged: Vec<Boundary>,
    /// Whether they were merged as the two sides of a poll, a timer or a call at the start.
    #[serde(default)]
    pub is_idle: bool,
}

/// A point with what is done there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub class: Class,
    pub strike: Strike,
    /// Whether it strikes at every passage of the message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every: bool,
    /// A second fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<Box<Point>>,
}

/// All points of an exploration, in the order of processes and calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub points: Vec<Point>,
    /// The boundaries of all calls that were found, in their order.
    #[serde(default)]
    pub order: Vec<Boundary>,
    /// How many pairs of faults there are; some of them stand at the end of the points.
    #[serde(default)]
    pub pairs: usize,
}

impl Boundary {
    /// Where a fault strikes.
    fn fault_point(&self) -> FaultPoint {
        FaultPoint::Call {
            role: self.process.clone(),
            instance: None,
            side: self.side,
            wanted: Wanted::parse(&self.call).expect("a shape is named by its own text"),
        }
    }

    /// `after "DeleteMessage" of M1`.
    pub fn place(&self) -> String {
        let side = match self.side {
            Side::Before => "before",
            Side::After => "after",
        };
        let whose = self
            .message
            .as_ref()
            .map_or_else(|| "any message".to_owned(), ToString::to_string);
        format!("{side} \"{}\" of {whose}{}", self.call, self.time())
    }

    fn time(&self) -> String {
        match self.nth {
            1 => String::new(),
            nth => format!(" (time {nth})"),
        }
    }
}

impl fmt::Display for Boundary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.process, self.place())
    }
}

impl Point {
    /// What names it in results: process, place and effect.
    pub fn key(&self) -> String {
        let every = if self.every { " every time" } else { "" };
        let own = format!("{} {}{every}", self.strike, self.class.boundary);
        match &self.then {
            None => own,
            Some(then) => format!("{own}, and {}", then.key()),
        }
    }

    /// Its own fault and the second one, if there is one, each for itself.
    pub fn parts(&self) -> Vec<Self> {
        let alone = |point: &Self| Self {
            then: None,
            ..point.clone()
        };
        std::iter::once(self)
            .chain(self.then.as_deref())
            .map(alone)
            .collect()
    }

    /// The faults that strike there; of a pair the second need not come to it.
    pub(super) fn faults(&self) -> Vec<Fault> {
        let mut faults = self.own_faults(false);
        if let Some(then) = &self.then {
            faults.extend(then.own_faults(true));
        }
        faults
    }

    fn own_faults(&self, may: bool) -> Vec<Fault> {
        let boundary = &self.class.boundary;
        let effects = self.strike.effects(self.protocol()).into_iter();
        effects
            .map(|effect| {
                Fault::new(
                    effect,
                    boundary.fault_point(),
                    match &boundary.message {
                        Some(message) => Whose::These(vec![message.clone()]),
                        None => Whose::Any,
                    },
                    match boundary.nth {
                        _ if self.every => Times::Every,
                        1 => Times::First(1),
                        nth => Times::Nth(nth),
                    },
                )
                .optional(may)
            })
            .collect()
    }

    /// Which protocol the call speaks.
    pub fn protocol(&self) -> &'static dyn Protocol {
        Wanted::parse(&self.class.boundary.call)
            .expect("a shape is named by its own text")
            .protocol()
    }
}

/// What is asked of the search for points.
pub(super) struct Wish<'a> {
    pub(super) of: &'a MessageName,
    pub(super) processes: &'a [RoleName],
    pub(super) strikes: &'a [Strike],
    /// Whether each boundary is tried, also those that are the same to a dying process.
    pub(super) unmerged: bool,
    /// Whether faults strike at every passage.
    pub(super) every: bool,
    /// How many pairs of faults are tried, chosen by a seed; none: no pairs.
    pub(super) pairs: Option<(usize, u64)>,
}

impl Plan {
    /// Finds the points in what a rehearsal without faults showed.
    pub(super) fn of(manifest: &Manifest, trial: &Trial, wish: &Wish<'_>) -> Self {
        let mut plan = Self::default();
        let queue_calls = QueueCalls::of(trial);
        for (role, process) in &manifest.processes {
            if !wish.processes.is_empty() && !wish.processes.contains(role) {
                continue;
            }
            // An API that dies of a request every time has accepted nothing, and owes nothing.
            let only_accepts =
                manifest.messages.submit.role() == Some(role) && process.consumes.is_empty();
            if wish.every
                && only_accepts
                && wish.processes.is_empty()
                && manifest.processes.len() > 1
            {
                continue;
            }
            let calls = calls_of(role, &trial.survey, wish.of);
            let can_lose = process.consumes.iter().all(|(dependency, queue)| {
                manifest.dependencies[dependency]
                    .config
                    .has_visibility(queue)
            });
            plan.order
                .extend(each(&calls).into_iter().map(|class| class.boundary));
            for strike in wish.strikes {
                let classes = match (strike.ends_its_process(), wish.unmerged) {
                    _ if strike.gives_away() && !can_lose => Vec::new(),
                    _ if strike.gives_away() => in_hand(&calls, &queue_calls),
                    (true, false) => merged(&calls),
                    (true, true) => each(&calls),
                    (false, _) => each_alive(&calls),
                };
                let suitable = classes.into_iter().filter(|class| {
                    let side = class.boundary.side;
                    let wanted = Wanted::parse(&class.boundary.call);
                    if *strike == Strike::Twice
                        && wanted.is_ok_and(|it| it.check_repetition().is_err())
                    {
                        return false;
                    }
                    // What strikes every passage of nobody in particular lets nothing begin.
                    strike.side().is_none_or(|only| only == side)
                        && (!wish.every || class.boundary.message.is_some())
                });
                let points = suitable.map(|class| Point {
                    class,
                    strike: *strike,
                    every: wish.every,
                    then: None,
                });
                plan.points
                    .extend(points.filter(|point| strike.suits(point.protocol())));
            }
        }
        if let Some((most, seed)) = wish.pairs {
            let all = pairs::of(&plan.points);
            plan.pairs = all.len();
            plan.points.extend(pairs::some(all, most, seed));
        }
        plan
    }

    /// Where a boundary stands among the calls; a later poll stands with the first.
    pub(super) fn position(&self, wanted: &Boundary) -> Option<usize> {
        let find = |wanted: &Boundary| self.order.iter().position(|one| one == wanted);
        find(wanted).or_else(|| {
            find(&Boundary {
                nth: 1,
                ..wanted.clone()
            })
        })
    }

    /// The points that fall to a shard, with their indexes. They are dealt by name, because
    /// the order in which timers first call differs from machine to machine.
    pub fn share(&self, shard: Option<Shard>) -> Vec<(usize, &Point)> {
        let mut points: Vec<(usize, &Point)> = self.points.iter().enumerate().collect();
        if let Some(shard) = shard {
            points.sort_by_cached_key(|(_, point)| (point.then.is_some(), point.key()));
            let dealt = points.into_iter().skip(shard.number - 1).step_by(shard.of);
            points = dealt.collect();
            points.sort_by_key(|(index, _)| *index);
        }
        points
    }

    /// How many boundaries the points of one effect stand for.
    pub fn covered(points: &[&Point]) -> usize {
        let alone = points.iter().filter(|point| point.then.is_none());
        alone.map(|point| 1 + point.class.merged.len()).sum()
    }
}

#[cfg(test)]
mod tests;
