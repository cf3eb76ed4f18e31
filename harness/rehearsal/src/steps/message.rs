//! Steps that declare and submit messages.

use rehearsal_core::evidence::RejectionCause;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{Rehearsal, Submission};
use rehearsal_gherkin::{StepDefinition, StepError};

use super::{Messages, ScenarioWorld, Step, StepResult};

/// The expression of the step that declares messages.
pub(super) const DECLARE_MESSAGES: &str = "the messages {messages}";
pub(super) const SET_CONTENT: &str = "{messages} carry/carries {kind} content";

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::given(DECLARE_MESSAGES)
            .alias("the/a message {message}")
            .alias("{how_many} message(s)")
            .doc(
                "Declares messages. By default, their content comes from the first entry of \
                 `messages.kinds`.",
            )
            .example("Given the messages M1 to M5")
            .run(declare),
        StepDefinition::given(SET_CONTENT)
            .alias("{messages} is/are {kind}")
            .doc("Sets the content of the messages to an entry of `messages.kinds`.")
            .example("Given M3 is poison")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, kind: String| {
                    world.check_declared(&messages)?;
                    for message in &messages {
                        world
                            .plan("the content of a message")?
                            .declare(message, &kind);
                    }
                    Ok(())
                },
            ),
        StepDefinition::when("all messages are submitted")
            .submission()
            .with_synonyms("submit send post enqueue everything i")
            .doc(
                "Submits all declared messages in order. If there are more than 50, submits 16 at \
                 a time. Messages are always submitted one at a time if a queue is FIFO or a \
                 fault targets submissions.",
            )
            .example("When all messages are submitted")
            .run(async |world: &mut ScenarioWorld| {
                submit(world, &world.declared(), Concurrency::Auto).await
            }),
        StepDefinition::when("{messages} is/are submitted")
            .alias("the client submits {messages}")
            .submission()
            .with_synonyms("submit send sent post posted enqueued")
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
    submit(world, &messages, Concurrency::One).await
}

/// The number of concurrent submissions.
#[derive(Clone, Copy)]
enum Concurrency {
    One,
    /// Submits [`DEFAULT_CONCURRENCY`] messages at a time if there are more than [`MAX_SEQUENTIAL`]
    /// and their order does not matter. Otherwise submits one at a time.
    Auto,
}

const MAX_SEQUENTIAL: usize = 50;
const DEFAULT_CONCURRENCY: usize = 16;

async fn submit(
    world: &mut ScenarioWorld,
    messages: &[MessageName],
    concurrency: Concurrency,
) -> StepResult {
    world.check_declared(messages)?;
    let (Some(first), Some(last)) = (messages.first(), messages.last()) else {
        return Err(StepError::invalid("there are no messages to submit")
            .with_help("declare them first: `Given the messages M1 to M5`"));
    };
    let in_order = world.running().await?.client().submits_in_order();
    let concurrency = match concurrency {
        Concurrency::Auto if !in_order && messages.len() > MAX_SEQUENTIAL => DEFAULT_CONCURRENCY,
        Concurrency::Auto | Concurrency::One => 1,
    };
    if concurrency == 1 {
        for message in messages {
            world.report_progress(&format!("submitting {message}"));
            submit_all(world, std::slice::from_ref(message), 1).await?;
        }
        return Ok(());
    }
    world.report_progress(&format!(
        "submitting {first} to {last}, {concurrency} at a time"
    ));
    submit_all(world, messages, concurrency).await?;
    // `running` fails if the system stopped consuming while the messages were being submitted. The
    // sequential loop above makes this check before each message.
    world.running().await.map(drop)
}

async fn submit_all(
    world: &mut ScenarioWorld,
    messages: &[MessageName],
    concurrency: usize,
) -> StepResult {
    let rehearsal = world.running().await?;
    let submitted = rehearsal.client().submit_all(messages, concurrency);
    match submitted.await.map_err(StepError::harness_error)? {
        Some((message, Submission::Rejected { reason, status })) => {
            Err(submission_error(rehearsal, &message, &reason, status))
        }
        _ => Ok(()),
    }
}

/// Converts a submission that returned no job ID into a step error.
fn submission_error(
    rehearsal: &Rehearsal,
    message: &MessageName,
    reason: &str,
    status: Option<u16>,
) -> StepError {
    let submit = rehearsal.observer().submit_of(message);
    let role = submit.role().map_or("queue", RoleName::as_str);
    match rehearsal.observer().rejection_cause(message, status) {
        RejectionCause::System => {
            let output = submit
                .role()
                .map(|role| rehearsal.observer().output_tail(role));
            StepError::failed(format!(
                "{message} was not accepted: {reason}{}{}",
                rehearsal.describe_active_faults(),
                output.unwrap_or_default()
            ))
        }
        RejectionCause::Scenario => StepError::inconclusive(format!(
            "{message} was not accepted because of an injected fault: {reason}; to retry, use \
             `the client submits {message} until it gets a job ID`"
        )),
        RejectionCause::Harness => StepError::harness_error(std::io::Error::other(format!(
            "{message} got no response ({reason}) because the scenario is holding the {role}; use \
             `the client submits {message} and gets no response`{}",
            rehearsal.describe_active_faults()
        ))),
        RejectionCause::Request => {
            StepError::invalid(format!("{message} was not accepted: {reason}")).with_help(format!(
                "check that `messages.submit` in the manifest describes a request that the {role} \
                 accepts"
            ))
        }
        RejectionCause::Command => StepError::harness_error(format!(
            "cannot submit {message}: {reason}{}",
            submit
                .role()
                .map_or_default(|role| rehearsal.observer().output_tail(role))
        ))
        .with_help("fix the command in `messages.submit`; it must succeed if no fault is injected"),
        RejectionCause::Manifest => StepError::invalid(format!(
            "{message} was accepted, but its job ID is unknown: {reason}"
        ))
        .with_help("set `messages.submit.job` to the location of the job ID in the response"),
    }
}
