//! Proposes stages for the calls that a system makes, and picks a likely terminal state.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_engine::rehearsal::RecordedCall;
use rehearsal_manifest::protocol::QueueOperation;
use rehearsal_manifest::{Entry, Manifest};
use rehearsal_proxy::call::DurableStatement as _;
use rehearsal_proxy::http;
use rehearsal_proxy::http::{HttpReply, HttpRequest};
use rehearsal_sql::{SqlReply, SqlRequest, Statement};
use rehearsal_sqs::proxy::{SqsReply, SqsRequest};

use super::names;
use super::observed::{ObservedRun, is_delivery};

/// A call that may become a stage. The call has a durable effect, and a process makes it for every
/// message.
struct Candidate {
    role: RoleName,
    normalized: NormalizedCall,
    /// The call in manifest syntax.
    call: String,
    /// The preferred stage name.
    name: String,
    /// Tells this stage from another with the same name: a queue, such as `from orders`, or a longer
    /// part of its statement.
    detail: Option<String>,
    /// The database and table that the call inserts into.
    inserts_into: Option<(DependencyName, String)>,
    /// Whether the call is a request whose route has an idempotency key.
    is_deduplicated: bool,
    /// What the call does, if it only sends, receives or deletes a queue message.
    queue_operation: Option<QueueOperation>,
}

/// The proposed manifest entries.
#[derive(Default)]
pub(super) struct Stages {
    pub(super) entries: Vec<Entry>,
    /// The entry for `terminal`, which names the stage at which a message is finished.
    pub(super) terminal: Option<Entry>,
    /// Whether it is a bug if the terminal stage takes effect twice. That holds for a plain insert, and for a
    /// request with an idempotency key, whose repeats do not count. Another repeated update or request may be harmless.
    pub(super) is_reached_once: bool,
    /// The entry for `totals`. It expects the terminal stage to insert one row per finished
    /// message.
    pub(super) total: Option<Entry>,
}

/// Proposes a stage for each call that the system made for all messages, in all runs.
pub(super) fn propose(
    manifest: &Manifest,
    runs: &[ObservedRun],
    messages: &[MessageName],
) -> Stages {
    let mut candidates: Vec<Candidate> = Vec::new();
    for role in manifest.processes.keys() {
        candidates.extend(candidates_for_role(manifest, role, runs, messages));
    }
    let stage_names: Vec<String> = unique_names(&candidates)
        .iter()
        .map(|name| names::yaml_string(name))
        .collect();
    let stages = candidates
        .iter()
        .zip(&stage_names)
        .map(|(one, name)| Entry {
            key: name.clone(),
            value: format!("{{ process: {}, after: {} }}", one.role, one.call),
            comment: None,
        });
    let terminal = last_effect(manifest, &candidates, runs, messages);
    let total = terminal.and_then(|index| row_count(&candidates[index], &stage_names[index]));
    Stages {
        entries: stages.chain(checkpoint_stages(manifest, runs)).collect(),
        is_reached_once: terminal.is_some_and(|index| {
            let last = &candidates[index];
            last.inserts_into.is_some() || last.is_deduplicated
        }),
        terminal: terminal.map(|index| Entry {
            key: "done".to_owned(),
            value: format!("{{ stage: {} }}", stage_names[index]),
            comment: None,
        }),
        total,
    }
}

/// Returns a total that compares the hits of `stage` with the rows of its table, if it is an insert.
fn row_count(candidate: &Candidate, stage: &str) -> Option<Entry> {
    let (dependency, table) = candidate.inserts_into.as_ref()?;
    let query = names::yaml_string(&format!("select count(*) from {table}"));
    Some(Entry {
        key: "done".to_owned(),
        value: format!(
            "{{ observed: {{ add: [{stage}], distinct: true }}, reported: {{ \
             dependency: {dependency}, query: {query} }} }}"
        ),
        comment: None,
    })
}

/// Returns a stage for each checkpoint that a process reported.
fn checkpoint_stages(manifest: &Manifest, runs: &[ObservedRun]) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for role in manifest.processes.keys() {
        for stage in runs.iter().flat_map(|run| run.checkpoints(role)) {
            let key = names::yaml_string(&stage);
            if !entries.iter().any(|entry| entry.key == key) {
                entries.push(Entry {
                    value: format!("{{ process: {role}, checkpoint: {key} }}"),
                    key,
                    comment: None,
                });
            }
        }
    }
    entries
}

fn candidates_for_role(
    manifest: &Manifest,
    role: &RoleName,
    runs: &[ObservedRun],
    messages: &[MessageName],
) -> Vec<Candidate> {
    let durable_calls = |run: usize| {
        let calls = runs[run].calls.iter();
        calls.filter(|recorded| {
            ObservedRun::role(recorded) == Some(role) && has_durable_effect(manifest, recorded)
        })
    };
    let mut candidates: Vec<Candidate> = Vec::new();
    for recorded in durable_calls(0) {
        if candidates
            .iter()
            .any(|one| one.normalized == recorded.normalized)
        {
            continue;
        }
        let is_made_for_all = (0..runs.len()).all(|run| {
            let same = durable_calls(run).filter(|other| other.normalized == recorded.normalized);
            let correlated: BTreeSet<MessageName> =
                same.flat_map(|other| other.messages.clone()).collect();
            messages.iter().all(|message| correlated.contains(message))
        });
        if is_made_for_all {
            candidates.extend(candidate_for_call(manifest, role, runs, recorded));
        }
    }
    candidates
}

/// Returns whether a call had a durable effect.
fn has_durable_effect(manifest: &Manifest, recorded: &RecordedCall) -> bool {
    let (request, Some(reply)) = (&recorded.call.request, recorded.reply.as_deref()) else {
        return false;
    };
    if let (Some(request), Some(reply)) = (request.get::<SqsRequest>(), reply.get::<SqsReply>()) {
        let queue_actions = [
            "SendMessage",
            "SendMessageBatch",
            "DeleteMessage",
            "DeleteMessageBatch",
        ];
        return reply.error.is_none()
            && (queue_actions.contains(&request.action.as_str())
                || is_delivery(manifest, recorded));
    }
    if let (Some(request), Some(reply)) = (request.get::<HttpRequest>(), reply.get::<HttpReply>()) {
        return (200..300).contains(&reply.status) && !http::is_read_only(&request.method);
    }
    recorded.durable
}

/// Writes a call as a stage. Returns `None` if the manifest has no syntax for it, as for a Redis
/// transaction.
fn candidate_for_call(
    manifest: &Manifest,
    role: &RoleName,
    runs: &[ObservedRun],
    recorded: &RecordedCall,
) -> Option<Candidate> {
    let dependency = &recorded.call.dependency;
    // Skip calls between processes, because they do not go to a dependency.
    manifest.dependencies.get(dependency)?;
    let new_candidate = |call: String, name: String, detail: Option<String>| Candidate {
        role: role.clone(),
        normalized: recorded.normalized.clone(),
        call,
        name: names::stage_name(&name),
        detail,
        inserts_into: None,
        is_deduplicated: false,
        queue_operation: None,
    };
    // The manifest must not get a secret. In a path, a wildcard replaces it. Any other call that has
    // one cannot become a stage.
    let mut signature = recorded.normalized.masked().signature;
    if let Signature::Request { path, .. } = &mut signature {
        *path = manifest.normalize_path(&recorded.normalized.dependency, path);
    } else if signature != recorded.normalized.signature {
        return None;
    }
    match &signature {
        Signature::Action { action, queue } => {
            // A stage can name only a declared queue. A Kafka topic that nobody reads need not be one.
            let declared = manifest.dependencies[dependency].config.queues();
            let queue = queue.as_ref().filter(|queue| declared.contains(queue))?;
            let action = action.strip_suffix("Batch").unwrap_or(action);
            let operation = manifest.protocol_of(dependency).queue_operation(action)?;
            let (name, preposition) = match operation {
                QueueOperation::Receive => ("received", "from"),
                QueueOperation::Delete => ("deleted", "from"),
                QueueOperation::Send => ("sent", "to"),
            };
            let call = format!("{{ dependency: {dependency}, action: {action}, queue: {queue} }}");
            Some(Candidate {
                queue_operation: Some(operation),
                ..new_candidate(
                    call,
                    name.to_owned(),
                    Some(format!("{preposition} {}", names::stage_name(queue))),
                )
            })
        }
        Signature::Request { method, path } => {
            let path = as_pattern(manifest, dependency, path);
            let request = names::yaml_string(&format!("{method} {path}"));
            let call = format!("{{ dependency: {dependency}, request: {request} }}");
            let fixed = path
                .split('/')
                .filter(|segment| !segment.starts_with(['{', '*']));
            let name = format!("{method} {}", fixed.collect::<Vec<_>>().join("/"));
            Some(Candidate {
                is_deduplicated: has_key(manifest, dependency, method, &path),
                ..new_candidate(call, name, None)
            })
        }
        Signature::Statements(_) | Signature::Commit(_) => {
            let statement = main_statement(runs, recorded)?;
            // The pattern is the shortest text that matches none of the process's other statements.
            let others = other_statements(runs, role, statement);
            let text = names::statement(statement, &others)?;
            let call = format!(
                "{{ dependency: {dependency}, transaction: {} }}",
                names::yaml_string(&text)
            );
            // Do not set `inserts_into` for an upsert, because an upsert may write without adding a
            // row.
            let is_upsert = ["do update", "on duplicate key update"]
                .into_iter()
                .any(|clause| statement.sql.find(&clause.into()).is_some());
            let table = names::inserted_table(statement).filter(|_| !is_upsert);
            Some(Candidate {
                inserts_into: table.map(|table| (dependency.clone(), table)),
                ..new_candidate(
                    call,
                    names::verb_and_table(statement)?,
                    Some(names::stage_name(&text.to_lowercase())),
                )
            })
        }
        Signature::Commands(commands) => {
            let [command] = commands.as_slice() else {
                return None;
            };
            let mut words = command.split_whitespace();
            let name = words.next()?;
            let key = words.next();
            let key_field = key.map_or_else(String::new, |key| {
                let key = serde_json::Value::from(key.replace("{}", "*"));
                format!(", key: {key}")
            });
            let call = format!("{{ dependency: {dependency}, command: {name}{key_field} }}");
            // A script can have a dozen keys, and the pattern has only the first.
            Some(new_candidate(
                call,
                format!("{name} {}", key.unwrap_or_default()),
                None,
            ))
        }
    }
}

/// Converts a normalized URL path such as `/labels/{}` to manifest syntax. Returns the path of the
/// matching route if there is one, and a pattern such as `/labels/*` otherwise.
fn as_pattern(manifest: &Manifest, dependency: &DependencyName, path: &str) -> String {
    let mut routes = manifest.dependencies[dependency].routes().iter();
    let route = routes.find(|route| manifest.normalize_path(dependency, &route.path) == path);
    route.map_or_else(|| path.replace("{}", "*"), |route| route.path.clone())
}

/// Returns whether the route with this method and path has an idempotency key.
fn has_key(manifest: &Manifest, dependency: &DependencyName, method: &str, path: &str) -> bool {
    let mut routes = manifest.dependencies[dependency].routes().iter();
    routes.any(|route| route.method == method && route.path == path && route.key_header.is_some())
}

/// Returns the write that best describes a committed transaction. Prefers statements with a message
/// ID, and then inserts.
fn main_statement<'s>(runs: &[ObservedRun], recorded: &'s RecordedCall) -> Option<&'s Statement> {
    let reply = recorded.reply.as_deref()?.get::<SqlReply>()?;
    let has_id = |statement: &&Statement| {
        let is_known = |value: &String| runs.iter().any(|run| run.known_ids.contains_key(value));
        statement.values().iter().any(is_known)
    };
    let wrote = || {
        reply
            .durable
            .iter()
            .filter(|one| one.row_count.is_some_and(|rows| rows > 0))
    };
    let inserts = || wrote().filter(|one| names::inserted_table(one).is_some());
    inserts()
        .find(has_id)
        .or_else(|| wrote().rfind(has_id))
        .or_else(|| inserts().next_back())
        .or_else(|| wrote().next_back())
}

/// Returns the process's statements that differ from `own`, ignoring values.
fn other_statements<'s>(
    runs: &'s [ObservedRun],
    role: &RoleName,
    own: &Statement,
) -> Vec<&'s Statement> {
    let calls = runs.iter().flat_map(|run| &run.calls);
    let calls = calls.filter(|recorded| ObservedRun::role(recorded) == Some(role));
    let requests = calls.filter_map(|recorded| recorded.call.request.get::<SqlRequest>());
    names::other_statements(own, requests.flat_map(|request| &request.statements))
}

/// Returns a unique stage name for each candidate. Names that collide get their
/// [detail](Candidate::detail), then the process name, and finally a number.
fn unique_names(candidates: &[Candidate]) -> Vec<String> {
    let plain: Vec<String> = candidates.iter().map(|one| one.name.clone()).collect();
    let is_unique = |names: &[String], index: usize| {
        names.iter().filter(|name| **name == names[index]).count() == 1
    };
    let detailed: Vec<String> = candidates
        .iter()
        .enumerate()
        .map(|(index, one)| match &one.detail {
            Some(_) if is_unique(&plain, index) => one.name.clone(),
            Some(queue) if one.queue_operation.is_some() => format!("{} {queue}", one.name),
            Some(statement) => statement.clone(),
            None => one.name.clone(),
        })
        .collect();
    let by_role: Vec<String> = candidates
        .iter()
        .enumerate()
        .map(|(index, one)| {
            if is_unique(&detailed, index) {
                detailed[index].clone()
            } else {
                format!("{} by {}", detailed[index], one.role)
            }
        })
        .collect();
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    by_role
        .iter()
        .map(|name| {
            let count = counts.entry(name).or_default();
            *count += 1;
            if *count == 1 {
                name.clone()
            } else {
                format!("{name} {count}")
            }
        })
        .collect()
}

/// Returns the index of the candidate that is always the last call made for a message. Returns
/// `None` if the last call differs between messages or runs.
///
/// Calls that send, receive or delete a queue message are never chosen. The process that last
/// deleted a queue message, if any, must make the call. It has finished the job, whereas an API may
/// only be late with its own write.
fn last_effect(
    manifest: &Manifest,
    candidates: &[Candidate],
    runs: &[ObservedRun],
    messages: &[MessageName],
) -> Option<usize> {
    let mut terminal = None;
    for run in runs {
        for message in messages {
            let mut hits = Vec::new();
            for recorded in &run.calls {
                let position = candidates.iter().position(|one| {
                    ObservedRun::role(recorded) == Some(&one.role)
                        && recorded.normalized == one.normalized
                });
                if let Some(index) = position
                    && has_durable_effect(manifest, recorded)
                    && recorded.messages.contains(message)
                {
                    hits.push(index);
                }
            }
            let last_delete = hits
                .iter()
                .rfind(|index| candidates[**index].queue_operation == Some(QueueOperation::Delete));
            let role = last_delete.map(|index| &candidates[*index].role);
            let last = hits.iter().rev().find(|index| {
                let one = &candidates[**index];
                one.queue_operation.is_none() && role.is_none_or(|role| one.role == *role)
            })?;
            if terminal.is_some_and(|terminal| terminal != *last) {
                return None;
            }
            terminal = Some(*last);
        }
    }
    terminal
}
