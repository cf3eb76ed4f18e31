//! Detects which processes consume which queues, and which ones poll in the background.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::shape::Asked;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol;
use rehearsal_manifest::protocol::Movement;
use rehearsal_manifest::protocol::redis::RedisConfig;
use rehearsal_postgres::proxy::{PgRequest, Statement};
use rehearsal_redis::proxy::RedisRequest;

use super::names;
use super::places::all_statements;
use super::seen::Seen;

/// The minimum number of repetitions for a call to count as a poll.
const LEAST: usize = 3;

/// Returns the queues that each process receives from, for processes without `consumes`.
pub(super) fn consumers(
    manifest: &Manifest,
    runs: &[Seen],
) -> BTreeMap<RoleName, BTreeSet<String>> {
    let mut consumers = of_redis(manifest, runs);
    for passed in runs.iter().flat_map(|run| &run.calls) {
        let (Some(role), Asked::Action { action, queue }) =
            (Seen::role(passed), &passed.shape.asked)
        else {
            continue;
        };
        let silent = manifest
            .processes
            .get(role)
            .is_some_and(|process| process.consumes.is_empty());
        let Some(queue) = queue.as_ref().filter(|_| silent && receives(action)) else {
            continue;
        };
        let dependency = &passed.shape.dependency;
        let known = manifest
            .queues()
            .any(|(of, name)| of == dependency && name == queue);
        if known {
            let own = consumers.entry(role.clone()).or_default();
            own.insert(format!("{dependency}/{queue}"));
        }
    }
    consumers
}

fn receives(action: &str) -> bool {
    protocol::movement(action) == Some(Movement::Receive)
}

/// Like [`consumers`], for Redis queues.
fn of_redis(manifest: &Manifest, runs: &[Seen]) -> BTreeMap<RoleName, BTreeSet<String>> {
    let mut consumers: BTreeMap<RoleName, BTreeSet<String>> = BTreeMap::new();
    for passed in runs.iter().flat_map(|run| &run.calls) {
        let (Some(role), Some(request)) = (
            Seen::role(passed),
            passed.call.request.get::<RedisRequest>(),
        ) else {
            continue;
        };
        let process = manifest.processes.get(role);
        if process.is_none_or(|process| !process.consumes.is_empty()) {
            continue;
        }
        let dependency = &passed.call.dependency;
        let Some(RedisConfig { queues }) = manifest
            .dependencies
            .get(dependency)
            .and_then(|one| one.config.get())
        else {
            continue;
        };
        for command in request.commands.iter().filter(|one| takes(&one.name)) {
            // The first key of a move command is its source.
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
                    let own = consumers.entry(role.clone()).or_default();
                    own.insert(format!("{dependency}/{name}"));
                }
            }
        }
    }
    consumers
}

/// Returns whether a Redis command takes elements from a queue.
fn takes(command: &str) -> bool {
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
    )
}

/// Returns a `background` entry for each process that polls a database.
pub(super) fn polls(manifest: &Manifest, runs: &[Seen]) -> Vec<String> {
    let mut polls = Vec::new();
    let of_redis = of_redis(manifest, runs);
    let receiving = |role: &RoleName| {
        let takes = of_redis.contains_key(role)
            || manifest
                .processes
                .get(role)
                .is_some_and(|process| !process.consumes.is_empty());
        let mut calls = runs.iter().flat_map(|run| &run.calls);
        takes || calls.any(|passed| {
            Seen::role(passed) == Some(role)
                && matches!(&passed.shape.asked, Asked::Action { action, .. } if receives(action))
        })
    };
    // Skip consumers, because their receive calls already show when they are idle.
    for role in manifest.processes.keys().filter(|role| !receiving(role)) {
        let Some((dependency, statement)) = polled(role, runs) else {
            continue;
        };
        let all = all_statements(runs, &dependency);
        let others = names::others(statement, all);
        let name =
            names::statement(statement, &others).or_else(|| names::statement(statement, &[]));
        if let Some(name) = name {
            polls.push(format!(
                "{{ process: {role}, dependency: {dependency}, statement: {} }}",
                names::yaml(&name)
            ));
        }
    }
    polls
}

/// Returns the query that a process repeats in every run, independently of any message.
fn polled<'s>(role: &RoleName, runs: &'s [Seen]) -> Option<(DependencyName, &'s Statement)> {
    let mut counts: BTreeMap<(&DependencyName, &str), (usize, &Statement)> = BTreeMap::new();
    let mut least = usize::MAX;
    for run in runs {
        counts.clear();
        for passed in run.calls.iter().filter(|one| Seen::role(one) == Some(role)) {
            let Some(request) = passed.call.request.get::<PgRequest>() else {
                continue;
            };
            let anonymous = run.messages(passed).is_empty() && !passed.durable;
            for statement in request.statements.iter().filter(|_| anonymous) {
                let text = statement.sql.written();
                let reads = text.trim_start().get(..6);
                if reads.is_some_and(|verb| verb.eq_ignore_ascii_case("select")) {
                    let key = (&passed.call.dependency, text);
                    counts.entry(key).or_insert((0, statement)).0 += 1;
                }
            }
        }
        least = least.min(counts.values().map(|(count, _)| *count).max().unwrap_or(0));
    }
    if least < LEAST {
        return None;
    }
    let most = counts.into_iter().max_by_key(|(_, (count, _))| *count);
    most.map(|((dependency, _), (_, statement))| (dependency.clone(), statement))
}
