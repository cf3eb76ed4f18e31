//! Matches a call against the stages and the armed faults, once before it is forwarded and once
//! with its reply.

use std::fmt;
use std::sync::Arc;

use nix::sys::signal::Signal;
use rehearsal_checker::model::Delivery;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{Author, FaultId, MessageName, RoleName, StageName};
use rehearsal_core::shape::Shape;
use rehearsal_core::whose::Whose;
use rehearsal_manifest::{Binding, Stage};
use rehearsal_proxy::call::Subject;
use rehearsal_proxy::tap::{Call, Reply};

use super::fault_effects::Triggered;
use super::fault_log::FaultLog;
use super::message_tracker::MessageTracker;
use super::pending_kill::Signals;
use super::shared::{Shared, State};
use super::stage_recorder::{Attributed, one_or_nobody};
use super::survey::is_announcement;
use crate::fault::{Effect, Point, inject};
use crate::rehearsal::correlation::Correlation;
use crate::rehearsal::correlation::deferred::{About, Strike, Waiting};
use crate::stage;
use crate::stage::StageHit;

/// Finds the faults that a call triggers.
pub(crate) struct Triggers {
    shared: Arc<Shared>,
    log: FaultLog,
    signals: Signals,
    messages: MessageTracker,
}

impl Triggers {
    pub(super) fn new(
        shared: Arc<Shared>,
        log: FaultLog,
        signals: Signals,
        messages: MessageTracker,
    ) -> Self {
        Self {
            shared,
            log,
            signals,
            messages,
        }
    }

    /// Matches a call before it is forwarded, or with its reply.
    pub(super) fn match_call(&self, call: &Call, reply: Option<&Reply>) -> Matched {
        let (manifest, queues) = (&**self.shared.manifest(), self.shared.queues());
        let side = reply.map_or(Side::Before, |_| Side::After);
        let awaited = Awaited::of(&mut self.shared.state(), &call.author, side);
        let is_awaited = |stage: &StageName| awaited.any_stage || awaited.stages.contains(stage);
        let is_bound_here = |stage: &Stage| matches!(&stage.binding, Binding::Boundary { side: at, .. } if *at == side);
        let wanted = |name: &StageName, stage: &Stage| is_bound_here(stage) || is_awaited(name);
        let mut hits = stage::hits(manifest, call, reply, queues, wanted);
        let stages = hits.iter().filter(|hit| is_awaited(&hit.stage));
        let mut targets: Vec<Target> = stages.cloned().map(Target::Stage).collect();
        hits.retain(|hit| is_bound_here(&manifest.stages[&hit.stage]));
        if awaited.shape && !is_announcement(&call.dependency) {
            targets.extend(self.named_call(call, side, reply));
        }
        if awaited.submission
            && call
                .request
                .asks()
                .is_submission(manifest, &call.dependency)
        {
            targets.push(Target::Submission);
        }
        Matched { hits, targets }
    }

    /// Returns the normalized call and its subjects if a fault targets such calls at this side.
    fn named_call(&self, call: &Call, side: Side, reply: Option<&Reply>) -> Option<Target> {
        let shape = call.shape(self.shared.manifest(), self.shared.queues());
        let is_named = self.shared.state().faults.waiting_for_hits().any(|armed| {
            armed.side == Some(side) && Spot::Call(&shape).is(&armed.fault.scope.point, call)
        });
        if !is_named {
            return None;
        }
        let subjects = match reply {
            None => call.concerned(self.shared.manifest()),
            Some(reply) => call.concerned_after(self.shared.manifest(), reply)?,
        };
        Some(Target::Call(shape, subjects))
    }

    /// Triggers the faults that act on the call itself.
    pub(super) fn trigger_at(&self, call: &Call, side: Side, target: Target) -> Vec<Triggered> {
        let side = Some(side);
        let mut triggered = Vec::new();
        match target {
            Target::Stage(hit) => {
                let subjects = self.shared.state().correlator.subjects(&hit);
                for subject in subjects {
                    let whom = self
                        .shared
                        .state()
                        .correlator
                        .passing(call, &hit.stage, subject);
                    triggered.extend(self.trigger_each(call, Spot::Stage(&hit.stage), side, whom));
                }
            }
            Target::Call(shape, mut subjects) => {
                let spot = Spot::Call(&shape);
                // A Redis command without IDs has no subjects.
                if subjects.is_empty() {
                    subjects.push(Subject::default());
                }
                for subject in &subjects {
                    let is_unrelated = self.shared.state().correlator.is_nobodys(subject);
                    triggered.extend(if is_unrelated {
                        // An unrelated call cannot be the one that a targeted fault waits for.
                        self.trigger(call, spot, side, None).0
                    } else {
                        let whom = self.shared.state().correlator.whom(call, subject);
                        self.trigger_each(call, spot, side, whom)
                    });
                }
            }
            Target::Submission => {
                let whose = Attributed {
                    message: self.messages.submitted_by(call),
                    presumed: None,
                    open: None,
                };
                triggered = self.trigger_for(call, Spot::Submission, side, whose);
            }
        }
        triggered
    }

    fn trigger_each(
        &self,
        call: &Call,
        spot: Spot<'_>,
        side: Option<Side>,
        whom: Correlation,
    ) -> Vec<Triggered> {
        let open = whom
            .open
            .map(|open| self.messages.defer(open, &whom.messages, [], About::Entry));
        let each = one_or_nobody(whom.messages)
            .into_iter()
            .flat_map(|message| {
                let whose = Attributed {
                    message,
                    presumed: whom.presumed.clone(),
                    open,
                };
                self.trigger_for(call, spot, side, whose)
            });
        each.collect()
    }

    /// Triggers the faults for one hit, even if its message is only provisional. `side` is `None`
    /// for faults that act at the side that the stage is bound to.
    pub(super) fn trigger_for(
        &self,
        call: &Call,
        spot: Spot<'_>,
        side: Option<Side>,
        whose: Attributed,
    ) -> Vec<Triggered> {
        let Some(open) = whose.open else {
            let (triggered, undecided) = self.trigger(call, spot, side, whose.message.as_ref());
            for it in undecided {
                self.shared.doubt(it.doubt);
            }
            return triggered;
        };
        let message = whose
            .message
            .or_else(|| self.shared.state().correlator.resolved(open));
        // An API that crashes during a request never returns the ID that it generated.
        let author = call.author.incarnation().map(|author| &author.role);
        let serves = author.is_some() && author == self.shared.manifest().messages.submit.role();
        let is_submitted = |one: &MessageName| {
            let state = self.shared.state();
            state.journal.read(|model| model.submitting().contains(one))
        };
        let is_served = serves && whose.presumed.as_ref().is_some_and(is_submitted);
        let presumed = message.is_none() && !is_served;
        let Some(message) = message.or(whose.presumed.clone()) else {
            let (triggered, undecided) = self.trigger(call, spot, side, None);
            let state = &mut *self.shared.state();
            state
                .correlator
                .note_waiting(&mut state.faults, open, undecided);
            return triggered;
        };
        let (triggered, _) = self.trigger(call, spot, side, Some(&message));
        let aimed = triggered.iter().filter_map(|one| one.aimed.clone());
        let strikes = aimed.map(|fault| Strike {
            fault,
            at: format!("{spot} ({})", call.id),
            taken_for: message.clone(),
            presumed,
        });
        let strikes = strikes.collect();
        self.shared.state().correlator.note_strikes(open, strikes);
        triggered
    }

    /// Returns the faults that a hit triggers, and those that cannot decide without its message.
    pub(super) fn trigger(
        &self,
        call: &Call,
        spot: Spot<'_>,
        side: Option<Side>,
        message: Option<&MessageName>,
    ) -> (Vec<Triggered>, Vec<Waiting>) {
        let (mut triggered, mut undecided) = (Vec::new(), Vec::new());
        let state = &mut *self.shared.state();
        let here = state.faults.waiting_for_hits();
        let here =
            here.filter(|armed| armed.side == side && spot.is(&armed.fault.scope.point, call));
        let here = here.filter(|armed| !inject::is_its_own(&armed.fault.effect, call));
        for id in here.map(|armed| armed.id).collect::<Vec<_>>() {
            let is_meant = is_meant(state, id, call, message);
            let in_flight = in_flight(state, call, message);
            let armed = state.faults.get(id);
            let invocation = call.request.asks().invocation();
            match is_meant {
                Some(true) if armed.acts_on(invocation, message) => {
                    triggered.push(Triggered::of(armed, message, in_flight));
                }
                None if !armed.is_spent() => undecided.push(Waiting {
                    fault: id,
                    at: format!("{spot} ({})", call.id),
                    doubt: format!(
                        "cannot determine which message reached {spot} ({}), so the fault `{}` \
                         cannot be applied; {}",
                        call.id,
                        armed.fault,
                        self.shared.manifest().how_to_recognise(&call.dependency)
                    ),
                }),
                _ => {}
            }
        }
        if let Some(author) = call.author.incarnation() {
            for one in &mut triggered {
                if one.effect == Effect::Signal(Signal::SIGKILL) {
                    one.pending_kill = Some(self.signals.prepare_kill(state, author, one.fault));
                }
            }
        }
        for one in &triggered {
            self.log
                .record_trigger(one.fault, Some(call.id), message.cloned());
        }
        (triggered, undecided)
    }
}

/// The result of matching one side of a call.
#[derive(Default)]
pub(super) struct Matched {
    /// The hits of the stages that are bound to this side of the call.
    pub(super) hits: Vec<StageHit>,
    pub(super) targets: Vec<Target>,
}

/// A property of a call that an armed fault waits for.
pub(super) enum Target {
    /// The call is bound to this stage, at either side.
    Stage(StageHit),
    Call(Shape, Vec<Subject>),
    Submission,
}

/// The targets of the armed faults at one side of a caller's calls.
#[derive(Default)]
struct Awaited {
    stages: Vec<StageName>,
    any_stage: bool,
    shape: bool,
    submission: bool,
}

impl Awaited {
    pub(super) fn of(state: &mut State, author: &Author, side: Side) -> Self {
        let mut awaited = Self::default();
        let faults = state.faults.waiting_for_hits();
        for armed in faults.filter(|armed| armed.side == Some(side)) {
            match &armed.fault.scope.point {
                Point::Stage { stage, .. } => awaited.stages.push(stage.clone()),
                Point::AnyStage { .. } => awaited.any_stage = true,
                Point::Call { role, .. } => {
                    awaited.shape |= author.incarnation().is_some_and(|by| by.role == *role);
                }
                Point::Submission => awaited.submission = *author == Author::Client,
                Point::Dependency(_) | Point::Network(_) => {}
            }
        }
        awaited
    }
}

/// The location of a hit.
#[derive(Clone, Copy)]
pub(super) enum Spot<'a> {
    Stage(&'a StageName),
    Call(&'a Shape),
    Submission,
}

impl Spot<'_> {
    pub(super) fn is(self, point: &Point, call: &Call) -> bool {
        let author = call.author.incarnation();
        let is_role = |role: &RoleName| author.is_some_and(|author| author.role == *role);
        let is_instance = |wanted: &Option<u32>| {
            wanted.is_none_or(|wanted| author.is_some_and(|author| author.instance == wanted))
        };
        match (self, point) {
            (Self::Stage(passed), Point::Stage { stage, instance }) => {
                passed == stage && is_instance(instance)
            }
            (Self::Stage(_), Point::AnyStage { role }) => is_role(role),
            (
                Self::Call(shape),
                Point::Call {
                    role,
                    instance,
                    wanted,
                    ..
                },
            ) => is_role(role) && is_instance(instance) && wanted.is(shape),
            (Self::Submission, Point::Submission) => true,
            _ => false,
        }
    }
}

impl fmt::Display for Spot<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stage(stage) => write!(f, "{stage}"),
            Self::Call(shape) => write!(f, "\"{shape}\""),
            Self::Submission => write!(f, "the submission"),
        }
    }
}

/// Returns whether a fault waits for the message of a hit, or `None` if that is unknown.
fn is_meant(
    state: &mut State,
    fault: FaultId,
    call: &Call,
    seen: Option<&MessageName>,
) -> Option<bool> {
    let armed = state.faults.get(fault);
    match (&armed.fault.scope.whose, seen) {
        (Whose::Any, _) | (Whose::Each, Some(_)) => Some(true),
        (Whose::Each, None) => None,
        (Whose::These(_), Some(seen)) => Some(armed.names(seen)),
        // The caller's in-flight deliveries may rule out the targeted messages.
        (Whose::These(_), None) => {
            let in_hand = state.journal.may_have_in_hand(&call.author);
            let armed = state.faults.get(fault);
            let may_be = in_hand.is_empty() || in_hand.iter().any(|one| armed.names(one));
            (!may_be).then_some(false)
        }
    }
}

/// Returns the caller's deliveries of a message. If it has none, returns all unsettled ones.
fn in_flight(state: &State, call: &Call, message: Option<&MessageName>) -> Vec<Delivery> {
    let Some(message) = message else {
        return Vec::new();
    };
    let all = state.journal.deliveries(|all| all.unsettled_for(message));
    let own: Vec<_> = all
        .iter()
        .filter(|delivery| call.author.incarnation() == Some(&delivery.owner))
        .cloned()
        .collect();
    if own.is_empty() { all } else { own }
}
