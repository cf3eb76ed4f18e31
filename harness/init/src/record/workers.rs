//! Detects which processes consume which queues, and which processes poll a database in the
//! background.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::normalized::Signature;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol;
use rehearsal_manifest::protocol::QueueOperation;
use rehearsal_manifest::protocol::redis::RedisConfig;
use rehearsal_proxy::call::ConfirmedEffect;
use rehearsal_redis::proxy::RedisRequest;
use rehearsal_sql::{SqlRequest, Statement};

use super::names;
use super::observed::{ObservedRun, all_statements, effects};

/// A query counts as polling if a process runs it at least this many times.
const MIN_POLLS: usize = 3;

/// Returns the queues that each process receives from. Skips processes that already have a
/// `consumes` entry.
pub(super) fn consumers(
    manifest: &Manifest,
    runs: &[ObservedRun],
) -> BTreeMap<RoleName, BTreeSet<String>> {
    let mut consumers = redis_consumers(manifest, runs);
    // A receive action, such as that of SQS, names its queue.
    for recorded in runs.iter().flat_map(|run| &run.calls) {
        let (Some(role), Signature::Action { action, queue }) =
            (ObservedRun::role(recorded), &recorded.normalized.signature)
        else {
            continue;
        };
        let is_undeclared = manifest
            .processes
            .get(role)
            .is_some_and(|process| process.consumes.is_empty());
        let Some(queue) = queue
            .as_ref()
            .filter(|_| is_undeclared && is_receive(action))
        else {
            continue;
        };
        let dependency = &recorded.normalized.dependency;
        let known = manifest
            .queues()
            .any(|(owner, name)| owner == dependency && name == queue);
        if known {
            let role_queues = consumers.entry(role.clone()).or_default();
            role_queues.insert(format!("{dependency}/{queue}"));
        }
    }
    // With a preset, a process that gets a delivery consumes all queues of that dependency.
    for recorded in runs.iter().flat_map(|run| &run.calls) {
        let dependency = &recorded.call.dependency;
        let Some(role) = ObservedRun::role(recorded) else {
            continue;
        };
        let Some(process) = manifest.processes.get(role) else {
            continue;
        };
        let has_preset = manifest
            .dependencies
            .get(dependency)
            .is_some_and(|declared| declared.preset.is_some());
        // Without messages, nothing is delivered. A process that uses the broker is then the best guess, if it
        // serves no requests or waits for a job.
        let request = recorded.call.request.get::<RedisRequest>();
        let mut commands = request.iter().flat_map(|request| &request.commands);
        let is_best_guess = !manifest.messages.can_be_submitted()
            && (!process.listens || commands.any(|command| is_pop(&command.name)))
            && manifest
                .processes
                .values()
                .all(|other| other.consumes.is_empty());
        if process.consumes.is_empty()
            && has_preset
            && (is_best_guess || shows_consumer(&effects(manifest, recorded), process.listens))
        {
            let queues = consumers.entry(role.clone()).or_default();
            // The bare name of a dependency stands for all its queues.
            queues.retain(|queue| !queue.starts_with(&format!("{dependency}/")));
            queues.insert(dependency.to_string());
        }
    }
    consumers
}

/// Returns whether the `effects` of one call show that its process consumes a queue.
///
/// A worker can claim a table's row between its insert and the harness's scan. While no consumer is
/// declared, the insert may then get the delivery too, so that is not enough for a server.
fn shows_consumer(effects: &[ConfirmedEffect], is_server: bool) -> bool {
    let has_sent = |id: &str| {
        effects
            .iter()
            .any(|effect| matches!(effect, ConfirmedEffect::Sent(sent) if sent.message_id == id))
    };
    effects.iter().any(|effect| match effect {
        ConfirmedEffect::Delivered(message, _) => !is_server || !has_sent(&message.message_id),
        _ => false,
    })
}

fn is_receive(action: &str) -> bool {
    protocol::queue_operation(action) == Some(QueueOperation::Receive)
}

/// Like [`consumers`], for Redis queues.
fn redis_consumers(
    manifest: &Manifest,
    runs: &[ObservedRun],
) -> BTreeMap<RoleName, BTreeSet<String>> {
    let mut consumers: BTreeMap<RoleName, BTreeSet<String>> = BTreeMap::new();
    for recorded in runs.iter().flat_map(|run| &run.calls) {
        let (Some(role), Some(request)) = (
            ObservedRun::role(recorded),
            recorded.call.request.get::<RedisRequest>(),
        ) else {
            continue;
        };
        let process = manifest.processes.get(role);
        if process.is_none_or(|process| !process.consumes.is_empty()) {
            continue;
        }
        let dependency = &recorded.call.dependency;
        let Some(RedisConfig { queues }) = manifest
            .dependencies
            .get(dependency)
            .and_then(|one| one.config.get())
        else {
            continue;
        };
        for command in request.commands.iter().filter(|one| is_pop(&one.name)) {
            // A command such as `LMOVE` or `RPOPLPUSH` has two keys, but only takes elements from
            // the first key.
            let keys = command.keys();
            let moves = command.name.contains("MOVE") || command.name.contains("PUSH");
            let sources = if moves {
                &keys[..keys.len().min(1)]
            } else {
                &keys[..]
            };
            for (name, queue) in queues {
                if sources
                    .iter()
                    .any(|key| key.as_ref() == queue.key().as_bytes())
                {
                    let role_queues = consumers.entry(role.clone()).or_default();
                    role_queues.insert(format!("{dependency}/{name}"));
                }
            }
        }
    }
    consumers
}

/// Returns whether a Redis command takes elements from a queue.
fn is_pop(command: &str) -> bool {
    matches!(
        command,
        "LPOP"
            | "RPOP"
            | "BLPOP"
            | "BRPOP"
            | "LMPOP"
            | "BLMPOP"
            | "LMOVE"
            | "BLMOVE"
            | "RPOPLPUSH"
            | "BRPOPLPUSH"
            | "XREADGROUP"
            | "ZPOPMIN"
            | "BZPOPMIN"
            | "ZPOPMAX"
            | "BZPOPMAX"
    )
}

/// Returns a `background` entry for each process that polls a database.
pub(super) fn polls(manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
    let mut polls = Vec::new();
    let consumers = consumers(manifest, runs);
    let is_receiver = |role: &RoleName| {
        let is_consumer = consumers.contains_key(role)
            || manifest
                .processes
                .get(role)
                .is_some_and(|process| !process.consumes.is_empty());
        let mut calls = runs.iter().flat_map(|run| &run.calls);
        is_consumer || calls.any(|recorded| {
            ObservedRun::role(recorded) == Some(role)
                && matches!(&recorded.normalized.signature, Signature::Action { action, .. } if is_receive(action))
        })
    };
    // Skip processes that consume a queue. The harness can already tell from their receive calls
    // when they are idle.
    for role in manifest.processes.keys().filter(|role| !is_receiver(role)) {
        let Some((dependency, statement)) =
            polling_query(role, manifest.processes[role].listens, runs)
        else {
            continue;
        };
        let all = all_statements(runs, &dependency);
        let others = names::other_statements(statement, all);
        let name =
            names::statement(statement, &others).or_else(|| names::statement(statement, &[]));
        if let Some(name) = name {
            polls.push(format!(
                "{{ process: {role}, dependency: {dependency}, statement: {} }}",
                names::yaml_string(&name)
            ));
        }
    }
    polls
}

/// Returns the `select` that a process runs most often without a message's ID. Returns `None`
/// unless the process repeated such a query at least `MIN_POLLS` times in every run.
fn polling_query<'s>(
    role: &RoleName,
    is_server: bool,
    runs: &'s [ObservedRun],
) -> Option<(DependencyName, &'s Statement)> {
    let mut counts: BTreeMap<(&DependencyName, &str), (usize, &Statement)> = BTreeMap::new();
    let mut min_count = usize::MAX;
    for run in runs {
        // The query is taken from the last run. The earlier ones only have to poll too.
        counts.clear();
        // A process can repeat a query while it starts, so skip the calls before the first message.
        let calls = run.calls.iter();
        let calls = calls.skip_while(|one| one.messages.is_empty());
        for recorded in calls.filter(|one| ObservedRun::role(one) == Some(role)) {
            let Some(request) = recorded.call.request.get::<SqlRequest>() else {
                continue;
            };
            let anonymous = recorded.messages.is_empty() && !recorded.durable;
            for statement in request.statements.iter().filter(|_| anonymous) {
                let text = &*statement.sql;
                let first_word = text.get(..6);
                if first_word.is_some_and(|verb| verb.eq_ignore_ascii_case("select")) {
                    let key = (&recorded.call.dependency, text);
                    counts.entry(key).or_insert((0, statement)).0 += 1;
                }
            }
        }
        // A job can repeat a query too, but only a poll also runs before or after all the work.
        let own = || {
            run.calls
                .iter()
                .filter(|one| ObservedRun::role(one) == Some(role))
        };
        let before = own().take_while(|one| one.messages.is_empty());
        let idle = before.chain(own().rev().take_while(|one| one.messages.is_empty()));
        // A request of a server can begin and end with queries that name no message, so a server
        // counts as idle only before the first submission.
        let idle = idle.filter(|one| !is_server || Some(one.call.id) <= run.last_call_before_work);
        let idle = idle.filter_map(|one| one.call.request.get::<SqlRequest>());
        let idle: BTreeSet<&str> = idle
            .flat_map(|request| &request.statements)
            .map(|statement| &*statement.sql)
            .collect();
        counts.retain(|(_, text), _| idle.contains(text));
        min_count = min_count.min(counts.values().map(|(count, _)| *count).max().unwrap_or(0));
    }
    if min_count < MIN_POLLS {
        return None;
    }
    let most_frequent = counts.into_iter().max_by_key(|(_, (count, _))| *count);
    most_frequent.map(|((dependency, _), (_, statement))| (dependency.clone(), statement))
}

#[cfg(test)]
mod tests {
    use rehearsal_proxy::call::{MessageContent, QueueMessage};

    use super::*;

    fn message(id: &str) -> QueueMessage {
        QueueMessage {
            queue: "jobs".into(),
            message_id: id.into(),
            ids: Vec::new(),
            content: MessageContent::default(),
        }
    }

    #[test]
    fn server_is_not_a_consumer_for_receiving_what_the_same_call_sent() {
        for (sent, is_server, expected) in
            [("1", true, false), ("2", true, true), ("1", false, true)]
        {
            let effects = [
                ConfirmedEffect::Sent(message(sent)),
                ConfirmedEffect::Delivered(message("1"), "1~1".into()),
            ];
            assert_eq!(
                shows_consumer(&effects, is_server),
                expected,
                "{sent} {is_server}"
            );
        }
    }
}
