//! Reads the patterns that select calls, and validates them against the dependency's protocol.

use rehearsal_core::ids::DependencyName;
use rehearsal_core::sql::Sql;

use super::selector::read_key;
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::{self, Protocol, QueueOperation, redis};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, text};
use crate::values::key_pattern::KeyPattern;
use crate::values::noun::Noun;
use crate::values::route::{check_path_pattern, split_request};
use crate::yaml::node::Node;

/// A pattern that selects calls to one dependency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// SQL: a call that runs a statement containing this text. Identifiers are compared by
    /// PostgreSQL's rules for case and quoting. Text inside the statement's string literals does
    /// not match.
    Statement(Sql),
    /// SQL: a transaction with a statement containing this text.
    ///
    /// A `before` stage is reached just before the COMMIT, or before the statement in autocommit
    /// mode. An `after` stage is reached once the transaction is durable.
    Transaction(Sql),
    /// SQS or AMQP: an action, optionally limited to one queue.
    Action {
        /// The action name. `SendMessage` also matches `SendMessageBatch`.
        action: String,
        /// The queue's name in the manifest.
        queue: Option<String>,
    },
    /// S3: an action, optionally only on the objects whose `BUCKET/KEY` matches `key`.
    Object {
        action: String,
        key: Option<KeyPattern>,
    },
    /// HTTP: a method and a path pattern.
    Request {
        /// The method, or `*` for any method.
        method: String,
        path: String,
    },
    /// Redis: a command, optionally only on keys that match `key`. A command inside a transaction
    /// also matches.
    Command {
        /// The command name in uppercase.
        command: String,
        key: Option<KeyPattern>,
    },
    /// SQL: a change to a row in a table that serves as a queue. The change may be made by a
    /// statement, a function or a trigger.
    Row {
        change: RowChange,
        /// The queue's name in the manifest.
        queue: String,
        /// A column and the value that it must have after the change.
        becomes: Option<(String, String)>,
    },
}

/// A change in the state of a row, in a table that serves as a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowChange {
    /// The row was added to the queue.
    Added,
    /// A worker took the row to process it.
    Claimed,
    /// The row was returned to the queue, and is waiting for a worker again.
    Released,
    /// The row is no longer waiting or being processed, for example because it was deleted.
    Finished,
}

impl RowChange {
    /// The allowed values of the `row` key.
    pub(crate) const KEYS: &[&str] = &["added", "claimed", "released", "finished"];

    const ALL: [Self; 4] = [Self::Added, Self::Claimed, Self::Released, Self::Finished];

    fn from_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|change| change.key() == key)
    }

    /// Returns the value of the `row` key for this change.
    pub fn key(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Claimed => "claimed",
            Self::Released => "released",
            Self::Finished => "finished",
        }
    }
}

const PATTERNS: &[&str] = &[
    CallKeys::STATEMENT,
    CallKeys::TRANSACTION,
    CallKeys::ROW,
    CallKeys::ACTION,
    CallKeys::REQUEST,
    CallKeys::COMMAND,
];

/// A pattern together with the dependency that it applies to.
pub(crate) struct DependencyCalls {
    pub(crate) dependency: DependencyName,
    pub(crate) protocol: &'static dyn Protocol,
    pub(crate) pattern: Pattern,
}

keys! {
    CallKeys: "call", "Call patterns";

    /// The dependency that receives the call.
    DEPENDENCY("dependency") { shape: Text, default: Required, example: "database" }
    /// SQL: matches a statement that contains this text.
    STATEMENT("statement") { shape: Text, default: Unset, example: "from outbox" }
    /// SQL: matches a transaction with a statement that contains this text. `before` means
    /// just before its COMMIT, and `after` means once it is durable.
    TRANSACTION("transaction") { shape: Text, default: Unset, example: "insert into orders" }
    /// SQL: matches when a row of a table queue is `added`, `claimed`, `released` or
    /// `finished`. It cannot be used with `before`.
    ROW("row") { shape: Words(RowChange::KEYS), default: Unset, example: "finished" }
    /// With `row`: a `COLUMN = VALUE` condition that the row must meet after the change.
    BECOMES("becomes") {
        shape: Text,
        default: Described("any value"),
        example: "status = succeeded",
    }
    /// S3 and SQS: matches an action, including its batch form. AMQP: matches a method such as
    /// `basic.publish`, `basic.deliver` or `basic.ack`, even inside a transaction.
    ACTION("action") { shape: Text, default: Unset, example: "DeleteMessage" }
    /// With `action` or `row`: matches only this queue.
    QUEUE("queue") {
        shape: Text,
        default: Described("any queue; `row` requires it if there are several"),
        example: "orders",
    }
    /// HTTP: matches a method and a path.
    REQUEST("request") { shape: Text, default: Unset, example: "POST /parcels" }
    /// Redis: matches a command, even inside a transaction. With `after`, the command must have had
    /// an effect. For example, `LPOP` on an empty list does not match.
    COMMAND("command") { shape: AnyOf(&[Text, List(&Scalar)]), default: Unset, example: "LPUSH" }
    /// With `command`: matches only this Redis key. With an S3 `action`: matches only this
    /// `BUCKET/KEY`. `*` matches any text, and `{job}` or
    /// `{message}` matches the ID.
    KEY("key") { shape: Text, default: Described("any key"), example: "result:{job}" }
}

/// Reads a call pattern, such as `{ dependency: queue, action: SendMessage, queue: jobs }`.
pub(crate) fn read_calls<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<DependencyCalls> {
    let dependency = table
        .require_text(cx, CallKeys::DEPENDENCY)
        .and_then(|(name, span)| {
            let names = cx.dependency(span, name)?;
            Some((name, names))
        });
    let protocol = dependency.as_ref().and_then(|(_, names)| names.protocol);
    // Exactly one key, such as `statement` or `action`, must give the kind of pattern. If none is
    // set, the error lists only the keys that the protocol allows. A key of another protocol gets
    // its own error below.
    let allowed = protocol.map_or(PATTERNS, |protocol| protocol.syntax().patterns);
    let has_pattern = PATTERNS.iter().any(|&key| table.get(key).is_some());
    if let ([only], false) = (allowed, has_pattern) {
        table.require(cx, only)?;
    }
    let (key, node) = table.exactly_one(cx, if has_pattern { PATTERNS } else { allowed })?;
    let (name, names) = dependency?;
    let protocol = protocol?;
    if !protocol.syntax().patterns.contains(&key) {
        let dependency = name.to_owned();
        let kind = ManifestErrorKind::UnsupportedPattern {
            key,
            dependency,
            protocol,
        };
        return cx.fail(node.anchor(), kind);
    }
    reject_unrelated_keys(cx, table, key, protocol);
    let pattern = match key {
        CallKeys::COMMAND => {
            let written = text(cx, node, &table.key_path(key))?;
            let command = written.to_ascii_uppercase();
            cx.check_name(node.span, Noun::Command, &command, &redis::known())?;
            let key = table.if_set(cx, CallKeys::KEY, read_key)?;
            Pattern::Command { command, key }
        }
        CallKeys::ROW => read_row(cx, node, table, &names.queues)?,
        CallKeys::STATEMENT => Pattern::Statement(read_sql(cx, node, &table.key_path(key))?),
        CallKeys::TRANSACTION => Pattern::Transaction(read_sql(cx, node, &table.key_path(key))?),
        CallKeys::ACTION => {
            let key_path = table.key_path(key);
            let action = text(cx, node, &key_path).and_then(|action| {
                cx.check_name(
                    node.span,
                    protocol.syntax().action,
                    action,
                    &protocol.actions(),
                )?;
                Some(action.to_owned())
            });
            let key = table.if_set(cx, CallKeys::KEY, read_key)?;
            let queue = match table.text(cx, CallKeys::QUEUE)? {
                None => None,
                Some((queue, span)) => {
                    cx.check_name(span, Noun::Queue, queue, &names.queues)?;
                    Some(queue.to_owned())
                }
            };
            let action = action?;
            if protocol.has_objects() {
                Pattern::Object { action, key }
            } else {
                Pattern::Action { action, queue }
            }
        }
        _ => {
            let key_path = table.key_path(key);
            let written = text(cx, node, &key_path)?;
            let (method, path) = read_request_pattern(cx, node, written)?;
            Pattern::Request { method, path }
        }
    };
    Some(DependencyCalls {
        dependency: name.into(),
        protocol,
        pattern,
    })
}

/// Rejects keys that do not apply to this kind of pattern. For example, `becomes` requires `row`.
fn reject_unrelated_keys<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &str,
    protocol: &dyn Protocol,
) {
    if !matches!(key, CallKeys::ACTION | CallKeys::ROW) {
        table.reject(cx, &[CallKeys::QUEUE], "an `action` or a `row`");
    }
    if key != CallKeys::ROW {
        table.reject(cx, &[CallKeys::BECOMES], "a `row`");
    }
    if key != CallKeys::COMMAND && !protocol.has_objects() {
        table.reject(cx, &[CallKeys::KEY], "a `command` or an S3 `action`");
    }
}

/// Reads `row`, `queue` and `becomes`.
fn read_row<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    table: &Table<'n>,
    queues: &[&str],
) -> Option<Pattern> {
    let key_path = table.key_path(CallKeys::ROW);
    let written = text(cx, node, &key_path)?;
    let written = choice(cx, node.span, key_path, written, RowChange::KEYS)?;
    let change = RowChange::from_key(written)?;
    let queue = match table.text(cx, CallKeys::QUEUE)? {
        Some((queue, span)) => {
            cx.check_name(span, Noun::Queue, queue, queues)?;
            queue.to_owned()
        }
        None if queues.len() == 1 => queues[0].to_owned(),
        None => table.require_text(cx, CallKeys::QUEUE)?.0.to_owned(),
    };
    let becomes = match table.text(cx, CallKeys::BECOMES)? {
        None => None,
        Some((written, span)) => {
            let Some((column, value)) = written.split_once('=') else {
                let written = written.to_owned();
                return cx.fail(span, ManifestErrorKind::Becomes { written });
            };
            let value = value.trim().trim_matches('\'');
            Some((column.trim().to_owned(), value.to_owned()))
        }
    };
    Some(Pattern::Row {
        change,
        queue,
        becomes,
    })
}

/// Reads a fragment of an SQL statement.
pub(crate) fn read_sql<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Sql> {
    text(cx, node, key_path).map(Sql::from)
}

/// Parses `METHOD /path/pattern`.
pub(crate) fn read_request_pattern(
    cx: &mut Context<'_>,
    node: &Node,
    written: &str,
) -> Option<(String, String)> {
    let read = split_request(written).and_then(|(method, path)| {
        check_path_pattern(path)?;
        Ok((method.to_owned(), path.to_owned()))
    });
    match read {
        Ok(request) => Some(request),
        Err(error) => {
            let written = written.to_owned();
            cx.fail(node.span, ManifestErrorKind::Route { written, error })
        }
    }
}

impl Pattern {
    /// Returns whether this pattern selects calls that receive messages from a queue.
    pub fn is_receive(&self) -> bool {
        match self {
            Self::Action { action, .. } => {
                protocol::queue_operation(action) == Some(QueueOperation::Receive)
            }
            Self::Command { command, .. } => redis::is_receive(command),
            _ => false,
        }
    }

    /// Formats the pattern as it would be written in a scenario step, such as `insert into jobs` or
    /// `SendMessage jobs`.
    pub fn to_step_syntax(&self) -> String {
        let join = |first: &str, rest: Option<String>| match rest {
            Some(rest) => format!("{first} {rest}"),
            None => first.to_owned(),
        };
        match self {
            Self::Statement(text) | Self::Transaction(text) => text.to_lowercase(),
            Self::Action { action, queue } => join(action, queue.clone()),
            Self::Command { command, key } => join(command, key.as_ref().map(ToString::to_string)),
            Self::Object { action, .. } => action.clone(),
            Self::Row { change, queue, .. } => format!("{} {queue}", change.key()),
            Self::Request { method, path } if method == "*" => format!("GET {path}"),
            Self::Request { method, path } => format!("{method} {path}"),
        }
    }

    /// Describes the pattern in prose, such as ``a transaction with `insert into jobs` ``.
    pub fn describe(&self) -> String {
        match self {
            Self::Statement(text) => format!("a statement with `{}`", text.to_lowercase()),
            Self::Transaction(text) => format!("a transaction with `{}`", text.to_lowercase()),
            Self::Action {
                action,
                queue: None,
            } => format!("{action} on any queue"),
            Self::Action {
                action,
                queue: Some(queue),
            } => format!("{action} on queue `{queue}`"),
            Self::Command { command, key: None }
            | Self::Object {
                action: command,
                key: None,
            } => command.clone(),
            Self::Command {
                command,
                key: Some(key),
            }
            | Self::Object {
                action: command,
                key: Some(key),
            } => format!("{command} {key}"),
            Self::Row {
                change,
                queue,
                becomes,
            } => {
                let becomes = becomes.as_ref();
                let becomes = becomes.map(|(column, value)| format!(" with {column} = {value}"));
                let becomes = becomes.unwrap_or_default();
                format!("a row of `{queue}` {}{becomes}", change.key())
            }
            Self::Request { method, path } if method == "*" => format!("any request to {path}"),
            Self::Request { method, path } => format!("{method} {path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_patterns() {
        let action = |queue: Option<&str>| Pattern::Action {
            action: "SendMessage".to_owned(),
            queue: queue.map(str::to_owned),
        };
        let request = |method: &str| Pattern::Request {
            method: method.to_owned(),
            path: "/orders/*".to_owned(),
        };
        let descriptions = [
            Pattern::Transaction("INSERT  into Orders".into()).describe(),
            action(None).describe(),
            action(Some("jobs")).describe(),
            request("POST").describe(),
            request("*").describe(),
        ];
        assert_eq!(
            descriptions,
            [
                "a transaction with `insert into orders`",
                "SendMessage on any queue",
                "SendMessage on queue `jobs`",
                "POST /orders/*",
                "any request to /orders/*",
            ]
        );
    }
}
