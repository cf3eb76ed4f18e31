//! Steps that stop, start and kill processes, and that check how processes exited.

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Event, ExitCause};
use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::ExpectedExit;
use rehearsal_gherkin::{ProcessRef, StepDefinition, StepError, StepKind};

use super::count::Count;
use super::instance::send;
use super::{ScenarioWorld, Step, StepResult, ensure};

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
        StepDefinition::then("the {process} crashed {count} time(s)")
            .alias("the {process} was killed {count} time(s)")
            .also(StepKind::When)
            .doc(
                "Counts how often the process died: of a signal that a fault or a step sent, or \
                 by itself. A graceful exit after a stop request does not count.",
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
        StepDefinition::then("the {process} exited with code {int}")
            .doc("Checks the code with which the process last exited.")
            .example("Then the worker exited with code 0")
            .run(check_exit_code),
        StepDefinition::then("the {process} was started {count} time(s)")
            .doc("Counts how often the process was started, including the first start.")
            .example("Then the worker was started 1 time")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected: Count| {
                world.wait_until_idle().await?;
                let starts = world.find_entries(|event| matches!(event, Event::Started { incarnation, .. } if incarnation.role == role));
                expected.check(format!("starts of the {role}"), starts.len())
            }),
        StepDefinition::then("the {process} logged {string}")
            .doc("Checks that a line of the process's output contains this text.")
            .example("Then the worker logged \"maxReceiveCount\"")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected_text: String| {
                let logged = world.running().await?.observer().has_logged(&role, &expected_text);
                ensure(logged, || format!("the {role} did not log {expected_text:?}"))
            }),
    ]
}

async fn check_crash_count(
    world: &mut ScenarioWorld,
    ProcessRef { role, instance }: ProcessRef,
    expected: Count,
) -> StepResult {
    world.wait_until_idle().await?;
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
