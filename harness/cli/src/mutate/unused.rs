//! Finds manifest entries that neither a scenario nor the manifest itself uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_core::ids::StageName;
use rehearsal_gherkin::{CompiledLibrary, Scenario};
use rehearsal_manifest::{Manifest, Observation};

/// The kinds of manifest entry to check. Each pair holds the name of a step parameter type and the
/// corresponding heading in the report.
const KINDS: [(&str, &str); 7] = [
    ("stage", "stages"),
    ("observation", "observations"),
    ("setting", "settings"),
    ("kind", "message kinds"),
    ("total", "totals"),
    ("state", "terminal states"),
    ("command", "commands"),
];

/// Returns the unused manifest entries, grouped under headings such as `stages`.
pub fn unused<W>(
    manifest: &Manifest,
    scenarios: &[Arc<Scenario>],
    library: &CompiledLibrary<W>,
) -> Vec<(String, Vec<String>)> {
    let mut used: BTreeSet<(&str, &str)> = BTreeSet::new();
    let mut cells: BTreeSet<&str> = BTreeSet::new();
    for step in scenarios.iter().flat_map(|scenario| &scenario.steps) {
        used.extend(library.names_in(step));
        let rows = step.table.iter().flat_map(|table| &table.rows);
        cells.extend(rows.flatten().map(String::as_str));
    }
    let in_manifest = used_by_manifest(manifest, &used);
    let mut unused = Vec::new();
    for (kind, heading) in KINDS {
        let all = library.names().find(|(name, _)| *name == kind);
        let names = all.into_iter().flat_map(|(_, names)| names);
        let names: Vec<String> = names
            .filter(|name| {
                let by_manifest = in_manifest.contains(&(kind, name.as_str()));
                // The first entry of `messages.kinds` is the default, so it counts as used even if
                // no step mentions it.
                let is_default = manifest.messages.kinds.keys().next() == Some(*name);
                let by_scenario = used.contains(&(kind, name.as_str()))
                    || cells.iter().any(|cell| cell.contains(name.as_str()));
                !(by_scenario || by_manifest || kind == "kind" && is_default)
            })
            .cloned()
            .collect();
        if !names.is_empty() {
            unused.push((heading.to_owned(), names));
        }
    }
    let labels: Vec<String> = manifest
        .totals
        .iter()
        .flat_map(|(total, definition)| {
            let labels = definition.labels.iter();
            labels.map(move |label| format!("{total} ({label})"))
        })
        .filter(|label| !cells.iter().any(|cell| cell.contains(label.as_str())))
        .collect();
    if !labels.is_empty() {
        unused.push(("labels".to_owned(), labels));
    }
    unused
}

/// Returns the entries that count as used even if no step mentions them. These are the stages,
/// observations and totals that the built-in rules check. If an observation is in use and runs a
/// command, that command is included too.
fn used_by_manifest<'m>(
    manifest: &'m Manifest,
    used: &BTreeSet<(&'m str, &'m str)>,
) -> BTreeSet<(&'static str, &'m str)> {
    let stages = stages_of(manifest).map(|stage| ("stage", stage));
    let exhausted = manifest.attempts.iter();
    let exhausted = exhausted.filter_map(|attempts| attempts.exhausted.as_ref());
    let expectations = manifest.terminal.values();
    let expectations = expectations.filter_map(|terminal| terminal.expectation.as_ref());
    let observations: BTreeSet<&str> = exhausted
        .flat_map(|one| [&one.counted, &one.content, &one.last_stage])
        .flatten()
        .chain(expectations.map(|expectation| &expectation.observation))
        .map(String::as_str)
        .collect();
    let totals = manifest.totals.iter();
    let always = totals.filter(|(_, total)| total.always.is_some());
    let commands = manifest.observations.iter().filter(|(name, _)| {
        observations.contains(name.as_str()) || used.contains(&("observation", name.as_str()))
    });
    let commands = commands.filter_map(|(_, observation)| match observation {
        Observation::Operator { command, .. } => Some(("command", command.as_str())),
        _ => None,
    });
    stages
        .chain(commands)
        .chain(observations.iter().map(|name| ("observation", *name)))
        .chain(always.map(|(name, _)| ("total", name.as_str())))
        .collect()
}

/// Returns the stages that the manifest itself refers to.
fn stages_of(manifest: &Manifest) -> impl Iterator<Item = &str> {
    let terminal_stages = manifest.terminal.values().map(|state| &state.stage);
    let totals = manifest
        .totals
        .values()
        .filter_map(|total| total.observed.as_ref());
    let counted = totals.flat_map(|observed| observed.add.iter().chain(&observed.subtract));
    let ordered = manifest
        .order
        .iter()
        .flat_map(|order| [&order.stage, &order.after]);
    let consumption = manifest.consumption.iter().flat_map(|consumption| {
        let transitions = consumption.paused.iter().chain(&consumption.stopped);
        transitions.chain(&consumption.resumed)
    });
    let stages = terminal_stages
        .chain(counted)
        .chain(consumption)
        .chain(ordered)
        .chain(&manifest.replay)
        .chain(&manifest.parked)
        .chain(manifest.messages.submit.durable());
    stages.map(StageName::as_str)
}
