//! Reads queues that are stored in PostgreSQL tables. A *profile* supplies the settings for a
//! particular queue library.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use indexmap::IndexMap;
use serde::Deserialize;

use super::{DependencyKeys, check_dead_letter, read_queues};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::old_keys;
use crate::protocol::postgres::{PgConfig, TableQueue};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::text;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Source;

pub(super) fn read_postgres<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<PgConfig> {
    let queues = match table.get(DependencyKeys::QUEUES) {
        None => IndexMap::new(),
        Some(node) => read_queues(
            cx,
            node,
            &table.key_path(DependencyKeys::QUEUES),
            read_queue,
        )?,
    };
    Some(PgConfig { queues })
}

/// The built-in profiles, one file per library.
const BUILT_IN: [&str; 4] = [
    include_str!("profiles/graphile_worker.yaml"),
    include_str!("profiles/pgmq.yaml"),
    include_str!("profiles/pgqueuer.yaml"),
    include_str!("profiles/procrastinate.yaml"),
];

/// Default values for a queue's keys. Keys in the manifest override them.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Profile {
    table: Option<String>,
    id: Option<String>,
    #[serde(rename = "where")]
    filter: Option<String>,
    waiting: Option<String>,
    in_flight: Option<String>,
    due: Option<String>,
    claim: Option<String>,
    calls: Option<OneOrMany>,
    insert: Option<String>,
    expire: Option<String>,
    #[serde(default)]
    bookkeeping: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

type Profiles = BTreeMap<String, Profile>;

keys! {
    TableQueueKeys: "PostgreSQL queue", "Queues in PostgreSQL";

    /// A profile that supplies defaults for the other keys: `procrastinate`, `pgqueuer`,
    /// `graphile_worker`, `pgmq`, or `FILE#NAME` for your own.
    USES("uses") { shape: Text, default: Described("none"), example: "procrastinate" }
    /// The table that stores the queue.
    TABLE("table") {
        shape: Text,
        default: Described("required unless the profile sets it"),
        example: "jobs",
    }
    /// The column or SQL expression that identifies a row.
    ID("id") { shape: Text, default: Literal("id"), example: "job_id" }
    /// An SQL condition for the rows that belong to this queue.
    WHERE("where") { shape: Text, default: Described("all"), example: "queue_name = 'mails'" }
    /// An SQL condition for rows that are waiting to be processed.
    WAITING("waiting") {
        shape: Text,
        default: Described("required unless the profile sets it"),
        example: "status = 'new'",
    }
    /// An SQL condition for rows that a worker is processing.
    IN_FLIGHT("in_flight") {
        shape: Text,
        default: Described("rows that an open transaction has locked and returned"),
        example: "status = 'taken'",
    }
    /// An SQL condition for waiting rows that can be claimed now.
    DUE("due") { shape: Text, default: Described("always"), example: "run_at <= now()" }
    /// An SQL expression whose value changes each time a row is claimed. rehearse uses it to detect
    /// that another worker has taken over a row.
    CLAIM("claim") {
        shape: Text,
        default: Described("inferred from the rows that queries return"),
        example: "locked_at",
    }
    /// The SQL functions that take row IDs as arguments. Each entry matches any function whose name
    /// contains it.
    CALLS("calls") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("none"),
        example: "finish_job",
    }
    /// The statement that enqueues a message. It gets the body as text in `$1` and must return the
    /// ID. Required if `submit` uses this queue.
    INSERT("insert") {
        shape: Text,
        default: Described("none"),
        example: "insert into jobs (body) values ($1::jsonb) returning id",
    }
    /// A statement that makes a row available again. rehearse runs it as soon as the row's worker
    /// has exited. `$1` is the row ID as text.
    EXPIRE("expire") {
        shape: Text,
        default: Described("wait for the system's own timeout"),
        example: "update jobs set status = 'new' where id = $1::bigint",
    }
    /// The name of this queue's dead-letter queue, as written in the manifest.
    DEAD_LETTER("dead_letter") { shape: Text, default: Described("none"), example: "failed" }
    /// Set this to `false` if no process receives from the queue. Without it, messages in that
    /// queue keep the system from becoming idle, and the verdict is `error`. Dead-letter queues do
    /// not need this setting.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    title: &str,
    node: &'n Node,
    names: &[&str],
) -> Option<TableQueue> {
    let table = Table::read(cx, node, TableQueueKeys::ALL, title)?;
    let profile = match table.text(cx, TableQueueKeys::USES)? {
        None => Profile::default(),
        Some((uses, span)) => match profile(cx, uses) {
            Ok(profile) => profile,
            Err(reason) => {
                let uses = uses.to_owned();
                cx.report(span, ManifestErrorKind::QueueProfile { uses, reason });
                return None;
            }
        },
    };
    let optional = |cx: &mut Context<'n>, key: &'static str| -> Option<Option<String>> {
        Some(table.text(cx, key)?.map(|(text, _)| text.to_owned()))
    };
    let required = |cx: &mut Context<'n>, key: &'static str, default: Option<String>| match (
        optional(cx, key)?,
        default,
    ) {
        (Some(optional), _) => Some(optional),
        (None, Some(default)) => Some(default),
        (None, None) => table.require_text(cx, key).map(|(text, _)| text.to_owned()),
    };
    let calls = match table.get(TableQueueKeys::CALLS) {
        Some(node) => Some(read_words(
            cx,
            node,
            &table.key_path(TableQueueKeys::CALLS),
        )?),
        None => profile.calls.map(|words| match words {
            OneOrMany::One(word) => vec![word],
            OneOrMany::Many(words) => words,
        }),
    };
    let dead_letter = match table.text(cx, TableQueueKeys::DEAD_LETTER)? {
        None => None,
        Some(target) => Some(check_dead_letter(cx, name, target, names)?),
    };
    let insert = optional(cx, TableQueueKeys::INSERT)?.or(profile.insert);
    if insert.is_none() {
        cx.queues_without_insert.insert(name.to_owned());
    }
    Some(TableQueue {
        table: required(cx, TableQueueKeys::TABLE, profile.table)?,
        waiting: required(cx, TableQueueKeys::WAITING, profile.waiting)?,
        id: optional(cx, TableQueueKeys::ID)?
            .or(profile.id)
            .unwrap_or("id".to_owned()),
        filter: optional(cx, TableQueueKeys::WHERE)?.or(profile.filter),
        in_flight: optional(cx, TableQueueKeys::IN_FLIGHT)?.or(profile.in_flight),
        due: optional(cx, TableQueueKeys::DUE)?.or(profile.due),
        claim: optional(cx, TableQueueKeys::CLAIM)?.or(profile.claim),
        calls: calls.unwrap_or_default(),
        insert,
        expire: optional(cx, TableQueueKeys::EXPIRE)?.or(profile.expire),
        bookkeeping: profile.bookkeeping,
        dead_letter,
        unconsumed: !table.flag(cx, TableQueueKeys::CONSUMED)?,
    })
}

/// Reads a string or a list of strings.
fn read_words<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Vec<String>> {
    let nodes = match &node.value {
        Value::List(items) => items.as_slice(),
        _ => std::slice::from_ref(node),
    };
    let words: Vec<_> = nodes
        .iter()
        .map(|node| text(cx, node, key_path).map(str::to_owned))
        .collect();
    words.into_iter().collect()
}

/// Loads the profile that `uses` refers to. `uses` is either the name of a built-in profile, or
/// `FILE#NAME`, where `FILE` is relative to the manifest's directory.
fn profile(cx: &mut Context<'_>, uses: &str) -> Result<Profile, String> {
    if let Some((file, name)) = uses.split_once('#') {
        let path = cx.root.join(file);
        let text = fs::read_to_string(&path)
            .map_err(|error| format!("cannot read `{}`: {error}", path.display()))?;
        let text = upgrade_profiles(cx, &path, &text)?;
        let profiles: Profiles = serde_yaml::from_str(&text).map_err(|error| {
            format!("`{}` is not a valid profile file: {error}", path.display())
        })?;
        return find_profile(&profiles, name);
    }
    find_profile(&built_in(), uses)
}

/// Returns the text of a profile file with old key names replaced by new ones. Records a warning
/// for each replaced key.
fn upgrade_profiles(cx: &mut Context<'_>, path: &Path, text: &str) -> Result<String, String> {
    let source = Source::new(text);
    let Ok(mut file) = Node::parse(&source, text) else {
        // The caller reports the syntax error.
        return Ok(text.to_owned());
    };
    let found = old_keys::upgrade(&mut file, old_keys::QUEUE_PROFILES);
    for key in &found {
        if key.conflict.is_some() {
            let (old, new) = (key.rename.old, key.rename.new);
            let error = ManifestErrorKind::BothSpellings { old, new };
            return Err(format!("{error} in `{}`", path.display()));
        }
        cx.rename_warnings.insert(key.warning(path, &source));
    }
    Ok(old_keys::upgrade_text(text, &found))
}

fn find_profile(profiles: &Profiles, name: &str) -> Result<Profile, String> {
    profiles.get(name).cloned().ok_or_else(|| {
        let known: Vec<&str> = profiles.keys().map(String::as_str).collect();
        format!("no profile has this name (available: {})", known.join(", "))
    })
}

fn built_in() -> Profiles {
    let read = |text: &&str| -> Profiles {
        serde_yaml::from_str(text).expect("built-in profiles should be valid")
    };
    BUILT_IN.iter().flat_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_profiles_are_complete() {
        let profiles = built_in();
        assert!(profiles.contains_key("procrastinate"));
        for (name, profile) in profiles {
            assert!(profile.waiting.is_some(), "{name}");
            assert!(profile.table.is_some() || name == "pgmq", "{name}");
        }
    }
}
