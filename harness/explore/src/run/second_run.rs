//! Lets the job of a damaged test run once more.

use rehearsal_core::evidence::Reason;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_verdict::judge::advice;
use rehearsal_verdict::judge::test::Judge;
use rehearsal_verdict::recording::test::{Chance, Observed, SecondRun};

use crate::system::deployment::{Deployment, message};

/// Tries the `chances` in turn, until one has changed the state. Returns `None` if the system does not get to the
/// end of a job.
pub(super) async fn run_again(
    judge: &Judge<'_>,
    deployment: &Deployment,
    chances: Vec<Chance>,
    observed: &Observed,
) -> Result<Option<SecondRun>, RehearsalError> {
    for chance in chances {
        let run = take(judge, deployment, chance, observed).await?;
        let is_in_vain = run.as_ref().is_some_and(|run| {
            matches!(run.chance, Chance::Sweep { .. })
                && judge.is_equally_wrong(&run.state, &observed.recovered.state)
        });
        if !is_in_vain {
            return Ok(run);
        }
    }
    Ok(None)
}

async fn take(
    judge: &Judge<'_>,
    deployment: &Deployment,
    chance: Chance,
    observed: &Observed,
) -> Result<Option<SecondRun>, RehearsalError> {
    let pace = judge.workload.pace;
    if let Chance::NextRun { interval, .. } | Chance::Sweep { interval, .. } = chance {
        let remaining = (observed.submitted + interval) - deployment.now();
        if !remaining.is_zero() && !deployment.leap(remaining, pace).await {
            return Ok(None);
        }
    }
    let mut number = 1;
    if let Chance::Sweep { kind, .. } = &chance {
        // A test with damage gets no follow-up message, so its name is free.
        number = 2;
        deployment.rehearsal().change_kind(message(number), kind)?;
    }
    let earlier = deployment.calls().answered.len();
    if deployment.submit(number).await?.is_some() {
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
