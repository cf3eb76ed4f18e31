//! Tracks whether each fault of a rehearsal is waiting, active or ended.
//!
//! A fault is *armed* once it is registered here. A *hit* occurs each time a process reaches the
//! stage or call that a fault targets. The history records how often each fault was triggered and
//! confirmed: see [`rehearsal_checker::model`].

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexSet;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_proxy::intercept::Call;
use rustc_hash::FxHashSet;

use super::{CallFilter, Effect, Fault, Point, Trigger};

/// All faults, in the order in which they were armed.
#[derive(Default)]
pub(crate) struct Faults {
    armed: Vec<ArmedFault>,
    /// The call patterns that a scenario uses in place of a stage, each with the name of that stage.
    pub(crate) watched: Vec<(StageName, CallPattern)>,
    /// Whether the timers for time-based triggers have been started. They are started when the
    /// system is ready.
    timers_running: bool,
}

pub(crate) struct ArmedFault {
    pub(crate) id: FaultId,
    pub(crate) fault: Fault,
    /// Whether to inject the fault before or after the call. `None` follows the stage's definition.
    pub(crate) side: Option<Side>,
    pub(crate) phase: Phase,
    /// The phase for which a timer has been started.
    pub(crate) timer_phase: Option<Phase>,
    /// The reason why the server that this fault killed could not be restarted.
    pub(crate) restart_error: Option<String>,
    /// The digests of the latest call that counted, until one has triggered the fault.
    pub(crate) digests: [u64; 2],
    /// The targeted messages. This is a set because a scenario can target thousands of messages.
    targets: FxHashSet<MessageName>,
    /// The number of hits counted for a [`Trigger::StageReached`] in the current phase.
    trigger_hits: u32,
    /// The number of hits so far for each message. If the fault uses [`MessageFilter::Any`], all
    /// hits are counted under `None`.
    hits: BTreeMap<Option<MessageName>, u32>,
    /// Whether the fault was injected, for each invocation ID and message. An SDK sends the same
    /// invocation ID when it retries a request, so a retry gets the same treatment as the first
    /// try.
    invocations: BTreeMap<(String, Option<MessageName>), bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Waiting,
    Active,
    /// The fault has ended, but the server that it killed is still restarting.
    Restarting,
    Ended,
}

/// When a stage hit is counted for the triggers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timing {
    /// While the call that has reached the stage is blocked.
    AtCall,
    /// A second time, because the message of that call has only now been identified. A trigger that
    /// accepts any message has counted the hit already.
    Late,
}

/// A trigger to handle because a process has reached a stage. A [`Trigger::Total`] is only a
/// candidate: the caller must still check that the total has reached the trigger's value.
pub(crate) struct DueTrigger {
    pub(crate) fault: FaultId,
    /// The phase that the fault leaves when the trigger fires.
    pub(crate) phase: Phase,
    pub(crate) trigger: Trigger,
}

impl Faults {
    pub(crate) fn start_timers(&mut self) {
        self.timers_running = true;
    }

    pub(crate) fn timers_running(&self) -> bool {
        self.timers_running
    }

    pub(crate) fn arm(&mut self, fault: Fault, side: Option<Side>) -> FaultId {
        let id = FaultId(self.armed.len() as u64 + 1);
        let is_waiting = fault.is_continuous() || fault.trigger.is_some();
        self.armed.push(ArmedFault {
            id,
            targets: fault.scope.messages.named().iter().cloned().collect(),
            fault,
            side,
            phase: if is_waiting {
                Phase::Waiting
            } else {
                Phase::Active
            },
            timer_phase: None,
            restart_error: None,
            digests: [0; 2],
            trigger_hits: 0,
            hits: BTreeMap::new(),
            invocations: BTreeMap::new(),
        });
        id
    }

    pub(crate) fn get(&mut self, id: FaultId) -> &mut ArmedFault {
        let index = usize::try_from(id.0 - 1).ok();
        let armed = index.and_then(|index| self.armed.get_mut(index));
        armed.expect("fault IDs are only issued by `arm`")
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ArmedFault> {
        self.armed.iter()
    }

    /// Returns all faults except outages and partitions, including faults that have ended.
    pub(crate) fn per_hit(&self) -> impl Iterator<Item = &ArmedFault> {
        self.all().filter(|armed| !armed.fault.is_continuous())
    }

    /// Returns the active faults, except outages and partitions.
    pub(crate) fn waiting_for_hits(&mut self) -> impl Iterator<Item = &mut ArmedFault> {
        let all = self.armed.iter_mut();
        all.filter(|armed| armed.is_active() && !armed.fault.is_continuous())
    }

    /// Returns whether an [`Effect::RefuseRecipient`] is active for a mail server.
    pub(crate) fn refuses_recipients(&self, server: &DependencyName) -> bool {
        self.all().any(|armed| {
            armed.is_active()
                && matches!(armed.fault.effect, Effect::RefuseRecipient(_))
                && matches!(&armed.fault.scope.point, Point::Exact { call, .. } if call.dependency == *server)
        })
    }

    /// Returns all outages, in any phase.
    pub(crate) fn outages(&self) -> impl Iterator<Item = (&ArmedFault, &CallFilter)> {
        self.all()
            .filter_map(|armed| Some((armed, armed.fault.outage()?)))
    }

    /// Returns the first active outage that matches a call. `messages` are those that the call
    /// belongs to. `declared` has all messages of the scenario in order, so that an outage can
    /// select every Nth one. `is_first` says that the call is the first on its connection.
    pub(crate) fn matching_outage(
        &self,
        call: &Call,
        is_first: bool,
        messages: &BTreeSet<MessageName>,
        declared: &IndexSet<MessageName>,
    ) -> Option<&ArmedFault> {
        let caller = call.caller.incarnation()?;
        let request = call.request.inner();
        let is_one_in = |count: u32| {
            let mut indexes = messages
                .iter()
                .filter_map(|message| declared.get_index_of(message));
            indexes.any(|index| (index + 1) % (count.max(1) as usize) == 0)
        };
        let found = self.outages().find(|(armed, calls)| {
            if !armed.is_active() || !calls.matches_route(caller, &call.dependency) {
                return false;
            }
            let selects_call = calls
                .call_pattern
                .as_ref()
                .is_none_or(|only| request.matches_filter(only));
            let is_allowed_read =
                armed.fault.effect == Effect::ReadOnly && !request.needs_write_access();
            // The connection was opened before the refusals began. Another outage can still fail its call.
            let is_already_connected = is_first && armed.refuses_connections();
            let selects_message = armed.targets.is_empty()
                || messages
                    .iter()
                    .any(|message| armed.targets_message(message));
            selects_call
                && !is_allowed_read
                && !is_already_connected
                && selects_message
                && calls.one_in.is_none_or(is_one_in)
        });
        found.map(|(armed, _)| armed)
    }

    /// Returns whether connections from a process to a dependency must be refused.
    pub(crate) fn refuses(&self, from: &Incarnation, to: &DependencyName) -> bool {
        self.outages()
            .any(|(armed, calls)| armed.refuses_connections() && calls.matches_route(from, to))
    }

    /// Returns the active outage that holds all traffic between a process and a dependency.
    ///
    /// An outage that ends after N calls holds only requests. It could never end otherwise, because
    /// a client that cannot log in makes no calls.
    pub(crate) fn total_hang(&self, from: &Incarnation, to: &DependencyName) -> Option<FaultId> {
        let found = self.outages().find(|(armed, calls)| {
            let Fault {
                effect,
                scope,
                until,
                ..
            } = &armed.fault;
            armed.is_active()
                && *effect == Effect::Hang
                && scope.is_whole_dependency()
                && calls.matches_route(from, to)
                && !until.iter().any(|end| matches!(end, Trigger::Calls(_)))
        });
        found.map(|(armed, _)| armed.id)
    }

    /// Returns whether a dependency's server is down, so that even the harness cannot query it.
    pub(crate) fn is_server_down(&self, dependency: &DependencyName) -> bool {
        self.outages().any(|(armed, calls)| {
            let is_down = matches!(armed.phase, Phase::Active | Phase::Restarting);
            is_down
                && armed.fault.effect.needs_dedicated_server()
                && calls.dependency == *dependency
        })
    }

    /// Describes the outages that will start or end without a scenario step. The system is not idle
    /// while any of these outages remains.
    pub(crate) fn temporary_outages(&self) -> Vec<String> {
        self.outages()
            .filter(|(armed, _)| armed.is_timed() || armed.stops_server())
            .map(|(armed, _)| armed.fault.to_string())
            .collect()
    }

    /// Returns the dependencies whose outage lasts until a scenario step ends it. If `role` is set,
    /// only outages that affect that role count.
    pub(crate) fn indefinite_outages(&self, role: Option<&RoleName>) -> Vec<&DependencyName> {
        let indefinite = self.outages().filter(|(armed, calls)| {
            let caller = calls.caller.as_ref().zip(role);
            armed.is_active()
                && armed.fault.until.is_empty()
                && caller.is_none_or(|((caller, _), role)| caller == role)
        });
        indefinite.map(|(_, calls)| &calls.dependency).collect()
    }

    /// Records that `process` has reached `stage`, and returns the triggers that may fire as a
    /// result.
    pub(crate) fn count_stage(
        &mut self,
        stage: &StageName,
        message: Option<&MessageName>,
        process: &Incarnation,
        timing: Timing,
    ) -> Vec<DueTrigger> {
        let mut due = Vec::new();
        for armed in &mut self.armed {
            for trigger in armed.next_triggers().to_vec() {
                let is_due = match &trigger {
                    Trigger::Total { .. } => true,
                    Trigger::StageReached { times, .. }
                        if trigger.matches(stage, message)
                            && !(timing == Timing::Late && trigger.accepts_any_message()) =>
                    {
                        armed.trigger_hits += 1;
                        let is_met = armed.trigger_hits >= *times;
                        if is_met {
                            armed.narrow_to(process);
                        }
                        is_met
                    }
                    _ => false,
                };
                if is_due {
                    let fault = armed.id;
                    let phase = armed.phase;
                    due.push(DueTrigger {
                        fault,
                        phase,
                        trigger,
                    });
                }
            }
        }
        // Put `Trigger::Total` last, so that the other triggers do not have to wait while the
        // caller computes totals.
        due.sort_by_key(|due| matches!(due.trigger, Trigger::Total { .. }));
        due
    }
}

impl ArmedFault {
    /// Returns whether a timer will start or end the fault.
    pub(crate) fn is_timed(&self) -> bool {
        let mut triggers = self.next_triggers().iter();
        triggers.any(|next| next.time().is_some())
    }

    /// Returns whether the fault has killed or frozen a server that does not answer again yet.
    pub(crate) fn stops_server(&self) -> bool {
        self.phase == Phase::Restarting
            || (self.is_active() && self.fault.effect.needs_dedicated_server())
    }

    pub(crate) fn is_active(&self) -> bool {
        self.phase == Phase::Active
    }

    /// Returns whether the fault targets this message by name.
    pub(crate) fn targets_message(&self, message: &MessageName) -> bool {
        self.targets.contains(message)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.phase > Phase::Active
    }

    /// Returns the triggers that end the current phase.
    pub(crate) fn next_triggers(&self) -> &[Trigger] {
        match self.phase {
            Phase::Waiting => self.fault.trigger.as_slice(),
            Phase::Active => &self.fault.until,
            Phase::Restarting | Phase::Ended => &[],
        }
    }

    /// Activates the fault if it is in `Phase::Waiting`. Returns whether the phase changed.
    pub(crate) fn activate(&mut self) -> bool {
        let was_waiting = self.phase == Phase::Waiting;
        if was_waiting {
            self.phase = Phase::Active;
            self.trigger_hits = 0;
        }
        was_waiting
    }

    /// Returns whether the fault currently requires connection attempts to be refused at the TCP
    /// level.
    pub(crate) fn refuses_connections(&self) -> bool {
        self.is_active()
            && self.fault.effect == Effect::Refuse
            && self.fault.scope.is_whole_dependency()
    }

    /// Restricts a waiting outage to the instance that has triggered it, if the outage asks for
    /// that.
    fn narrow_to(&mut self, process: &Incarnation) {
        if let (Phase::Waiting, Point::Dependency(calls)) =
            (self.phase, &mut self.fault.scope.point)
            && calls.triggering_instance_only
        {
            calls.caller = Some((process.role.clone(), Some(process.instance)));
        }
    }

    /// Returns whether every named target message has used up its injections. Returns `false` if
    /// the fault names no messages.
    pub(crate) fn is_exhausted(&self) -> bool {
        let scope = &self.fault.scope;
        let is_done = |message: &MessageName| {
            let hits = self.hits.get(&Some(message.clone()));
            hits.is_some_and(|hits| scope.times.is_exhausted(*hits))
        };
        let targets = scope.messages.named();
        !targets.is_empty() && targets.iter().all(is_done)
    }

    /// Counts a hit and returns its number, starting at 1.
    fn count(&mut self, message: Option<MessageName>) -> u32 {
        let hits = self.hits.entry(message).or_default();
        *hits += 1;
        *hits
    }

    /// Counts a call that this outage affected. Returns whether the outage must now end.
    pub(crate) fn count_call(&mut self) -> bool {
        let calls = self.count(None);
        let mut triggers = self.next_triggers().iter();
        triggers.any(|trigger| matches!(trigger, Trigger::Calls(last) if calls >= *last))
    }

    /// Counts a hit whose message was identified too late, after the proxy had already let the call
    /// continue. Returns whether the fault would have been injected if the message had been known.
    pub(crate) fn count_late_hit(&mut self, message: &MessageName) -> bool {
        let filter = &self.fault.scope.messages;
        if !self.is_active() || !(*filter == MessageFilter::Each || self.targets_message(message)) {
            return false;
        }
        let number = self.count(Some(message.clone()));
        self.fault.scope.times.includes(number)
    }

    /// Counts a hit and returns whether to inject the fault at this hit.
    pub(crate) fn acts_on(
        &mut self,
        invocation: Option<&str>,
        message: Option<&MessageName>,
    ) -> bool {
        let key = invocation.map(|invocation| (invocation.to_owned(), message.cloned()));
        if let Some(acts) = key.as_ref().and_then(|key| self.invocations.get(key)) {
            return *acts && !self.fault.spares_retries;
        }
        let counted_for = message.filter(|_| self.fault.scope.messages != MessageFilter::Any);
        let number = self.count(counted_for.cloned());
        let acts = self.fault.scope.times.includes(number);
        self.invocations.extend(key.map(|key| (key, acts)));
        acts
    }
}
