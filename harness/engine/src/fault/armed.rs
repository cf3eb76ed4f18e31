//! The armed faults of a rehearsal and their phases.
//!
//! Trigger and confirmation counts come from the history: see [`rehearsal_checker::model`].

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexSet;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::whose::Whose;
use rehearsal_proxy::tap::Call;
use rustc_hash::FxHashSet;

use super::{Calls, Effect, Fault, Point, Trigger};

/// All faults, in the order in which they were armed.
#[derive(Default)]
pub(crate) struct Faults {
    armed: Vec<Armed>,
    /// Whether fault timers are running. They start when the system is ready.
    clocks_run: bool,
}

pub(crate) struct Armed {
    pub(crate) id: FaultId,
    pub(crate) fault: Fault,
    /// The side of the call that the fault acts on. `None` means the side that its stage is bound
    /// to.
    pub(crate) side: Option<Side>,
    pub(crate) phase: Phase,
    /// The phase for which a timer has been started.
    pub(crate) clock: Option<Phase>,
    /// The targeted messages, as a set because a range can contain thousands.
    named: FxHashSet<MessageName>,
    /// The number of stage hits counted toward the next trigger.
    toward_next: u32,
    /// The number of hits in scope, per message unless the fault targets any message.
    hits: BTreeMap<Option<MessageName>, u32>,
    /// The decision for each SDK invocation, so that its retries get the same treatment.
    invocations: BTreeMap<(String, Option<MessageName>), bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Waiting,
    On,
    /// The fault has ended, but the server that it killed is still restarting.
    Restarting,
    Over,
}

/// A trigger that a stage hit has met. For a total, the caller must still check the value.
pub(crate) struct Due {
    pub(crate) fault: FaultId,
    /// The phase that the trigger ends.
    pub(crate) phase: Phase,
    pub(crate) trigger: Trigger,
}

impl Faults {
    pub(crate) fn start_clocks(&mut self) {
        self.clocks_run = true;
    }

    pub(crate) fn clocks_run(&self) -> bool {
        self.clocks_run
    }

    pub(crate) fn arm(&mut self, fault: Fault, side: Option<Side>) -> FaultId {
        let id = FaultId(self.armed.len() as u64 + 1);
        let waits = fault.lasts() || fault.trigger.is_some();
        self.armed.push(Armed {
            id,
            named: fault.scope.whose.named().iter().cloned().collect(),
            fault,
            side,
            phase: if waits { Phase::Waiting } else { Phase::On },
            clock: None,
            toward_next: 0,
            hits: BTreeMap::new(),
            invocations: BTreeMap::new(),
        });
        id
    }

    pub(crate) fn get(&mut self, id: FaultId) -> &mut Armed {
        let place = usize::try_from(id.0 - 1).ok();
        let armed = place.and_then(|place| self.armed.get_mut(place));
        armed.expect("fault IDs are only issued by `arm`")
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Armed> {
        self.armed.iter()
    }

    /// Returns the faults that trigger on each hit, including those that have ended.
    pub(crate) fn at_hits(&self) -> impl Iterator<Item = &Armed> {
        self.all().filter(|armed| !armed.fault.lasts())
    }

    /// Returns the faults that a hit can trigger now.
    pub(crate) fn waiting_for_hits(&mut self) -> impl Iterator<Item = &mut Armed> {
        let all = self.armed.iter_mut();
        all.filter(|armed| armed.is_on() && !armed.fault.lasts())
    }

    /// Returns all outages, in any phase.
    pub(crate) fn outages(&self) -> impl Iterator<Item = (&Armed, &Calls)> {
        self.all()
            .filter_map(|armed| Some((armed, armed.fault.outage()?)))
    }

    /// Returns the first active outage that matches a call.
    pub(crate) fn outage_of(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
        declared: &IndexSet<MessageName>,
    ) -> Option<&Armed> {
        let author = call.author.incarnation()?;
        let asks = call.request.asks();
        let is_one_in = |count: u32| {
            let mut places = messages
                .iter()
                .filter_map(|message| declared.get_index_of(message));
            places.any(|place| (place + 1) % (count.max(1) as usize) == 0)
        };
        let found = self.outages().find(|(armed, calls)| {
            armed.is_on()
                && calls.are_on(author, &call.dependency)
                && calls.only.as_ref().is_none_or(|only| asks.is_only(only))
                && (armed.fault.effect != Effect::ReadOnly || asks.needs_writing())
                && (armed.named.is_empty() || messages.iter().any(|one| armed.names(one)))
                && calls.one_in.is_none_or(is_one_in)
        });
        found.map(|(armed, _)| armed)
    }

    /// Returns whether connections from a process to a dependency must be refused.
    pub(crate) fn refuses(&self, from: &Incarnation, to: &DependencyName) -> bool {
        self.outages()
            .any(|(armed, calls)| armed.closes_lines() && calls.are_on(from, to))
    }

    /// Returns whether a dependency's server is down, so that even the harness cannot query it.
    pub(crate) fn keeps_down(&self, dependency: &DependencyName) -> bool {
        self.outages().any(|(armed, calls)| {
            let is_down = matches!(armed.phase, Phase::On | Phase::Restarting);
            is_down && armed.fault.effect.is_real() && calls.dependency == *dependency
        })
    }

    /// Describes the outages that will end on their own. The system is not idle until they do.
    pub(crate) fn passing(&self) -> Vec<String> {
        let is_timed = |armed: &Armed| armed.next().iter().any(|next| next.time().is_some());
        let passing = self.outages().filter(|(armed, _)| {
            is_timed(armed)
                || armed.phase == Phase::Restarting
                || (armed.is_on() && armed.fault.effect.is_real())
        });
        passing.map(|(armed, _)| armed.fault.to_string()).collect()
    }

    /// Returns the dependencies with an outage that only a step can end, optionally for one role.
    pub(crate) fn ill_for_good(&self, role: Option<&RoleName>) -> Vec<&DependencyName> {
        let lasting = self.outages().filter(|(armed, calls)| {
            let of = calls.of.as_ref().zip(role);
            armed.is_on()
                && armed.fault.until.is_empty()
                && of.is_none_or(|((of, _), role)| of == role)
        });
        lasting.map(|(_, calls)| &calls.dependency).collect()
    }

    /// Counts a stage hit toward every trigger and returns the triggers that are due.
    ///
    /// `late` means that the hit was counted earlier without its message. Triggers that accept any
    /// message do not count it again.
    pub(crate) fn count_stage(
        &mut self,
        stage: &StageName,
        message: Option<&MessageName>,
        passer: &Incarnation,
        late: bool,
    ) -> Vec<Due> {
        let mut due = Vec::new();
        for armed in &mut self.armed {
            for trigger in armed.next().to_vec() {
                let is_due = match &trigger {
                    Trigger::Total { .. } => true,
                    Trigger::Passed { times, .. }
                        if trigger.counts(stage, message) && !(late && trigger.is_anybodys()) =>
                    {
                        armed.toward_next += 1;
                        let is_met = armed.toward_next >= *times;
                        if is_met {
                            armed.narrow_to(passer);
                        }
                        is_met
                    }
                    _ => false,
                };
                if is_due {
                    let (fault, phase) = (armed.id, armed.phase);
                    due.push(Due {
                        fault,
                        phase,
                        trigger,
                    });
                }
            }
        }
        // Totals go last, because they still have to be counted.
        due.sort_by_key(|due| matches!(due.trigger, Trigger::Total { .. }));
        due
    }
}

impl Armed {
    pub(crate) fn is_on(&self) -> bool {
        self.phase == Phase::On
    }

    /// Returns whether the fault targets this message by name.
    pub(crate) fn names(&self, message: &MessageName) -> bool {
        self.named.contains(message)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.phase > Phase::On
    }

    /// Returns the triggers that end the current phase.
    pub(crate) fn next(&self) -> &[Trigger] {
        match self.phase {
            Phase::Waiting => self.fault.trigger.as_slice(),
            Phase::On => &self.fault.until,
            Phase::Restarting | Phase::Over => &[],
        }
    }

    /// Activates the fault. Returns false if it was not waiting.
    pub(crate) fn begin(&mut self) -> bool {
        let begins = self.phase == Phase::Waiting;
        if begins {
            (self.phase, self.toward_next) = (Phase::On, 0);
        }
        begins
    }

    /// Returns whether the fault currently makes the kernel refuse connections.
    pub(crate) fn closes_lines(&self) -> bool {
        self.is_on()
            && self.fault.effect == Effect::Refuse
            && self.fault.scope.is_whole_dependency()
    }

    fn narrow_to(&mut self, passer: &Incarnation) {
        if let (Phase::Waiting, Point::Dependency(calls)) =
            (self.phase, &mut self.fault.scope.point)
            && calls.of_passer
        {
            calls.of = Some((passer.role.clone(), Some(passer.instance)));
        }
    }

    /// Returns whether the fault has acted on each targeted message as often as requested.
    pub(crate) fn is_spent(&self) -> bool {
        let scope = &self.fault.scope;
        let is_past = |message: &MessageName| {
            let hits = self.hits.get(&Some(message.clone()));
            hits.is_some_and(|hits| scope.times.is_over(*hits))
        };
        let named = scope.whose.named();
        !named.is_empty() && named.iter().all(is_past)
    }

    /// Counts a hit in scope and returns its 1-based number.
    fn count(&mut self, of: Option<MessageName>) -> u32 {
        let hits = self.hits.entry(of).or_default();
        *hits += 1;
        *hits
    }

    /// Counts a call that this outage affected. Returns whether the outage must now end.
    pub(crate) fn count_call(&mut self) -> bool {
        let calls = self.count(None);
        let mut ends = self.next().iter();
        ends.any(|end| matches!(end, Trigger::Calls(last) if calls >= *last))
    }

    /// Counts a hit that was correlated too late. Returns whether the fault would have acted on it.
    pub(crate) fn count_unseen(&mut self, message: &MessageName) -> bool {
        let whose = &self.fault.scope.whose;
        if !self.is_on() || !(*whose == Whose::Each || self.names(message)) {
            return false;
        }
        let number = self.count(Some(message.clone()));
        self.fault.scope.times.includes(number)
    }

    /// Counts a hit in scope and returns whether the fault acts on it.
    pub(crate) fn acts_on(
        &mut self,
        invocation: Option<&str>,
        message: Option<&MessageName>,
    ) -> bool {
        let key = invocation.map(|invocation| (invocation.to_owned(), message.cloned()));
        if let Some(acts) = key.as_ref().and_then(|key| self.invocations.get(key)) {
            return *acts;
        }
        let counted_for = message.filter(|_| self.fault.scope.whose != Whose::Any);
        let number = self.count(counted_for.cloned());
        let acts = self.fault.scope.times.includes(number);
        self.invocations.extend(key.map(|key| (key, acts)));
        acts
    }
}
