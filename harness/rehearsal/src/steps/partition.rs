//! Partitions: a process that is cut off from everything. From one dependency it is cut
//! off by an outage of it.

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::{ProcessError, RehearsalError};
use rehearsal_gherkin::{Phrase, StepError};

use super::{ScenarioWorld, Step};

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::when("the {process} is partitioned")
            .alias("the {process} is partitioned from the network")
            .doc("What every instance sends is lost without an answer, and so is what is sent to it. It keeps its address. Needs `--driver containers`; tag such a scenario @containers.")
            .example("When the worker is partitioned")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.running().await?.cut_off(&role).await.map_err(refused)
            }),
        Phrase::when("the partition of the {process} heals")
            .alias("the {process} is reconnected")
            .of_a_fault()
            .doc("Ends such a cut. Connections that lived through it go on.")
            .example("When the partition of the worker heals")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.running().await?.join(&role).await.map_err(refused)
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
