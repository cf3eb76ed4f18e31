//! Crash points and the test plan. Each call has two crash points: before it and after it.
//!
//! A crashed process leaves only durable state behind. Two crash points with no commit between them
//! are therefore equivalent, and are merged into one test. Examples are the points after one call
//! and before the next, and the two sides of a read.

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

/// One side of a call, identified in a way that is stable across rehearsals.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Boundary {
    /// The process that makes the call.
    pub process: RoleName,
    pub side: Side,
    /// A pattern that matches the normalized call.
    pub call: String,
    /// The position among the process's matching calls, starting at 1.
    pub nth: u32,
    /// The message that the call belongs to, or `None` if it contains no message ID.
    pub message: Option<MessageName>,
}

/// A group of equivalent crash points.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Class {
    /// The crash point that is tested.
    pub boundary: Boundary,
    /// The other crash points in the group.
    pub merged: Vec<Boundary>,
    /// Whether the group is the two sides of a poll, a timer or a startup call.
    #[serde(default)]
    pub is_idle: bool,
}

/// One test: a fault to inject at a crash point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub class: Class,
    pub strike: Strike,
    /// Whether to inject the fault every time the message reaches the crash point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every: bool,
    /// The second fault of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<Box<Point>>,
}

/// All tests of an exploration, ordered by process and call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub points: Vec<Point>,
    /// All crash points, in call order.
    #[serde(default)]
    pub order: Vec<Boundary>,
    /// The number of possible fault pairs. A sample of them is at the end of `points`.
    #[serde(default)]
    pub pairs: usize,
}

impl Boundary {
    fn fault_point(&self) -> FaultPoint {
        FaultPoint::Call {
            role: self.process.clone(),
            instance: None,
            side: self.side,
            wanted: Wanted::parse(&self.call).expect("a normalized call is a valid pattern"),
        }
    }

    /// Describes the crash point without its process, such as `after "DeleteMessage" of M1`.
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
            nth => format!(" (call {nth})"),
        }
    }
}

impl fmt::Display for Boundary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.process, self.place())
    }
}

impl Point {
    /// Returns the name of the test in results: its fault, process and crash point.
    pub fn key(&self) -> String {
        let every = if self.every { " every time" } else { "" };
        let own = format!("{} {}{every}", self.strike, self.class.boundary);
        match &self.then {
            None => own,
            Some(then) => format!("{own}, and {}", then.key()),
        }
    }

    /// Splits a pair into two single-fault tests. A single-fault test is returned unchanged.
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

    /// Returns the faults to arm. The second fault of a pair is optional, because it may never be
    /// reached.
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

    pub fn protocol(&self) -> &'static dyn Protocol {
        Wanted::parse(&self.class.boundary.call)
            .expect("a normalized call is a valid pattern")
            .protocol()
    }
}

/// The options that determine the test plan.
pub(super) struct Wish<'a> {
    pub(super) of: &'a MessageName,
    pub(super) processes: &'a [RoleName],
    pub(super) strikes: &'a [Strike],
    /// Whether to test equivalent crash points separately.
    pub(super) unmerged: bool,
    /// Whether to inject a fault every time its crash point is reached.
    pub(super) every: bool,
    /// The maximum number of fault pairs and the seed for sampling them. `None` disables pairs.
    pub(super) pairs: Option<(usize, u64)>,
}

impl Plan {
    /// Builds the plan from the calls of a baseline run.
    pub(super) fn of(manifest: &Manifest, trial: &Trial, wish: &Wish<'_>) -> Self {
        let mut plan = Self::default();
        let queue_calls = QueueCalls::of(trial);
        for (role, process) in &manifest.processes {
            if !wish.processes.is_empty() && !wish.processes.contains(role) {
                continue;
            }
            // An API that crashes on every attempt never accepts the message, so it cannot lose it.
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
                    // Failing a call every time for any message would prevent all work from
                    // starting.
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

    /// Returns the position of a crash point in call order. Later polls sort with the first one.
    pub(super) fn position(&self, wanted: &Boundary) -> Option<usize> {
        let find = |wanted: &Boundary| self.order.iter().position(|one| one == wanted);
        find(wanted).or_else(|| {
            find(&Boundary {
                nth: 1,
                ..wanted.clone()
            })
        })
    }

    /// Returns the tests of a shard with their indexes. Tests are assigned by name, because the
    /// order of timer calls differs between machines.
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

    /// Counts the crash points that the single-fault tests cover, including merged ones.
    pub fn covered(points: &[&Point]) -> usize {
        let alone = points.iter().filter(|point| point.then.is_none());
        alone.map(|point| 1 + point.class.merged.len()).sum()
    }
}

#[cfg(test)]
mod tests;
