//! Steps for the visibility timeout of in-flight messages.

use std::sync::Arc;

use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::ExpireError;
use rehearsal_gherkin::{StepDefinition, StepError};
use rehearsal_manifest::Manifest;

use super::parameters::Occurrences;
use super::{Messages, ScenarioWorld, Step};

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::when("the visibility timeout of {message} has been extended {int} time(s)")
            .doc("Waits until the visibility timeout of the message has been extended N times.")
            .example("When the visibility timeout of M1 has been extended 2 times")
            .run(
                async |world: &mut ScenarioWorld,
                       message: MessageName,
                       Occurrences(times): Occurrences| {
                    let timeout = world.wait_timeout();
                    let rehearsal = world.running().await?;
                    if tokio::time::timeout(timeout, rehearsal.wait_for_extensions(&message, times))
                        .await
                        .is_ok()
                    {
                        return Ok(());
                    }
                    let extensions = rehearsal.extensions(&message);
                    Err(StepError::timed_out(format!(
                        "the visibility timeout of {message} was extended only {extensions} of \
                         {times} times within {timeout:?}"
                    )))
                },
            ),
        StepDefinition::when("the visibility timeout of {messages} expires")
            .alias("the queue delivers {messages} again")
            .alias("{messages} is/are delivered again")
            .fault()
            .with_synonyms("timeout expires expired redelivered delivered again over visible")
            .doc(
                "Makes the in-flight messages visible again, as if their visibility timeout had \
                 expired.",
            )
            .example("When the visibility timeout of M1 expires")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                world.check_declared(&messages)?;
                for message in &messages {
                    let result = world.running().await?.end_visibility(message).await;
                    result.map_err(|reason| to_step_error(&reason, message))?;
                }
                Ok(())
            }),
        StepDefinition::when("the visibility timeout of queue message {int} of {message} expires")
            .fault()
            .with_synonyms("first second other duplicate single")
            .doc(
                "Expires the visibility timeout of a single queue message. Use this if the \
                 message was sent several times. Queue messages are numbered from 1 in the order \
                 they were sent.",
            )
            .example("When the visibility timeout of queue message 2 of M1 expires")
            .run(
                async |world: &mut ScenarioWorld, number: usize, message: MessageName| {
                    world.check_declared([&message])?;
                    let result = world
                        .running()
                        .await?
                        .end_visibility_of_queue_message(&message, number)
                        .await;
                    result.map_err(|reason| {
                        to_step_error(&reason, &format!("queue message {number} of {message}"))
                    })
                },
            )
            .with_check(
                manifest,
                |_: &Manifest, number: usize, _: MessageName| match number {
                    0 => Err(StepError::invalid("queue messages are numbered from 1")),
                    _ => Ok(()),
                },
            ),
    ]
}

/// A timeout that cannot expire is a fault that did not take effect, whatever the reason is.
fn to_step_error(reason: &ExpireError, subject: &impl std::fmt::Display) -> StepError {
    StepError::inconclusive(reason.describe(subject))
}
