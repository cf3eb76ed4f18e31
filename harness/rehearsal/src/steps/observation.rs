//! Steps that read a value about one message, as defined under `observations` in the manifest.

use std::time::Duration;

use rehearsal_checker::history::Blob;
use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{Phrase, Row, StepError, StepKind};

use super::waiting::TICK;
use super::{ScenarioWorld, Step, StepResult};

/// Returns the steps that read a value while the system is working.
pub(super) fn in_passing() -> Vec<Step> {
    vec![
        Phrase::then("the {observation} of {message} becomes {string} within {duration}")
            .also(StepKind::When)
            .doc("Polls the observation until it has this value. Fails if that takes longer than the \
             duration.")
            .example("Then the client state of M1 becomes \"succeeded\" within 10s")
            .run(async |world: &mut ScenarioWorld, name: String, of: MessageName, expected: String, within: Duration| {
                let seen = poll(world, &name, &of, &expected, within).await?;
                agree(&name, &of, &expected, &seen, &format!(" within {within:?}"))
            }),
        Phrase::when("the {observation} of {message} becomes {string}")
            .also(StepKind::Then)
            .doc("Polls the observation until it has this value.")
            .example("When the client state of M1 becomes \"succeeded\"")
            .run(async |world: &mut ScenarioWorld, name: String, of: MessageName, expected: String| {
                let within = world.patience();
                match poll(world, &name, &of, &expected, within).await? {
                    seen if seen == expected => Ok(()),
                    seen => Err(StepError::late(format!("the {name} of {of} is still {seen:?} after {within:?}"))),
                }
            }),
        Phrase::then("the {observation} of {message} is still {string}")
            .also(StepKind::When)
            .doc("Checks the observation immediately, without waiting for the system to be idle.")
            .example("Then the client state of M1 is still \"pending\"")
            .run(async |world: &mut ScenarioWorld, name: String, of: MessageName, expected: String| {
                agree(&name, &of, &expected, &look(world, &name, &of).await?, "")
            }),
    ]
}

/// Returns the steps that read a value after the system is idle.
pub(super) fn at_rest() -> Vec<Step> {
    vec![
        Phrase::then("the {observation} of {message} is {string}")
            .doc("Waits until the system is idle, then compares the observation with a string.")
            .example("Then the last stage of M3 is \"processing\"")
            .run(compare),
        Phrase::then("the {observation} of {message} is {int}")
            .doc("Waits until the system is idle, then compares the observation with a number.")
            .example("Then the stored failure count of M3 is 3")
            .run(async |world: &mut ScenarioWorld, name: String, of: MessageName, expected: i64| {
                compare(world, name, of, expected.to_string()).await
            }),
        Phrase::then("the {observation} of {message} equals the submitted content")
            .doc("Checks that the observation is byte-for-byte equal to the content that was submitted.")
            .example("Then the stored content of M3 equals the submitted content")
            .run(async |world: &mut ScenarioWorld, name: String, of: MessageName| {
                let carried = world.at_rest().await?.content_of(&of);
                exactly(world, &name, &of, carried.unwrap_or_default()).await
            }),
        Phrase::then("the {observation} of {message} equals the delivered body")
            .doc("Checks that the observation is byte-for-byte equal to the body that the queue delivered.")
            .example("Then the stored body of M3 equals the delivered body")
            .run(async |world: &mut ScenarioWorld, name: String, of: MessageName| {
                let Some(delivered) = world.at_rest().await?.delivered_body(&of) else {
                    return Err(StepError::failed(format!("{of} was never delivered by a queue")));
                };
                exactly(world, &name, &of, delivered.into_bytes()).await
            }),
    ]
}

/// Polls until the value is as expected or the timeout expires, and returns the last value.
async fn poll(
    world: &mut ScenarioWorld,
    name: &str,
    of: &MessageName,
    expected: &str,
    within: Duration,
) -> Result<String, StepError> {
    world.say(&format!("waiting until the {name} of {of} is {expected:?}"));
    let deadline = tokio::time::Instant::now() + within;
    loop {
        let seen = look(world, name, of).await?;
        if seen == expected || tokio::time::Instant::now() > deadline {
            return Ok(seen);
        }
        tokio::time::sleep(TICK).await;
    }
}

/// Reads the current value. If the system returns an error, returns its text instead of failing,
/// because errors are expected while faults are active.
async fn look(
    world: &mut ScenarioWorld,
    name: &str,
    of: &MessageName,
) -> Result<String, StepError> {
    world.check_declared([of])?;
    let observed = world.running().await?.observe(name, of).await;
    let observed = observed.map_err(StepError::broken)?;
    Ok(observed.map_or_else(|error| error.to_string(), shown))
}

async fn compare(
    world: &mut ScenarioWorld,
    name: String,
    of: MessageName,
    expected: String,
) -> StepResult {
    world.snapshot().await?;
    let seen = shown(observe(world, &name, &of).await?);
    agree(&name, &of, &expected, &seen, "")
}

fn shown(value: Option<Vec<u8>>) -> String {
    let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
    value.map_or_else(|| "nothing".to_owned(), text)
}

fn agree(name: &str, of: &MessageName, expected: &str, seen: &str, when: &str) -> StepResult {
    if seen == expected {
        return Ok(());
    }
    let name = format!("{name} of {of}");
    let text = format!("the {name}: expected {expected:?}{when}, got {seen:?}");
    Err(StepError::differs(
        text,
        vec![Row::new(name, expected, seen)],
    ))
}

async fn exactly(
    world: &mut ScenarioWorld,
    observation: &str,
    message: &MessageName,
    expected: Vec<u8>,
) -> StepResult {
    let seen = observe(world, observation, message).await?;
    if seen.as_ref() == Some(&expected) {
        return Ok(());
    }
    let described =
        |bytes: &[u8]| format!("{} bytes, SHA-256 {}", bytes.len(), Blob::of(bytes).sha256);
    let shown = seen.map_or_else(|| "nothing".to_owned(), |seen| described(&seen));
    let text = format!("the {observation} of {message} does not match");
    Err(StepError::differs(
        text,
        vec![Row::new(observation, described(&expected), shown)],
    ))
}

async fn observe(
    world: &mut ScenarioWorld,
    observation: &str,
    message: &MessageName,
) -> Result<Option<Vec<u8>>, StepError> {
    world.check_declared([message])?;
    let rehearsal = world.running().await?;
    let seen = rehearsal
        .observe(observation, message)
        .await
        .map_err(StepError::broken)?;
    seen.map_err(|error| StepError::failed(error.to_string()))
}
