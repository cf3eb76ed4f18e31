//! Checks that steps refer only to process instances that exist in the scenario.

use std::collections::BTreeMap;

use rehearsal_core::ids::RoleName;
use rehearsal_gherkin::{Arguments, Scenario, ScenarioIssue, Table, Value};
use rehearsal_manifest::Manifest;

use crate::steps::{ScenarioWorld, StepResult};

pub(in crate::steps) const SET_INSTANCES: &str = "{int} instances of the {process} run";

pub(in crate::steps) fn check(
    manifest: &Manifest,
    scenario: &Scenario,
    steps: &[(&str, &Arguments)],
) -> Vec<ScenarioIssue> {
    let mut running: BTreeMap<RoleName, i64> = BTreeMap::new();
    let mut errors = Vec::new();
    for (step, (expression, arguments)) in steps.iter().enumerate() {
        // A custom step may add instances, so stop here. `check_now` checks the remaining steps at
        // run time.
        if arguments.is_custom() {
            break;
        }
        if *expression == SET_INSTANCES {
            running.insert(arguments.get(1), arguments.get(0));
            continue;
        }
        let table = scenario
            .steps
            .get(step)
            .and_then(|step| step.table.as_ref());
        for (row, role, instance) in referenced_instances(arguments, table) {
            let default_count = || {
                let known = manifest.processes.get(&role);
                known.map(|process| i64::from(process.instances))
            };
            let Some(count) = running.get(&role).copied().or_else(default_count) else {
                continue;
            };
            if i64::from(instance) <= count {
                continue;
            }
            errors.push(ScenarioIssue {
                step: Some(step),
                row,
                line: None,
                message: format!(
                    "there is no `{role}-{instance}`: the number of `{role}` instances is {count}"
                ),
                help: Some(format!(
                    "add `Given {instance} instances of the {role} run`"
                )),
            });
        }
    }
    errors
}

/// Checks one step just before it runs.
pub(in crate::steps) fn check_now(
    world: &ScenarioWorld,
    arguments: &Arguments,
    table: Option<&Table>,
) -> StepResult {
    referenced_instances(arguments, table)
        .try_for_each(|(_, role, instance)| world.check_instance(&role, instance))
}

/// Returns the instances that a step refers to, as `(row, role, instance)`. `row` is set if the
/// reference is in the step's table.
fn referenced_instances(
    arguments: &Arguments,
    table: Option<&Table>,
) -> impl Iterator<Item = (Option<usize>, RoleName, u32)> {
    let values = arguments.values().iter().filter_map(|value| match value {
        Value::Process(process) => Some((None, process.role.clone(), process.instance?)),
        _ => None,
    });
    values.chain(table.into_iter().flat_map(instances_in_table))
}

/// Returns the instances in a step's table, such as `| of | worker-2 |`.
fn instances_in_table(table: &Table) -> impl Iterator<Item = (Option<usize>, RoleName, u32)> {
    let rows = table.rows.iter().enumerate();
    let values = rows.filter_map(|(number, row)| match row.as_slice() {
        [key, value] if key == "of" => Some((number, value)),
        _ => None,
    });
    values.filter_map(|(number, value)| {
        let (role, instance) = value.rsplit_once('-')?;
        Some((Some(number), RoleName::new(role), instance.parse().ok()?))
    })
}
