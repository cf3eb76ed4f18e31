//! Proposes the queues that the traffic shows on Redis, SQS and `RabbitMQ`, if no preset declares them.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::Signature;
use rehearsal_manifest::presets;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_manifest::protocol::amqp::AMQP;
use rehearsal_manifest::protocol::kafka::KafkaConfig;
use rehearsal_manifest::protocol::redis::{REDIS, RedisConfig};
use rehearsal_manifest::{Editor, Manifest, NewValue};
use rehearsal_redis::proxy::{Command, RedisRequest};

use super::names::yaml_string;
use super::observed::ObservedRun;
use crate::draft::kafka_queue;
use crate::draft::manifest_name;

/// Adds the queues of each dependency that has none. Returns a description of each addition.
pub(super) fn add(editor: &mut Editor, manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
    let mut added = Vec::new();
    for (name, dependency) in manifest
        .dependencies
        .iter()
        .filter(|(_, dependency)| dependency.preset.is_none())
    {
        if let Some(config) = dependency.config.get::<KafkaConfig>() {
            added.extend(add_subscriptions(
                editor,
                name,
                config,
                &undeclared(runs, name).collect(),
            ));
            continue;
        }
        let mut queues = BTreeMap::new();
        if dependency.config.queues().is_empty() {
            let commands = runs.iter().map(|run| {
                let requests = run
                    .calls_to(name)
                    .filter_map(|recorded| recorded.call.request.get::<RedisRequest>());
                requests.flat_map(|request| &request.commands).collect()
            });
            queues = redis_queues(&commands.collect::<Vec<_>>());
        }
        for queue in undeclared(runs, name) {
            let (key, value) = entry(dependency.protocol, queue);
            queues.insert(key, value);
        }
        added.extend(
            queues
                .iter()
                .filter_map(|(key, value)| insert(editor, name, key, value)),
        );
    }
    added
}

/// Returns the key and the value that declare `queue`. Its name may not be a valid key.
pub(super) fn entry(protocol: &'static dyn Protocol, queue: &str) -> (String, String) {
    match manifest_name(queue) {
        key if protocol == AMQP && key != queue => {
            (key, format!("{{ name: {} }}", yaml_string(queue)))
        }
        _ if protocol == REDIS => presets::queue_entry(queue),
        _ => (queue.to_owned(), "{}".to_owned()),
    }
}

/// Declares each of the Kafka `subscriptions`, which are `TOPIC` or `TOPIC@GROUP`.
fn add_subscriptions(
    editor: &mut Editor,
    dependency: &DependencyName,
    config: &KafkaConfig,
    subscriptions: &BTreeSet<&String>,
) -> Vec<String> {
    let mut added = Vec::new();
    for subscription in subscriptions {
        let (topic, group) = subscription.split_once('@').unwrap_or((subscription, ""));
        let usual_name = manifest_name(topic);
        // `--submit` declares a topic before its group is known.
        let incomplete = config.queue_for(topic, None);
        let path = [
            "dependencies",
            dependency.as_str(),
            "queues",
            incomplete.unwrap_or(&usual_name),
        ];
        if incomplete.is_some() && !editor.has(&[&path[..], &["group"]].concat()) {
            let inserted = editor.insert(&path, "group", &NewValue::Line(yaml_string(group)), &[]);
            added.extend(
                inserted
                    .ok()
                    .map(|()| format!("{}.group: {group}", path.join("."))),
            );
        } else {
            let name = if editor.has(&path) {
                manifest_name(subscription)
            } else {
                usual_name
            };
            added.extend(insert(
                editor,
                dependency,
                &name,
                &kafka_queue(&name, subscription),
            ));
        }
    }
    added
}

/// Returns the queues of `dependency` that the processes use, but that the manifest lacks.
pub(super) fn undeclared<'a>(
    runs: &'a [ObservedRun],
    dependency: &'a DependencyName,
) -> impl Iterator<Item = &'a String> {
    // A name that differs between the runs is that of a temporary queue.
    let is_lasting = |queue: &&_| runs.iter().all(|run| run.undeclared_queues.contains(queue));
    let queues = runs.iter().flat_map(|run| &run.undeclared_queues);
    let queues = queues.filter(is_lasting);
    queues.filter_map(move |(owner, queue)| (owner == dependency).then_some(queue))
}

/// Describes a worker that has handled a message although the manifest has no queue.
pub(super) fn describe_unknown(manifest: &Manifest, runs: &[ObservedRun]) -> Option<String> {
    let calls = &runs
        .first()
        .filter(|_| manifest.queues().next().is_none())?
        .calls;
    calls.iter().find_map(|recorded| {
        let role = ObservedRun::role(recorded)?;
        let process = manifest.processes.get(role)?;
        let is_job = !process.listens && process.every.is_none() && !recorded.messages.is_empty();
        is_job.then(|| format!(
            "`{role}` gets its work from a queue or a library that is not known, so `explore` cannot deliver a job twice \
             and compares the library's own records; its first call for a message goes to `{}`",
            recorded.call.dependency
        ))
    })
}

/// Describes the declared queues that no call has named. Their names are probably wrong.
pub(super) fn describe_unused(manifest: &Manifest, runs: &[ObservedRun]) -> Option<String> {
    let mut unused = Vec::new();
    for (name, dependency) in &manifest.dependencies {
        let calls = || runs.iter().flat_map(|run| run.calls_to(name));
        let config = &dependency.config;
        let is_used = |queue: &str| {
            match config.get::<RedisConfig>() {
            Some(redis) => {
                let key = redis.queues[queue].key();
                let requests = calls().filter_map(|call| call.call.request.get::<RedisRequest>());
                let mut commands = requests.flat_map(|request| &request.commands);
                commands.any(|command| command.keys().iter().any(|used| **used == *key.as_bytes()))
            }
            None => calls().any(|call| {
                matches!(&call.normalized.signature, Signature::Action { queue: Some(used), .. } if used == queue)
            }),
        }
        };
        // A table shows in no call's name, and neither does a Kafka group.
        if dependency.protocol.is_database() || config.get::<KafkaConfig>().is_some() {
            continue;
        }
        // A preset adds queues, such as one for retries, that a run without faults does not need.
        let queues: Vec<&str> = match dependency.library() {
            Some(library) => library.main_queues(),
            None => config.queues().into_iter().map(String::as_str).collect(),
        };
        // Dramatiq's script gets the name of a queue, and builds its keys.
        let is_in_script = |queue: &str| {
            let requests = calls().filter_map(|call| call.call.request.get::<RedisRequest>());
            let mut scripts = requests
                .flat_map(|request| &request.commands)
                .filter(|command| command.name.starts_with("EVAL"));
            scripts.any(|script| {
                script
                    .arguments
                    .iter()
                    .any(|word| **word == *queue.as_bytes())
            })
        };
        let queues = queues.into_iter().filter(|queue| {
            !config.is_dead_letter(queue) && !is_used(queue) && !is_in_script(queue)
        });
        unused.extend(queues.map(|queue| format!("`{name}/{queue}`")));
    }
    (!unused.is_empty()).then(|| {
        format!(
            "no process has used {}; if that is not expected, correct the name under `queues`",
            unused.join(", ")
        )
    })
}

/// Describes a Redis queue without a preset whose library keeps more keys beside it.
pub(super) fn describe_unknown_keys(manifest: &Manifest, runs: &[ObservedRun]) -> Option<String> {
    manifest.dependencies.iter().find_map(|(name, dependency)| {
        let RedisConfig { queues } = dependency.config.get()?;
        let mut ignored = manifest.explore.ignore.iter();
        if dependency.preset.is_some() || ignored.any(|address| address.starts_with(name.as_str())) {
            return None;
        }
        let calls = runs.first()?.calls_to(name);
        let requests = calls.filter_map(|recorded| recorded.call.request.get::<RedisRequest>());
        let keys: BTreeSet<String> = requests
            .flat_map(|request| &request.commands)
            .flat_map(Command::keys)
            .map(|key| String::from_utf8_lossy(key).into_owned())
            .collect();
        let prefix = queues.values().find_map(|queue| library_prefix(queue.key(), &keys))?;
        let entries: Vec<String> = library_keys(prefix, &keys)
            .iter()
            .map(|key| format!("\"{name}/{key}\""))
            .collect();
        Some(format!(
            "the keys `{prefix}*` seem to belong to a library that has no preset, so `explore` would \
             report its records of a retry; add `ignore: [{}]` under `explore`",
            entries.join(", ")
        ))
    })
}

/// Returns patterns for those `keys` of a fault-free run that start with `prefix`.
///
/// The rest of the namespace must stay compared. It has the library's list of failed jobs, and a
/// job that cannot succeed counts as lost without such a record.
fn library_keys(prefix: &str, keys: &BTreeSet<String>) -> BTreeSet<String> {
    let names = keys.iter().filter_map(|key| key.strip_prefix(prefix));
    names
        .map(|name| {
            // A part with a digit is an ID, which differs in other runs.
            let parts = name.split(':').map(|part| {
                let is_id = part.contains(|character: char| character.is_ascii_digit());
                if is_id { "*" } else { part }
            });
            format!("{prefix}{}", parts.collect::<Vec<_>>().join(":"))
        })
        .collect()
}

/// Returns the namespace of `queue`, such as `bq:orders:`, if it has as many `keys` as a library uses.
fn library_prefix<'q>(queue: &'q str, keys: &BTreeSet<String>) -> Option<&'q str> {
    /// A queue without a library has keys for its waiting, running and failed jobs.
    const MAX_PLAIN_KEYS: usize = 3;
    let prefix = &queue[..=queue.rfind(':')?];
    // A namespace of one word, such as `shop:`, usually has the application's data too.
    let is_nested = prefix.matches(':').count() > 1;
    let inside = keys.iter().filter(|key| key.starts_with(prefix));
    (is_nested && inside.count() > MAX_PLAIN_KEYS).then_some(prefix)
}

/// Adds one queue unless it is there, and returns the description.
pub(super) fn insert(
    editor: &mut Editor,
    dependency: &DependencyName,
    key: &str,
    value: &str,
) -> Option<String> {
    let path = ["dependencies", dependency.as_str(), "queues"];
    if editor.has(&[&path[..], &[key]].concat()) {
        return None;
    }
    let inserted = if editor.has(&path) {
        editor.insert(&path, key, &NewValue::Line(value.to_owned()), &[])
    } else {
        editor.insert(
            &path[..2],
            "queues",
            &NewValue::Line(format!("{{ {key}: {value} }}")),
            &[],
        )
    };
    inserted
        .ok()
        .map(|()| format!("dependencies.{dependency}.queues.{key}: {value}"))
}

/// How a command takes elements from a key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    key: String,
    /// `list`, `stream` or `sorted_set`.
    kind: &'static str,
    group: Option<String>,
}

/// Returns the keys that were filled and consumed in every run, each with its manifest entry.
fn redis_queues(runs: &[Vec<&Command>]) -> BTreeMap<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let keys = |command: &Command| {
        command
            .keys()
            .into_iter()
            .map(|key| text(key))
            .collect::<Vec<_>>()
    };
    // For each source: the runs that consume it, and the keys to which its elements move.
    let mut sources: BTreeMap<Source, (BTreeSet<usize>, BTreeSet<String>)> = BTreeMap::new();
    for (run, commands) in runs.iter().enumerate() {
        for command in commands {
            let mut from = keys(command);
            // A blocking command such as `BLPOP` takes elements in the same way as `LPOP`.
            let name = command.name.trim_start_matches('B');
            let (kind, to) = match name {
                "LPOP" | "RPOP" | "LMPOP" => ("list", None),
                "LMOVE" | "RPOPLPUSH" => ("list", from.pop()),
                "ZPOPMIN" | "ZPOPMAX" => ("sorted_set", None),
                "XREADGROUP" => ("stream", None),
                _ => continue,
            };
            for key in from {
                let group = command
                    .arguments
                    .get(1)
                    .filter(|_| kind == "stream")
                    .map(|group| text(group));
                let (runs, processing) = sources.entry(Source { key, kind, group }).or_default();
                runs.insert(run);
                processing.extend(to.clone());
            }
        }
    }
    let fills = |command: &&&Command| {
        ["LPUSH", "RPUSH", "XADD", "ZADD", "EVAL", "EVALSHA"].contains(&&*command.name)
    };
    let filled: BTreeSet<String> = runs
        .iter()
        .flatten()
        .filter(fills)
        .flat_map(|command| keys(command))
        .collect();
    sources.retain(|source, (seen, _)| seen.len() == runs.len() && filled.contains(&source.key));
    let entries = sources
        .iter()
        .map(|(Source { key, kind, group }, (_, processing))| {
            let mut parts = vec![format!("{kind}: {}", yaml_string(key))];
            parts.extend(
                group
                    .iter()
                    .map(|group| format!("group: {}", yaml_string(group))),
            );
            parts.extend(
                common_pattern(processing)
                    .map(|pattern| format!("processing: {}", yaml_string(&pattern))),
            );
            let has_siblings = sources.keys().filter(|source| source.key == *key).count() > 1;
            let name = group
                .as_ref()
                .filter(|_| has_siblings)
                .map_or(key.clone(), |group| format!("{key}-{group}"));
            (manifest_name(&name), format!("{{ {} }}", parts.join(", ")))
        });
    entries.collect()
}

/// Returns a pattern for keys that may end with a worker's ID, such as `doing:*`.
fn common_pattern(keys: &BTreeSet<String>) -> Option<String> {
    let first = keys.first()?;
    let last = keys.last()?;
    if first == last {
        return Some(first.clone());
    }
    let common: String = first
        .chars()
        .zip(last.chars())
        .take_while(|(a, b)| a == b)
        .map(|pair| pair.0)
        .collect();
    // Two IDs can start with the same characters by chance.
    Some(format!(
        "{}*",
        &common[..=common.rfind([':', '-', '_', '.'])?]
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queues(runs: [&str; 2]) -> Vec<String> {
        let parse =
            |line: &str| Command::new(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        let runs = runs.map(|run| run.split(", ").map(parse).collect::<Vec<_>>());
        let found = redis_queues(
            &runs
                .iter()
                .map(|run| run.iter().collect())
                .collect::<Vec<_>>(),
        );
        found
            .iter()
            .map(|(name, value)| format!("{name}: {value}"))
            .collect()
    }

    #[test]
    fn a_queue_is_a_key_that_every_run_fills_and_consumes() {
        assert_eq!(
            queues([
                "LPUSH a:b x, BRPOP a:b idle 0, RPUSH r1 x, BLPOP r1 0",
                "LPUSH a:b x, BRPOP a:b idle 0"
            ]),
            [r#"a-b: { list: "a:b" }"#]
        );
        let stream = "XADD s * k v, XREADGROUP GROUP g c STREAMS s >";
        assert_eq!(queues([stream, stream]), ["s: { stream: s, group: g }"]);
    }

    #[test]
    fn a_processing_key_with_an_id_becomes_a_pattern() {
        assert_eq!(
            queues([
                "LPUSH q x, BLMOVE q doing:417 LEFT LEFT 0",
                "BRPOPLPUSH q doing:42 0"
            ]),
            [r#"q: { list: q, processing: "doing:*" }"#]
        );
    }

    #[test]
    fn a_dotted_queue_of_a_preset_gets_a_valid_key() {
        let (key, value) = entry(AMQP, "sms.queue");
        let text = format!(
            "{{ version: 1, name: s, processes: {{ worker: {{ command: sh }} }}, messages: {{ submit: {{ command: sh }} }},
            dependencies: {{ broker: {{ protocol: amqp, provide: embedded, uses: spring-amqp, queues: {{ {key}: {value} }} }} }} }}"
        );
        Manifest::parse("rehearsal.yaml".as_ref(), &text).unwrap();
        assert_eq!(value, "{ name: sms.queue }");
    }

    #[test]
    fn only_the_keys_of_a_fault_free_run_are_ignored() {
        let keys = ["q:a:jobs", "q:a:lock:17", "q:a:lock:9f3c", "stock"].map(str::to_owned);
        assert_eq!(
            Vec::from_iter(library_keys("q:a:", &keys.into())),
            ["q:a:jobs", "q:a:lock:*"]
        );
    }

    #[test]
    fn a_library_has_many_keys_in_the_namespace_of_its_queue() {
        let keys = |text: &str| text.split(' ').map(str::to_owned).collect();
        assert_eq!(
            library_prefix("bq:a:new", &keys("bq:a:new bq:a:active bq:a:jobs bq:a:id")),
            Some("bq:a:")
        );
        assert_eq!(
            library_prefix("bq:a:new", &keys("bq:a:new bq:a:active stock price")),
            None
        );
        assert_eq!(
            library_prefix(
                "shop:new",
                &keys("shop:new shop:active shop:stock shop:price")
            ),
            None
        );
    }
}
