//! Generates setting mutants. Each mutant increases or decreases a numeric setting by 1, but the
//! scenario still expects the behavior of the original value.

use std::sync::Arc;

use rehearsal_core::ids::RoleName;
use rehearsal_gherkin::{Scenario, StepText};
use rehearsal_manifest::Manifest;

use super::mutant::{Mutant, MutantKind};

/// Returns the mutants for all integer settings. A setting can have several values: its default,
/// and the values that scenarios assign to it. Each value gets one mutant that adds 1 and, if the
/// value is positive, one that subtracts 1.
pub(super) fn setting_mutants(manifest: &Manifest, scenarios: &[Arc<Scenario>]) -> Vec<Mutant> {
    let mut mutants = Vec::new();
    for (setting, definition) in &manifest.settings {
        let Ok(default) = definition.default.parse::<i64>() else {
            continue;
        };
        let roles = roles_using(manifest, setting);
        if roles.is_empty() {
            continue;
        }
        let setters = scenarios
            .iter()
            .enumerate()
            .filter_map(|(index, scenario)| {
                let value = scenario
                    .steps
                    .iter()
                    .find_map(|step| assigned_value(step, setting))?;
                Some((index, value))
            });
        let mut values: Vec<(i64, Vec<usize>)> = Vec::new();
        for (index, value) in setters {
            match values.iter_mut().find(|(known, _)| *known == value) {
                Some((_, indexes)) => indexes.push(index),
                None => values.push((value, vec![index])),
            }
        }
        if !values.iter().any(|(value, _)| *value == default) {
            values.push((default, Vec::new()));
        }
        let sets = |scenario: &Scenario| {
            scenario
                .steps
                .iter()
                .any(|step| assigned_value(step, setting).is_some())
        };
        let others = scenarios.iter().enumerate();
        let others = others.filter(|(_, scenario)| !sets(scenario));
        let others: Vec<usize> = others.map(|(index, _)| index).collect();
        for (value, targeted) in values {
            for mutated in [value - 1, value + 1] {
                if mutated < 0 {
                    continue;
                }
                let given = roles.iter();
                let given = given.map(|role| format!("the {setting} of the {role} is {mutated}"));
                mutants.push(Mutant {
                    needs_text: false,
                    kind: MutantKind::Setting,
                    name: format!("{setting} changed from {value} to {mutated}"),
                    description: format!(
                        "processes receive {mutated} instead of {value} for `{setting}`"
                    ),
                    given: given.collect(),
                    changes: vec![setting.clone()],
                    removed_steps: Vec::new(),
                    fallback_scenarios: if value == default {
                        others.clone()
                    } else {
                        Vec::new()
                    },
                    targeted: targeted.clone(),
                    build_change: None,
                });
            }
        }
    }
    mutants
}

/// Returns the processes whose command or environment uses a setting.
fn roles_using(manifest: &Manifest, setting: &str) -> Vec<RoleName> {
    let placeholder = format!("setting.{setting}");
    let processes = manifest.processes.iter();
    processes
        .filter(|(_, process)| {
            let words = process.command.words.iter();
            let mut templates = words.chain(process.command.environment.values());
            templates.any(|template| template.placeholders().any(|name| name == placeholder))
        })
        .map(|(role, _)| role.clone())
        .collect()
}

/// Returns the value that a step assigns to a setting, if any.
fn assigned_value(step: &StepText, setting: &str) -> Option<i64> {
    let rest = step.text.strip_prefix("the ")?.strip_prefix(setting)?;
    rest.strip_prefix(" is ")?.parse().ok()
}
