//! Proposes the preset of the worker library that the traffic shows.

use std::collections::BTreeSet;

use rehearsal_manifest::presets::{self, Library};
use rehearsal_manifest::{Editor, Manifest, NewValue};

use super::observed::ObservedRun;
use super::packages::Packages;
use super::queues;
use crate::library;

/// Adds `uses` to each dependency that has no queues yet. Returns a description of each addition.
pub(super) fn add(editor: &mut Editor, manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
    let mut added = Vec::new();
    let dependencies = manifest.dependencies.iter();
    for (name, dependency) in
        dependencies.filter(|(_, dependency)| dependency.config.queues().is_empty())
    {
        let calls = runs.iter().flat_map(|run| run.calls_to(name));
        let calls: Vec<_> = calls.map(|call| &call.normalized.signature).collect();
        let library = presets::recognize(dependency.protocol, &calls).or_else(|| {
            let queues = queues::undeclared(runs, name).cloned().collect();
            from_commands(manifest, dependency.protocol.key(), queues)
        });
        let Some(library) = library else {
            continue;
        };
        let path = ["dependencies", name.as_str()];
        let uses = &library.preset.name;
        if editor
            .insert(&path, "uses", &NewValue::Line(uses.clone()), &[])
            .is_err()
        {
            continue;
        }
        added.push(format!("dependencies.{name}.uses: {uses}"));
        if !library.is_default() || editor.has(&[path[0], path[1], "queues"]) {
            added.extend(library.queues.iter().filter_map(|queue| {
                let (key, value) = queues::entry(dependency.protocol, queue);
                queues::insert(editor, name, &key, &value)
            }));
        }
    }
    added
}

/// Returns the library that a process starts, if it can use these `queues` of a broker. The calls to
/// SQS and `RabbitMQ` are the same for all libraries.
fn from_commands(manifest: &Manifest, protocol: &str, queues: BTreeSet<String>) -> Option<Library> {
    let mut library = manifest
        .processes
        .values()
        .find_map(|process| {
            let words = process.command.words.iter();
            let words: Vec<String> = words.map(ToString::to_string).collect();
            library::detect(&words)?.0.library_for(protocol)
        })
        .or_else(|| Packages::read(&manifest.root).library(protocol))?;
    library.queues = Vec::from_iter(queues);
    // A library that keeps several queues for each name would get each of them several times.
    (!library.queues.is_empty() && library.has_plain_queues()).then_some(library)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn a_workers_command_names_the_library_of_a_broker_that_has_queues() {
        let text = "{ version: 1, name: s, dependencies: {}, messages: { submit: { command: sh } },
            processes: { worker: { command: [celery, -A, site, worker] } } }";
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), text).unwrap();
        let library = from_commands(&manifest, "amqp", ["mail".to_owned()].into()).unwrap();
        assert_eq!(library.preset.name, "celery");
        assert_eq!(library.queues, ["mail"]);
        assert!(from_commands(&manifest, "amqp", BTreeSet::new()).is_none());
    }
}
