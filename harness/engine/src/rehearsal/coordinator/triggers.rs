//! Finds the stages that a call reaches and the faults that it triggers.
//!
//! Each call is examined twice: before it is forwarded ([`Side::Before`]), and after its reply
//! arrives ([`Side::After`]). A *hit* occurs when a call reaches a stage, matches a fault's call
//! pattern, or submits a message. A [`Subject`] is one row or batch entry in a call.
//!
//! The work has two steps. `match_call` finds the stages and the fault targets that a call matches.
//! `trigger_at` and `trigger_for` then determine the message of each hit, and pass it to `trigger`,
//! which counts the hit and selects the faults to inject.

use std::fmt;
use std::sync::Arc;

use nix::sys::signal::Signal;
use rehearsal_checker::model::Delivery;
use rehearsal_core::call::{ReplyKind, Side};
use rehearsal_core::ids::{Caller, FaultId, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::{Stage, StageTrigger};
use rehearsal_proxy::call::Subject;
use rehearsal_proxy::intercept::{Call, Reply};

use super::fault_effects::TriggeredFault;
use super::fault_log::FaultLog;
use super::message_tracker::MessageTracker;
use super::pending_kill::Signals;
use super::shared::{Shared, State};
use super::stage_recorder::{HitAttribution, each_or_none};
use super::survey::{Survey, is_checkpoint, reply_kind, value_digests};
use crate::fault::{Effect, Point, Times};
use crate::rehearsal::correlation::Correlation;
use crate::rehearsal::correlation::deferred::{ProvisionalInjection, RecordKind, UndecidedFault};
use crate::stage;
use crate::stage::StageHit;

/// Finds the faults that a call triggers.
pub(crate) struct Triggers {
    shared: Arc<Shared>,
    log: FaultLog,
    signals: Signals,
    messages: MessageTracker,
    survey: Survey,
}

impl Triggers {
    pub(super) fn new(shared: &Arc<Shared>, messages: MessageTracker, survey: Survey) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
            signals: Signals::new(shared),
            messages,
            survey,
        }
    }

    /// Finds the stages and fault targets that `call` matches. `reply` is `None` if the call has
    /// not been forwarded yet.
    pub(super) fn match_call(&self, call: &Call, reply: Option<&Reply>) -> Matched {
        let manifest = &**self.shared.manifest();
        let queues = self.shared.queues();
        let side = reply.map_or(Side::Before, |_| Side::After);
        let awaited = Awaited::new(&mut self.shared.state(), &call.caller, side);
        let is_awaited = |stage: &StageName| awaited.any_stage || awaited.stages.contains(stage);
        let is_bound_here = |stage: &Stage| matches!(&stage.trigger, StageTrigger::Call { side: at, .. } if *at == side);
        // Matching is costly, so it covers only the stages that are recorded on this side of the
        // call, and those that a fault waits for.
        let is_relevant =
            |name: &StageName, stage: &Stage| is_bound_here(stage) || is_awaited(name);
        let mut hits = stage::hits(manifest, call, reply, queues, is_relevant);
        let stages = hits.iter().filter(|hit| is_awaited(&hit.stage));
        let mut targets: Vec<Target> = stages.cloned().map(Target::Stage).collect();
        // A fault can target the other side of a stage's call, but the stage is recorded only once.
        hits.retain(|hit| is_bound_here(&manifest.stages[&hit.stage]));
        if let Some(reply) = reply.filter(|reply| reply.took_effect()) {
            hits.extend(self.watched_hits(call, reply));
        }
        if awaited.call && !is_checkpoint(&call.dependency) {
            targets.extend(self.targeted_call(call, side, reply));
        }
        if awaited.exact {
            targets.extend(self.exact_target(call, reply));
        }
        if awaited.submission
            && call
                .request
                .inner()
                .is_submission(manifest, &call.dependency)
        {
            targets.push(Target::Submission);
        }
        Matched { hits, targets }
    }

    /// Returns a hit for each call pattern that stands in for a stage and matches `call`.
    fn watched_hits(&self, call: &Call, reply: &Reply) -> Vec<StageHit> {
        let manifest = self.shared.manifest();
        let watched = self.shared.state().faults.watched.clone();
        if watched.is_empty()
            || call.caller.incarnation().is_none()
            || is_checkpoint(&call.dependency)
        {
            return Vec::new();
        }
        let normalized = call.normalize(manifest, self.shared.queues());
        let matching = watched
            .into_iter()
            .filter(|(_, pattern)| pattern.matches(&normalized));
        let hits = matching.filter_map(|(stage, pattern)| {
            let mut subjects = call.subjects_after(manifest, reply)?;
            // A command without IDs belongs to the message in flight, but an empty poll does not.
            if subjects.is_empty() && pattern.action().is_none() {
                subjects.push(Subject::default());
            }
            Some(StageHit { stage, subjects })
        });
        hits.collect()
    }

    /// Returns a [`Target::Call`] if `call` matches the call pattern of an active fault at `side`.
    fn targeted_call(&self, call: &Call, side: Side, reply: Option<&Reply>) -> Option<Target> {
        let normalized = call.normalize(self.shared.manifest(), self.shared.queues());
        let is_targeted = self.shared.state().faults.waiting_for_hits().any(|armed| {
            armed.side == Some(side)
                && HitPoint::Call(&normalized).matches(&armed.fault.scope.point, call)
        });
        if !is_targeted {
            return None;
        }
        let subjects = match reply {
            None => call.subjects_before(self.shared.manifest()),
            Some(reply) => call.subjects_after(self.shared.manifest(), reply)?,
        };
        Some(Target::Call(normalized, subjects))
    }

    /// Returns a [`Target::Exact`] if `call` is the call of an active [`Point::Exact`].
    fn exact_target(&self, call: &Call, reply: Option<&Reply>) -> Option<Target> {
        let manifest = self.shared.manifest();
        let normalized = call.normalize(manifest, self.shared.queues());
        let is_targeted = self.shared.state().faults.waiting_for_hits().any(|armed| {
            HitPoint::Exact(&normalized, None).matches(&armed.fault.scope.point, call)
        });
        let kind = match reply {
            _ if !is_targeted => return None,
            Some(reply) => Some(reply_kind(manifest, call, reply)?),
            // The first attempt has already passed this point.
            None if self.survey.is_resent(call) => return None,
            None => None,
        };
        Some(Target::Exact(normalized, kind))
    }

    /// Triggers the faults that are waiting for `target` at `side`.
    pub(super) fn trigger_at(
        &self,
        call: &Call,
        side: Side,
        target: Target,
    ) -> Vec<TriggeredFault> {
        let side = Some(side);
        let mut triggered = Vec::new();
        match target {
            Target::Stage(hit) => {
                let subjects = self.shared.state().correlator.subjects(&hit);
                for subject in subjects {
                    let correlation = self
                        .shared
                        .state()
                        .correlator
                        .correlate_hit(call, &hit.stage, subject);
                    triggered.extend(self.trigger_each(
                        call,
                        HitPoint::Stage(&hit.stage),
                        side,
                        correlation,
                    ));
                }
            }
            Target::Call(normalized, mut subjects) => {
                let hit_point = HitPoint::Call(&normalized);
                // A Redis command that contains no IDs has no subjects. Add an empty subject, so
                // that the command can still trigger a fault.
                if subjects.is_empty() {
                    subjects.push(Subject::default());
                }
                for subject in &subjects {
                    let is_unrelated = self.shared.state().correlator.is_unrelated(subject);
                    triggered.extend(if is_unrelated {
                        // The call belongs to no message, so it cannot trigger a fault that targets
                        // specific messages.
                        self.trigger(call, hit_point, side, None).0
                    } else {
                        let correlation = self.shared.state().correlator.correlate(call, subject);
                        self.trigger_each(call, hit_point, side, correlation)
                    });
                }
            }
            Target::Exact(normalized, kind) => {
                let hit_point = HitPoint::Exact(&normalized, kind);
                let message = self.targeted_message(call);
                (triggered, _) = self.trigger(call, hit_point, side, message.as_ref());
                for it in &triggered {
                    self.survey.record_hit(it.fault, call);
                }
            }
            Target::Submission => {
                let attribution = HitAttribution {
                    message: self.messages.submitted_message(call),
                    presumed: None,
                    deferred: None,
                };
                triggered = self.trigger_for(call, HitPoint::Submission, side, attribution);
            }
        }
        triggered
    }

    /// Returns a message that `call` belongs to, if an active fault names it.
    fn targeted_message(&self, call: &Call) -> Option<MessageName> {
        let named: Vec<MessageName> = {
            let mut state = self.shared.state();
            let faults = state.faults.waiting_for_hits();
            let named = faults.flat_map(|armed| armed.fault.scope.messages.named().to_vec());
            named.collect()
        };
        if named.is_empty() {
            return None;
        }
        let mut own = self.messages.messages_of_call(call, None);
        if own.is_empty() {
            own.extend(self.shared.state().journal.sole_in_flight(&call.caller));
        }
        named.into_iter().find(|message| own.contains(message))
    }

    /// Triggers the faults once for each message in `correlation`, or once if it has no message.
    fn trigger_each(
        &self,
        call: &Call,
        hit_point: HitPoint<'_>,
        side: Option<Side>,
        correlation: Correlation,
    ) -> Vec<TriggeredFault> {
        let deferred = correlation.pending.map(|deferred| {
            self.messages
                .defer(deferred, &correlation.messages, [], RecordKind::Entry)
        });
        let each = each_or_none(correlation.messages)
            .into_iter()
            .flat_map(|message| {
                let attribution = HitAttribution {
                    message,
                    presumed: correlation.presumed.clone(),
                    deferred,
                };
                self.trigger_for(call, hit_point, side, attribution)
            });
        each.collect()
    }

    /// Triggers the faults for one hit, even if its message is only a guess. A `side` of `None`
    /// selects the faults that follow the stage's own timing.
    ///
    /// If the hit is still waiting for an ID, its outcome is stored in the hit's deferred record.
    /// The correlator checks that outcome when the ID becomes known.
    pub(super) fn trigger_for(
        &self,
        call: &Call,
        hit_point: HitPoint<'_>,
        side: Option<Side>,
        attribution: HitAttribution,
    ) -> Vec<TriggeredFault> {
        // Without a deferred record, no later ID can decide a fault that is undecided now.
        let Some(deferred) = attribution.deferred else {
            let (triggered, undecided) =
                self.trigger(call, hit_point, side, attribution.message.as_ref());
            for waiting in undecided {
                self.shared.record_ambiguous(waiting.ambiguity);
            }
            return triggered;
        };
        let message = attribution
            .message
            .or_else(|| self.shared.state().correlator.resolved(deferred));
        // If a fault kills the process that is handling a submission, that process never returns
        // the job ID. A guess about the message could then never be confirmed, so treat the guess
        // as certain.
        let caller = call.caller.incarnation().map(|caller| &caller.role);
        let is_api = caller.is_some_and(|role| {
            self.shared
                .manifest()
                .messages
                .are_submitted_to(role.as_str())
        });
        let is_submitted = |message: &MessageName| {
            let state = self.shared.state();
            state
                .journal
                .read(|model| model.submitting().contains(message))
        };
        let is_own_submission = is_api && attribution.presumed.as_ref().is_some_and(is_submitted);
        let presumed = message.is_none() && !is_own_submission;
        // Without even a guess, the faults that depend on the message are skipped as undecided.
        let Some(message) = message.or(attribution.presumed.clone()) else {
            let (triggered, undecided) = self.trigger(call, hit_point, side, None);
            let state = &mut *self.shared.state();
            state
                .correlator
                .record_undecided(&mut state.faults, deferred, undecided);
            return triggered;
        };
        // The message may still be corrected, so remember which faults relied on it.
        let (triggered, _) = self.trigger(call, hit_point, side, Some(&message));
        let targeted = triggered.iter().filter_map(|fault| fault.targeted.clone());
        let injections = targeted.map(|fault| ProvisionalInjection {
            fault,
            location: format!("{hit_point} ({})", call.id),
            assumed_message: message.clone(),
            presumed,
        });
        let injections = injections.collect();
        self.shared
            .state()
            .correlator
            .record_injections(deferred, injections);
        triggered
    }

    /// Returns the triggered faults and the undecided faults. A fault is undecided if it depends on
    /// a message that is still unknown.
    pub(super) fn trigger(
        &self,
        call: &Call,
        hit_point: HitPoint<'_>,
        side: Option<Side>,
        message: Option<&MessageName>,
    ) -> (Vec<TriggeredFault>, Vec<UndecidedFault>) {
        let mut triggered = Vec::new();
        let mut undecided = Vec::new();
        let state = &mut *self.shared.state();
        let candidates = state.faults.waiting_for_hits();
        let candidates = candidates.filter(|armed| {
            armed.side == side && hit_point.matches(&armed.fault.scope.point, call)
        });
        for id in candidates.map(|armed| armed.id).collect::<Vec<_>>() {
            if !is_counted(state, id, hit_point, call) {
                continue;
            }
            let is_targeted = is_targeted(state, id, call, message);
            let in_flight = in_flight(state, call, message);
            let armed = state.faults.get(id);
            let invocation = call.request.inner().invocation_id();
            match is_targeted {
                // `acts_on` also counts the hit, so it must run only for a targeted message.
                Some(true) if armed.acts_on(invocation, message) => {
                    triggered.push(TriggeredFault::new(armed, message, in_flight));
                }
                None if !armed.is_exhausted() => undecided.push(UndecidedFault {
                    fault: id,
                    location: format!("{hit_point} ({})", call.id),
                    ambiguity: format!(
                        "cannot determine which message reached {hit_point} ({}), so the fault `{}` \
                         cannot be applied; {}",
                        call.id,
                        armed.fault,
                        self.shared.manifest().correlation_hint(&call.dependency)
                    ),
                }),
                _ => {}
            }
        }
        // A kill closes the process's gate before its trigger is recorded, under the same lock.
        if let Some(caller) = call.caller.incarnation() {
            for it in &mut triggered {
                if it.effect == Effect::Signal(Signal::SIGKILL) {
                    it.pending_kill = Some(self.signals.prepare_kill(state, caller, it.fault));
                }
            }
        }
        for it in &triggered {
            self.log
                .record_trigger(it.fault, Some(call.id), message.cloned());
        }
        (triggered, undecided)
    }
}

/// The stages and fault targets that a request or reply matched.
#[derive(Default)]
pub(super) struct Matched {
    /// The stages that the request or reply reached.
    pub(super) hits: Vec<StageHit>,
    pub(super) targets: Vec<Target>,
}

/// A way in which a call matches an active fault.
pub(super) enum Target {
    /// The call defines a stage that a fault targets.
    Stage(StageHit),
    /// The call matches the call pattern of a fault.
    Call(NormalizedCall, Vec<Subject>),
    /// The call is that of a `Point::Exact`. The kind of reply is `None` before the call.
    Exact(NormalizedCall, Option<ReplyKind>),
    Submission,
}

/// What the active faults are waiting for, from one caller at one [`Side`].
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Awaited {
    stages: Vec<StageName>,
    any_stage: bool,
    call: bool,
    exact: bool,
    submission: bool,
}

impl Awaited {
    pub(super) fn new(state: &mut State, caller: &Caller, side: Side) -> Self {
        let mut awaited = Self::default();
        let faults = state.faults.waiting_for_hits();
        for armed in faults.filter(|armed| armed.side == Some(side)) {
            match &armed.fault.scope.point {
                Point::Stage { stage, .. } => awaited.stages.push(stage.clone()),
                Point::AnyStage { .. } => awaited.any_stage = true,
                Point::Call { role, .. } => {
                    awaited.call |= caller
                        .incarnation()
                        .is_some_and(|process| process.role == *role);
                }
                Point::Exact { .. } => awaited.exact = true,
                Point::Submission => awaited.submission = *caller == Caller::Client,
                Point::Dependency(_) | Point::Network(_) => {}
            }
        }
        awaited
    }
}

/// The stage, call or submission at which a hit occurred.
#[derive(Clone, Copy)]
pub(super) enum HitPoint<'a> {
    Stage(&'a StageName),
    Call(&'a NormalizedCall),
    Exact(&'a NormalizedCall, Option<ReplyKind>),
    Submission,
}

impl HitPoint<'_> {
    pub(super) fn matches(self, point: &Point, call: &Call) -> bool {
        let caller = call.caller.incarnation();
        let is_role = |role: &RoleName| caller.is_some_and(|caller| caller.role == *role);
        let is_instance = |expected: &Option<u32>| {
            expected.is_none_or(|expected| caller.is_some_and(|caller| caller.instance == expected))
        };
        match (self, point) {
            (Self::Stage(reached), Point::Stage { stage, instance }) => {
                reached == stage && is_instance(instance)
            }
            (Self::Stage(_), Point::AnyStage { role }) => is_role(role),
            (
                Self::Call(normalized),
                Point::Call {
                    role,
                    instance,
                    pattern: expected,
                    ..
                },
            ) => is_role(role) && is_instance(instance) && expected.matches(normalized),
            (Self::Exact(normalized, _), Point::Exact { role, call, .. }) => {
                is_role(role) && call.covers(normalized)
            }
            (Self::Submission, Point::Submission) => true,
            _ => false,
        }
    }
}

impl fmt::Display for HitPoint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stage(stage) => write!(f, "{stage}"),
            Self::Call(normalized) | Self::Exact(normalized, _) => write!(f, "\"{normalized}\""),
            Self::Submission => write!(f, "the submission"),
        }
    }
}

/// Returns whether a hit counts toward the `times` of `fault`.
///
/// Only a `Point::Exact` has conditions: the kind of reply must match, the fault in `after` must
/// have been triggered, and the call's values must pass the filters `only`, `except` and `retries_share`.
fn is_counted(state: &mut State, fault: FaultId, hit_point: HitPoint<'_>, call: &Call) -> bool {
    let has_triggered = |fault| state.journal.fault_counts(fault).triggered > 0;
    let armed = state.faults.get(fault);
    let scope = &armed.fault.scope;
    let (
        HitPoint::Exact(_, kind),
        Point::Exact {
            reply,
            except,
            only,
            retries_share,
            after,
            ..
        },
    ) = (hit_point, &scope.point)
    else {
        return true;
    };
    // The retry of a write that already took effect can get a different kind of reply.
    let is_retry = matches!(scope.times, Times::From(_)) && has_triggered(fault);
    match retries_share {
        Some(index) if is_retry && value_digests(call)[*index] != armed.digests[*index] => {
            return false;
        }
        Some(_) if !is_retry => armed.digests = value_digests(call),
        _ => {}
    }
    (kind == *reply || is_retry)
        && after.is_none_or(has_triggered)
        && only.is_none_or(|digest| value_digests(call).contains(&digest))
        && (except.is_empty()
            || !value_digests(call)
                .iter()
                .any(|digest| except.contains(digest)))
}

/// Returns whether `fault` targets `message`, or `None` if that cannot be determined yet.
fn is_targeted(
    state: &mut State,
    fault: FaultId,
    call: &Call,
    message: Option<&MessageName>,
) -> Option<bool> {
    let armed = state.faults.get(fault);
    match (&armed.fault.scope.messages, message) {
        (MessageFilter::Any, _) | (MessageFilter::Each, Some(_)) => Some(true),
        (MessageFilter::Each, None) => None,
        (MessageFilter::Only(_), Some(message)) => Some(armed.targets_message(message)),
        // The message is unknown. But if the calling process has only other messages in flight, the
        // call cannot belong to a targeted message.
        (MessageFilter::Only(_), None) => {
            let in_flight = state.journal.possibly_in_flight(&call.caller);
            let armed = state.faults.get(fault);
            let is_possible = in_flight.is_empty()
                || in_flight
                    .iter()
                    .any(|message| armed.targets_message(message));
            (!is_possible).then_some(false)
        }
    }
}

/// Returns the caller's in-flight deliveries of `message`. If the caller has none, returns those of
/// all processes.
fn in_flight(state: &State, call: &Call, message: Option<&MessageName>) -> Vec<Delivery> {
    let Some(message) = message else {
        return Vec::new();
    };
    let all = state
        .journal
        .deliveries(|all| all.unsettled_by_message(message));
    let own: Vec<_> = all
        .iter()
        .filter(|delivery| call.caller.incarnation() == Some(&delivery.owner))
        .cloned()
        .collect();
    if own.is_empty() { all } else { own }
}
