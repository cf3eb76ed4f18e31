//! What a scenario waits for before it goes on, and what it looks at in passing.

use std::time::Duration;

use rehearsal_core::ids::StageName;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_gherkin::{Phrase, StepError, StepKind};

use super::{Messages, ScenarioWorld, Step, StepResult, demand};

/// Between two looks at what tells of no changes.
pub(super) const TICK: Duration = Duration::from_millis(20);

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when("{messages} has/have reached {stage}")
            .alias("{messages} reach/reaches {stage}")
            .doc("Waits until each of these messages has passed the stage.")
            .example("When M1 has reached processing")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| wait(world, messages, stage, 1).await),
        Phrase::when("{messages} has/have reached {stage} {int} times")
            .doc("Waits until each of these messages has passed the stage so many times.")
            .example("When M1 has reached received 2 times")
            .run(wait),
        Phrase::then("{messages} reach/reaches {stage} within {duration}")
            .also(StepKind::When)
            .known_as("soon quickly promptly deadline limit by itself at most")
            .doc("Waits until each of these messages has passed the stage, for so long from now. That it comes in this time is what the scenario promises: otherwise it fails by its expectation, and not for want of time.")
            .example("Then M1 reaches committed within 10s")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName, within: Duration| {
                promised(world, messages, stage, 1, within).await
            }),
        Phrase::then("{messages} reach/reaches {stage} {int} times within {duration}")
            .also(StepKind::When)
            .doc("The same for so many passages of each.")
            .example("Then M1 reaches received 2 times within 10s")
            .run(promised),
    ]
}

pub(super) fn in_passing() -> Vec<Step> {
    vec![
        Phrase::then("{messages} has/have not reached {stage} yet")
            .also(StepKind::When)
            .doc("Looks at once, while things go on: none of these messages has passed the stage so far. One that was not submitted before leaves the scenario unproven.")
            .example("Then M1 has not reached deleted yet")
            .run(async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                world.check_known(&messages).await?;
                for message in &messages {
                    let passed = world.running().await?.passages(message, &stage);
                    demand(passed == 0, || format!("{message} has passed {stage}"))?;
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
        world.say(&format!("waiting until {message} has passed {stage}"));
        let within = world.patience();
        let rehearsal = world.running().await?;
        let passed = rehearsal.passed(message, &stage, times);
        if tokio::time::timeout(within, passed).await.is_err() {
            let seen = rehearsal.passages(message, &stage);
            return Err(StepError::late(format!(
                "{message} has passed {stage} {seen} of {times} times after {within:?}"
            )));
        }
    }
    Ok(())
}

/// Waits for what must come within this time.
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
        world.say(&format!("waiting until {message} has passed {stage}"));
        let rehearsal = world.running().await?;
        let passed = rehearsal.passed(message, &stage, times);
        if tokio::time::timeout_at(deadline, passed).await.is_err() {
            let seen = rehearsal.passages(message, &stage);
            return Err(StepError::failed(format!(
                "{message} was to pass {stage} within {within:?}, and has passed it {seen} of {times} times"
            )));
        }
    }
    Ok(())
}

/// Waits for something that the harness does as soon as it can; `missing` says why it could not.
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
