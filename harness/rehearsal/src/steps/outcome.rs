//! Assertions on what became of messages. An *outcome* is a terminal state, or else a stage.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::check::lost_messages;
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_engine::rehearsal::Rehearsal;
use rehearsal_gherkin::{StepDefinition, StepError};
use rehearsal_manifest::Manifest;

use super::count::Count;
use super::total::{check_total, latest_entry};
use super::waiting::{wait_for_count, wait_for_stage};
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then("{messages} finished as {state}")
            .alias("{messages} is/are {state}")
            .alias("{messages} is/are marked as {state}")
            .alias("{messages} is/are {state} exactly once")
            .with_synonyms("done finally processed exactly succeeded")
            .doc(
                "Checks that each message is in this terminal state and no other. States from \
                 before the message's last replay are ignored.",
            )
            .example("Then M4 and M5 finished as completed")
            .run(check_state),
        StepDefinition::when("{messages} is/are {state}")
            .alias("{messages} finished as {state}")
            .with_synonyms("wait until after finished")
            .doc("Waits until each message has reached the stage of this terminal state.")
            .example("When M1 is completed")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, state: String| {
                    let stage = world.manifest().terminal[&state].stage.clone();
                    wait_for_stage(world, messages, stage, 1).await
                },
            ),
        StepDefinition::then("{messages} is/are {state} as/with {string}")
            .with_synonyms("label reason because")
            .doc(
                "Checks that each message is in this terminal state, and that the state's stage \
                 captured this label for it.",
            )
            .example("Then M3 is quarantined as \"attempt limit\"")
            .run(check_label)
            .with_check(
                manifest,
                |manifest: &Manifest, _: Messages, state: String, label: String| {
                    check_has_label(manifest, &state, &label)
                },
            ),
        StepDefinition::then("{messages} is/are not {outcome}")
            .alias("{messages} is/are not marked as {outcome}")
            .alias("{messages} did not finish as {outcome}")
            .doc(
                "Checks that none of the messages is in this terminal state, or has reached this \
                 stage.",
            )
            .example("Then M1 is not quarantined")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, outcome: String| {
                    world.check_submitted(&messages).await?;
                    let having = messages_with(world, &outcome).await?;
                    let found = messages.iter().find(|message| having.contains(*message));
                    found.map_or(Ok(()), |message| {
                        Err(failure(world, message, &format!("is {outcome}")))
                    })
                },
            ),
        StepDefinition::then("{count} message(s) is/are {outcome}")
            .with_synonyms("jobs number")
            .doc("Counts the messages that are in this terminal state, or have reached this stage.")
            .example("Then 4 messages are completed")
            .run(
                async |world: &mut ScenarioWorld, expected: Count, outcome: String| {
                    let having = messages_with(world, &outcome).await?;
                    expected.check(format!("{outcome} messages"), having.len())
                },
            ),
        StepDefinition::then("no message(s) is/are lost")
            .with_synonyms("nothing dropped missing")
            .doc(
                "Checks that every accepted message is in a terminal state, is parked, or is \
                 still in a queue. A dead-letter queue counts too.",
            )
            .example("Then no message is lost")
            .run(async |world: &mut ScenarioWorld| {
                let observer = world.wait_until_idle().await?.observer();
                match observer.with_ledger(lost_messages).into_iter().next() {
                    Some(lost) => Err(StepError::failed(lost.text).with_entries(lost.evidence)),
                    None => Ok(()),
                }
            })
            .with_check(manifest, |manifest: &Manifest| {
                let error = StepError::invalid("cannot tell whether a message has finished");
                let error = error.with_help("define a state under `terminal` in the manifest");
                if manifest.terminal.is_empty() {
                    Err(error)
                } else {
                    Ok(())
                }
            }),
    ]
}

/// Returns the steps that wait for a condition which [`definitions`] can check.
pub(super) fn conditions() -> Vec<Step> {
    vec![
        StepDefinition::when("{int} message(s) is/are {state}")
            .doc("Waits until at least N messages are in this terminal state.")
            .example("When 2 messages are completed")
            .run(wait_for_finished),
    ]
}

async fn wait_for_finished(world: &mut ScenarioWorld, minimum: usize, state: String) -> StepResult {
    let count = |rehearsal: &Rehearsal| {
        rehearsal
            .observer()
            .ledger(|ledger| ledger.finished_as(&state).len())
    };
    wait_for_count(world, &format!("{state} messages"), minimum, count).await
}

/// Waits until the system is idle, and returns the messages that have `outcome`.
async fn messages_with(
    world: &mut ScenarioWorld,
    outcome: &str,
) -> Result<BTreeSet<MessageName>, StepError> {
    let is_state = world.manifest().terminal.contains_key(outcome);
    let rehearsal = world.wait_until_idle().await?;
    if is_state {
        let observer = rehearsal.observer();
        return Ok(
            observer.ledger(|ledger| ledger.finished_as(outcome).into_iter().cloned().collect())
        );
    }
    let stage = StageName::new(outcome);
    if rehearsal.manifest().stages[&stage].is_global() {
        return Err(StepError::invalid(format!(
            "stage `{stage}` is not associated with a message"
        ))
        .with_help(format!(
            "count its hits instead: `{stage} was reached 0 times`"
        )));
    }
    let all = rehearsal
        .observer()
        .ledger(|ledger| ledger.accounts.keys().cloned().collect::<Vec<_>>());
    Ok(all
        .into_iter()
        .filter(|message| rehearsal.stage_hits(message, &stage) > 0)
        .collect())
}

fn failure(world: &ScenarioWorld, message: &MessageName, problem: &str) -> StepError {
    StepError::failed(format!("{message} {problem}")).with_entries(latest_entry(world, message))
}

async fn check_state(world: &mut ScenarioWorld, messages: Messages, state: String) -> StepResult {
    world.check_declared(&messages)?;
    let having = messages_with(world, &state).await?;
    let other = messages.iter().find(|message| !having.contains(*message));
    other.map_or(Ok(()), |message| {
        Err(failure(
            world,
            message,
            &format!("did not finish as {state}"),
        ))
    })
}

async fn check_label(
    world: &mut ScenarioWorld,
    messages: Messages,
    state: String,
    label: String,
) -> StepResult {
    let terminal = world.manifest().terminal[&state].stage.clone();
    check_state(world, messages.clone(), state.clone()).await?;
    for expected in &messages {
        let labeled = world.find_entries(|event| {
            matches!(event, Event::Stage { stage, message: Some(message), captured, .. }
                if *stage == terminal && message == expected && captured.values().any(|value| *value == label))
        });
        // After a replay, only the last time counts.
        if labeled.last() != world.stage_hits(&terminal, Some(expected)).last() {
            return Err(failure(
                world,
                expected,
                &format!("is {state}, but not as {label:?}"),
            ));
        }
    }
    Ok(())
}

fn check_has_label(manifest: &Manifest, state: &str, label: &str) -> StepResult {
    let last_stage = &manifest.terminal[state].stage;
    if manifest.stages[last_stage].capture.is_empty() {
        return Err(
            StepError::invalid(format!("the state `{state}` has no labels")).with_help(format!(
                "add `capture` to the stage `{last_stage}` in the manifest"
            )),
        );
    }
    // A total of the same name lists the labels that exist.
    match manifest.totals.get(state) {
        Some(total) if !total.labels.is_empty() => check_total(manifest, state, Some(label)),
        _ => Ok(()),
    }
}
