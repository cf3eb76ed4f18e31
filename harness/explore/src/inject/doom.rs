//! Makes the job of one message impossible.

use async_trait::async_trait;
use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::FaultId;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_engine::fault::{Effect, Fault, Point, Times};
use rehearsal_engine::rehearsal::{Plan, RehearsalError};
use rehearsal_manifest::protocol::Protocol;
use rehearsal_manifest::{Manifest, Submit};
use rehearsal_verdict::FaultKind;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::model::point::{BadField, CrashPoint, Site};
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::test::Injected;
use rehearsal_verdict::timing::finish::CRASH_LOOP;
use rehearsal_verdict::timing::horizon::horizon;
use serde_json::Value;

use super::{Completed, FaultPhase, Injector, Triggered, engine_fault, poison};
use crate::system::deployment::{Deployment, message};

pub(super) struct PermanentError;

#[async_trait(?Send)]
impl Injector for PermanentError {
    fn effect(&self, _part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::ErrorReply(protocol.permanent_error()?.to_owned()))
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        let faults = phase.arm(test);
        let hold = hold_first_error(phase.deployment, test);
        let injected = phase.carry_out(test, faults, hold).await;
        if let Some(hold) = hold {
            phase.deployment.rehearsal().disarm(hold);
        }
        injected
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        // The held job may have locked a table. Its calls alone then show what it has recorded.
        injected.state_at_error = phase.deployment.state().await.ok();
        if let Some(hold) = triggered.other_hold {
            phase.deployment.rehearsal().disarm(hold);
        }
        Ok(None)
    }
}

pub(super) struct RefusedRecipient;

#[async_trait(?Send)]
impl Injector for RefusedRecipient {
    fn effect(&self, _part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::RefuseRecipient(
            protocol.permanent_error()?.to_owned(),
        ))
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        PermanentError.run(phase, test).await
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        PermanentError.complete(phase, triggered, injected).await
    }
}

pub(super) struct RefusedAmongGood;

#[async_trait(?Send)]
impl Injector for RefusedAmongGood {
    fn effect(&self, part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        PermanentError.effect(part, protocol)
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        let arm = || (phase.arm(test), hold_first_error(phase.deployment, test));
        phase.with_backlog(test, arm).await
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        PermanentError.complete(phase, triggered, injected).await
    }
}

pub(super) struct Poison;

#[async_trait(?Send)]
impl Injector for Poison {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::KillCaller)
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        let arm = || (phase.arm(test), hold(phase.deployment, test, Times::Every));
        phase.with_backlog(test, arm).await
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        let result = poison::follow_loop(phase, triggered, injected).await;
        if let Some(hold) = triggered.other_hold {
            phase.deployment.rehearsal().disarm(hold);
        }
        result.map(|()| None)
    }
}

pub(super) struct BadMessage;

#[async_trait(?Send)]
impl Injector for BadMessage {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        None
    }

    fn prepare(&self, test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
        let submit = manifest.messages.submit_of(test.kind.as_deref());
        if let (Site::Field(field), Submit::Queue(submit)) = (&test.site, submit) {
            plan.replace_body(message(1), damage_field(submit.body.clone(), field));
        }
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        phase.submit_all(test.messages).await
    }
}

/// Arms a fault that delays the first permanent error of `test`, so that the state can be read
/// before the job reacts.
fn hold_first_error(deployment: &Deployment, test: &TestCase) -> Option<FaultId> {
    hold(deployment, test, Times::Nth(test.site.crash_point()?.nth))
}

/// Arms a fault that holds the call of `test` these `times`.
fn hold(deployment: &Deployment, test: &TestCase, times: Times) -> Option<FaultId> {
    let fault = engine_fault(test, deployment.manifest(), &deployment.routine(), None)?;
    let mut hold = Fault {
        effect: Effect::Hold(None),
        ..fault
    };
    hold.scope.times = times;
    Some(deployment.rehearsal().arm(hold))
}

/// Replaces the permanent error `fault` with one that hits only the request that it has refused.
pub(crate) fn narrow_error(
    deployment: &Deployment,
    test: &TestCase,
    fault: FaultId,
) -> Option<FaultId> {
    let rehearsal = deployment.rehearsal();
    let mut narrow = engine_fault(test, rehearsal.manifest(), &deployment.routine(), None)?;
    narrow.scope.times = Times::Every;
    if let Point::Exact { only, .. } = &mut narrow.scope.point {
        *only = Some(rehearsal.hits(fault).first()?.values[0]);
    }
    Some(rehearsal.arm(narrow))
}

/// Returns the writes and queries that a job makes to the dependency of `point` only after that point. `calls` are
/// those for one message.
fn later_calls<'c>(
    calls: &'c [AnsweredCall],
    point: &CrashPoint,
    routine: &Routine,
) -> Vec<&'c NormalizedCall> {
    let own = calls.iter().filter(|answered| {
        answered.call.incarnation.role == point.process
            && answered.call.normalized.dependency == point.call.dependency
    });
    let own: Vec<&AnsweredCall> = own.collect();
    let is_at_point = |answered: &&AnsweredCall| point.call.covers(&answered.call.normalized);
    let (earlier, later) = own.split_at(own.iter().position(is_at_point).unwrap_or(own.len()));
    let is_new = |call: &&NormalizedCall| earlier.iter().all(|one| *one.call.normalized != **call);
    // A process that only connects or polls has not resumed.
    let is_query = |answered: &AnsweredCall| {
        let footprint = answered.call.normalized.facts.footprint();
        matches!(footprint, Footprint::Known { reads, .. } if !reads.is_empty())
            && !routine.is_idle_call(&answered.call)
            && !routine.is_startup_reply(answered)
    };
    let work = later
        .iter()
        .filter(|answered| routine.is_work(answered) || is_query(answered));
    let work = work.map(|answered| &*answered.call.normalized);
    work.filter(is_new).collect()
}

/// Returns whether a job gets as far as `point` at any time after `since`. `refusal` is the fault
/// that still fails that call for an earlier message.
pub(crate) async fn gets_through(
    phase: &FaultPhase<'_>,
    fault: FaultKind,
    point: &CrashPoint,
    since: Moment,
    refusal: Option<FaultId>,
) -> bool {
    let deployment = phase.deployment;
    // The first call on a new connection can differ from that on an old one (`outage-skips-ping`).
    let later = if fault == FaultKind::Outage {
        later_calls(&phase.workload.runs[0].calls, point, &deployment.routine())
    } else {
        Vec::new()
    };
    let is_through = || {
        let refused = refusal.map_or_default(|fault| deployment.rehearsal().hits(fault));
        deployment
            .calls()
            .answered
            .iter()
            .map(|answered| &answered.call)
            .any(|call| {
                call.began > since
                    && (point.call.covers(&call.normalized)
                        || call.incarnation.role == point.process
                            && later.contains(&&*call.normalized))
                    && refused.iter().all(|hit| hit.call != call.id)
            })
    };
    let last_start = deployment.calls().most_starts() + CRASH_LOOP;
    let is_over = || is_through() || deployment.calls().most_starts() > last_start;
    deployment
        .wait_until(deployment.manifest().limits.idle, is_over)
        .await;
    // A circuit breaker lets the next message through after a while.
    deployment
        .skip_until(horizon(deployment.manifest()), phase.pace, is_through)
        .await;
    is_through()
}

/// Removes `field` from `body`, or gives it a value of another type.
fn damage_field(mut body: Value, field: &BadField) -> Value {
    let Some(fields) = body.as_object_mut() else {
        return body;
    };
    let removed = fields.remove(&field.name);
    if let Some(value) = removed
        && !field.is_missing
    {
        let other = if value.is_string() {
            7.into()
        } else {
            "seven".into()
        };
        fields.insert(field.name.clone(), other);
    }
    body
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bad_field_is_removed_or_gets_another_type() {
        let damaged = |name: &str, is_missing| {
            let field = BadField {
                process: "worker".into(),
                dependency: "queue".into(),
                name: name.to_owned(),
                is_missing,
            };
            damage_field(json!({"a": "x", "b": 1}), &field)
        };
        assert_eq!(damaged("a", true), json!({"b": 1}));
        assert_eq!(damaged("a", false), json!({"a": 7, "b": 1}));
        assert_eq!(damaged("b", false), json!({"a": "x", "b": "seven"}));
    }
}
