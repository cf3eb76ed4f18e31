//! Signals to single processes: by name, by what they have in hand, or all of a role.

use nix::sys::signal::Signal;
use rehearsal_core::ids::{Incarnation, MessageName};
use rehearsal_gherkin::{Phrase, ProcessRef, StepError};

use super::{ScenarioWorld, Step, StepResult};

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when("the {process} gets/receives {signal}")
            .known_as("receives sent kill signal")
            .doc("Sends a signal now: to one instance (`worker-2`), or to every instance of the role.")
            .example("When the worker-2 gets SIGSTOP")
            .run(send),
        Phrase::when("the {process} is suspended permanently")
            .known_as("stopped forever hangs freezes frozen paused never continues sigstop stuck ever")
            .doc("Stops every instance, or the one that is named (SIGSTOP), and never lets it go on: what it has in hand becomes visible at once, as at the end of its visibility, and nothing waits for it. Totals are counted while it stands.")
            .example("When the worker-1 is suspended permanently")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                let standing = world.running().await?.leave_standing(&process.role, process.instance);
                standing.await.map_err(StepError::broken)
            }),
        Phrase::when("the {process} is suspended")
            .alias("the {process} is paused")
            .alias("the {process} hangs/freezes")
            .alias("the {process} stops responding")
            .doc("Sends SIGSTOP to one instance, or to all instances of the process. Undo it with `the worker resumes`.")
            .example("When the worker is suspended")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| send(world, process, Signal::SIGSTOP).await),
        Phrase::when("the {process} resumes")
            .alias("the {process} is resumed")
            .of_a_fault()
            .doc("A stopped process continues (SIGCONT).")
            .example("When the worker-1 resumes")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| send(world, process, Signal::SIGCONT).await),
        Phrase::when("the {process} holding {message} gets/receives {signal}")
            .doc("Sends a signal to the one instance that has the message in hand.")
            .example("When the worker holding M3 gets SIGTERM")
            .run(send_to_holder),
        Phrase::when("the {process} holding {message} is suspended permanently")
            .known_as("stopped forever hangs freezes frozen paused never continues sigstop stuck")
            .doc("The one instance that has the message in hand is stopped (SIGSTOP) and never goes on, as in `the worker-1 is suspended permanently`.")
            .example("When the worker holding M1 is suspended permanently")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef, message: MessageName| {
                let holder = holder(world, &process, &message).await?;
                let standing = world.running().await?.leave_standing(&holder.role, Some(holder.instance));
                standing.await.map_err(StepError::broken)
            }),
        Phrase::when("the {process} holding {message} is killed")
            .alias("the {process} holding {message} crashes")
            .doc("SIGKILL hits the one instance that has the message in hand; it is started again.")
            .example("When the worker holding M3 is killed")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef, message: MessageName| {
                send_to_holder(world, process, message, Signal::SIGKILL).await
            }),
    ]
}

async fn send_to_holder(
    world: &mut ScenarioWorld,
    process: ProcessRef,
    message: MessageName,
    signal: Signal,
) -> StepResult {
    let holder = holder(world, &process, &message).await?;
    let sent = world.running().await?.signal_one(holder, signal);
    sent.await.map_err(StepError::broken)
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
        .map_err(StepError::broken)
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
        Some(holder) => Err(StepError::failed(format!(
            "{message} is in the hand of {holder}, not of a {}",
            process.role
        ))),
        None => Err(StepError::failed(format!("nobody has {message} in hand"))),
    }
}
