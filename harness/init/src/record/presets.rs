//! Proposes the preset of the worker library that the traffic shows.

use std::collections::BTreeSet;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::Signature;
use rehearsal_manifest::presets::{self, Library};
use rehearsal_manifest::protocol::redis::REDIS;
use rehearsal_manifest::{Editor, Manifest, NewValue};

use super::names::yaml_string;
use super::observed::ObservedRun;
use super::packages::Packages;
use super::queues;
use crate::library;

/// Adds `uses` to each dependency that has no queues yet, and completes the presets that a command has
/// suggested. Returns a description of each addition.
pub(super) fn add(editor: &mut Editor, manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
    let mut added = Vec::new();
    for (name, dependency) in &manifest.dependencies {
        let calls = runs.iter().flat_map(|run| run.calls_to(name));
        let calls: Vec<_> = calls.map(|call| &call.normalized.signature).collect();
        if let Some(declared) = dependency.library()
            && dependency.protocol == REDIS
            && editor.has(&["dependencies", name.as_str(), "uses"])
        {
            added.extend(complete(editor, name, declared, &calls));
        }
        if !dependency.config.queues().is_empty() {
            continue;
        }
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
        added.extend(add_prefix(editor, name, &library));
        let others = library.queues_under_other_prefixes(&calls);
        if !library.is_default() || !others.is_empty() || editor.has(&[path[0], path[1], "queues"])
        {
            added.extend(library.queues.iter().filter_map(|queue| {
                let (key, value) = queues::entry(dependency.protocol, queue);
                queues::insert(editor, name, &key, &value)
            }));
        }
        added.extend(add_prefixed(editor, name, &others));
    }
    added
}

/// Declares `queues`, each of which is a prefix and a name.
fn add_prefixed(
    editor: &mut Editor,
    name: &DependencyName,
    queues: &[(String, String)],
) -> Vec<String> {
    let add = |(prefix, queue): &(String, String)| {
        let (mut key, _) = presets::queue_entry(queue);
        if editor.has(&["dependencies", name.as_str(), "queues", &key]) {
            key = presets::queue_entry(&format!("{prefix}-{queue}")).0;
        }
        let own_name = (key != *queue).then(|| format!("name: {}, ", yaml_string(queue)));
        let value = format!(
            "{{ {}prefix: {} }}",
            own_name.unwrap_or_default(),
            yaml_string(prefix)
        );
        queues::insert(editor, name, &key, &value)
    };
    queues.iter().filter_map(add).collect()
}

/// Adds the prefix and the queues that `calls` show, but that the `declared` library lacks.
fn complete(
    editor: &mut Editor,
    name: &DependencyName,
    declared: &Library,
    calls: &[&Signature],
) -> Vec<String> {
    let seen = presets::recognize(REDIS, calls)
        .filter(|seen| seen.preset.name == declared.preset.name && !declared.matches(calls));
    let mut added = Vec::from_iter(
        seen.as_ref()
            .and_then(|seen| add_prefix(editor, name, seen)),
    );
    let library = seen.as_ref().unwrap_or(declared);
    let mut used = library.queues_in(calls);
    let others = library.queues_under_other_prefixes(calls);
    let is_new = |queue: &String| !declared.queues.contains(queue);
    if !used.iter().any(is_new) && others.is_empty() {
        return added;
    }
    // The first entry replaces the default queue, which then needs one of its own.
    if editor.has(&["dependencies", name.as_str(), "queues"]) {
        used.retain(is_new);
    }
    added.extend(used.iter().filter_map(|queue| {
        let (key, value) = presets::queue_entry(queue);
        queues::insert(editor, name, &key, &value)
    }));
    added.extend(add_prefixed(editor, name, &others));
    added
}

fn add_prefix(editor: &mut Editor, name: &DependencyName, library: &Library) -> Option<String> {
    let prefix = yaml_string(library.prefix.as_ref()?);
    let value = NewValue::Line(prefix.clone());
    let inserted = editor.insert(&["dependencies", name.as_str()], "prefix", &value, &[]);
    inserted
        .ok()
        .map(|()| format!("dependencies.{name}.prefix: {prefix}"))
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
