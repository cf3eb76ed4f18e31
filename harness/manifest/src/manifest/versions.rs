//! Two versions of one system, which run against the same dependencies.
//!
//! Their *united* manifest is that of the new version, plus the dependencies, queues, routes and processes
//! that only the old one has. A process keeps its name in both, and its version selects its command.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::presets::Libraries;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// One of the two versions of a rollout.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Version {
    Old,
    /// The current checkout.
    #[default]
    New,
}

impl Version {
    pub const BOTH: [Self; 2] = [Self::Old, Self::New];
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Old => "old",
            Self::New => "new",
        })
    }
}

/// The manifests that were united. `M` breaks the import cycle with their type.
#[derive(Debug)]
pub(super) struct Versions<M> {
    pub(super) old: M,
    pub(super) new: M,
    /// The directory that has all files of the old version. Its manifest can be further down.
    pub(super) checkout: PathBuf,
}

/// A manifest after the expansion of its presets.
pub(super) struct Expanded {
    pub(super) file: Node,
    pub(super) libraries: Libraries,
}

impl Expanded {
    /// Adds what only `old` has. Where both define something, this version wins.
    pub(super) fn unite(&mut self, mut old: Self) {
        forget_spans(&mut old.file);
        merge_entries(&mut self.file, &mut old.file, "settings", |_, _| {});
        merge_entries(&mut self.file, &mut old.file, "dependencies", |new, old| {
            merge_entries(new, old, "queues", |_, _| {});
            merge_items(new, old, "routes", |route| route.child("on")?.text());
            merge_items(new, old, "address", Node::text);
        });
        merge_entries(&mut self.file, &mut old.file, "processes", |new, old| {
            merge_items(new, old, "consumes", Node::text);
        });
        let networks = self.file.child_mut("network");
        match networks.zip(old.file.child_mut("network")) {
            Some((new, old)) => merge_items(new, old, "refuse", Node::text),
            None => merge_entries(&mut self.file, &mut old.file, "network", |_, _| {}),
        }
        for (name, (library, _)) in old.libraries {
            let entry = self.libraries.entry(name);
            entry.or_insert((library, Span::default()));
        }
    }
}

/// An error about the united manifest quotes the new one's text, so no span may point into the old one's.
fn forget_spans(node: &mut Node) {
    node.span = Span::default();
    node.key = None;
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(forget_spans),
        Value::Table(entries) => {
            for (key, value) in entries {
                forget_spans(key);
                forget_spans(value);
            }
        }
        _ => {}
    }
}

/// Moves the value of `key` out of `old`. Returns it if `new` has that key too, and else gives it to `new`.
fn take_shared<'n>(new: &'n mut Node, old: &mut Node, key: &str) -> Option<(&'n mut Node, Node)> {
    let (Value::Table(own), Value::Table(other)) = (&mut new.value, &mut old.value) else {
        return None;
    };
    let find = |entries: &[(Node, Node)]| {
        let mut names = entries.iter().map(|(name, _)| name.text());
        names.position(|name| name == Some(key))
    };
    let entry = other.remove(find(other)?);
    let Some(position) = find(own) else {
        own.push(entry);
        return None;
    };
    Some((&mut own[position].1, entry.1))
}

/// Unites the mappings under `key`. `merge` gets the two values of each name that both have.
fn merge_entries(new: &mut Node, old: &mut Node, key: &str, merge: impl Fn(&mut Node, &mut Node)) {
    let Some((new, mut old)) = take_shared(new, old, key) else {
        return;
    };
    let Value::Table(entries) = &old.value else {
        return;
    };
    let names = entries.iter().filter_map(|(name, _)| name.text());
    for name in names.map(str::to_owned).collect::<Vec<_>>() {
        if let Some((new, mut old)) = take_shared(new, &mut old, &name) {
            merge(new, &mut old);
        }
    }
}

/// Unites the lists under `key`, whose items `identify` tells apart. A single value counts as a list.
fn merge_items(new: &mut Node, old: &mut Node, key: &str, identify: fn(&Node) -> Option<&str>) {
    let Some((new, mut old)) = take_shared(new, old, key) else {
        return;
    };
    let mut items = take_items(new);
    for item in take_items(&mut old) {
        if items.iter().all(|known| identify(known) != identify(&item)) {
            items.push(item);
        }
    }
    new.value = Value::List(items);
}

fn take_items(node: &mut Node) -> Vec<Node> {
    match std::mem::replace(&mut node.value, Value::Null) {
        Value::Null => Vec::new(),
        Value::List(items) => items,
        value => vec![Node { value, ..*node }],
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rehearsal_core::ids::{DependencyName, RoleName};

    use super::*;
    use crate::{Manifest, Submit};

    const OLD: &str = r#"
version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, uses: celery }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /mails }] }
processes:
  api: { command: old-api, listens: 8000 }
  worker: { command: old-worker, consumes: redis }
  relay: { command: relay }
messages:
  submit: { process: api, request: POST /orders, body: { id: "${message.key}" } }
"#;

    fn united(edit: impl Fn(&str) -> String) -> Manifest {
        let old = Manifest::parse(Path::new("/old/rehearsal.yaml"), OLD).unwrap();
        let new = Manifest::parse(Path::new("/new/rehearsal.yaml"), &edit(OLD)).unwrap();
        new.with_old_version(old, "/old".into()).unwrap()
    }

    #[test]
    fn a_queue_that_only_the_old_version_has_still_exists() {
        let manifest = united(|old| old.replace("celery }", "celery, queues: { mail: {} } }"));
        let queues: Vec<_> = manifest.queues().map(|(_, queue)| queue).collect();
        assert_eq!(queues, ["mail", "celery"]);
        let consumed =
            |manifest: &Manifest| manifest.processes[&RoleName::new("worker")].consumes.len();
        assert_eq!(consumed(&manifest), 2);
        assert_eq!(consumed(manifest.of(Version::New)), 1);
    }

    #[test]
    fn a_stub_answers_the_routes_of_both_versions_once() {
        let count = |manifest: Manifest| {
            manifest.dependencies[&DependencyName::new("partner")]
                .routes()
                .len()
        };
        assert_eq!(count(united(str::to_owned)), 1);
        assert_eq!(count(united(|old| old.replace("/mails", "/v2/mails"))), 2);
    }

    #[test]
    fn each_version_keeps_its_directory_its_processes_and_its_request() {
        let manifest = united(|old| {
            old.replace("  relay: { command: relay }\n", "")
                .replace("/orders", "/v2/orders")
        });
        let relay = RoleName::new("relay");
        assert!(manifest.processes.contains_key(&relay));
        assert!(!manifest.of(Version::New).processes.contains_key(&relay));
        assert_eq!(manifest.of(Version::Old).root, Path::new("/old"));
        let path = |version| match manifest.submit_of(version, Some("plain")) {
            Submit::Request(request) => request.path.render(&|_| None).unwrap(),
            other => panic!("{other:?}"),
        };
        assert_eq!(Version::BOTH.map(path), ["/orders", "/v2/orders"]);
    }

    #[test]
    fn the_migration_is_prepare_unless_the_manifest_names_another() {
        let count = |keys: &str| united(|old| format!("{old}{keys}")).migration().len();
        assert_eq!(count("prepare: [create, seed]\n"), 2);
        assert_eq!(
            count("prepare: [create, seed]\nrollout: { migrate: [] }\n"),
            0
        );
    }
}
