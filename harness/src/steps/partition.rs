//! Partitions: a process that is cut off from everything. From one dependency it is cut
//! off by an outage of it.

use super::ScenarioWorld;
use crate::gherkin::{Step, StepError};
use crate::rehearsal::{ProcessError, RehearsalError};

const GROUP: &str = "processes";

pub(super) fn pack() -> Vec<Step<ScenarioWorld>> {
    vec![
        Step::when("the {process} is cut off from everything")
            .doc("What every instance sends is lost without an answer, and so is what is sent to it. It keeps its address. Needs `--driver containers`; tag such a scenario @containers.")
            .example("When the worker is cut off from everything")
            .group(GROUP)
            .run(|world: &mut ScenarioWorld, arguments, _, _| {
                Box::pin(async move {
                    let role = arguments.process(0).role;
                    world.running().await?.cut_off(&role).await.map_err(refused)
                })
            }),
        Step::when("the {process} is reached again")
            .of_a_fault()
            .doc("Ends such a cut. Connections that lived through it go on.")
            .example("When the worker is reached again")
            .group(GROUP)
            .run(|world: &mut ScenarioWorld, arguments, _, _| {
                Box::pin(async move {
                    let role = arguments.process(0).role;
                    world.running().await?.join(&role).await.map_err(refused)
                })
            }),
    ]
}

/// A driver that cannot do it was chosen by the user.
fn refused(error: RehearsalError) -> StepError {
    match error {
        RehearsalError::Process(ProcessError::Placement(placement)) if placement.is_host() => {
            StepError::invalid(placement.to_string())
        }
        other => StepError::broken(other),
    }
}
