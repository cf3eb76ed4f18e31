//! Steps that wait for a message to reach a stage, or check its progress while the system is
//! working.

use std::time::Duration;

use futures::future::OptionFuture;
use rehearsal_core::ids::StageName;
use rehearsal_core::text::short_list;
use rehearsal_engine::rehearsal::{Passed, Rehearsal, RehearsalError, Stride, WaitOptions};
use rehearsal_gherkin::{Arguments, StepDefinition, StepError, StepKind, Table, Value};
use rehearsal_manifest::Manifest;

use super::parameters::{Extent, Occurrences};
use super::world::not_idle_error;
use super::{Messages, ScenarioWorld, Step, StepResult, ensure};

/// How often to poll a condition that produces no event, such as an observation's value.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

const PASSES: &str = "{duration} pass/passes/elapse/elapses";

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("{messages} has/have reached {stage}")
            .doc("Waits until each message has reached the stage.")
            .example("When M1 has reached processing")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                    wait_for_stage(world, messages, stage, 1).await
                },
            ),
        StepDefinition::when("{messages} has/have reached {stage} {int} times")
            .doc("Waits until each message has reached the stage N times.")
            .example("When M1 has reached received 2 times")
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       stage: StageName,
                       Occurrences(times): Occurrences| {
                    wait_for_stage(world, messages, stage, times).await
                },
            ),
        StepDefinition::then("{messages} reach/reaches {stage} within {duration}")
            .also(StepKind::When)
            .with_synonyms("soon quickly promptly deadline limit by itself at most")
            .doc(
                "Waits until each message has reached the stage. Fails if that takes longer than \
                 the duration.",
            )
            .example("Then M1 reaches committed within 10s")
            .untimed()
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       stage: StageName,
                       timeout: Duration| {
                    expect_within(world, messages, stage, 1, timeout).await
                },
            ),
        StepDefinition::then("{messages} reach/reaches {stage} {int} times within {duration}")
            .also(StepKind::When)
            .doc(
                "Waits until each message has reached the stage N times. Fails if that takes \
                 longer than the duration.",
            )
            .example("Then M1 reaches received 2 times within 10s")
            .untimed()
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       stage: StageName,
                       Occurrences(times): Occurrences,
                       timeout: Duration| {
                    expect_within(world, messages, stage, times, timeout).await
                },
            ),
        StepDefinition::then("{messages} is/are {state} within {duration}")
            .also(StepKind::When)
            .with_synonyms("finishes recovers eventually deadline at most")
            .doc(
                "Waits until each message has reached the stage of this terminal state. Fails if \
                 that takes longer than the duration.",
            )
            .example("Then M1 is completed within 15 minutes")
            .untimed()
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       state: String,
                       timeout: Duration| {
                    let stage = world.manifest().terminal[&state].stage.clone();
                    expect_within(world, messages, stage, 1, timeout).await
                },
            ),
        StepDefinition::when(PASSES)
            .alias("I wait {duration}")
            .with_synonyms("sleep later skip clock advance")
            .doc(
                "Lets the system run for this long. A duration of `limits.step` or more is \
                 skipped, so an hour takes seconds. If you can wait for an event instead, the \
                 scenario is more reliable.",
            )
            .example("When 2 hours pass")
            .untimed()
            .run(async |world: &mut ScenarioWorld, duration: Duration| {
                let skips = is_skipped(world, duration);
                pass(world, duration, skips).await
            }),
    ]
}

pub(super) fn live_steps() -> Vec<Step> {
    vec![
        StepDefinition::then("{messages} has/have not reached {stage} yet")
            .also(StepKind::When)
            .doc(
                "Checks immediately that none of the messages has reached the stage. If any of \
                 the messages has not been submitted, the scenario is inconclusive.",
            )
            .example("Then M1 has not reached deleted yet")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, stage: StageName| {
                    world.check_submitted(&messages).await?;
                    for message in &messages {
                        let reached = world.running().await?.stage_hits(message, &stage);
                        ensure(reached == 0, || {
                            format!("{message} has already reached {stage}")
                        })?;
                    }
                    Ok(())
                },
            ),
    ]
}

/// Returns whether a step lets so much time pass that its scenario needs a clock.
pub(super) fn needs_clock(
    manifest: &Manifest,
    expression: &str,
    arguments: &Arguments,
    table: Option<&Table>,
) -> bool {
    let limits = &manifest.limits;
    let has_duration = |least: Duration| {
        let mut values = arguments.values().iter();
        values.any(|value| matches!(value, Value::Duration(value) if *value >= least))
    };
    let awaits_message =
        expression.contains("{message") && expression.ends_with("within {duration}");
    if expression == PASSES || awaits_message {
        return has_duration(limits.step);
    }
    // Without a clock, a long visibility timeout is ended early, and these steps would measure that.
    if expression.contains("no sooner than") || expression.ends_with("{duration} apart") {
        return has_duration(limits.idle);
    }
    expression.contains("{extent}")
        && outage_times(arguments, table).any(|time| time >= limits.idle)
}

/// Returns the times after which the outage of a step starts or ends.
fn outage_times(arguments: &Arguments, table: Option<&Table>) -> impl Iterator<Item = Duration> {
    let extents = arguments.values().iter().filter_map(|value| match value {
        Value::Text(text) => Extent::parse(text)?.duration(),
        _ => None,
    });
    let rows = table.and_then(Table::pairs).unwrap_or_default().into_iter();
    let rows = rows.filter(|(name, _)| ["from", "until"].contains(name));
    extents.chain(rows.filter_map(|(_, value)| rehearsal_core::duration::parse(value).ok()))
}

/// Returns whether a step that waits for `duration` skips that time.
pub(super) fn is_skipped(world: &ScenarioWorld, duration: Duration) -> bool {
    duration >= world.manifest().limits.step && !world.is_real_time()
}

/// Lets `duration` of the system's time pass.
pub(super) async fn pass(world: &mut ScenarioWorld, duration: Duration, skips: bool) -> StepResult {
    let never = async |_: &Rehearsal| std::future::pending::<()>().await;
    within(world, duration, skips, never).await
}

/// Waits until `event` happens or `duration` of the system's time has passed. Both return `Ok`, so
/// the caller must check whether the event happened.
///
/// If `skips` is set, the time is skipped instead of waited for, and the step is inconclusive if
/// that is not possible. A crash loop ends the wait with an error.
async fn within(
    world: &mut ScenarioWorld,
    duration: Duration,
    skips: bool,
    event: impl AsyncFnOnce(&Rehearsal),
) -> StepResult {
    let limits = world.manifest().limits.clone();
    let rehearsal = world.running().await?;
    let passing = async {
        if !skips {
            tokio::time::sleep(duration).await;
            return Ok(());
        }
        let keeper = rehearsal.timekeeper();
        // A queue that cannot be counted, such as one on a stopped server, may hold work.
        let pending = rehearsal.pending_work().await;
        let options = WaitOptions {
            length: duration,
            exact: limits.observe,
            pause: None,
            max_stall: limits.idle,
            is_idle: pending.is_ok_and(|reasons| reasons.is_empty()),
            stride: Stride::Careful,
        };
        let passed = OptionFuture::from(
            keeper
                .begin(options)
                .map(async |mut wait| wait.next().await),
        );
        let reason = match (passed.await, keeper.time().obstacle()) {
            (Some(Passed::End), _) => return Ok(()),
            (_, Some(obstacle)) => obstacle.to_string(),
            (Some(_), None) => "the system is never idle, the harness holds one of its calls, or \
                                skipping has taken ten minutes"
                .to_owned(),
            (None, None) => "the system was started without a clock".to_owned(),
        };
        let error = StepError::inconclusive(format!("cannot skip time: {reason}"));
        Err(error.with_help("use a shorter duration, or pass `--real-time` to wait that long"))
    };
    tokio::select! {
        biased;
        () = event(rehearsal) => Ok(()),
        crash_loop = rehearsal.wait_for_crash_loop() => Err(not_idle_error(&crash_loop)),
        passed = passing => passed,
    }
}

pub(crate) async fn wait_for_stage(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    times: usize,
) -> StepResult {
    world.check_declared(&messages)?;
    for message in &messages {
        world.report_progress(&format!("waiting for {message} to reach {stage}"));
        let timeout = world.wait_timeout();
        let rehearsal = world.running().await?;
        let reached = tokio::select! {
            reached = tokio::time::timeout(timeout, rehearsal.wait_for_stage(message, &stage, times)) => reached,
            crash_loop = rehearsal.wait_for_crash_loop() => return Err(not_idle_error(&crash_loop)),
        };
        if reached.is_err() {
            let hits = rehearsal.stage_hits(message, &stage);
            return Err(StepError::timed_out(format!(
                "{message} reached {stage} only {hits} of {times} times within {timeout:?}"
            )));
        }
    }
    Ok(())
}

/// Waits until `count` returns at least `minimum`. It does not wait for an exact number, because
/// the count could go past that number between two polls.
pub(super) async fn wait_for_count(
    world: &mut ScenarioWorld,
    name: &str,
    minimum: usize,
    count: impl Fn(&Rehearsal) -> usize,
) -> StepResult {
    if minimum == 0 {
        let error = StepError::invalid(format!("cannot wait for 0 {name}"));
        return Err(error.with_help("to check that there are none, start the step with `Then`"));
    }
    world.report_progress(&format!("waiting for {name}"));
    let timeout = world.wait_timeout();
    let rehearsal: &Rehearsal = world.running().await?;
    let deadline = tokio::time::Instant::now() + timeout;
    loop {
        let actual = count(rehearsal);
        if actual >= minimum {
            return Ok(());
        }
        if tokio::time::Instant::now() > deadline {
            let reason = format!("{name}: only {actual} of {minimum} within {timeout:?}");
            return Err(StepError::timed_out(reason));
        }
        let crash_loop = tokio::time::timeout(POLL_INTERVAL, rehearsal.wait_for_crash_loop());
        if let Ok(error) = crash_loop.await {
            return Err(not_idle_error(&error));
        }
    }
}

/// Waits for a stage with an explicit deadline. Missing the deadline fails the scenario.
async fn expect_within(
    world: &mut ScenarioWorld,
    messages: Messages,
    stage: StageName,
    times: usize,
    timeout: Duration,
) -> StepResult {
    world.check_declared(&messages)?;
    world.report_progress(&format!(
        "waiting for {} to reach {stage}",
        short_list(&messages)
    ));
    let all_reach = async |rehearsal: &Rehearsal| {
        for message in &messages {
            rehearsal.wait_for_stage(message, &stage, times).await;
        }
    };
    let skips = is_skipped(world, timeout);
    within(world, timeout, skips, all_reach).await?;
    let rehearsal = world.running().await?;
    let mut hits = messages
        .iter()
        .map(|message| (message, rehearsal.stage_hits(message, &stage)));
    let Some((message, hits)) = hits.find(|(_, hits)| *hits < times) else {
        return Ok(());
    };
    world.record_missed_deadline();
    Err(StepError::failed(format!(
        "{message} reached {stage} only {hits} of {times} times within {timeout:?}"
    )))
}

/// Runs a harness action with a timeout. `missing` is the first part of the timeout error, such as
/// "M1 was not delivered".
pub(super) async fn with_timeout(
    timeout: Duration,
    action: impl Future<Output = Result<(), RehearsalError>>,
    missing: String,
) -> StepResult {
    match tokio::time::timeout(timeout, action).await {
        Ok(result) => result.map_err(StepError::harness_error),
        Err(_) => Err(StepError::timed_out(format!(
            "{missing} within {timeout:?}"
        ))),
    }
}
