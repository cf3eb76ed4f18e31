//! What somebody else put on a queue. Such a message has a name like any other, and is
//! followed by its `MessageId`.

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{DocString, Phrase, StepError, StepKind};

use super::waiting::{TICK, in_time};
use super::{ScenarioWorld, Step, StepResult};

/// How every phrase begins that makes a message known by putting it on a queue.
pub(super) const PUTS: &str = "{message} is put on the queue";

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when(format!("{PUTS} {{queue}} with this body"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts the text below the step on a queue, past the system, and calls it by this name.")
            .example("When M16 is put on the queue jobs with this body")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String, text: Option<DocString>| {
                let text = text.ok_or_else(|| {
                    StepError::invalid("this step needs a text")
                        .with_help("write it below the step, between lines of \"\"\"")
                })?;
                put(world, message, queue, text.content).await
            }),
        Phrase::when(format!("{PUTS} {{queue}} with the body {{string}}"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts this text on a queue, past the system.")
            .example("When M16 is put on the queue jobs with the body \"not JSON\"")
            .run(put),
        Phrase::when(format!("{PUTS} {{queue}} with {{int}} nested brackets"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts JSON on a queue that is nested so deep.")
            .example("When M19 is put on the queue jobs with 100000 nested brackets")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String, depth: usize| {
                if depth > 120_000 {
                    return Err(StepError::invalid("a message of a queue holds no more than 120000 nested brackets"));
                }
                put(world, message, queue, "[".repeat(depth) + &"]".repeat(depth)).await
            }),
        Phrase::when(format!("{PUTS} {{queue}} with the content of {{string}}"))
            .submission()
            .also(StepKind::Given)
            .doc("Puts the content of a file on a queue; its path is relative to the manifest.")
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
            .known_as("again twice duplicate second another resend resent same redelivered")
            .doc("Puts what a queue first delivered of the message on this queue once more, past the system: the same body and attributes, as a queue message of its own. Waits until it was delivered.")
            .example("When a duplicate of M1 is put on the queue jobs")
            .run(async |world: &mut ScenarioWorld, message: MessageName, queue: String| {
                world.check_declared([&message])?;
                let within = world.patience();
                let copied = world.running().await?.put_copy(&message, &queue);
                in_time(within, copied, format!("nothing was delivered of {message}")).await
            }),
        Phrase::when("the queue {queue} is redriven to its source")
            .alias("the messages of {queue} are redriven")
            .known_as("redrive dead letter back moved source replayed return dlq")
            .doc("Puts what a dead-letter queue holds back on the queues that it came from, as a person would: each message is sent as a new one, then deleted. Waits until it holds something.")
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
            let nothing = format!("{queue} held nothing to redrive within {within:?}");
            return Err(StepError::late(nothing));
        }
        tokio::time::sleep(TICK).await;
    }
    let moved = rehearsal.redrive(&queue).await.map_err(StepError::broken)?;
    world.say(&format!("{moved} redriven"));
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
