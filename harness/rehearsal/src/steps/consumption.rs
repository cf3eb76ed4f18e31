//! Steps for consumption modes, barriers, stage counts and messages in flight.

use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::judge::{Evidence, Hands};
use rehearsal_core::ids::{MessageName, RoleName, StageName};
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Effect, Point, Until};
use rehearsal_gherkin::{Phrase, StepError, StepKind};
use rehearsal_manifest::Manifest;

use super::figure::Figure;
use super::parameters::HowOften;
use super::{Messages, ScenarioWorld, Step, StepResult, demand};

/// The most messages in one barrier. A barrier needs a fault for each pair of messages.
const TOGETHER: usize = 100;

/// Returns the steps for consumption modes and barriers.
pub(super) fn modes(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::given("consumption is expected to stop")
            .doc("Allows the system to stop consuming. Without this step, the scenario fails as soon \
             as consumption stops.")
            .example("Given consumption is expected to stop")
            .run(async |world: &mut ScenarioWorld| {
                world.plan("whether consumption may stop")?.expect_stop();
                Ok(())
            }),
        Phrase::given("{message} waits at {stage} until {messages} has/have reached {stage}")
            .a_fault()
            .also(StepKind::When)
            .doc("Holds the process that reaches the stage with this message until all the other \
             messages have reached the second stage.")
            .example("Given M3 waits at processing until M1 and M2 have reached processing")
            .run(async |world: &mut ScenarioWorld, message: MessageName, at: StageName, others: Messages, passed: StageName| {
                others.iter().try_for_each(|other| wait(world, &message, &at, other, &passed))
            }),
        Phrase::given("{messages} wait for each other at {stage}")
            .a_fault()
            .also(StepKind::When)
            .doc("Holds each message at the stage until all of them have reached it, so that they \
             are in flight together. Supports up to 100 messages.")
            .example("Given M1 to M5 wait for each other at processing")
            .run(async |world: &mut ScenarioWorld, messages: Messages, at: StageName| {
                for message in &messages {
                    for other in messages.iter().filter(|other| *other != message) {
                        wait(world, message, &at, other, &at)?;
                    }
                }
                Ok(())
            })
            .checked(manifest, |_: &Manifest, messages: Messages, _: StageName| check_together(messages.len())),
        Phrase::when("consumption becomes {string}")
            .doc("Waits until the system reports this consumption mode.")
            .example("When consumption becomes \"paused\"")
            .run(async |world: &mut ScenarioWorld, mode: String| {
                world.say(&format!("waiting until consumption is {mode}"));
                world.running().await?.mode_becomes(&mode).await.map_err(StepError::broken)
            }),
        Phrase::then("consumption is {string}")
            .doc("Waits until the system is idle, then checks the consumption mode that it reports.")
            .example("Then consumption is \"stopped\"")
            .run(async |world: &mut ScenarioWorld, expected: String| {
                let seen = world.at_rest().await?.mode().await.map_err(StepError::broken)?;
                let seen = seen.unwrap_or_else(|| "unknown".to_owned());
                demand(seen == expected, || format!("expected consumption to be {expected:?}, got {seen:?}"))
            }),
    ]
}

pub(super) fn counts() -> Vec<Step> {
    vec![
        Phrase::then("{stage} was reached {count} time(s)")
            .doc("Counts how often any message reached the stage. Accepts a number or a range such \
             as `100 to 110`, `at least 4` or `at most 20`.")
            .example("Then received was reached at least 4 times")
            .run(async |world: &mut ScenarioWorld, stage: StageName, expected: Figure| {
                world.at_rest().await?;
                let passed = world.passages(&stage, None);
                expected.judge(format!("hits of {stage}"), passed.len()).map_err(|error| error.shown_by(passed))
            }),
        Phrase::then("{stage} was reached with {string}")
            .doc("Checks that the stage captured this value at least once.")
            .example("Then quarantined was reached with \"attempt limit\"")
            .run(async |world: &mut ScenarioWorld, wanted: StageName, value: String| {
                world.at_rest().await?;
                let passed = world.cite(|event| {
                    matches!(event, Event::Stage { stage, captured, .. }
                        if *stage == wanted && captured.values().any(|seen| *seen == value))
                });
                demand(!passed.is_empty(), || format!("{wanted} was never reached with {value:?}"))
            }),
        Phrase::then("nothing happens during the next {int} calls of the {process}")
            .doc("Waits for N more calls by the process. Checks that in the meantime no stage is \
             reached, no message is delivered or deleted, and no external request is made.")
            .example("Then nothing happens during the next 20 calls of the worker")
            .run(async |world: &mut ScenarioWorld, calls: usize, role: RoleName| {
                let happened = world.at_rest().await?.over_calls(&role, calls).await;
                demand(happened.is_empty(), || format!("expected no activity, but observed: {}", happened.join(", ")))
            }),
        Phrase::then("at most {int}% of the last {int} finished messages are {state}")
            .doc("Checks how many of the most recently finished messages are in this terminal state. \
             If no message finished, the scenario is inconclusive.")
            .example("Then at most 20% of the last 50 finished messages are quarantined")
            .run(share),
    ]
}

pub(super) fn in_hand() -> Vec<Step> {
    const BEFORE: &str = " before {stage}";
    const BETWEEN: &str = " between {stage} and {stage}";
    const AFTER: &str = " after {stage}";
    let phrase = |when: &str, example: &str, doc: &str| {
        Phrase::then(format!(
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
        phrase("", "", "over the whole scenario").run(
            async |world: &mut ScenarioWorld, role: RoleName, most: i64| {
                world.at_rest().await?;
                most_in_hand(world, &role, "", (0, u64::MAX), most).await
            },
        ),
        phrase(
            BEFORE,
            " before trial-started",
            "before the stage was first reached",
        )
        .run(
            async |world: &mut ScenarioWorld, role: RoleName, most: i64, stage: StageName| {
                world.at_rest().await?;
                let (first, _) = first_and_last(world, &stage)?;
                most_in_hand(world, &role, BEFORE, (0, first), most).await
            },
        ),
        phrase(
            BETWEEN,
            " between trial-started and trial-ended",
            "between the first hits of the two stages",
        )
        .run(
            async |world: &mut ScenarioWorld,
                   role: RoleName,
                   most: i64,
                   from: StageName,
                   to: StageName| {
                world.at_rest().await?;
                let (from, _) = first_and_last(world, &from)?;
                let (to, _) = first_and_last(world, &to)?;
                most_in_hand(world, &role, BETWEEN, (from, to), most).await
            },
        ),
        phrase(
            AFTER,
            " after trial-ended",
            "after the stage was last reached",
        )
        .run(
            async |world: &mut ScenarioWorld, role: RoleName, most: i64, stage: StageName| {
                world.at_rest().await?;
                let (_, last) = first_and_last(world, &stage)?;
                most_in_hand(world, &role, AFTER, (last, u64::MAX), most).await
            },
        ),
    ]
}

fn check_together(messages: usize) -> StepResult {
    if messages <= TOGETHER {
        return Ok(());
    }
    let refusal =
        format!("too many messages in one barrier: got {messages}, the maximum is {TOGETHER}");
    Err(StepError::invalid(refusal).with_help("use fewer messages"))
}

/// Holds `message` the first time it reaches `at`, until `other` has reached a given stage.
fn wait(
    world: &mut ScenarioWorld,
    message: &MessageName,
    at: &StageName,
    other: &MessageName,
    passed: &StageName,
) -> StepResult {
    world.check_declared([message, other])?;
    let effect = Effect::Hold(Some(Until {
        message: other.clone(),
        stage: passed.clone(),
        ever: true,
    }));
    let whose = Whose::These(vec![message.clone()]);
    world.arm(HowOften::ONCE.fault(effect, Point::stage(at.clone()), whose))
}

async fn share(world: &mut ScenarioWorld, percent: u64, window: usize, end: String) -> StepResult {
    let mut ends: Vec<(u64, String)> = world.at_rest().await?.ledger(|ledger| {
        let accounts = ledger.accounts.values();
        accounts.flat_map(|account| account.ends.clone()).collect()
    });
    ends.sort();
    let latest = &ends[ends.len().saturating_sub(window)..];
    if latest.is_empty() {
        return Err(StepError::unproven(
            "no message finished, so there is no percentage to check",
        ));
    }
    let all = latest.len();
    let of_it = latest.iter().filter(|(_, ended)| *ended == end).count();
    demand(of_it as u64 * 100 <= percent * all as u64, || {
        format!("{of_it} of the last {all} finished messages are {end}")
    })
}

/// Returns the sequence numbers of the first and last hit of a stage.
fn first_and_last(world: &ScenarioWorld, stage: &StageName) -> Result<(u64, u64), StepError> {
    let at = world.passages(stage, None);
    let both = at.first().copied().zip(at.last().copied());
    both.ok_or_else(|| StepError::failed(format!("{stage} was never reached")))
}

async fn most_in_hand(
    world: &mut ScenarioWorld,
    role: &RoleName,
    when: &str,
    (from, to): (u64, u64),
    expected: i64,
) -> StepResult {
    let rehearsal = world.running().await?;
    let manifest = rehearsal.manifest();
    let most = |entries: &[Entry]| Hands::of(Evidence { manifest, entries }).most(role, from, to);
    let name = format!("peak of messages in flight in the {role}{when}");
    Figure::exactly(expected).judge(name, rehearsal.history().read(most))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_cannot_wait_for_each_other() {
        assert!(check_together(100).is_ok());
        let refusal = check_together(101).unwrap_err().to_string();
        assert!(refusal.contains("the maximum is 100"), "{refusal}");
    }
}
