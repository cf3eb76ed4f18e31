//! Steps that check whether consumers are running, how often stages were reached, and how many
//! messages were in flight. Also defines *barriers*, which make messages wait for each other.

use std::sync::Arc;

use rehearsal_checker::check::{Evidence, InFlightHistory};
use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, HoldCondition, Point};
use rehearsal_engine::rehearsal::{Blame, IdleError};
use rehearsal_gherkin::{StepDefinition, StepError, StepKind};
use rehearsal_manifest::{Manifest, built_in_totals};

use super::count::Count;
use super::parameters::Frequency;
use super::world::not_idle_error;
use super::{Messages, ScenarioWorld, Step, StepResult, ensure};

pub(super) const MODE_BECOMES: &str = "consumption becomes {string}";
pub(super) const MODE_IS: &str = "consumption is {string}";
pub(super) const STAGE_COUNT: &str = "{stage} was reached {count} time(s)";
pub(super) const STAGE_VALUE: &str = "{stage} was reached with {string}";

/// The maximum number of messages in one barrier (the step `wait for each other`). The size is
/// limited because a barrier creates a fault for each pair of messages.
const MAX_BARRIER_SIZE: usize = 100;

/// Returns the steps for barriers and for the consumption mode that the system reports, such as
/// `paused` or `stopped`.
pub(super) fn modes(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given("consumption is expected to stop")
            .doc(
                "Allows the system to stop consuming. Otherwise the scenario fails as soon as \
                 consumption stops, unless a step checks that it does.",
            )
            .example("Given consumption is expected to stop")
            .run(async |world: &mut ScenarioWorld| {
                world.plan("whether consumption may stop")?.expect_stop();
                Ok(())
            }),
        StepDefinition::given(
            "{message} waits at {stage} until {messages} has/have reached {stage}",
        )
        .fault()
        .also(StepKind::When)
        .doc(
            "Holds the process when this message reaches the first stage. Releases the process \
             once all the other messages have reached the second stage.",
        )
        .example("Given M3 waits at processing until M1 and M2 have reached processing")
        .run(
            async |world: &mut ScenarioWorld,
                   message: MessageName,
                   at: StageName,
                   others: Messages,
                   until: StageName| {
                others
                    .iter()
                    .try_for_each(|other| hold_until(world, &message, &at, other, &until))
            },
        ),
        StepDefinition::given("{messages} wait for each other at {stage}")
            .fault()
            .also(StepKind::When)
            .doc(
                "Holds each message at the stage until all of them have reached it, so that they \
                 are in flight together. Supports up to 100 messages.",
            )
            .example("Given M1 to M5 wait for each other at processing")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, at: StageName| {
                    for message in &messages {
                        for other in messages.iter().filter(|other| *other != message) {
                            hold_until(world, message, &at, other, &at)?;
                        }
                    }
                    Ok(())
                },
            )
            .with_check(
                manifest,
                |_: &Manifest, messages: Messages, _: StageName| check_barrier_size(messages.len()),
            ),
        StepDefinition::when(MODE_BECOMES)
            .alias(MODE_IS)
            .doc("Waits until the system reports this consumption mode.")
            .example("When consumption becomes \"paused\"")
            .run(async |world: &mut ScenarioWorld, mode: String| {
                world.report_progress(&format!("waiting until consumption is {mode}"));
                world
                    .running()
                    .await?
                    .consumption()
                    .wait_for_mode(&mode)
                    .await
                    .map_err(StepError::harness_error)
            })
            .with_check(manifest, check_has_mode),
        StepDefinition::then(MODE_IS)
            .doc(
                "Waits until the system is idle, then checks the consumption mode that it reports.",
            )
            .example("Then consumption is \"stopped\"")
            .run(async |world: &mut ScenarioWorld, expected: String| {
                let actual = world
                    .wait_until_idle()
                    .await?
                    .consumption()
                    .mode()
                    .await
                    .map_err(StepError::harness_error)?;
                let actual = actual.unwrap_or_else(|| "unknown".to_owned());
                ensure(actual == expected, || {
                    format!("expected consumption to be {expected:?}, got {actual:?}")
                })
            })
            .with_check(manifest, check_has_mode),
        StepDefinition::then("consumption pauses")
            .with_synonyms("paused pause stops receiving polling circuit breaker")
            .doc(
                "Waits until the system is idle, then checks that its consumers take no messages. \
                 Without `consumption` in the manifest, the traffic decides.",
            )
            .example("Then consumption pauses")
            .run(check_paused),
    ]
}

async fn check_paused(world: &mut ScenarioWorld) -> StepResult {
    world.check_queues_observable()?;
    let rehearsal = world.running().await?;
    let snapshot = rehearsal.snapshot().await;
    let problem = match snapshot.map_err(StepError::harness_error)? {
        Ok(_) if (rehearsal.is_paused().await).map_err(StepError::harness_error)? => return Ok(()),
        Ok(snapshot) => match snapshot.total(built_in_totals::DEAD_LETTERS, None) {
            0 => "its consumers have taken every message, and wait for more".to_owned(),
            dead => {
                format!("its consumers went on receiving, and left {dead} in a dead-letter queue")
            }
        },
        // The outage would excuse a timeout, but it is the very thing that must make the system quiet.
        Err(IdleError::NotIdle(busy)) if busy.blame() == Blame::System => busy.to_string(),
        Err(other) => return Err(not_idle_error(&other)),
    };
    Err(StepError::failed(format!(
        "consumption did not pause: {problem}"
    )))
}

pub(super) fn counts() -> Vec<Step> {
    vec![
        StepDefinition::then(STAGE_COUNT)
            .doc("Counts how often any message reached the stage. Accepts a number or a range such \
             as `100 to 110`, `at least 4` or `at most 20`.")
            .example("Then received was reached at least 4 times")
            .run(async |world: &mut ScenarioWorld, stage: StageName, expected: Count| {
                world.wait_until_idle().await?;
                let hits = world.stage_hits(&stage, None);
                expected.check(format!("times that {stage} was reached"), hits.len()).map_err(|error| error.with_entries(hits))
            }),
        StepDefinition::then(STAGE_VALUE)
            .doc("Checks that the stage captured this value at least once.")
            .example("Then quarantined was reached with \"attempt limit\"")
            .run(async |world: &mut ScenarioWorld, expected_stage: StageName, value: String| {
                world.wait_until_idle().await?;
                let hits = world.find_entries(|event| {
                    matches!(event, Event::Stage { stage, captured, .. }
                        if *stage == expected_stage && captured.values().any(|actual| *actual == value))
                });
                ensure(!hits.is_empty(), || format!("{expected_stage} was never reached with {value:?}"))
            }),
        StepDefinition::then("nothing happens during the next {int} calls of the {process}")
            .doc("Waits for N more calls by the process. Checks that in the meantime no stage is \
             reached, no message is delivered or deleted, and no external request is made.")
            .example("Then nothing happens during the next 20 calls of the worker")
            .run(async |world: &mut ScenarioWorld, calls: usize, role: RoleName| {
                let activity = world.wait_until_idle().await?.observer().events_during_calls(&role, calls).await;
                ensure(activity.is_empty(), || format!("expected no activity, but observed: {}", activity.join(", ")))
            }),
    ]
}

pub(super) fn in_flight() -> Vec<Step> {
    const BEFORE: &str = " before {stage}";
    const BETWEEN: &str = " between {stage} and {stage}";
    const AFTER: &str = " after {stage}";
    let definition = |when: &str, example: &str, doc: &str| {
        StepDefinition::then(format!(
            "the {{process}} had a peak of {{int}} message(s) in flight{when}"
        ))
        .doc(format!(
            "Checks the highest number of messages that one instance had in flight at once, {doc}."
        ))
        .example(format!(
            "Then the worker had a peak of 5 messages in flight{example}"
        ))
    };
    vec![
        definition("", "", "over the whole scenario").run(
            async |world: &mut ScenarioWorld, role: RoleName, peak: i64| {
                world.wait_until_idle().await?;
                check_peak_in_flight(world, &role, "", 0, u64::MAX, peak).await
            },
        ),
        definition(
            BEFORE,
            " before trial-started",
            "before the stage was first reached",
        )
        .run(
            async |world: &mut ScenarioWorld, role: RoleName, peak: i64, stage: StageName| {
                world.wait_until_idle().await?;
                let (first, _) = first_and_last(world, &stage)?;
                check_peak_in_flight(world, &role, &format!(" before {stage}"), 0, first, peak)
                    .await
            },
        ),
        definition(
            BETWEEN,
            " between trial-started and trial-ended",
            "between the times when each of the two stages was first reached",
        )
        .run(
            async |world: &mut ScenarioWorld,
                   role: RoleName,
                   peak: i64,
                   from: StageName,
                   to: StageName| {
                world.wait_until_idle().await?;
                let period = format!(" between {from} and {to}");
                let (from, _) = first_and_last(world, &from)?;
                let (to, _) = first_and_last(world, &to)?;
                check_peak_in_flight(world, &role, &period, from, to, peak).await
            },
        ),
        definition(
            AFTER,
            " after trial-ended",
            "after the stage was last reached",
        )
        .run(
            async |world: &mut ScenarioWorld, role: RoleName, peak: i64, stage: StageName| {
                world.wait_until_idle().await?;
                let (_, last) = first_and_last(world, &stage)?;
                check_peak_in_flight(
                    world,
                    &role,
                    &format!(" after {stage}"),
                    last,
                    u64::MAX,
                    peak,
                )
                .await
            },
        ),
    ]
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "a step's arguments are owned"
)]
fn check_has_mode(manifest: &Manifest, mode: String) -> StepResult {
    if manifest.consumption.is_some() {
        return Ok(());
    }
    let error = StepError::invalid(format!("cannot tell whether consumption is {mode:?}"));
    Err(error
        .with_help("define `consumption.mode` in the manifest, or write `Then consumption pauses`"))
}

fn check_barrier_size(messages: usize) -> StepResult {
    if messages <= MAX_BARRIER_SIZE {
        return Ok(());
    }
    let message = format!(
        "this step supports at most {MAX_BARRIER_SIZE} messages, but {messages} were given"
    );
    Err(StepError::invalid(message).with_help("use fewer messages"))
}

/// Adds a fault that blocks the process when `message` first reaches the stage `at`. The process
/// continues once the message `other` has reached the stage `until`.
fn hold_until(
    world: &mut ScenarioWorld,
    message: &MessageName,
    at: &StageName,
    other: &MessageName,
    until: &StageName,
) -> StepResult {
    world.check_declared([message, other])?;
    let effect = Effect::Hold(Some(HoldCondition {
        message: other.clone(),
        stage: until.clone(),
        include_past: true,
    }));
    let target = MessageFilter::Only(vec![message.clone()]);
    world.arm(Frequency::ONCE.fault(effect, Point::stage(at.clone()), target))
}

/// Returns the sequence numbers of the first and last history entries in which `stage` was reached.
fn first_and_last(world: &ScenarioWorld, stage: &StageName) -> Result<(u64, u64), StepError> {
    let at = world.stage_hits(stage, None);
    let both = at.first().copied().zip(at.last().copied());
    both.ok_or_else(|| StepError::failed(format!("{stage} was never reached")))
}

/// Checks the peak between the history entries with the sequence numbers `from` and `to`, both
/// excluded. `when` describes that period for the error message, such as `" before packed"`.
async fn check_peak_in_flight(
    world: &mut ScenarioWorld,
    role: &RoleName,
    when: &str,
    from: u64,
    to: u64,
    expected: i64,
) -> StepResult {
    let rehearsal = world.running().await?;
    let manifest = rehearsal.manifest();
    let peak = |entries: &[Entry]| {
        InFlightHistory::new(Evidence { manifest, entries }).peak(role, from, to)
    };
    let name = format!("peak of messages in flight in the {role}{when}");
    Count::exactly(expected).check(name, rehearsal.history().read(peak))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_oversized_barrier() {
        assert!(check_barrier_size(100).is_ok());
        let message = check_barrier_size(101).unwrap_err().to_string();
        assert!(
            message.contains("101") && message.contains("100"),
            "{message}"
        );
    }
}
