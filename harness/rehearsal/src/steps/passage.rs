//! Assertions on the stages that messages reached: counts, order and captured values.

use std::collections::HashMap;
use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_gherkin::{Phrase, Row, StepError};
use rehearsal_manifest::{Manifest, nearest};

use super::figure::Figure;
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) fn counts() -> Vec<Step> {
    vec![
        Phrase::then("{messages} reached {stage} {count} time(s)")
            .doc(
                "Counts how often each message reached the stage. Accepts a number or a range such \
             as `1 to 3`, `at least 2` or `at most 4`.",
            )
            .example("Then M1 reached accepted at least 2 times")
            .run(passages),
        Phrase::then("{messages} never reached {stage}")
            .doc(
                "Checks that none of the messages reached the stage. If one was never submitted, \
             the scenario is inconclusive.",
            )
            .example("Then M2 never reached partner-sent")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                    passages(world, messages, stage, Figure::exactly(0)).await
                },
            ),
        Phrase::then("{messages} did not reach {stage} after {stage}")
            .doc(
                "Checks that no message reached the first stage after reaching the second. If one \
             never reached the second stage, the scenario is inconclusive.",
            )
            .example("Then M1 did not reach accepted after marked")
            .run(not_after),
    ]
}

pub(super) fn captures(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::then("{stage} of {message} captured the job ID as {word}")
            .doc("Checks that the named capture of the stage equals the message's job ID.")
            .example("Then partner-sent of M1 captured the job ID as key")
            .run(
                async |world: &mut ScenarioWorld,
                       stage: StageName,
                       message: MessageName,
                       name: String| {
                    let rehearsal = world.at_rest().await?;
                    let (job, seen) = (
                        rehearsal.job_of(&message),
                        rehearsal.captured(&message, &stage, &name),
                    );
                    if job.is_some() && job == seen {
                        return Ok(());
                    }
                    let [job, seen] =
                        [job, seen].map(|value| value.unwrap_or_else(|| "nothing".to_owned()));
                    let text = format!("{stage} of {message} captured {seen} as {name}");
                    Err(StepError::differs(text, vec![Row::new(name, job, seen)]))
                },
            )
            .checked(
                manifest,
                |manifest: &Manifest, stage: StageName, _: MessageName, name: String| {
                    check_captured(manifest, &stage, &name)
                },
            ),
    ]
}

async fn passages(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    expected: Figure,
) -> StepResult {
    world.check_countable(&messages, expected).await?;
    world.snapshot().await?;
    for message in &messages {
        let seen = world.running().await?.passages(message, &stage);
        let judged = expected.judge(format!("hits of {stage} by {message}"), seen);
        judged.map_err(|error| error.shown_by(world.passages(&stage, Some(message))))?;
    }
    Ok(())
}

async fn not_after(
    world: &mut ScenarioWorld,
    messages: Messages,
    later: StageName,
    earlier: StageName,
) -> StepResult {
    world.check_known(&messages).await?;
    let history = world.at_rest().await?.history();
    let after = history.read(|entries| passed_after(entries, &later, &earlier));
    messages.iter().try_for_each(
        |message| match after.get(message).unwrap_or(&After::Never) {
            After::Nothing => Ok(()),
            After::Passed(seq) => Err(StepError::failed(format!(
                "{message} reached {later} after {earlier} (history: {seq})"
            ))),
            After::Never => Err(StepError::unproven(format!(
                "cannot check for {later} after {earlier}: {message} never reached {earlier}"
            ))),
        },
    )
}

fn check_captured(manifest: &Manifest, stage: &StageName, name: &str) -> StepResult {
    let Some(capture) = manifest.stages.get(stage).map(|stage| &stage.capture) else {
        return Ok(());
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

/// The result of looking for a later stage after an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum After {
    /// The message never reached the earlier stage.
    Never,
    /// The message did not reach the later stage afterwards.
    Nothing,
    /// The message reached the later stage at this sequence number.
    Passed(u64),
}

/// Returns the result for each message that reached the earlier stage, in one pass over the
/// history.
fn passed_after(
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
            && let Some(known) = after.get_mut(message)
            && matches!(known, After::Nothing)
        {
            *known = After::Passed(entry.seq);
        } else if stage == earlier && !after.contains_key(message) {
            after.insert(message.clone(), After::Nothing);
        }
    }
    after
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::judge::story::Story;

    #[test]
    fn what_comes_after_nothing_is_told_from_nothing_that_comes_after() {
        let after = |story: &Story| {
            let after = passed_after(&story.entries(), &"tried".into(), &"shipped".into());
            let of = after.get(&MessageName::from("M1")).copied();
            of.unwrap_or(After::Never)
        };
        let story = Story::new().passed("tried", "M1").passed("shipped", "M2");
        assert_eq!(after(&story), After::Never);
        let story = story.passed("shipped", "M1").passed("tried", "M2");
        assert_eq!(after(&story), After::Nothing);
        let story = story.passed("tried", "M1");
        assert_eq!(after(&story), After::Passed(story.entries().len() as u64));
    }
}
