//! Steps that wait for a stage, or check one while the system is working.

use std::time::Duration;

use rehearsal_core::ids::StageName;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_gherkin::{Phrase, StepError, StepKind};

use super::{Messages, ScenarioWorld, Step, StepResult, demand};

/// The polling interval for state that the harness cannot subscribe to.
pub(super) const TICK: Duration = Duration::from_millis(20);

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when("{messages} has/have reached {stage}")
            .alias("{messages} reach/reaches {stage}")
            .doc("Waits until each message has reached the stage.")
            .example("When M1 has reached processing")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| wait(world, messages, stage, 1).await),
        Phrase::when("{messages} has/have reached {stage} {int} times")
            .doc("Waits until each message has reached the stage N times.")
            .example("When M1 has reached received 2 times")
            .run(wait),
        Phrase::then("{messages} reach/reaches {stage} within {duration}")
            .also(StepKind::When)
            .known_as("soon quickly promptly deadline limit by itself at most")
            .doc("Waits until each message has reached the stage. Fails if that takes longer than \
             the duration.")
            .example("Then M1 reaches committed within 10s")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName, within: Duration| {
                promised(world, messages, stage, 1, within).await
            }),
        Phrase::then("{messages} reach/reaches {stage} {int} times within {duration}")
            .also(StepKind::When)
            .doc("Waits until each message has reached the stage N times. Fails if that takes longer \
             than the duration.")
            .example("Then M1 reaches received 2 times within 10s")
            .run(promised),
    ]
}

pub(super) fn in_passing() -> Vec<Step> {
    vec![
        Phrase::then("{messages} has/have not reached {stage} yet")
            .also(StepKind::When)
            .doc("Checks immediately that none of the messages has reached the stage. If one has not \
             been submitted, the scenario is inconclusive.")
            .example("Then M1 has not reached deleted yet")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                world.check_known(&messages).await?;
                for message in &messages {
                    let passed = world.running().await?.passages(message, &stage);
                    demand(passed == 0, || format!("{message} has already reached {stage}"))?;
                }
                Ok(())
            }),
    ]
}

pub(crate) async fn wait(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    times: usize,
) -> StepResult {
    world.check_declared(&messages)?;
    for message in &messages {
        world.say(&format!("waiting for {message} to reach {stage}"));
        let within = world.patience();
        let rehearsal = world.running().await?;
        let passed = rehearsal.passed(message, &stage, times);
        if tokio::time::timeout(within, passed).await.is_err() {
            let seen = rehearsal.passages(message, &stage);
            return Err(StepError::late(format!(
                "{message} reached {stage} only {seen} of {times} times within {within:?}"
            )));
        }
    }
    Ok(())
}

/// Waits for a stage with an explicit deadline. Missing the deadline fails the scenario.
async fn promised(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    times: usize,
    within: Duration,
) -> StepResult {
    world.check_declared(&messages)?;
    let deadline = tokio::time::Instant::now() + within;
    for message in &messages {
        world.say(&format!("waiting for {message} to reach {stage}"));
        let rehearsal = world.running().await?;
        let passed = rehearsal.passed(message, &stage, times);
        if tokio::time::timeout_at(deadline, passed).await.is_err() {
            let seen = rehearsal.passages(message, &stage);
            return Err(StepError::failed(format!(
                "{message} reached {stage} only {seen} of {times} times within {within:?}"
            )));
        }
    }
    Ok(())
}

/// Runs a harness action with a timeout. `missing` describes the precondition that it waits for.
pub(super) async fn in_time(
    within: Duration,
    doing: impl Future<Output = Result<(), RehearsalError>>,
    missing: String,
) -> StepResult {
    match tokio::time::timeout(within, doing).await {
        Ok(done) => done.map_err(StepError::broken),
        Err(_) => Err(StepError::late(format!("{missing} within {within:?}"))),
    }
}
