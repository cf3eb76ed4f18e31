//! Adds what the presets declare to a parsed manifest. The added values are then validated like any
//! others, and an error in one of them points to its `uses` key.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::{Map, Value as Json, json};

use super::{Library, PresetFiles, is_file, load};
use crate::error::problem::ManifestErrorKind;
use crate::protocol::Protocol;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// The default time limits grow to cover a recovery that takes at most this long.
const MAX_AWAITED_RECOVERY: Duration = Duration::from_mins(2);
/// A shorter recovery fits into the usual default limits.
const MIN_AWAITED_RECOVERY: Duration = Duration::from_secs(8);
/// The keys that select the kind of a Redis queue. Only one of them can be set.
const KINDS: [&str; 3] = ["list", "stream", "sorted_set"];

type Problem = (Span, Box<ManifestErrorKind>);
/// The library of each dependency that has one, with the span of its `uses` value.
pub(crate) type Libraries = BTreeMap<String, (Library, Span)>;

/// Expands every `uses` key, and every `consumes` key that names only a dependency.
///
/// Also raises the default `limits` if a dependency needs long to recover a job.
pub(crate) fn expand(
    file: &mut Node,
    root: &Path,
    files: &mut PresetFiles,
) -> Result<Libraries, Vec<Problem>> {
    let mut libraries = Libraries::new();
    let mut problems = Vec::new();
    let mut consumed = BTreeMap::new();
    let mut recoveries = Vec::new();
    for (name, dependency) in entries(file.child_mut("dependencies")) {
        let library = expand_dependency(dependency, root, files).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        let recovery = match dependency.child("recovery").and_then(Node::text) {
            Some(text) => rehearsal_core::duration::parse(text).ok(),
            None => library.as_ref().and_then(|(library, _)| library.recovery()),
        };
        recoveries.extend(recovery.filter(|recovery| *recovery <= MAX_AWAITED_RECOVERY));
        consumed.insert(name.clone(), consumed_queues(&name, dependency));
        libraries.extend(library.map(|library| (name, library)));
    }
    for (_, process) in entries(file.child_mut("processes")) {
        if let Some(consumes) = process.child_mut("consumes") {
            expand_consumes(consumes, &consumed);
        }
    }
    let longest = recoveries.into_iter().max();
    if let Some(recovery) = longest.filter(|recovery| *recovery > MIN_AWAITED_RECOVERY) {
        let idle = recovery.as_secs() * 5 / 4 + 10;
        let seconds = |count: u64| format!("{count}s");
        let limits = json!({ "limits": {
            "idle": seconds(idle),
            "step": seconds(idle + 10),
            "scenario": seconds(2 * (idle + 10)),
        }});
        add_defaults(file, &limits, file.span);
    }
    if problems.is_empty() {
        Ok(libraries)
    } else {
        Err(problems)
    }
}

/// Adds the queues of the preset that a dependency or one of its queues uses.
///
/// `uses` on a queue fills in only that queue. `uses` on the dependency adds all queues of the
/// preset. Returns the dependency's library, or else that of the first queue with `uses`.
fn expand_dependency(
    dependency: &mut Node,
    root: &Path,
    files: &mut PresetFiles,
) -> Result<Option<(Library, Span)>, Problem> {
    let protocol = dependency.child("protocol").and_then(Node::text);
    let Some(protocol) = protocol.and_then(crate::protocol::find).map(Protocol::key) else {
        return Ok(None);
    };
    let mut library_of = |uses: &str, span: Span| {
        let preset = load(uses, root, files).map_err(|kind| (span, Box::new(kind)))?;
        preset.library_for(protocol).ok_or_else(|| {
            let kind = ManifestErrorKind::PresetProtocol {
                preset: uses.to_owned(),
                protocol,
                supported: preset.protocols(),
            };
            (span, Box::new(kind))
        })
    };
    let mut found = None;
    // The queues that have no `uses` key of their own.
    let mut plain = Vec::new();
    for (name, queue) in entries(dependency.child_mut("queues")) {
        let Some((uses, span)) = uses(queue) else {
            plain.push(name);
            continue;
        };
        // `PRESET/PART` selects the preset's additional queue whose name ends with `PART`.
        let part = uses.rsplit_once('/').filter(|_| !is_file(&uses));
        let mut library = library_of(part.map_or(&uses, |(preset, _)| preset), span)?;
        add_one_queue(queue, &library, &name, part.map(|(_, part)| part), span)?;
        library.queues = vec![name];
        found.get_or_insert((library, span));
    }
    let Some((uses, span)) = uses(dependency) else {
        return Ok(found);
    };
    let mut library = library_of(&uses, span)?;
    let has_prefix = library.transport.default_prefix.is_some();
    if has_prefix {
        library.prefix = take_text(dependency, "prefix");
    }
    let main = main_queues(&library, dependency, plain);
    if !main.is_empty() {
        library.queues.clear();
    }
    for alias in main {
        let queues = dependency.child_mut("queues");
        let queue = queues.and_then(|queues| queues.child_mut(&alias));
        let name = queue.and_then(|queue| match protocol {
            "redis" => take_text(queue, "name"),
            // RabbitMQ needs that key too.
            "amqp" => Some(queue.child("name")?.text()?.to_owned()),
            _ => None,
        });
        let queue = dependency
            .child_mut("queues")
            .and_then(|queues| queues.child_mut(&alias));
        let prefix = queue
            .filter(|_| has_prefix)
            .and_then(|queue| take_text(queue, "prefix"));
        let owner = match prefix {
            Some(prefix) => {
                let other = Library {
                    queues: Vec::new(),
                    ..library.under(prefix)
                };
                library.prefixed.push_mut(other)
            }
            None => &mut library,
        };
        owner.queues.push(name.clone().unwrap_or(alias.clone()));
        owner.aliases.extend(name.map(|name| (name, alias)));
    }
    if library.queues.len() > 1 && library.has_one_queue() {
        let kind = ManifestErrorKind::PresetQueues { preset: uses };
        return Err((span, Box::new(kind)));
    }
    for owner in std::iter::once(&library).chain(&library.prefixed) {
        add_queues(dependency, owner, span);
    }
    Ok(Some((library, span)))
}

/// Adds the manifest's queues for each of the library's queues.
fn add_queues(dependency: &mut Node, library: &Library, span: Span) {
    for queue in &library.queues {
        for ((_, name), mut keys) in library.templates(queue) {
            let written = dependency
                .child("queues")
                .and_then(|queues| queues.child(&name));
            remove_overridden_kind(&mut keys, written);
            add_defaults(dependency, &json!({ "queues": { name: keys } }), span);
        }
    }
}

/// Returns the entries of `queues` that name one of the library's queues. The others override a
/// queue that the preset adds, or describe a table of the application.
fn main_queues(library: &Library, dependency: &Node, mut names: Vec<String>) -> Vec<String> {
    let all = names.iter().chain(&library.queues);
    let added = all.flat_map(|name| library.templates(name).into_keys());
    let added: Vec<String> = added
        .filter_map(|(is_added, name)| is_added.then_some(name))
        .collect();
    let is_own_table = |name: &str| {
        let queue = dependency
            .child("queues")
            .and_then(|queues| queues.child(name));
        queue
            .is_some_and(|queue| queue.child("table").is_some() && queue.child("waiting").is_some())
    };
    names.retain(|name| !added.contains(name) && !is_own_table(name));
    names
}

/// Fills in a queue that has its own `uses` key. `part` selects a queue other than the main one.
fn add_one_queue(
    queue: &mut Node,
    library: &Library,
    name: &str,
    part: Option<&str>,
    span: Span,
) -> Result<(), Problem> {
    let mut templates = library.templates(name).into_iter();
    let found = templates.find(|((is_added, name), _)| match part {
        Some(part) => *is_added && name.ends_with(part),
        None => true,
    });
    let Some((_, mut keys)) = found else {
        let kind = ManifestErrorKind::PresetPart {
            preset: library.preset.name.clone(),
            part: part.unwrap_or_default().to_owned(),
        };
        return Err((span, Box::new(kind)));
    };
    keys.remove("dead_letter");
    remove_overridden_kind(&mut keys, Some(queue));
    if let Value::Table(entries) = &mut queue.value {
        entries.retain(|(key, _)| key.text() != Some("uses"));
    }
    add_defaults(queue, &Json::Object(keys), span);
    Ok(())
}

/// Drops a preset's keys if the manifest makes the queue another kind of Redis key.
fn remove_overridden_kind(keys: &mut Map<String, Json>, written: Option<&Node>) {
    let is_other = |kind: &&str| {
        written.is_some_and(|node| node.child(kind).is_some()) && !keys.contains_key(*kind)
    };
    if KINDS.iter().any(is_other) {
        keys.clear();
    }
}

/// Removes `key` from a mapping if its value is text, and returns that.
fn take_text(node: &mut Node, key: &str) -> Option<String> {
    let text = node.child(key)?.text()?.to_owned();
    if let Value::Table(entries) = &mut node.value {
        entries.retain(|(name, _)| name.text() != Some(key));
    }
    Some(text)
}

fn uses(node: &Node) -> Option<(String, Span)> {
    let uses = node.child("uses")?;
    Some((uses.text()?.to_owned(), uses.span))
}

/// Returns the queues of a dependency that need a consumer, each as `dependency/queue`.
fn consumed_queues(name: &str, dependency: &mut Node) -> Vec<String> {
    let queues = entries(dependency.child_mut("queues"));
    let dead_letters = queues.iter().filter_map(|(_, queue)| {
        let target = queue.child("dead_letter")?;
        target.child("queue").unwrap_or(target).text()
    });
    let dead_letters: Vec<&str> = dead_letters.collect();
    let needs_consumer = |(queue, node): &&(String, &mut Node)| {
        let consumed = node.child("consumed").map(|flag| &flag.value);
        !dead_letters.contains(&queue.as_str()) && !matches!(consumed, Some(Value::Flag(false, _)))
    };
    let queues = queues.iter().filter(needs_consumer);
    queues.map(|(queue, _)| format!("{name}/{queue}")).collect()
}

/// Replaces the name of a dependency with its queues. For example, `broker` becomes
/// `[broker/orders, broker/mails]`.
fn expand_consumes(consumes: &mut Node, queues: &BTreeMap<String, Vec<String>>) {
    let queues_of = |node: &Node| queues.get(node.text()?).filter(|names| !names.is_empty());
    if let Some(queues) = queues_of(consumes) {
        consumes.value = from_json(&json!(queues), consumes.span).value;
    } else if let Value::List(items) = &mut consumes.value {
        let expanded = items.drain(..).flat_map(|item| match queues_of(&item) {
            Some(queues) => queues
                .iter()
                .map(|queue| from_json(&json!(queue), item.span))
                .collect(),
            None => vec![item],
        });
        *items = expanded.collect();
    }
}

/// Returns the entries of a mapping. Anything else is reported when the manifest is validated.
fn entries(node: Option<&mut Node>) -> Vec<(String, &mut Node)> {
    let Some(Value::Table(entries)) = node.map(|node| &mut node.value) else {
        return Vec::new();
    };
    let entries = entries.iter_mut();
    let named = entries.filter_map(|(key, value)| Some((key.text()?.to_owned(), value)));
    named.collect()
}

/// Adds the members of `defaults` that `node` lacks, at any depth.
fn add_defaults(node: &mut Node, defaults: &Json, span: Span) {
    let Json::Object(members) = defaults else {
        return;
    };
    if matches!(node.value, Value::Null) {
        node.value = Value::Table(Vec::new());
    }
    for (key, default) in members {
        if let Some(written) = node.child_mut(key) {
            add_defaults(written, default, span);
        } else if let Value::Table(entries) = &mut node.value {
            entries.push((from_json(&json!(key), span), from_json(default, span)));
        }
    }
}

fn from_json(value: &Json, span: Span) -> Node {
    let node = |value| from_json(value, span);
    let value = match value {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Flag(*flag, flag.to_string()),
        Json::Number(number) => Value::Number(number.to_string()),
        Json::String(text) => Value::Text(text.clone()),
        Json::Array(items) => Value::List(items.iter().map(node).collect()),
        Json::Object(members) => {
            let entry = |(key, value)| (from_json(&json!(key), span), node(value));
            Value::Table(members.iter().map(entry).collect())
        }
    };
    Node {
        value,
        span,
        key: None,
    }
}
