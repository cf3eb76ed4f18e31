//! Proposes the preset of the worker library that the traffic shows.

use rehearsal_manifest::{Editor, Manifest, NewValue, presets};

use super::observed::ObservedRun;

/// Adds `uses` to each dependency that has no queues yet. Returns a description of each addition.
pub(super) fn add(editor: &mut Editor, manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
    let mut added = Vec::new();
    let dependencies = manifest.dependencies.iter();
    for (name, dependency) in dependencies.filter(|(_, it)| it.config.queues().is_empty()) {
        let calls = runs.iter().flat_map(|run| run.calls_to(name));
        let calls: Vec<_> = calls.map(|it| &it.normalized.signature).collect();
        let Some(library) = presets::recognize(dependency.protocol, &calls) else {
            continue;
        };
        let mut entries = vec![("uses", library.preset.name.clone())];
        if !library.is_default() {
            let queues: Vec<_> = library
                .queues
                .iter()
                .map(|it| format!("{it}: {{}}"))
                .collect();
            entries.push(("queues", format!("{{ {} }}", queues.join(", "))));
        }
        for (key, value) in entries {
            let path = ["dependencies", name.as_str()];
            let description = format!("dependencies.{name}.{key}: {value}");
            if editor
                .insert(&path, key, &NewValue::Line(value), &[])
                .is_ok()
            {
                added.push(description);
            }
        }
    }
    added
}
