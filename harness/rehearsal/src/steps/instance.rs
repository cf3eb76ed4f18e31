//! Steps that send signals to all instances of a process, to a named instance, or to the instance
//! that has a given message in flight.

use nix::sys::signal::Signal;
use rehearsal_core::ids::{Incarnation, MessageName};
use rehearsal_gherkin::{ProcessRef, StepDefinition, StepError};

use super::{ScenarioWorld, Step, StepResult};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("the {process} gets/receives {signal}")
            .with_synonyms("receives sent kill signal")
            .doc(
                "Sends the signal to one instance (`worker-2`), or to all instances of the \
                 process.",
            )
            .example("When the worker-2 gets SIGSTOP")
            .run(send),
        StepDefinition::when("the {process} is suspended permanently")
            .with_synonyms(
                "stopped forever hangs freezes frozen paused never continues sigstop stuck ever",
            )
            .doc(
                "Sends SIGSTOP to one instance, or to all instances of the process, and never \
                 resumes them. Their in-flight messages become visible immediately. Suspended \
                 instances do not prevent the system from being idle.",
            )
            .example("When the worker-1 is suspended permanently")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                let suspension = world
                    .running()
                    .await?
                    .suspend_permanently(&process.role, process.instance);
                suspension.await.map_err(StepError::harness_error)
            }),
        StepDefinition::when("the {process} is suspended")
            .doc(
                "Sends SIGSTOP to one instance, or to all instances of the process. Undo it with \
                 `the worker resumes`.",
            )
            .example("When the worker is suspended")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                send(world, process, Signal::SIGSTOP).await
            }),
        StepDefinition::when("the {process} resumes")
            .fault_follow_up()
            .doc("Sends SIGCONT to a suspended process.")
            .example("When the worker-1 resumes")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                send(world, process, Signal::SIGCONT).await
            }),
        StepDefinition::when("the {process} holding {message} is suspended permanently")
            .with_synonyms(
                "stopped forever hangs freezes frozen paused never continues sigstop stuck",
            )
            .doc(
                "Permanently suspends the instance that has the message in flight. See `the \
                 worker-1 is suspended permanently`.",
            )
            .example("When the worker holding M1 is suspended permanently")
            .run(
                async |world: &mut ScenarioWorld, process: ProcessRef, message: MessageName| {
                    let holder = holder(world, &process, &message).await?;
                    let suspension = world
                        .running()
                        .await?
                        .suspend_permanently(&holder.role, Some(holder.instance));
                    suspension.await.map_err(StepError::harness_error)
                },
            ),
    ]
}

pub(super) async fn send(
    world: &mut ScenarioWorld,
    process: ProcessRef,
    signal: Signal,
) -> StepResult {
    let rehearsal = world.running().await?;
    rehearsal
        .signal(&process.role, process.instance, signal)
        .await
        .map_err(StepError::harness_error)
}

async fn holder(
    world: &mut ScenarioWorld,
    process: &ProcessRef,
    message: &MessageName,
) -> Result<Incarnation, StepError> {
    world.check_declared([message])?;
    let holder = world.running().await?.holder_of(message);
    match holder {
        Some(holder) if holder.role == process.role => Ok(holder),
        Some(holder) => Err(StepError::inconclusive(format!(
            "{message} is held by {holder}, which is not an instance of the {}",
            process.role
        ))),
        None => Err(StepError::inconclusive(format!(
            "{message} is not in flight"
        ))),
    }
}
