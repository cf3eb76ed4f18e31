//! Steps that run the commands under `operator` in the manifest.

use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::OperatorOutput;
use rehearsal_gherkin::{StepDefinition, StepError, StepKind};

use super::{ScenarioWorld, Step, StepResult, ensure};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("the operator runs {command} for {message}")
            .with_synonyms("replays runs executes")
            .doc("Runs an operator command for the message. The command must succeed.")
            .example("When the operator runs replay for M3")
            .run(
                async |world: &mut ScenarioWorld, command: String, message: MessageName| {
                    run_command(world, &command, Some(&message), None).await
                },
            ),
        StepDefinition::when("the operator runs {command}")
            .doc("Runs an operator command that takes no message. The command must succeed.")
            .example("When the operator runs status")
            .run(async |world: &mut ScenarioWorld, command: String| {
                run_command(world, &command, None, None).await
            }),
        StepDefinition::when("the operator runs {command} {string} for {message}")
            .doc("Runs an operator command with an argument. The command must succeed.")
            .example("When the operator runs resolve \"not done\" for M3")
            .run(
                async |world: &mut ScenarioWorld,
                       command: String,
                       argument: String,
                       message: MessageName| {
                    run_command(world, &command, Some(&message), Some(&argument)).await
                },
            ),
        StepDefinition::then("the operator may not run {command} for {message}")
            .also(StepKind::When)
            .doc("Waits until the system is idle, then runs an operator command for the message. The command must fail.")
            .example("Then the operator may not run replay for M3")
            .run(
                async |world: &mut ScenarioWorld, command: String, message: MessageName| {
                    world.check_declared([&message])?;
                    let result = world
                        .wait_until_idle()
                        .await?
                        .operator()
                        .run_command(&command, Some(&message), None)
                        .await;
                    let result = result.map_err(StepError::harness_error)?;
                    ensure(!result.outcome.is_success(), || {
                        format!("expected `{}` to fail, but it succeeded", result.command)
                    })?;
                    world.record_command(result);
                    Ok(())
                },
            ),
        StepDefinition::then("the command output contains {string}")
            .doc(
                "Checks that the last operator command printed this text to standard output or \
                 standard error.",
            )
            .example("Then the command output contains \"cause\"")
            .run(async |world: &mut ScenarioWorld, expected: String| {
                let OperatorOutput {
                    command,
                    output,
                    stderr,
                    ..
                } = world.last_command()?;
                let printed = String::from_utf8_lossy(output);
                ensure(
                    printed.contains(&expected) || stderr.contains(&expected),
                    || {
                        format!(
                            "`{command}` did not print {expected:?}; stdout: {printed:?}, stderr: \
                             {stderr:?}"
                        )
                    },
                )
            }),
    ]
}

pub(super) async fn run_command(
    world: &mut ScenarioWorld,
    command: &str,
    message: Option<&MessageName>,
    argument: Option<&str>,
) -> StepResult {
    world.check_declared(message)?;
    let rehearsal = world.running().await?;
    let result = rehearsal
        .operator()
        .run_command(command, message, argument)
        .await
        .map_err(StepError::harness_error)?;
    if !result.outcome.is_success() {
        return Err(StepError::failed(format!(
            "`{}` {}: {}",
            result.command,
            result.outcome,
            result.stderr.trim_end()
        )));
    }
    world.record_command(result);
    Ok(())
}
