//! Steps that put messages directly on a queue instead of submitting them to the system. The
//! harness tracks these messages by the `MessageId` that the queue assigns.

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{DocString, StepDefinition, StepError, StepKind};

use super::waiting::{POLL_INTERVAL, with_timeout};
use super::{ScenarioWorld, Step, StepResult};

/// The common prefix of the steps that declare a message by putting it on a queue.
pub(super) const ENQUEUE_PREFIX: &str = "{message} is put on the queue";

pub(super) fn new_messages() -> Vec<Step> {
    vec![
        StepDefinition::when(format!("{ENQUEUE_PREFIX} {{queue}} with this body"))
            .submission()
            .also(StepKind::Given)
            .doc(
                "Puts the step's doc string directly on the queue. Later steps refer to the \
                 message by the given name.",
            )
            .example("When M16 is put on the queue jobs with this body")
            .run(
                async |world: &mut ScenarioWorld,
                       message: MessageName,
                       queue: String,
                       text: Option<DocString>| {
                    let text = text.ok_or_else(|| {
                        StepError::invalid("this step requires a doc string")
                            .with_help("add the body below the step, between two lines of \"\"\"")
                    })?;
                    put(world, message, queue, text.content).await
                },
            ),
        StepDefinition::when(format!(
            "{ENQUEUE_PREFIX} {{queue}} with the body {{string}}"
        ))
        .submission()
        .also(StepKind::Given)
        .doc("Puts a message with this body directly on the queue.")
        .example("When M16 is put on the queue jobs with the body \"not JSON\"")
        .run(put),
        StepDefinition::when(format!(
            "{ENQUEUE_PREFIX} {{queue}} with {{int}} nested brackets"
        ))
        .submission()
        .also(StepKind::Given)
        .doc("Puts JSON that is nested N levels deep directly on the queue.")
        .example("When M19 is put on the queue jobs with 100000 nested brackets")
        .run(
            async |world: &mut ScenarioWorld, message: MessageName, queue: String, depth: usize| {
                if depth > 120_000 {
                    return Err(StepError::invalid(
                        "a queue message can hold at most 120000 nested brackets",
                    ));
                }
                put(
                    world,
                    message,
                    queue,
                    "[".repeat(depth) + &"]".repeat(depth),
                )
                .await
            },
        ),
    ]
}

/// The steps that send a message which has been in a queue before.
pub(super) fn resends() -> Vec<Step> {
    vec![
        StepDefinition::when("a duplicate of {message} is put on the queue {queue}")
            .fault()
            .also(StepKind::Given)
            .with_synonyms("again twice copy second another resend resent same redelivered")
            .doc(
                "Waits for the first delivery of the message, then puts a new queue message with \
                 the same body and attributes on this queue.",
            )
            .example("When a duplicate of M1 is put on the queue jobs")
            .run(
                async |world: &mut ScenarioWorld, message: MessageName, queue: String| {
                    world.check_declared([&message])?;
                    let timeout = world.wait_timeout();
                    let copied = world
                        .running()
                        .await?
                        .queues()
                        .put_duplicate(&message, &queue);
                    with_timeout(timeout, copied, format!("{message} was not delivered")).await
                },
            ),
        StepDefinition::when("the queue {queue} is redriven to its source")
            .with_synonyms("redrive dead letter back moved source replayed return dlq")
            .doc(
                "Waits until the dead-letter queue has messages, then moves them back to their \
                 source queues. Each one is sent as a new message and then deleted.",
            )
            .example("When the queue jobs-dead is redriven to its source")
            .run(redrive),
    ]
}

async fn redrive(world: &mut ScenarioWorld, queue: String) -> StepResult {
    let timeout = world.wait_timeout();
    let deadline = tokio::time::Instant::now() + timeout;
    let rehearsal = world.running().await?;
    while rehearsal
        .queues()
        .visible_count(&queue)
        .await
        .map_err(StepError::harness_error)?
        == 0
    {
        if tokio::time::Instant::now() > deadline {
            let message = format!("{queue} had no messages to redrive after {timeout:?}");
            return Err(StepError::timed_out(message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let moved = rehearsal
        .queues()
        .redrive(&queue)
        .await
        .map_err(StepError::harness_error)?;
    world.report_progress(&format!("messages redriven: {moved}"));
    Ok(())
}

async fn put(
    world: &mut ScenarioWorld,
    message: MessageName,
    queue: String,
    body: String,
) -> StepResult {
    world.declare_enqueued(&message)?;
    let put = world.running().await?.queues().put(&message, &queue, &body);
    put.await.map_err(StepError::harness_error)
}
