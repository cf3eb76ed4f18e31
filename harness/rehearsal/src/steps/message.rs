//! Steps that declare and submit messages.

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{Refusal, Rehearsal, Submission};
use rehearsal_gherkin::{Phrase, StepError};

use super::{Messages, ScenarioWorld, Step, StepResult};

/// The expression of the step that declares messages.
pub(super) const DECLARES: &str = "the messages {messages}";

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::given(DECLARES)
            .alias("the/a message {message}")
            .alias("messages {messages}")
            .doc("Declares messages. By default they have the first kind listed under `messages.kinds`.")
            .example("Given the messages M1 to M5")
            .run(declare),
        Phrase::given("{messages} carry/carries {kind} content")
            .alias("{messages} is/are {kind}")
            .doc("Sets the content of the messages to a kind from `messages.kinds`.")
            .example("Given M3 is poison")
            .run(async |world: &mut ScenarioWorld, messages: Messages, kind: String| {
                world.check_declared(&messages)?;
                for message in &messages {
                    world.plan("the content of a message")?.declare(message, &kind);
                }
                Ok(())
            }),
        Phrase::when("all messages are submitted")
            .submission()
            .alias("I submit all messages")
            .alias("every message is submitted")
            .known_as("submit send post enqueue everything i")
            .doc("Submits all declared messages in order. With more than 50 messages, submits 16 at \
             a time, unless a queue is FIFO or a fault targets submissions.")
            .example("When all messages are submitted")
            .run(async |world: &mut ScenarioWorld| submit(world, &world.declared(), AtATime::AsManyAsMay).await),
        Phrase::when("all messages are submitted one after the other")
            .submission()
            .alias("all messages are submitted in order")
            .known_as("submit send in order sequentially each")
            .doc("Submits all declared messages in order, waiting for each response before sending \
             the next.")
            .example("When all messages are submitted one after the other")
            .run(async |world: &mut ScenarioWorld| submit(world, &world.declared(), AtATime::Exactly(1)).await),
        Phrase::when("all messages are submitted {int} at a time")
            .submission()
            .known_as("submit send parallel concurrently at once together")
            .doc("Submits all declared messages, N at a time.")
            .example("When all messages are submitted 16 at a time")
            .run(async |world: &mut ScenarioWorld, at_a_time: usize| {
                if at_a_time == 0 {
                    return Err(StepError::invalid("the number of concurrent submissions must be at least 1"));
                }
                submit(world, &world.declared(), AtATime::Exactly(at_a_time)).await
            }),
        Phrase::when("{messages} is/are submitted")
            .submission()
            .alias("the client submits {messages}")
            .known_as("submit send sent post posted enqueued")
            .doc("Submits these messages in order.")
            .example("When M1 and M2 are submitted")
            .run(submit_in_order),
    ]
}

pub(crate) async fn declare(world: &mut ScenarioWorld, messages: Messages) -> StepResult {
    let kinds = &world.manifest().messages.kinds;
    let kind = kinds.keys().next().cloned().unwrap_or_default();
    for message in &messages {
        world.plan("the declared messages")?.declare(message, &kind);
    }
    Ok(())
}

pub(crate) async fn submit_in_order(world: &mut ScenarioWorld, messages: Messages) -> StepResult {
    submit(world, &messages, AtATime::Exactly(1)).await
}

/// The number of concurrent submissions.
#[derive(Clone, Copy)]
enum AtATime {
    Exactly(usize),
    /// [`MANY_AT_A_TIME`] if there are more than [`FEW`] messages and their order does not matter,
    /// otherwise one.
    AsManyAsMay,
}

const FEW: usize = 50;
const MANY_AT_A_TIME: usize = 16;

async fn submit(
    world: &mut ScenarioWorld,
    messages: &[MessageName],
    at_a_time: AtATime,
) -> StepResult {
    world.check_declared(messages)?;
    let (Some(first), Some(last)) = (messages.first(), messages.last()) else {
        return Err(StepError::invalid("there are no messages to submit")
            .with_help("declare them first: `Given the messages M1 to M5`"));
    };
    let in_order = world.running().await?.submits_in_order();
    let at_a_time = match at_a_time {
        AtATime::Exactly(so_many) => so_many,
        AtATime::AsManyAsMay if in_order || messages.len() <= FEW => 1,
        AtATime::AsManyAsMay => MANY_AT_A_TIME,
    };
    if at_a_time == 1 {
        for message in messages {
            world.say(&format!("submitting {message}"));
            submit_all(world, std::slice::from_ref(message), 1).await?;
        }
        return Ok(());
    }
    world.say(&format!(
        "submitting {first} to {last}, {at_a_time} at a time"
    ));
    submit_all(world, messages, at_a_time).await?;
    // Fail if consumption stopped in the meantime, as the sequential path does.
    world.running().await.map(drop)
}

async fn submit_all(
    world: &mut ScenarioWorld,
    messages: &[MessageName],
    at_a_time: usize,
) -> StepResult {
    let rehearsal = world.running().await?;
    let submitted = rehearsal.submit_all(messages, at_a_time);
    match submitted.await.map_err(StepError::broken)? {
        Some((message, Submission::Refused { reason, status })) => {
            Err(refused(rehearsal, &message, &reason, status))
        }
        _ => Ok(()),
    }
}

/// Converts a submission that returned no job ID into a step error.
fn refused(
    rehearsal: &Rehearsal,
    message: &MessageName,
    reason: &str,
    status: Option<u16>,
) -> StepError {
    let submit = &rehearsal.manifest().messages.submit;
    let role = submit.role().map_or("queue", RoleName::as_str);
    match rehearsal.refusal(message, status) {
        Refusal::System => {
            let words = submit.role().map(|role| rehearsal.last_words(role));
            StepError::failed(format!(
                "{message} was not accepted: {reason}{}{}",
                rehearsal.still_on(),
                words.unwrap_or_default()
            ))
        }
        Refusal::Scenario => StepError::unproven(format!(
            "{message} was not accepted because of an injected fault: {reason}; to retry, use \
             `the client submits {message} until it gets a job ID`"
        )),
        Refusal::Harness => StepError::broken(std::io::Error::other(format!(
            "{message} got no response ({reason}) because the scenario is holding the {role}; \
             use `the client submits {message} and gets no response`{}",
            rehearsal.still_on()
        ))),
        Refusal::Request => StepError::invalid(format!("{message} was not accepted: {reason}"))
            .with_help(format!(
                "check that `messages.submit` in the manifest describes a request that the \
                 {role} accepts"
            )),
        Refusal::Manifest => StepError::invalid(format!(
            "{message} was accepted, but its job ID is unknown: {reason}"
        ))
        .with_help("set `messages.submit.job` to the location of the job ID in the response"),
    }
}
