//! Assertions on the stages that messages reached: counts, order and captured values.

use std::collections::HashMap;
use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_gherkin::{Row, StepDefinition, StepError};
use rehearsal_manifest::{Manifest, nearest};

use super::count::Count;
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) fn counts() -> Vec<Step> {
    vec![
        StepDefinition::then("{messages} reached {stage} {count} time(s)")
            .doc(
                "Counts how often each message reached the stage. Accepts a number or a range \
                 such as `1 to 3`, `at least 2` or `at most 4`.",
            )
            .example("Then M1 reached accepted at least 2 times")
            .run(check_hits),
        StepDefinition::then("{messages} reached {stage}")
            .doc("Checks that each message reached the stage at least once.")
            .example("Then M1 reached committed")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                    check_hits(world, messages, stage, Count::SOME).await
                },
            ),
        StepDefinition::then("{messages} never reached {stage}")
            .alias("{messages} did not reach {stage}")
            .doc(
                "Checks that none of the messages reached the stage. If any of the messages was \
                 never submitted, the scenario is inconclusive.",
            )
            .example("Then M2 never reached partner-sent")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                    check_hits(world, messages, stage, Count::exactly(0)).await
                },
            ),
        StepDefinition::then("{messages} did not reach {stage} after {stage}")
            .doc(
                "Checks that no message reached the first stage after reaching the second. If any \
                 of the messages never reached the second stage, the scenario is inconclusive.",
            )
            .example("Then M1 did not reach accepted after marked")
            .run(check_not_after),
    ]
}

pub(super) fn captures(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then("{stage} of {message} captured the job ID as {word}")
            .doc(
                "Checks that the value that the stage captured under this name is the message's \
                 job ID.",
            )
            .example("Then partner-sent of M1 captured the job ID as key")
            .run(
                async |world: &mut ScenarioWorld,
                       stage: StageName,
                       message: MessageName,
                       name: String| {
                    let rehearsal = world.wait_until_idle().await?;
                    let (job, actual) = (
                        rehearsal.observer().job_of(&message),
                        rehearsal.observer().captured(&message, &stage, &name),
                    );
                    if job.is_some() && job == actual {
                        return Ok(());
                    }
                    let [job, actual] =
                        [job, actual].map(|value| value.unwrap_or_else(|| "nothing".to_owned()));
                    let text = format!("{stage} of {message} captured {actual} as {name}");
                    Err(StepError::mismatch(text, vec![Row::new(name, job, actual)]))
                },
            )
            .with_check(
                manifest,
                |manifest: &Manifest, stage: StageName, _: MessageName, name: String| {
                    check_captured(manifest, &stage, &name)
                },
            ),
    ]
}

async fn check_hits(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    expected: Count,
) -> StepResult {
    world.check_countable(&messages, expected).await?;
    world.snapshot().await?;
    for message in &messages {
        let actual = world.running().await?.stage_hits(message, &stage);
        let result = expected.check(format!("times that {message} reached {stage}"), actual);
        result.map_err(|error| error.with_entries(world.stage_hits(&stage, Some(message))))?;
    }
    Ok(())
}

async fn check_not_after(
    world: &mut ScenarioWorld,
    messages: Messages,
    later: StageName,
    earlier: StageName,
) -> StepResult {
    world.check_submitted(&messages).await?;
    let history = world.wait_until_idle().await?.history();
    let after = history.read(|entries| hits_after(entries, &later, &earlier));
    messages.iter().try_for_each(|message| {
        match after.get(message).unwrap_or(&After::EarlierNotReached) {
            After::LaterNotReached => Ok(()),
            After::Reached(seq) => Err(StepError::failed(format!(
                "{message} reached {later} after {earlier} (history: {seq})"
            ))),
            After::EarlierNotReached => Err(StepError::inconclusive(format!(
                "cannot check for {later} after {earlier}: {message} never reached {earlier}"
            ))),
        }
    })
}

fn check_captured(manifest: &Manifest, stage: &StageName, name: &str) -> StepResult {
    let Some(capture) = manifest.stages.get(stage).map(|stage| &stage.capture) else {
        return Err(StepError::invalid("a call pattern captures no values")
            .with_help("define a stage with `capture` in the manifest"));
    };
    if capture.contains_key(name) {
        return Ok(());
    }
    let known: Vec<&str> = capture.keys().map(String::as_str).collect();
    let help = match nearest(name, known.iter().copied()) {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None if known.is_empty() => format!("add `capture` to stage `{stage}` in the manifest"),
        None => format!("its captures are: {}", known.join(", ")),
    };
    Err(
        StepError::invalid(format!("stage `{stage}` has no capture named `{name}`"))
            .with_help(help),
    )
}

/// Whether a message reached one stage (`later`) after it reached another (`earlier`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum After {
    /// The message never reached the earlier stage.
    EarlierNotReached,
    /// The message did not reach the later stage afterwards.
    LaterNotReached,
    /// The message reached the later stage. The value is the sequence number of that history entry.
    Reached(u64),
}

/// Returns, for each message that reached `earlier`, whether it then reached `later`.
fn hits_after(
    entries: &[Entry],
    later: &StageName,
    earlier: &StageName,
) -> HashMap<MessageName, After> {
    let mut after: HashMap<MessageName, After> = HashMap::new();
    for entry in entries {
        let Event::Stage {
            stage,
            message: Some(message),
            ..
        } = &entry.event
        else {
            continue;
        };
        if stage == later
            && let Some(status) = after.get_mut(message)
            && matches!(status, After::LaterNotReached)
        {
            *status = After::Reached(entry.seq);
        } else if stage == earlier && !after.contains_key(message) {
            after.insert(message.clone(), After::LaterNotReached);
        }
    }
    after
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::HistoryBuilder;

    #[test]
    fn distinguishes_missing_earlier_and_later_stage() {
        let after = |story: &HistoryBuilder| {
            let after = hits_after(&story.entries(), &"tried".into(), &"shipped".into());
            let result = after.get(&MessageName::from("M1")).copied();
            result.unwrap_or(After::EarlierNotReached)
        };
        let story = HistoryBuilder::new()
            .reached("tried", "M1")
            .reached("shipped", "M2");
        assert_eq!(after(&story), After::EarlierNotReached);
        let story = story.reached("shipped", "M1").reached("tried", "M2");
        assert_eq!(after(&story), After::LaterNotReached);
        let story = story.reached("tried", "M1");
        assert_eq!(after(&story), After::Reached(story.entries().len() as u64));
    }
}
