//! Fails a call, after which the job can still succeed.

use std::cell::Cell;
use std::time::Duration;

use async_trait::async_trait;
use rehearsal_core::evidence::{Hit, Moment};
use rehearsal_core::ids::FaultId;
use rehearsal_core::normalized::Signature;
use rehearsal_engine::fault::{Effect, ScriptedReply};
use rehearsal_manifest::protocol::Protocol;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::recording::test::Injected;
use rehearsal_verdict::timing::activity::BLOCKED;
use rehearsal_verdict::timing::finish::{MAX_CLIENT_TIMEOUT, TICK};

use super::{Completed, FaultPhase, Injector, Triggered};
use crate::system::clock::{sleep, wait_until};

pub(super) struct LostRequest;

#[async_trait(?Send)]
impl Injector for LostRequest {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::LoseRequest)
    }
}

pub(super) struct LostReply;

#[async_trait(?Send)]
impl Injector for LostReply {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::LoseReply)
    }
}

pub(super) struct Rejected;

#[async_trait(?Send)]
impl Injector for Rejected {
    fn effect(&self, _part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        Some(transient_error(protocol))
    }
}

pub(super) struct Unavailable;

#[async_trait(?Send)]
impl Injector for Unavailable {
    fn effect(&self, _part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        Some(transient_error(protocol))
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        persist(phase, triggered, injected).await;
        Ok(None)
    }
}

pub(super) struct Unanswered;

#[async_trait(?Send)]
impl Injector for Unanswered {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::LoseReply)
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        persist(phase, triggered, injected).await;
        Ok(None)
    }
}

pub(super) struct Hang;

#[async_trait(?Send)]
impl Injector for Hang {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Hold(None))
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        injected.endless_wait = wait_for_timeout(phase, triggered).await;
        Ok(None)
    }
}

pub(super) struct RateLimited;

#[async_trait(?Send)]
impl Injector for RateLimited {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Reply(Box::new(ScriptedReply {
            status: Some(429),
            headers: vec![("retry-after".to_owned(), "1".to_owned())],
            body: Some(r#"{"error":"too many requests"}"#.to_owned()),
            ..ScriptedReply::default()
        })))
    }
}

pub(super) struct PartialBatch;

#[async_trait(?Send)]
impl Injector for PartialBatch {
    fn effect(&self, part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        let Signature::Action { action, .. } = &part.site.crash_point()?.call.signature else {
            return None;
        };
        Some(Effect::RejectLastEntry(
            protocol.entry_error(action)?.to_owned(),
        ))
    }
}

fn transient_error(protocol: &dyn Protocol) -> Effect {
    Effect::ErrorReply(protocol.terms().transient_error.to_owned())
}

/// Keeps a fault armed until its caller gives up.
async fn persist(phase: &FaultPhase<'_>, triggered: &Triggered<'_>, injected: &mut Injected) {
    let Triggered {
        part, fault, hit, ..
    } = triggered;
    if !wait_until_given_up(phase, part, *fault, hit).await {
        let note = "the caller was still retrying after half of `limits.idle`, so giving up was not tested";
        injected.notes.push(note.to_owned());
    }
    phase.deployment.rehearsal().disarm(*fault);
}

/// Waits until the caller stops retrying: it exits, settles or receives a message, or falls
/// silent. Returns `false` if it keeps retrying.
async fn wait_until_given_up(
    phase: &FaultPhase<'_>,
    part: &TestCase,
    fault: FaultId,
    first: &Hit,
) -> bool {
    let limits = &phase.deployment.manifest().limits;
    let failing = part.site.crash_point().map(|point| &point.call);
    let has_given_up = || {
        let hits = phase.deployment.rehearsal().hits(fault);
        let attempts: Vec<Moment> = hits.iter().map(|hit| hit.at).collect();
        phase
            .deployment
            .activity(|activity| activity.has_given_up(&first.incarnation, failing, &attempts))
    };
    if !wait_until(phase.pace.job_pause(), has_given_up).await {
        phase.slot.release();
    }
    // The other half of the time limit is left for the recovery.
    phase
        .deployment
        .wait_until(limits.idle / 2, has_given_up)
        .await
}

/// Waits until the caller gives up on a held call. Returns how long it has waited if it does not.
async fn wait_for_timeout(phase: &FaultPhase<'_>, triggered: &Triggered<'_>) -> Option<Duration> {
    let Triggered {
        part, fault, hit, ..
    } = triggered;
    let held = &part.site.crash_point()?.call;
    let deployment = phase.deployment;
    let limit = deployment.manifest().limits.idle;
    // A process that stops polling runs one job at a time. Its next poll then shows that this job is over.
    let has_stopped_polling = Cell::new(false);
    let has_given_up = || {
        deployment.activity(|activity| {
            !activity.is_open(hit.call)
                || activity.has_left(hit, held)
                || has_stopped_polling.get() && activity.has_asked_for_more(hit)
        })
    };
    deployment.abandon(hit.call);
    let waited = async {
        deployment.pass(phase.poll_interval + BLOCKED).await;
        has_stopped_polling.set(!deployment.activity(|activity| activity.has_asked_for_more(hit)));
        if !deployment
            .skip_until(MAX_CLIENT_TIMEOUT.max(limit), phase.pace, || false)
            .await
        {
            phase.slot.release();
            deployment.pass((hit.at + limit) - deployment.now()).await;
        }
    };
    let given_up = async {
        while !has_given_up() {
            sleep(TICK / 4).await;
        }
    };
    tokio::select! {
        () = waited => {}
        () = given_up => {}
    }
    let endless_wait = (!has_given_up()).then(|| deployment.now() - hit.at);
    deployment.rehearsal().disarm(*fault);
    endless_wait
}
