//! Steps that stop, start and kill processes, and that check how processes exited.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Entry, Event, ExitCause};
use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::ExpectedExit;
use rehearsal_gherkin::{ProcessRef, StepDefinition, StepError, StepKind};

use super::count::Count;
use super::instance::send;
use super::waiting::POLL_INTERVAL;
use super::{ScenarioWorld, Step, StepResult, ensure};

pub(super) const CRASH_COUNT: &str = "the {process} crashed {count} time(s)";
pub(super) const EXIT_CODE: &str = "the {process} exited with code {int}";

/// Each search reads the whole log, so it is repeated less often than other polls.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn control() -> Vec<Step> {
    vec![
        StepDefinition::when("the {process} is stopped")
            .also(StepKind::Given)
            .fault()
            .with_synonyms("stops shutdown terminated shut sigterm")
            .doc(
                "Sends SIGTERM to every instance, then SIGKILL after the grace period. The \
                 process stays down until a step starts it.",
            )
            .example("When the worker is stopped")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.stopped().insert(role.clone());
                world
                    .running()
                    .await?
                    .stop(&role)
                    .await
                    .map_err(StepError::harness_error)
            }),
        StepDefinition::when("the {process} is started")
            .also(StepKind::Given)
            .fault_follow_up()
            .with_synonyms("starts boots")
            .doc("Starts every stopped instance and waits until it is ready.")
            .example("When the worker is started")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.stopped().remove(&role);
                world
                    .running()
                    .await?
                    .start_role(&role)
                    .await
                    .map_err(StepError::harness_error)
            }),
        StepDefinition::when("the {process} is restarted")
            .fault()
            .with_synonyms("restarts restart redeployed deploy bounced")
            .doc("Stops every instance with SIGTERM, starts it again and waits until it is ready.")
            .example("When the worker is restarted")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.stopped().remove(&role);
                let rehearsal = world.running().await?;
                rehearsal
                    .stop(&role)
                    .await
                    .map_err(StepError::harness_error)?;
                rehearsal
                    .start_role(&role)
                    .await
                    .map_err(StepError::harness_error)
            }),
        StepDefinition::when("the {process} is killed")
            .fault()
            .with_synonyms("crashes crash dies die sigkill oom kill")
            .doc(
                "Sends SIGKILL to one instance (`worker-2`), or to all instances of the process. \
                 The harness restarts them.",
            )
            .example("When the publisher is killed")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                if process.instance.is_some() {
                    return send(world, process, Signal::SIGKILL).await;
                }
                world
                    .running()
                    .await?
                    .kill(&process.role)
                    .await
                    .map_err(StepError::harness_error)
            }),
    ]
}

pub(super) fn crashes() -> Vec<Step> {
    vec![
        StepDefinition::given("the {process} is expected to crash")
            .fault_follow_up()
            .with_synonyms("may allowed dies crashes exits exit itself unexpected death crash")
            .also(StepKind::When)
            .doc(
                "Allows the process, or one instance of it, to exit on its own from this step on. \
                 The harness restarts the process, unless it exits five times in a row before \
                 becoming ready. To require a crash, add `the worker crashed 1 time`.",
            )
            .example("Given the worker is expected to crash")
            .run(
                async |world: &mut ScenarioWorld, ProcessRef { role, instance }: ProcessRef| {
                    world.expect_exit(ExpectedExit { role, instance });
                    Ok(())
                },
            ),
        StepDefinition::then(CRASH_COUNT)
            .alias("the {process} was killed {count} time(s)")
            .also(StepKind::When)
            .doc(
                "Counts how often the process died: of a signal that a fault or a step sent, or \
                 by itself. A graceful exit after a stop request does not count. If no step makes \
                 the process exit, it may crash by itself.",
            )
            .example("Then the worker crashed 3 times")
            .run(check_crash_count),
        StepDefinition::then("the {process} did not crash")
            .alias("the {process} never crashed")
            .doc("Checks that the process never died.")
            .example("Then the worker did not crash")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                check_crash_count(world, process, Count::exactly(0)).await
            }),
    ]
}

pub(super) fn lifecycle() -> Vec<Step> {
    vec![
        StepDefinition::then(EXIT_CODE)
            .doc("Waits until the system is idle, then checks the code with which the process last exited. If no step makes it exit, it may exit by itself.")
            .example("Then the worker exited with code 0")
            .run(check_exit_code),
        StepDefinition::then("the {process} was started {count} time(s)")
            .doc("Counts how often the process was started, including the first start.")
            .example("Then the worker was started 1 time")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected: Count| {
                wait_for_exits(world, &role).await?;
                let starts = world.find_entries(|event| matches!(event, Event::Started { incarnation, .. } if incarnation.role == role));
                expected.check(format!("starts of the {role}"), starts.len())
            }),
        StepDefinition::then("the {process} logged {string}")
            .doc("Waits until the process's output contains this text. Fails if the system becomes idle first.")
            .example("Then the worker logged \"maxReceiveCount\"")
            .run(check_logged),
    ]
}

/// Waits until no further exit of `role` can follow from the steps so far.
pub(super) async fn wait_for_exits(world: &mut ScenarioWorld, role: &RoleName) -> StepResult {
    // Messages may wait for a stopped process, and the system is then never idle.
    if world.stopped().contains(role) {
        return Ok(());
    }
    // An idle process can take until its next poll to act on a signal. It may also ignore the signal.
    let grace = world.manifest().processes[role].stop_within;
    let grace = grace.min(world.wait_timeout());
    let history = world.wait_until_idle().await?.history();
    let exited = async {
        while history.read(|entries| is_exiting(entries, role)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(grace, exited).await;
    world.snapshot().await.map(drop)
}

/// Returns whether an incarnation of `role` was asked to exit, and has not done so yet.
fn is_exiting(entries: &[Entry], role: &RoleName) -> bool {
    let mut exiting = BTreeSet::new();
    for entry in entries {
        match &entry.event {
            Event::Signaled {
                incarnation,
                signal,
                ..
            } if incarnation.role == *role
                && matches!(signal.as_str(), "SIGTERM" | "SIGINT" | "SIGQUIT") =>
            {
                exiting.insert(incarnation);
            }
            Event::Exited { incarnation, .. } => _ = exiting.remove(incarnation),
            _ => {}
        }
    }
    !exiting.is_empty()
}

async fn check_logged(world: &mut ScenarioWorld, role: RoleName, text: String) -> StepResult {
    let observer = Arc::clone(world.running().await?.observer());
    // The wait cannot be for an idle system alone, because a held process keeps it busy.
    let logged = async {
        while !observer.has_logged(&role, &text) {
            tokio::time::sleep(LOG_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = logged => return Ok(()),
        settled = wait_for_exits(world, &role) => settled?,
    }
    ensure(observer.has_logged(&role, &text), || {
        format!("the {role} did not log {text:?}")
    })
}

async fn check_crash_count(
    world: &mut ScenarioWorld,
    ProcessRef { role, instance }: ProcessRef,
    expected: Count,
) -> StepResult {
    wait_for_exits(world, &role).await?;
    let exits = world.find_entries(|event| {
        matches!(event, Event::Exited { incarnation, cause, signal, .. }
        if incarnation.role == role
            && instance.is_none_or(|instance| instance == incarnation.instance)
            && match cause {
                ExitCause::Expected | ExitCause::Unexpected => true,
                // A fault or a step caused the exit. A graceful exit has no signal.
                ExitCause::Requested => signal.is_some(),
                ExitCause::Shutdown => false,
            })
    });
    // If the count is wrong, cite every exit before the final shutdown, because any of them may
    // explain the difference.
    let is_early_exit = |event: &Event| {
        matches!(event, Event::Exited { incarnation, cause, .. }
            if incarnation.role == role && *cause != ExitCause::Shutdown)
    };
    let result = expected.check(format!("crashes of the {role}"), exits.len());
    result.map_err(|error| error.with_entries(world.find_entries(is_early_exit)))
}

async fn check_exit_code(
    world: &mut ScenarioWorld,
    process: ProcessRef,
    expected: i64,
) -> StepResult {
    let ProcessRef { role, instance } = process;
    wait_for_exits(world, &role).await?;
    let last = world.running().await?.history().read(|entries| {
        entries.iter().rev().find_map(|entry| match &entry.event {
            Event::Exited {
                incarnation,
                code,
                signal,
                ..
            } if incarnation.role == role
                && instance.is_none_or(|one| one == incarnation.instance) =>
            {
                Some((*code, signal.clone()))
            }
            _ => None,
        })
    });
    match last {
        Some((Some(code), _)) => Count::exactly(expected).check("exit code".to_owned(), code),
        Some((None, signal)) => {
            let signal = signal.as_deref().unwrap_or("an unknown signal");
            Err(StepError::failed(format!(
                "the {role} was terminated by {signal} and has no exit code"
            )))
        }
        None => Err(StepError::failed(format!("the {role} has not exited"))),
    }
}
