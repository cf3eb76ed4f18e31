//! Steps that isolate a process from the whole network. To cut off a single dependency, use an
//! outage.

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::{ProcessError, RehearsalError};
use rehearsal_gherkin::{StepDefinition, StepError};

use super::{ScenarioWorld, Step};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::when("the {process} is partitioned")
            .doc(
                "Silently drops all traffic to and from every instance of the process. Requires \
             `--driver containers`, so tag the scenario `@containers`.",
            )
            .example("When the worker is partitioned")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world
                    .running()
                    .await?
                    .partition(&role)
                    .await
                    .map_err(to_step_error)
            }),
        StepDefinition::when("the partition of the {process} heals")
            .fault_follow_up()
            .doc("Ends the partition. Connections that survived it continue to work.")
            .example("When the partition of the worker heals")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world
                    .running()
                    .await?
                    .heal_partition(&role)
                    .await
                    .map_err(to_step_error)
            }),
    ]
}

/// Converts an engine error to a step error. Requesting a partition with a driver that does not
/// support partitions is a mistake in the scenario, not a harness error.
fn to_step_error(error: RehearsalError) -> StepError {
    match error {
        RehearsalError::Process(ProcessError::Placement(placement)) if placement.is_host() => {
            StepError::invalid(placement.to_string())
        }
        other => StepError::harness_error(other),
    }
}
