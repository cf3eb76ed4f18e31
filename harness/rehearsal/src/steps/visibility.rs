//! Steps for the visibility timeout of in-flight messages.

use std::sync::Arc;

use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::Unended;
use rehearsal_gherkin::{Phrase, StepError};
use rehearsal_manifest::Manifest;

use super::{Messages, ScenarioWorld, Step};

pub(super) fn pack(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::when("the visibility timeout of {message} has been extended {int} time(s)")
            .doc("Waits until the visibility timeout of the message has been extended N times.")
            .example("When the visibility timeout of M1 has been extended 2 times")
            .run(async |world: &mut ScenarioWorld, message: MessageName, times: usize| {
                let within = world.patience();
                let rehearsal = world.running().await?;
                if tokio::time::timeout(within, rehearsal.extended(&message, times)).await.is_ok() {
                    return Ok(());
                }
                let seen = rehearsal.extensions(&message);
                Err(StepError::late(format!(
                    "the visibility timeout of {message} was extended only {seen} of {times} \
                     times within {within:?}"
                )))
            }),
        Phrase::when("the visibility timeout of {messages} expires")
            .a_fault()
            .known_as("timeout expires expired redelivered delivered again over visible")
            .doc("Makes the in-flight messages visible again, as if their visibility timeout had expired.")
            .example("When the visibility timeout of M1 expires")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                world.check_declared(&messages)?;
                for message in &messages {
                    let ended = world.running().await?.end_visibility(message).await;
                    ended.map_err(|why| unended(&why, message))?;
                }
                Ok(())
            }),
        Phrase::when("the visibility timeout of queue message {int} of {message} expires")
            .a_fault()
            .known_as("first second other duplicate single")
            .doc("Expires the visibility timeout of one queue message when a message was sent \
             several times. Queue messages are numbered from 1 in the order they were sent.")
            .example("When the visibility timeout of queue message 2 of M1 expires")
            .run(async |world: &mut ScenarioWorld, copy: usize, message: MessageName| {
                world.check_declared([&message])?;
                let ended = world.running().await?.end_visibility_of_copy(&message, copy).await;
                ended.map_err(|why| unended(&why, &format!("queue message {copy} of {message}")))
            })
            .checked(manifest, |_: &Manifest, copy: usize, _: MessageName| match copy {
                0 => Err(StepError::invalid("queue messages are numbered from 1")),
                _ => Ok(()),
            }),
    ]
}

fn unended(why: &Unended, what: &impl std::fmt::Display) -> StepError {
    match why {
        Unended::NotInHand | Unended::NoCopy(_) => StepError::failed(why.of(what)),
        Unended::NoVisibility(_) | Unended::Kept => StepError::unproven(why.of(what)),
    }
}
