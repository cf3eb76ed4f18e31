//! Steps that expire a delay or a deduplication window without waiting for it.

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::StepDefinition;

use super::waiting::with_timeout;
use super::{ScenarioWorld, Step};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("the delay of {message} expires")
            .doc(
                "Makes a delayed queue message of this message available immediately. Waits until \
             such a queue message exists. Requires an embedded queue.",
            )
            .example("When the delay of M2 expires")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                world.check_declared([&message])?;
                let timeout = world.wait_timeout();
                let expiry = world.running().await?.end_delay(&message);
                with_timeout(
                    timeout,
                    expiry,
                    format!("no queue message of {message} was delayed"),
                )
                .await
            }),
        StepDefinition::when("the deduplication window of {message} expires")
            .doc(
                "Makes stubs forget the idempotency keys of the message's writes. If there are \
             none, makes an embedded FIFO queue forget the message's deduplication ID. A \
             repeated write or send is then accepted as new.",
            )
            .example("When the deduplication window of M2 expires")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                world.check_declared([&message])?;
                let timeout = world.wait_timeout();
                let expiry = world.running().await?.end_deduplication(&message);
                with_timeout(
                    timeout,
                    expiry,
                    format!("no stub or FIFO queue deduplicated {message}"),
                )
                .await
            }),
    ]
}
