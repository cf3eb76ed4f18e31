//! Lets the job of a damaged test run once more.

use rehearsal_core::evidence::Reason;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_verdict::judge::advice;
use rehearsal_verdict::judge::test::Judge;
use rehearsal_verdict::recording::test::{Chance, Observed, SecondRun};

use crate::system::deployment::Deployment;

/// Submits the message again. Returns `None` if the system does not get to the end of its job.
pub(super) async fn run_again(
    judge: &Judge<'_>,
    deployment: &Deployment,
    chance: Chance,
    observed: &Observed,
) -> Result<Option<SecondRun>, RehearsalError> {
    let pace = judge.workload.pace;
    if let Chance::NextRun { interval, .. } = chance {
        let remaining = (observed.submitted + interval) - deployment.now();
        if !remaining.is_zero() && !deployment.leap(remaining, pace).await {
            return Ok(None);
        }
    }
    let earlier = deployment.calls().answered.len();
    if deployment.submit(1).await?.is_some() {
        return Ok(None);
    }
    let is_done = async |pending: &[Reason], quiet| {
        Ok(!pending.iter().any(|reason| advice::is_work(judge, reason))
            && quiet >= pace.message_pause())
    };
    let is_finished = deployment.watch(is_done).await?.is_none();
    // A queue may drop a message whose ID it has seen before.
    let has_run = deployment.calls().answered[earlier..]
        .iter()
        .any(|call| call.received > 0);
    if !is_finished || chance == Chance::Redelivery && !has_run {
        return Ok(None);
    }
    let state = deployment
        .state()
        .await?
        .continuing(&observed.recovered.state);
    Ok(Some(SecondRun { chance, state }))
}
