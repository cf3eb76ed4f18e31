//! Steps that read a value about one message, as defined under `observations` in the manifest.

use std::time::Duration;

use rehearsal_checker::history::Blob;
use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{Row, StepDefinition, StepError, StepKind};

use super::waiting::{POLL_INTERVAL, is_skipped, pass};
use super::{ScenarioWorld, Step, StepResult};

/// Returns the steps that read a value while the system is working.
pub(super) fn live_steps() -> Vec<Step> {
    vec![
        StepDefinition::then("the {observation} of {message} becomes {string} within {duration}")
            .also(StepKind::When)
            .doc(
                "Polls the observation until it has this value. Fails if that takes longer than \
                 the duration.",
            )
            .example("Then the client state of M1 becomes \"succeeded\" within 10s")
            .untimed()
            .run(
                async |world: &mut ScenarioWorld,
                       name: String,
                       message: MessageName,
                       expected: String,
                       timeout: Duration| {
                    let actual = if is_skipped(world, timeout) {
                        poll_skipping(world, &name, &message, &expected, timeout).await?
                    } else {
                        poll(world, &name, &message, &expected, timeout).await?
                    };
                    if actual != expected {
                        world.record_missed_deadline();
                    }
                    check_equal(
                        &name,
                        &message,
                        &expected,
                        &actual,
                        &format!(" within {timeout:?}"),
                    )
                },
            ),
        StepDefinition::when("the {observation} of {message} becomes {string}")
            .also(StepKind::Then)
            .doc("Polls the observation until it has this value.")
            .example("When the client state of M1 becomes \"succeeded\"")
            .run(wait_for_value),
        StepDefinition::when("the {observation} of {message} is {string}")
            .doc("Polls the observation until it has this value.")
            .example("When the client state of M1 is \"succeeded\"")
            .run(wait_for_value),
        StepDefinition::then("the {observation} of {message} is still {string}")
            .also(StepKind::When)
            .doc("Checks the observation immediately, without waiting for the system to be idle.")
            .example("Then the client state of M1 is still \"pending\"")
            .run(
                async |world: &mut ScenarioWorld,
                       name: String,
                       message: MessageName,
                       expected: String| {
                    check_equal(
                        &name,
                        &message,
                        &expected,
                        &read_now(world, &name, &message).await?,
                        "",
                    )
                },
            ),
    ]
}

/// Returns the steps that read a value after the system is idle.
pub(super) fn idle_steps() -> Vec<Step> {
    vec![
        StepDefinition::then("the {observation} of {message} is {string}")
            .doc("Waits until the system is idle, then compares the observation with a string.")
            .example("Then the last stage of M3 is \"processing\"")
            .run(compare),
        StepDefinition::then("the {observation} of {message} is {int}")
            .doc("Waits until the system is idle, then compares the observation with a number.")
            .example("Then the stored failure count of M3 is 3")
            .run(
                async |world: &mut ScenarioWorld,
                       name: String,
                       message: MessageName,
                       expected: i64| {
                    compare(world, name, message, expected.to_string()).await
                },
            ),
        StepDefinition::then("the {observation} of {message} equals the submitted content")
            .doc(
                "Checks that the observation is byte-for-byte equal to the content that was \
                 submitted.",
            )
            .example("Then the stored content of M3 equals the submitted content")
            .run(
                async |world: &mut ScenarioWorld, name: String, message: MessageName| {
                    let submitted = world.wait_until_idle().await?.content_of(&message);
                    check_bytes(world, &name, &message, submitted.unwrap_or_default()).await
                },
            ),
        StepDefinition::then("the {observation} of {message} equals the delivered body")
            .doc(
                "Checks that the observation is byte-for-byte equal to the body that the queue \
                 delivered.",
            )
            .example("Then the stored body of M3 equals the delivered body")
            .run(
                async |world: &mut ScenarioWorld, name: String, message: MessageName| {
                    let Some(delivered) = world.wait_until_idle().await?.delivered_body(&message)
                    else {
                        return Err(StepError::failed(format!(
                            "{message} was never delivered by a queue"
                        )));
                    };
                    check_bytes(world, &name, &message, delivered.into_bytes()).await
                },
            ),
    ]
}

async fn wait_for_value(
    world: &mut ScenarioWorld,
    name: String,
    message: MessageName,
    expected: String,
) -> StepResult {
    let timeout = world.wait_timeout();
    match poll(world, &name, &message, &expected, timeout).await? {
        actual if actual == expected => Ok(()),
        actual => Err(StepError::timed_out(format!(
            "the {name} of {message} is still {actual:?} after {timeout:?}"
        ))),
    }
}

/// Polls until the value is as expected or the timeout expires, and returns the last value.
async fn poll(
    world: &mut ScenarioWorld,
    name: &str,
    message: &MessageName,
    expected: &str,
    timeout: Duration,
) -> Result<String, StepError> {
    world.report_progress(&format!(
        "waiting until the {name} of {message} is {expected:?}"
    ));
    let deadline = tokio::time::Instant::now() + timeout;
    loop {
        let actual = read_now(world, name, message).await?;
        if actual == expected || tokio::time::Instant::now() > deadline {
            return Ok(actual);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Like [`poll`], but skips the time between two reads.
async fn poll_skipping(
    world: &mut ScenarioWorld,
    name: &str,
    message: &MessageName,
    expected: &str,
    timeout: Duration,
) -> Result<String, StepError> {
    // Each read takes real time, so their number does not grow with the timeout.
    const READS: u32 = 200;
    let time = world.running().await?.timekeeper().time().clone();
    let deadline = time.now() + timeout;
    loop {
        let actual = read_now(world, name, message).await?;
        let remaining = deadline.saturating_duration_since(time.now());
        if actual == expected || remaining.is_zero() {
            return Ok(actual);
        }
        pass(world, remaining.min(timeout / READS), true).await?;
    }
}

/// Reads the current value of an observation. If the system responds with an error, returns the
/// error text as the value, because errors are expected while faults are active.
async fn read_now(
    world: &mut ScenarioWorld,
    name: &str,
    message: &MessageName,
) -> Result<String, StepError> {
    world.check_declared([message])?;
    let observed = world
        .running()
        .await?
        .operator()
        .observe(name, message)
        .await;
    let observed = observed.map_err(StepError::harness_error)?;
    Ok(observed.map_or_else(|error| error.to_string(), display_value))
}

async fn compare(
    world: &mut ScenarioWorld,
    name: String,
    message: MessageName,
    expected: String,
) -> StepResult {
    world.snapshot().await?;
    let actual = display_value(observe(world, &name, &message).await?);
    check_equal(&name, &message, &expected, &actual, "")
}

fn display_value(value: Option<Vec<u8>>) -> String {
    let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
    value.map_or_else(|| "nothing".to_owned(), text)
}

fn check_equal(
    name: &str,
    message: &MessageName,
    expected: &str,
    actual: &str,
    when: &str,
) -> StepResult {
    if actual == expected {
        return Ok(());
    }
    let name = format!("{name} of {message}");
    let mut text = format!("the {name}: expected {expected:?}{when}, got {actual:?}");
    if actual == display_value(None) {
        text.push_str("; to expect no value, write `is \"nothing\"`");
    }
    Err(StepError::mismatch(
        text,
        vec![Row::new(name, expected, actual)],
    ))
}

async fn check_bytes(
    world: &mut ScenarioWorld,
    observation: &str,
    message: &MessageName,
    expected: Vec<u8>,
) -> StepResult {
    let actual = observe(world, observation, message).await?;
    if actual.as_ref() == Some(&expected) {
        return Ok(());
    }
    let describe =
        |bytes: &[u8]| format!("{} bytes, SHA-256 {}", bytes.len(), Blob::new(bytes).sha256);
    let shown = actual.map_or_else(|| "nothing".to_owned(), |actual| describe(&actual));
    let text = format!("the {observation} of {message} does not match");
    Err(StepError::mismatch(
        text,
        vec![Row::new(observation, describe(&expected), shown)],
    ))
}

async fn observe(
    world: &mut ScenarioWorld,
    observation: &str,
    message: &MessageName,
) -> Result<Option<Vec<u8>>, StepError> {
    world.check_declared([message])?;
    let rehearsal = world.running().await?;
    let actual = rehearsal
        .operator()
        .observe(observation, message)
        .await
        .map_err(StepError::harness_error)?;
    actual.map_err(|error| StepError::failed(error.to_string()))
}
