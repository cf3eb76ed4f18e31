//! Steps that wait for a message to reach a stage, or check its progress while the system is
//! working.

use std::time::Duration;

use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_engine::rehearsal::{Rehearsal, RehearsalError};
use rehearsal_gherkin::{StepDefinition, StepError, StepKind};
use tokio::time::Instant;

use super::parameters::Occurrences;
use super::world::not_idle_error;
use super::{Messages, ScenarioWorld, Step, StepResult, ensure};

/// How often to poll a condition that produces no event, such as an observation's value.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("{messages} has/have reached {stage}")
            .doc("Waits until each message has reached the stage.")
            .example("When M1 has reached processing")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| wait_for_stage(world, messages, stage, 1).await),
        StepDefinition::when("{messages} has/have reached {stage} {int} times")
            .doc("Waits until each message has reached the stage N times.")
            .example("When M1 has reached received 2 times")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName, Occurrences(times): Occurrences| {
                wait_for_stage(world, messages, stage, times).await
            }),
        StepDefinition::then("{messages} reach/reaches {stage} within {duration}")
            .also(StepKind::When)
            .with_synonyms("soon quickly promptly deadline limit by itself at most")
            .doc("Waits until each message has reached the stage. Fails if that takes longer than \
             the duration.")
            .example("Then M1 reaches committed within 10s")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName, timeout: Duration| {
                expect_within(world, messages, stage, 1, timeout).await
            }),
        StepDefinition::then("{messages} reach/reaches {stage} {int} times within {duration}")
            .also(StepKind::When)
            .doc("Waits until each message has reached the stage N times. Fails if that takes longer \
             than the duration.")
            .example("Then M1 reaches received 2 times within 10s")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName, Occurrences(times): Occurrences, timeout: Duration| {
                expect_within(world, messages, stage, times, timeout).await
            }),
        StepDefinition::when("{duration} pass/passes/elapse/elapses")
            .alias("I wait {duration}")
            .with_synonyms("sleep later")
            .doc("Lets the system run for this long. The duration must be shorter than \
             `limits.step`. If you can wait for an event instead, the scenario is faster and more \
             reliable.")
            .example("When 2 seconds pass")
            .run(wait_for_duration),
    ]
}

pub(super) fn live_steps() -> Vec<Step> {
    vec![
        StepDefinition::then("{messages} has/have not reached {stage} yet")
            .also(StepKind::When)
            .doc(
                "Checks immediately that none of the messages has reached the stage. If any of the \
             messages has not been submitted, the scenario is inconclusive.",
            )
            .example("Then M1 has not reached deleted yet")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                    world.check_submitted(&messages).await?;
                    for message in &messages {
                        let reached = world.running().await?.stage_hits(message, &stage);
                        ensure(reached == 0, || {
                            format!("{message} has already reached {stage}")
                        })?;
                    }
                    Ok(())
                },
            ),
    ]
}

async fn wait_for_duration(world: &mut ScenarioWorld, duration: Duration) -> StepResult {
    let limit = world.manifest().limits.step;
    if duration >= limit {
        let error = format!("cannot wait {duration:?}: a step may take at most {limit:?}");
        return Err(StepError::invalid(error).with_help("raise `limits.step` in the manifest"));
    }
    world.running().await?;
    tokio::time::sleep(duration).await;
    Ok(())
}

pub(crate) async fn wait_for_stage(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    times: usize,
) -> StepResult {
    world.check_declared(&messages)?;
    for message in &messages {
        world.report_progress(&format!("waiting for {message} to reach {stage}"));
        let timeout = world.wait_timeout();
        let rehearsal = world.running().await?;
        if !reaches(
            rehearsal,
            (message, &stage, times),
            Instant::now() + timeout,
        )
        .await?
        {
            let hits = rehearsal.stage_hits(message, &stage);
            return Err(StepError::timed_out(format!(
                "{message} reached {stage} only {hits} of {times} times within {timeout:?}"
            )));
        }
    }
    Ok(())
}

/// Returns whether `message` reaches `stage` that many `times` before `deadline`.
async fn reaches(
    rehearsal: &Rehearsal,
    (message, stage, times): (&MessageName, &StageName, usize),
    deadline: Instant,
) -> Result<bool, StepError> {
    let reached =
        tokio::time::timeout_at(deadline, rehearsal.wait_for_stage(message, stage, times));
    tokio::select! {
        reached = reached => Ok(reached.is_ok()),
        crash_loop = rehearsal.wait_for_crash_loop() => Err(not_idle_error(&crash_loop)),
    }
}

/// Waits for a stage with an explicit deadline. Missing the deadline fails the scenario.
async fn expect_within(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    times: usize,
    timeout: Duration,
) -> StepResult {
    world.check_declared(&messages)?;
    let deadline = Instant::now() + timeout;
    for message in &messages {
        world.report_progress(&format!("waiting for {message} to reach {stage}"));
        let rehearsal = world.running().await?;
        if !reaches(rehearsal, (message, &stage, times), deadline).await? {
            let hits = rehearsal.stage_hits(message, &stage);
            world.record_missed_deadline();
            return Err(StepError::failed(format!(
                "{message} reached {stage} only {hits} of {times} times within {timeout:?}"
            )));
        }
    }
    Ok(())
}

/// Runs a harness action with a timeout. `missing` is the first part of the timeout error, such as
/// "M1 was not delivered".
pub(super) async fn with_timeout(
    timeout: Duration,
    action: impl Future<Output = Result<(), RehearsalError>>,
    missing: String,
) -> StepResult {
    match tokio::time::timeout(timeout, action).await {
        Ok(result) => result.map_err(StepError::harness_error),
        Err(_) => Err(StepError::timed_out(format!(
            "{missing} within {timeout:?}"
        ))),
    }
}
