//! Proposes the preset of the worker library that the traffic shows.

use rehearsal_manifest::{Editor, Manifest, NewValue, presets};

use super::observed::ObservedRun;
use super::queues;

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
        let (path, uses) = (["dependencies", name.as_str()], &library.preset.name);
        if editor
            .insert(&path, "uses", &NewValue::Line(uses.clone()), &[])
            .is_err()
        {
            continue;
        }
        added.push(format!("dependencies.{name}.uses: {uses}"));
        if !library.is_default() || editor.has(&[path[0], path[1], "queues"]) {
            added.extend(
                library
                    .queues
                    .iter()
                    .filter_map(|it| queues::insert(editor, name, it, "{}")),
            );
        }
    }
    added
}
