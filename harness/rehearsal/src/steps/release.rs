//! Steps that deploy a release over the old version, which `rehearse run --from` provides.

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_gherkin::{StepDefinition, StepError};
use rehearsal_manifest::{OPERATOR, Version};

use super::{ScenarioWorld, Step, StepResult};

/// The tag of the scenarios that are skipped without an old version.
pub(crate) const ROLLOUT_TAG: &str = "rollout";
pub(super) const STARTS_OLD: &str = "the system starts on the old version";
pub(super) const MIGRATES: &str = "the migration runs";
pub(super) const UPGRADES: &str = "the {process} is upgraded";
pub(super) const ROLLS_BACK: &str = "the {process} is rolled back";

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::given(STARTS_OLD)
            .with_synonyms("previous earlier release deployed")
            .doc(
                "Starts all processes with the version that `--from` names, on its schema. Tag \
                 the scenario `@rollout`, so that it is skipped without that option.",
            )
            .example("Given the system starts on the old version")
            .run(async |world: &mut ScenarioWorld| {
                check_old_version(world)?;
                world.plan("the version")?.set_version(Version::Old);
                Ok(())
            }),
        StepDefinition::when(MIGRATES)
            .with_synonyms("migrate migrated migrations schema database")
            .doc(
                "Runs `rollout.migrate` of the new version, or else its `prepare`, beside the \
                 running processes. It must succeed.",
            )
            .example("When the migration runs")
            .run(async |world: &mut ScenarioWorld| {
                check_old_version(world)?;
                let migrated = world.running().await?.migrate().await;
                migrated.map_err(|error| match error {
                    RehearsalError::Migration { .. } => StepError::failed(error.to_string()),
                    error => StepError::harness_error(error),
                })
            }),
        StepDefinition::when(UPGRADES)
            .fault()
            .with_synonyms("upgrade deployed new version release")
            .doc(
                "Stops every instance with SIGTERM, starts it with the new version and waits \
                 until it is ready.",
            )
            .example("When the worker is upgraded")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                replace(world, &role, Version::New).await
            }),
        StepDefinition::when(ROLLS_BACK)
            .fault()
            .with_synonyms("rollback downgraded reverted old previous version release")
            .doc("Like `is upgraded`, but with the old version. The schema stays as it is.")
            .example("When the worker is rolled back")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                replace(world, &role, Version::Old).await
            }),
    ]
}

fn check_old_version(world: &ScenarioWorld) -> StepResult {
    let missing = || {
        StepError::invalid("this step needs an old version")
            .with_help("run the scenario with `rehearse run --from REVISION`")
    };
    world
        .manifest()
        .old_checkout()
        .map(drop)
        .ok_or_else(missing)
}

async fn replace(world: &mut ScenarioWorld, role: &RoleName, version: Version) -> StepResult {
    check_old_version(world)?;
    let manifest = world.manifest();
    if !manifest.of(version).processes.contains_key(role) {
        let error = format!("the {version} version has no process `{role}`");
        return Err(StepError::invalid(error).with_help(format!("write `the {role} is stopped`")));
    }
    // The client sends the requests of the server that it talks to.
    let has_client = manifest.submit_of(version, None).role() == Some(role);
    world.stopped().remove(role);
    let rehearsal = world.running().await?;
    rehearsal
        .stop(role)
        .await
        .map_err(StepError::harness_error)?;
    rehearsal.set_version(role, version);
    if has_client {
        rehearsal.set_version(&OPERATOR.into(), version);
    }
    let started = rehearsal.start_role(role).await;
    started.map_err(|error| match &error {
        RehearsalError::Process(cause) if cause.is_failed_start() => {
            StepError::failed(error.to_string())
        }
        _ => StepError::harness_error(error),
    })
}
