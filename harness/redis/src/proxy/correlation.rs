//! Extracts IDs from Redis calls and matches the calls against stages.
//!
//! A command is split into *parts* that can each belong to a different message. For example,
//! `LPUSH jobs a b` has one part for `a` and one for `b`. Each part becomes a [`Subject`], which
//! holds the IDs and other values that were found in that part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_manifest::lookup;
use rehearsal_manifest::protocol::redis::KeyPattern;
use rehearsal_manifest::protocol::redis::RedisConfig;
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};
use rehearsal_manifest::{
    CaptureSource, CorrelationRule, Dependency, Manifest, Pattern, Selector, Stage,
};
use rehearsal_proxy::call::{CallContext, Correlate, IdCandidate, Subject};
use rehearsal_proxy::intercept::Reply;

use super::call::{RedisReply, RedisRequest};
use super::command::Command;
use super::elements::Part;
use super::value::RespValue;
use super::view::Item;

impl Correlate for RedisRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        ids(manifest, dependency, self)
    }

    fn value_groups(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        let subjects = subjects(manifest, dependency, self, None).into_iter();
        subjects
            .map(|subject| IdCandidate::exact_values(subject.ids))
            .collect()
    }

    fn subjects_before(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        subjects(manifest, dependency, self, None)
    }

    fn subjects_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let Some(reply) = reply.get::<RedisReply>() else {
            return Some(self.subjects_before(manifest, dependency));
        };
        // An empty poll does not always have an empty reply. For example, `XREADGROUP` can return
        // the name of a stream without any entries.
        self.effective_commands(reply).find(|(command, result)| {
            !command.is_receive() || !command.received_elements(result).is_empty()
        })?;
        Some(subjects(manifest, dependency, self, Some(reply)))
    }

    fn durable_ids(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Vec<IdCandidate> {
        match reply.get::<RedisReply>() {
            Some(reply) => effective_ids(manifest, dependency, self, reply),
            _ => self.ids(manifest, dependency),
        }
    }

    fn matches(&self, context: CallContext<'_>, pattern: &Pattern) -> bool {
        match pattern {
            // `Pattern::Action` does not name a Redis command. It matches any command that receives
            // from the queue.
            Pattern::Action { queue, .. } => {
                let mut candidates = context.queues.iter().filter(|((dependency, name), _)| {
                    let is_wanted = queue.as_ref().is_none_or(|queue| queue == name);
                    dependency == context.dependency && is_wanted
                });
                candidates.any(|(_, name)| receives_from(name, self))
            }
            Pattern::Command { command, key } => {
                let mut commands = self.commands.iter();
                commands.any(|candidate| command_matches(candidate, command, key.as_ref()))
            }
            _ => false,
        }
    }

    fn stage_hit_before(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        match pattern {
            Pattern::Command { command, key } if !(stage.is_global() && pattern.is_receive()) => {
                stage_hits(context, stage, command, key.as_ref(), self, None)
            }
            _ => self
                .matches(context, pattern)
                .then(|| vec![Subject::default()]),
        }
    }

    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let (Pattern::Command { command, key }, Some(reply)) = (pattern, reply.get::<RedisReply>())
        else {
            let matches = self.matches(context, pattern);
            return matches.then(|| self.stage_subjects(context, stage));
        };
        let stage_hits = stage_hits(context, stage, command, key.as_ref(), self, Some(reply));
        if stage.is_global() && pattern.is_receive() {
            return stage_hits.map(|subjects| vec![Subject::without_message(subjects)]);
        }
        stage_hits
    }

    fn ids_in_item(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        item: &Item,
    ) -> Vec<IdCandidate> {
        ids_in_item(manifest, dependency, item)
    }

    fn normalize(&self, _: CallContext<'_>) -> Signature {
        Signature::Commands(super::normalize::normalized_commands(self))
    }

    fn examine(&self, _: &Signature, _: &Catalog) -> Facts {
        super::normalize::examine(self)
    }

    fn polled_queues(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
    ) -> Vec<(String, u32)> {
        receive_requests(manifest, dependency, self)
    }

    fn awaits_jobs(&self, manifest: &Manifest, dependency: &DependencyName) -> bool {
        let known = manifest.dependencies.get(dependency);
        let library = known.and_then(Dependency::library);
        match (library, &self.commands[..]) {
            (Some(library), [command]) if is_blocking_pop(command) => {
                has_only_keys(command, &library.bookkeeping())
            }
            _ => false,
        }
    }
}

fn is_blocking_pop(command: &Command) -> bool {
    command.name.starts_with('B') && command.is_receive()
}

/// Returns whether each key of `command` is one of `entries`, which may end with `*`.
fn has_only_keys(command: &Command, entries: &BTreeSet<String>) -> bool {
    command.keys().into_iter().all(|key| {
        entries.iter().any(|entry| match entry.strip_suffix('*') {
            Some(start) => key.starts_with(start.as_bytes()),
            None => key == entry.as_bytes(),
        })
    })
}

/// Returns `true` if the command's name is `name`. If the pattern `key` is given, at least one of
/// the command's keys must also match that pattern.
pub(crate) fn command_matches(command: &Command, name: &str, key: Option<&KeyPattern>) -> bool {
    // `EVAL` stands for a script however it is sent.
    (command.name == name || name == "EVAL" && command.name == "EVALSHA")
        && key.is_none_or(|pattern| {
            let mut keys = command.keys().into_iter();
            keys.any(|key| pattern.matches(&String::from_utf8_lossy(key)).is_some())
        })
}

/// Returns the candidate IDs in all commands of a request.
pub(crate) fn ids(
    manifest: &Manifest,
    dependency: &DependencyName,
    request: &RedisRequest,
) -> Vec<IdCandidate> {
    let parts = request.commands.iter().flat_map(Command::parts);
    parts
        .flat_map(|part| part_ids(manifest, dependency, &part))
        .collect()
}

/// Returns the candidate IDs in the commands that took effect.
pub(crate) fn effective_ids(
    manifest: &Manifest,
    dependency: &DependencyName,
    request: &RedisRequest,
    reply: &RedisReply,
) -> Vec<IdCandidate> {
    let parts = request
        .effective_commands(reply)
        .flat_map(|(command, result)| parts_after_reply(command, result));
    parts
        .flat_map(|part| part_ids(manifest, dependency, &part))
        .collect()
}

/// Returns the parts of a command, including the elements that it received.
fn parts_after_reply(command: &Command, result: &RespValue) -> Vec<Part> {
    if !command.is_receive() {
        return command.parts();
    }
    let received = command.received_elements(result).into_iter();
    received.map(|element| element.into_part(command)).collect()
}

/// Returns one subject for each part of a request. If `reply` is given, commands that had no effect
/// are skipped.
pub(crate) fn subjects(
    manifest: &Manifest,
    dependency: &DependencyName,
    request: &RedisRequest,
    reply: Option<&RedisReply>,
) -> Vec<Subject> {
    let parts: Vec<Part> = match reply {
        None => request.commands.iter().flat_map(Command::parts).collect(),
        Some(reply) => request
            .effective_commands(reply)
            .flat_map(|(command, result)| parts_after_reply(command, result))
            .collect(),
    };
    parts
        .iter()
        .map(|part| Subject {
            ids: part_ids(manifest, dependency, part),
            ..Subject::default()
        })
        .collect()
}

/// Returns the subjects of the commands that match a stage, or `None` if no command matches. If
/// `reply` is given, commands that had no effect are skipped.
fn stage_hits(
    context: CallContext<'_>,
    stage: &Stage,
    name: &str,
    key: Option<&KeyPattern>,
    request: &RedisRequest,
    reply: Option<&RedisReply>,
) -> Option<Vec<Subject>> {
    let matching: Vec<(&Command, Vec<Part>)> = match reply {
        None => {
            let matching = request
                .commands
                .iter()
                .filter(|command| command_matches(command, name, key));
            matching.map(|command| (command, command.parts())).collect()
        }
        Some(reply) => {
            let matching = request
                .effective_commands(reply)
                .filter(|(command, _)| command_matches(command, name, key));
            matching
                .map(|(command, result)| (command, parts_after_reply(command, result)))
                .collect()
        }
    };
    if matching.is_empty() {
        return None;
    }
    let manifest = context.manifest;
    let dependency = context.dependency;
    // If a matching command's own IDs identify no message, the IDs from the whole transaction are
    // used instead.
    let inherited: Arc<[IdCandidate]> = if request.transaction {
        ids(manifest, dependency, request).into()
    } else {
        Arc::default()
    };
    let mut subjects = Vec::new();
    for (command, parts) in matching {
        let fingerprint = command.idempotent_fingerprint().map(Arc::<str>::from);
        for part in parts {
            let mut ids = part_ids(manifest, dependency, &part);
            // If the stage's key pattern has a placeholder for an ID, as in `job:{job}`, extract
            // that ID from each matching key.
            if let Some(pattern) = key.filter(|pattern| pattern.has_id()) {
                let keys = part.keys.iter().map(|key| String::from_utf8_lossy(key));
                ids.extend(
                    keys.filter_map(|key| pattern.matches(&key).flatten())
                        .map(IdCandidate::Exact),
                );
            }
            subjects.push(Subject {
                ids,
                inherited: Arc::clone(&inherited),
                captured: captured(stage, &part),
                idempotent_state: fingerprint.clone(),
                ..Subject::default()
            });
        }
    }
    if subjects.is_empty() && reply.is_none() {
        subjects.push(Subject::default());
    }
    Some(subjects)
}

fn captured(stage: &Stage, part: &Part) -> BTreeMap<String, String> {
    let captures = stage.capture.iter();
    captures
        .filter_map(|(name, selector)| match selector {
            CaptureSource::Selector(selector) => {
                let found = select(part, selector).into_iter().next()?;
                Some((name.clone(), found))
            }
            CaptureSource::Bind(_) | CaptureSource::Column(_) => None,
        })
        .collect()
}

/// Returns the candidate IDs in one part of a command.
pub(crate) fn part_ids(
    manifest: &Manifest,
    dependency: &DependencyName,
    part: &Part,
) -> Vec<IdCandidate> {
    let fields = part.fields.iter().flat_map(|(name, value)| [name, value]);
    let all = part.keys.iter().chain(&part.texts).chain(fields);
    let mut ids: Vec<IdCandidate> = match manifest.messages.correlate.get(dependency) {
        None => all.filter_map(|text| IdCandidate::searched(text)).collect(),
        Some(CorrelationRule::AnyValue) => all.map(|text| IdCandidate::text(text)).collect(),
        Some(CorrelationRule::Selectors(selectors)) => selectors
            .iter()
            .flat_map(|selector| select(part, selector))
            .map(IdCandidate::Exact)
            .collect(),
        Some(CorrelationRule::Binds(_) | CorrelationRule::AnyBind) => Vec::new(),
    };
    ids.extend(entry_message_id(manifest, dependency, part).map(IdCandidate::Exact));
    ids
}

/// Returns the queue message ID for a part that refers to a stream entry.
///
/// If the part's consumer group is undeclared, uses any declared group of the stream. The entry
/// belongs to the same message in every group.
fn entry_message_id(
    manifest: &Manifest,
    dependency: &DependencyName,
    part: &Part,
) -> Option<String> {
    let entry = part.entry.as_ref()?;
    let stream = part.keys.first()?;
    let known = manifest.dependencies.get(dependency);
    let config = known.and_then(|known| known.config.get::<RedisConfig>());
    let queues = config.into_iter().flat_map(|config| config.queues.values());
    let mut groups = queues.filter(|queue| queue.key().as_bytes() == stream);
    let named_group = groups.clone().find(|queue| {
        matches!((&queue.kind, &part.group), (KeyKind::Stream { group, .. }, Some(named_group)) if named_group == group)
    });
    let queue = named_group.or_else(|| groups.next());
    let name = queue.map_or_else(
        || String::from_utf8_lossy(stream).into_owned(),
        RedisQueue::name,
    );
    Some(entry_id(&name, entry))
}

/// Returns the candidate IDs in a queue element.
pub(crate) fn ids_in_item(
    manifest: &Manifest,
    dependency: &DependencyName,
    item: &Item,
) -> Vec<IdCandidate> {
    let part = Part {
        texts: if item.entry_id.is_none() {
            vec![item.body.clone()]
        } else {
            Vec::new()
        },
        fields: item.fields.clone(),
        ..Part::default()
    };
    part_ids(manifest, dependency, &part)
}

/// Returns the queues that a request receives from. Each entry holds the queue's name on the server
/// and the maximum number of elements requested.
fn receive_requests(
    manifest: &Manifest,
    dependency: &DependencyName,
    request: &RedisRequest,
) -> Vec<(String, u32)> {
    let known = manifest.dependencies.get(dependency);
    let Some(RedisConfig { queues }) = known.and_then(|known| known.config.get()) else {
        return Vec::new();
    };
    let commands = request.commands.iter();
    commands
        .flat_map(|command| {
            let candidates = queues.values();
            candidates.filter_map(|queue| Some((queue.name(), command.requested_count(queue)?)))
        })
        .collect()
}

/// Returns `true` if a request receives from the queue with this server-side name.
///
/// The name is a key, or `STREAM/GROUP` for a consumer group. `ZRANGE` and scripts count as well,
/// because a library can poll with them.
pub(crate) fn receives_from(name: &str, request: &RedisRequest) -> bool {
    request.commands.iter().any(|command| {
        let keys = command.keys().into_iter();
        let mut keys = keys.map(|key| String::from_utf8_lossy(key));
        let is_receive = command.is_receive() || command.name.starts_with("ZRANGE");
        let names_group = |key: &str| {
            let group = name
                .strip_prefix(key)
                .and_then(|rest| rest.strip_prefix('/'));
            group.is_some_and(|group| match command.group() {
                Some(actual) => actual == group,
                None => command.option(group).is_some(),
            })
        };
        (is_receive || command.is_script())
            && (command.touches_key(name) || keys.any(|key| names_group(&key)))
    })
}

/// Returns the queue message ID for a stream entry. The result includes the queue's name, because
/// the same entry ID can occur in other streams and other consumer groups.
pub(super) fn entry_id(queue: &str, entry: &[u8]) -> String {
    format!("{queue}/{}", String::from_utf8_lossy(entry))
}

fn select(part: &Part, selector: &Selector) -> Vec<String> {
    let read = |content: &Bytes| lookup::lookup_content(selector, content);
    match selector {
        Selector::Body(_) => part.texts.iter().flat_map(read).collect(),
        Selector::Attribute(name, _) => {
            let named = part
                .fields
                .iter()
                .filter(|(field, _)| field == name.as_bytes());
            named.flat_map(|(_, value)| read(value)).collect()
        }
        Selector::Key(pattern) => {
            let keys = part.keys.iter().map(|key| String::from_utf8_lossy(key));
            keys.filter_map(|key| pattern.matches(&key).flatten())
                .collect()
        }
        Selector::Header(..) | Selector::Path(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blocking_pop_from_a_key_of_the_library_awaits_jobs() {
        let text = "{ version: 1, name: s, messages: { submit: { command: sh } },
            dependencies: { redis: { protocol: redis, provide: embedded, address: 6379, uses: bullmq } },
            processes: { worker: { command: sh, consumes: redis } } }";
        let manifest = Manifest::parse(std::path::Path::new("rehearsal.yaml"), text).unwrap();
        let awaits_jobs = |name: &str, key: &str| {
            let command = Command::new(&[name.as_bytes(), key.as_bytes(), b"5"]);
            RedisRequest::single(command).awaits_jobs(&manifest, &"redis".into())
        };
        assert!(awaits_jobs("BZPOPMIN", "bull:default:marker"));
        assert!(!awaits_jobs("ZPOPMIN", "bull:default:marker"));
        // A job that waits for a lock is still at work.
        assert!(!awaits_jobs("BLPOP", "lock-signal:stock"));
    }
}
