//! Steps that put messages directly on a queue, bypassing the system. These messages are tracked by
//! their `MessageId`.

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{DocString, Phrase, StepError, StepKind};

use super::waiting::{TICK, in_time};
use super::{ScenarioWorld, Step, StepResult};

/// The common prefix of the steps that declare a message by putting it on a queue.
pub(super) const PUTS: &str = "{message} is put on the queue";

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when(format!("{PUTS} {{queue}} with this body"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts the step's doc string directly on the queue and gives the message this name.")
            .example("When M16 is put on the queue jobs with this body")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String, text: Option<DocString>| {
                let text = text.ok_or_else(|| {
                    StepError::invalid("this step requires a doc string")
                        .with_help("add the body below the step, between two lines of \"\"\"")
                })?;
                put(world, message, queue, text.content).await
            }),
        Phrase::when(format!("{PUTS} {{queue}} with the body {{string}}"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts a message with this body directly on the queue.")
            .example("When M16 is put on the queue jobs with the body \"not JSON\"")
            .run(put),
        Phrase::when(format!("{PUTS} {{queue}} with {{int}} nested brackets"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts JSON that is nested N levels deep directly on the queue.")
            .example("When M19 is put on the queue jobs with 100000 nested brackets")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String, depth: usize| {
                if depth > 120_000 {
                    return Err(StepError::invalid("a queue message can hold at most 120000 nested brackets"));
                }
                put(world, message, queue, "[".repeat(depth) + &"]".repeat(depth)).await
            }),
        Phrase::when(format!("{PUTS} {{queue}} with the content of {{string}}"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts the contents of a file directly on the queue. The path is relative to the manifest.")
            .example("When M16 is put on the queue jobs with the content of \"features/content/foreign.txt\"")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String, file: String| {
                let path = world.manifest().root.join(file);
                let body = std::fs::read_to_string(&path)
                    .map_err(|error| StepError::invalid(format!("cannot read {}: {error}", path.display())))?;
                put(world, message, queue, body).await
            }),
        Phrase::when("a duplicate of {message} is put on the queue {queue}")
            .a_fault()
            .also(StepKind::Given)
            .known_as("again twice copy second another resend resent same redelivered")
            .doc("Waits for the first delivery of the message, then puts a new queue message with \
             the same body and attributes on this queue.")
            .example("When a duplicate of M1 is put on the queue jobs")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String| {
                world.check_declared([&message])?;
                let within = world.patience();
                let copied = world.running().await?.put_copy(&message, &queue);
                in_time(within, copied, format!("{message} was not delivered")).await
            }),
        Phrase::when("the queue {queue} is redriven to its source")
            .alias("the messages of {queue} are redriven")
            .known_as("redrive dead letter back moved source replayed return dlq")
            .doc("Waits until the dead-letter queue has messages, then moves them back to their \
             source queues. Each one is sent as a new message and then deleted.")
            .example("When the queue jobs-dead is redriven to its source")
            .run(redrive),
    ]
}

async fn redrive(world: &mut ScenarioWorld, queue: String) -> StepResult {
    let within = world.patience();
    let deadline = tokio::time::Instant::now() + within;
    let rehearsal = world.running().await?;
    while rehearsal.visible(&queue).await.map_err(StepError::broken)? == 0 {
        if tokio::time::Instant::now() > deadline {
            let nothing = format!("{queue} had no messages to redrive after {within:?}");
            return Err(StepError::late(nothing));
        }
        tokio::time::sleep(TICK).await;
    }
    let moved = rehearsal.redrive(&queue).await.map_err(StepError::broken)?;
    world.say(&format!("messages redriven: {moved}"));
    Ok(())
}

async fn put(
    world: &mut ScenarioWorld,
    message: MessageName,
    queue: String,
    body: String,
) -> StepResult {
    world.introduce(&message)?;
    let put = world.running().await?.put(&message, &queue, &body);
    put.await.map_err(StepError::broken)
}
