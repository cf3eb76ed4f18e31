//! Assertions on the order in which several messages reached a stage or a queue.

use std::sync::Arc;

use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_gherkin::{Argument, Inputs, StepDefinition, StepError, Value};
use rehearsal_manifest::Manifest;

use super::queue::{Place, queue_messages};
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then("{message} reached {stage} {order} {message}")
            .alias("{message} is/was {outcome} {order} {message}")
            .alias("{message} is/was in/on {place} {order} {message}")
            .alias("{message} is/was sent/published to {place} {order} {message}")
            .with_synonyms("order first earlier later fifo")
            .doc(
                "Compares when two messages first reached a stage, a terminal state or a queue. \
                 Fails if one of them never did.",
            )
            .example("Then M1 reached committed before M2")
            .read_and_run(
                manifest,
                |manifest: &Manifest,
                 one: MessageName,
                 milestone: Milestone,
                 order: String,
                 other: MessageName| {
                    let messages = if order == "before" {
                        vec![one, other]
                    } else {
                        vec![other, one]
                    };
                    validate(manifest, messages, milestone)
                },
                check,
            ),
        StepDefinition::then("{messages} is/are in/on {place} in this/that order")
            .alias("{place} holds/contains/has/received {messages} in this/that order")
            .alias("{messages} is/are sent/published to {place} in this/that order")
            .alias("{messages} reached {stage} in this/that order")
            .alias("{messages} is/are {outcome} in this/that order")
            .with_synonyms("sequence fifo")
            .doc("Like the previous step, but for a list of messages.")
            .example("Then M1 to M3 reached committed in this order")
            .read_and_run(manifest, validate, check),
    ]
}

/// Where the messages must arrive in order.
enum Milestone {
    /// A stage or a terminal state.
    Name(String),
    Queue(Place),
}

impl Argument for Milestone {
    const KINDS: &[&str] = &["stage", "outcome", "place"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        match inputs.value()? {
            Value::Name(name) => Some(Self::Name(name.clone())),
            Value::Text(queue) => Some(Self::Queue(Place::new(queue))),
            _ => None,
        }
    }
}

fn validate(
    manifest: &Manifest,
    messages: Messages,
    milestone: Milestone,
) -> Result<(Messages, Milestone), StepError> {
    if messages
        .iter()
        .all(|message| Some(message) == messages.first())
    {
        return Err(StepError::invalid(
            "an order needs at least two different messages",
        ));
    }
    if let Milestone::Queue(place) = &milestone {
        place.queues(manifest)?;
    }
    Ok((messages, milestone))
}

async fn check(
    world: &mut ScenarioWorld,
    (messages, milestone): (Messages, Milestone),
) -> StepResult {
    world.check_submitted(&messages).await?;
    let observer = Arc::clone(world.wait_until_idle().await?.observer());
    let manifest = world.manifest();
    match milestone {
        Milestone::Name(name) => {
            let own = StageName::new(name.as_str());
            let state = manifest
                .terminal
                .get(&name)
                .filter(|_| !manifest.stages.contains_key(&own));
            let reached = state.map_or(&own, |state| &state.stage);
            let first =
                |message: &MessageName| world.stage_hits(reached, Some(message)).first().copied();
            check_order(&messages, &name, first)
        }
        Milestone::Queue(place) => {
            let queues = place.queues(manifest)?;
            let mut sent = observer.with_ledger(queue_messages);
            sent.retain(|queued| queues.contains(&queued.sent_to));
            let is_dead = |queue: &String| {
                let mut dependencies = manifest.dependencies.values();
                dependencies.any(|dependency| dependency.config.is_dead_letter(queue))
            };
            let first = |message: &MessageName| {
                let found = sent.iter().find(|queued| queued.owners.contains(message));
                found.map(|queued| queued.entry)
            };
            // A send that matches no message may be the first one, and no call shows a server's move.
            let is_hidden = sent.iter().any(|queued| queued.owners.is_empty())
                || queues.iter().any(is_dead)
                    && messages.iter().any(|message| first(message).is_none());
            if is_hidden {
                let reason = format!("cannot tell in which order the messages reached {place}");
                return Err(StepError::inconclusive(reason));
            }
            check_order(&messages, &place.to_string(), first)
        }
    }
}

/// `first` returns the history entry at which a message first reached the `milestone`.
fn check_order(
    messages: &[MessageName],
    milestone: &str,
    first: impl Fn(&MessageName) -> Option<u64>,
) -> StepResult {
    let mut previous: Option<(&MessageName, u64)> = None;
    for message in messages {
        let Some(entry) = first(message) else {
            return Err(StepError::failed(format!(
                "{message} never reached {milestone}"
            )));
        };
        if let Some((earlier, earlier_entry)) = previous.filter(|(_, at)| *at > entry) {
            let error =
                StepError::failed(format!("{message} reached {milestone} before {earlier}"));
            return Err(error.with_entries(vec![entry, earlier_entry]));
        }
        previous = Some((message, entry));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_a_wrong_order_and_a_missing_message() {
        let is_ordered = |names: &[&str]| {
            let messages: Vec<MessageName> = names.iter().map(|name| (*name).into()).collect();
            let first = |message: &MessageName| match message.as_str() {
                "M1" => Some(20),
                "M2" => Some(10),
                _ => None,
            };
            check_order(&messages, "packed", first).is_ok()
        };
        assert!(is_ordered(&["M2", "M1"]));
        assert!(!is_ordered(&["M1", "M2"]));
        assert!(!is_ordered(&["M2", "M3"]));
    }
}
