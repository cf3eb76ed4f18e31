//! Code mutants: deliberate bugs in the system under test, listed under `mutants` in the manifest.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_gherkin::Scenario;
use rehearsal_manifest::{CodeMutant, Manifest};

use crate::error::MutateError;
use crate::mutant::{BuildChange, Mutant, MutantKind};
use crate::targets::matching_scenarios;

/// Creates a mutant from its definition in the manifest.
pub(crate) fn code_mutant(
    manifest: &Manifest,
    scenarios: &[Arc<Scenario>],
    name: &str,
    definition: &CodeMutant,
) -> Result<Mutant, MutateError> {
    let variables = manifest.mutants.variables(name, definition);
    if variables.is_empty() && definition.build.is_none() {
        return Err(MutateError::NoEffect {
            name: name.to_owned(),
        });
    }
    let mut indexes = Vec::new();
    for selector in &definition.scenarios {
        let matching = matching_scenarios(selector, scenarios);
        if matching.is_empty() {
            return Err(MutateError::UnknownScenario {
                name: name.to_owned(),
                selector: selector.clone(),
            });
        }
        indexes.extend(
            matching
                .into_iter()
                .filter(|index| !indexes.contains(index))
                .collect::<Vec<_>>(),
        );
    }
    let given: Vec<String> = variables
        .iter()
        .map(|(variable, value)| format!("the variable {variable} of every process is \"{value}\""))
        .collect();
    Ok(Mutant {
        kind: MutantKind::Code,
        name: name.to_owned(),
        description: definition.description.clone().unwrap_or_default(),
        given,
        changes: variables.keys().cloned().collect(),
        removed_steps: Vec::new(),
        fallback_scenarios: (0..scenarios.len())
            .filter(|index| !indexes.contains(index))
            .collect(),
        targeted: indexes,
        build_change: Some(BuildChange {
            build: definition.build.clone().unwrap_or_default(),
            prepare: if definition.prepares {
                variables
            } else {
                BTreeMap::new()
            },
        }),
    })
}
