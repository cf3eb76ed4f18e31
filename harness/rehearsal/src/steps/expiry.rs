//! Steps that make a message's delivery delay or deduplication window expire early.

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::StepDefinition;

use super::waiting::with_timeout;
use super::{ScenarioWorld, Step};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("the delay of {message} expires")
            .doc(
                "Waits until the message is sent with a delay, then makes it available \
                 immediately. Requires an embedded queue.",
            )
            .example("When the delay of M2 expires")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                world.check_declared([&message])?;
                let timeout = world.wait_timeout();
                let expiry = world.running().await?.queues().end_delay(&message);
                with_timeout(
                    timeout,
                    expiry,
                    format!("{message} was not sent with a delay"),
                )
                .await
            }),
        StepDefinition::when("the deduplication window of {message} expires")
            .doc(
                "Makes stubs forget the idempotency keys that they received for this message. \
                 If they have none, makes an embedded FIFO queue forget the message's \
                 deduplication ID. A repeated write or send is then accepted as new.",
            )
            .example("When the deduplication window of M2 expires")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                world.check_declared([&message])?;
                let timeout = world.wait_timeout();
                let expiry = world.running().await?.queues().end_deduplication(&message);
                with_timeout(
                    timeout,
                    expiry,
                    format!("no stub or FIFO queue deduplicated {message}"),
                )
                .await
            }),
    ]
}
