//! What only time would end, ended at once.

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::Phrase;

use super::waiting::in_time;
use super::{ScenarioWorld, Step};

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when("the delay of {message} expires")
            .doc("A copy of the message that its queue delays can be received at once, as at the end of its delay. Waits until there is one. The queue must be one that the harness serves.")
            .example("When the delay of M2 expires")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                world.check_declared([&message])?;
                let within = world.patience();
                let ending = world.running().await?.end_delay(&message);
                in_time(within, ending, format!("no copy of {message} was delayed")).await
            }),
        Phrase::when("the deduplication window of {message} expires")
            .doc("Services that the harness plays forget the idempotency keys of the message's writes; if none has one, a FIFO queue that the harness serves forgets the message's deduplication id. The same is then performed, or taken in, once more.")
            .example("When the deduplication window of M2 expires")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                world.check_declared([&message])?;
                let within = world.patience();
                let ending = world.running().await?.end_deduplication(&message);
                in_time(within, ending, format!("nobody deduplicates {message}")).await
            }),
    ]
}
