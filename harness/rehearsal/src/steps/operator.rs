//! Steps that run the commands under `operator` in the manifest.

use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::OperatorAnswer;
use rehearsal_gherkin::{Phrase, StepError, StepKind};

use super::{ScenarioWorld, Step, StepResult, demand};

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when("the operator runs {command} for {message}")
            .alias("the operator runs {command} on {message}")
            .known_as("replays runs executes")
            .doc("Runs an operator command for the message. The command must succeed.")
            .example("When the operator runs replay for M3")
            .run(async |world: &mut ScenarioWorld, command: String, message: MessageName| {
                operate(world, &command, Some(&message), None).await
            }),
        Phrase::when("the operator runs {command}")
            .doc("Runs an operator command that takes no message. The command must succeed.")
            .example("When the operator runs status")
            .run(async |world: &mut ScenarioWorld, command: String| operate(world, &command, None, None).await),
        Phrase::when("the operator runs {command} {string} for {message}")
            .doc("Runs an operator command with an argument. The command must succeed.")
            .example("When the operator runs resolve \"not done\" for M3")
            .run(async |world: &mut ScenarioWorld, command: String, argument: String, message: MessageName| {
                operate(world, &command, Some(&message), Some(&argument)).await
            }),
        Phrase::then("the operator may not run {command} for {message}")
            .alias("the operator cannot run {command} for {message}")
            .also(StepKind::When)
            .doc("Runs an operator command for the message. The command must fail.")
            .example("Then the operator may not run replay for M3")
            .run(async |world: &mut ScenarioWorld, command: String, message: MessageName| {
                world.check_declared([&message])?;
                let answer = world.running().await?.operate(&command, Some(&message), None).await;
                let answer = answer.map_err(StepError::broken)?;
                demand(!answer.outcome.is_success(), || format!("expected `{}` to fail, but it succeeded", answer.command))?;
                world.keep_answer(answer);
                Ok(())
            }),
        Phrase::then("the command output contains {string}")
            .doc("Checks that the last operator command printed this text to standard output or \
             standard error.")
            .example("Then the command output contains \"cause\"")
            .run(async |world: &mut ScenarioWorld, expected: String| {
                let OperatorAnswer { command, output, errors, .. } = world.answer()?;
                let printed = String::from_utf8_lossy(output);
                demand(printed.contains(&expected) || errors.contains(&expected), || {
                    format!("`{command}` did not print {expected:?}; stdout: {printed:?}, stderr: {errors:?}")
                })
            }),
    ]
}

async fn operate(
    world: &mut ScenarioWorld,
    command: &str,
    message: Option<&MessageName>,
    argument: Option<&str>,
) -> StepResult {
    world.check_declared(message)?;
    let rehearsal = world.running().await?;
    let answer = rehearsal
        .operate(command, message, argument)
        .await
        .map_err(StepError::broken)?;
    if !answer.outcome.is_success() {
        return Err(StepError::failed(format!(
            "`{}` {}: {}",
            answer.command,
            answer.outcome,
            answer.errors.trim_end()
        )));
    }
    world.keep_answer(answer);
    Ok(())
}
