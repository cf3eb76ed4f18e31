//! Which calls are meant: reading patterns, checking them against the protocol of their
//! dependency, and saying them in words.

use rehearsal_core::ids::DependencyName;
use rehearsal_core::sql::Sql;

use super::place::read_key;
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::protocol::{self, Movement, Protocol, redis};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, text};
use crate::values::key_pattern::KeyPattern;
use crate::values::noun::Noun;
use crate::values::route::{check_path_pattern, split_request};
use crate::yaml::node::Node;

/// Which calls are meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// PostgreSQL: a round trip that executes a statement containing this text
    /// (names as the server resolves them, not in a literal).
    Statement(Sql),
    /// PostgreSQL: a transaction with such a statement. *Before*: ahead of its COMMIT
    /// (or of the statement itself outside a block); *after*: once it is durable.
    Transaction(Sql),
    /// SQS: this action, optionally on this queue of the manifest.
    Action {
        /// `SendMessage`; also matches its batch form.
        action: String,
        /// The queue's name in the manifest.
        queue: Option<String>,
    },
    /// HTTP: method and path, as in [`Route`].
    Request {
        /// The method, or `*`.
        method: String,
        /// The path pattern.
        path: String,
    },
    /// Redis: this command, optionally on such a key; also as a part of a transaction.
    Command {
        /// In upper case: `LPUSH`.
        command: String,
        key: Option<KeyPattern>,
    },
    /// PostgreSQL: something became of a row in a table that is a queue, whatever statement,
    /// function or trigger did it.
    Row {
        change: RowChange,
        /// The queue's name in the manifest.
        queue: String,
        /// A column, and what it has to read then.
        becomes: Option<(String, String)>,
    },
}

/// What becomes of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowChange {
    /// It came.
    Added,
    /// Somebody has it in hand.
    Claimed,
    /// It waits again.
    Released,
    /// It belongs to its queue no more.
    Finished,
}

impl RowChange {
    /// How a manifest writes them.
    pub(crate) const KEYS: &[&str] = &["added", "claimed", "released", "finished"];

    const ALL: [Self; 4] = [Self::Added, Self::Claimed, Self::Released, Self::Finished];

    fn named(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|change| change.key() == key)
    }

    /// How a manifest writes it.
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

/// Calls on one wire.
pub(crate) struct Calls {
    pub(crate) dependency: DependencyName,
    pub(crate) protocol: &'static dyn Protocol,
    pub(crate) pattern: Pattern,
}

keys! {
    CallKeys: "call", "Which calls are meant";

    /// The wire.
    DEPENDENCY("dependency") { shape: Text, default: Required, example: "database" }
    /// postgres: a round trip that executes a statement with this text.
    STATEMENT("statement") { shape: Text, default: Unset, example: "from outbox" }
    /// postgres: a transaction with such a statement. Before: ahead of its COMMIT. After: once it
    /// is durable.
    TRANSACTION("transaction") { shape: Text, default: Unset, example: "insert into orders" }
    /// postgres, only `after`: something became of a row in a table that is a queue: `added`,
    /// `claimed`, `released` or `finished`.
    ROW("row") { shape: Words(RowChange::KEYS), default: Unset, example: "finished" }
    /// With `row`: what a column of the row reads then.
    BECOMES("becomes") {
        shape: Text,
        default: Described("anything"),
        example: "status = succeeded",
    }
    /// sqs: an action; `SendMessage` also stands for its batch form. amqp: a method, such as
    /// `basic.publish`, `basic.deliver` or `basic.ack`, by itself or in a transaction.
    ACTION("action") { shape: Text, default: Unset, example: "DeleteMessage" }
    /// With `action`: only on this queue. With `row`: the queue.
    QUEUE("queue") {
        shape: Text,
        default: Described("any queue; with `row` the only one"),
        example: "orders",
    }
    /// http: a method and a path.
    REQUEST("request") { shape: Text, default: Unset, example: "POST /parcels" }
    /// redis: a command, by itself or in a transaction. After: it did something; an answer that
    /// says that nothing was done (`SETNX` 0, `LPOP` of nothing) is no passage.
    COMMAND("command") { shape: AnyOf(&[Text, List(&Scalar)]), default: Unset, example: "LPUSH" }
    /// With `command`: only on this key. `*` stands for any text, `{job}` and `{message}` for the
    /// id.
    KEY("key") { shape: Text, default: Described("any key"), example: "result:{job}" }
}

/// The keys `dependency` and one of `statement`, `transaction`, `action` (with `queue`),
/// `request` and `command` (with `key`).
pub(crate) fn read_calls<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Calls> {
    let dependency = table
        .need_text(cx, CallKeys::DEPENDENCY)
        .and_then(|(name, span)| {
            let names = cx.dependency(span, name)?;
            Some((name, names))
        });
    let protocol = dependency.as_ref().and_then(|(_, names)| names.protocol);
    let sought = protocol.map_or(PATTERNS, |protocol| protocol.grammar().patterns);
    let there = PATTERNS.iter().any(|&key| table.get(key).is_some());
    if let ([only], false) = (sought, there) {
        table.need(cx, only)?;
    }
    let (key, node) = table.exactly_one(cx, if there { PATTERNS } else { sought })?;
    let (name, names) = dependency?;
    let protocol = protocol?;
    if !protocol.grammar().patterns.contains(&key) {
        let dependency = name.to_owned();
        cx.report(
            node.anchor(),
            Defect::PatternDoesNotFit {
                key,
                dependency,
                protocol,
            },
        );
        return None;
    }
    refuse_strays(cx, table, key);
    let pattern = match key {
        CallKeys::COMMAND => {
            let written = text(cx, node, &table.what(key))?;
            let command = written.to_ascii_uppercase();
            cx.one_of(node.span, Noun::Command, &command, &redis::known())?;
            let key = match table.get(CallKeys::KEY) {
                None => None,
                Some(node) => Some(read_key(cx, node, &table.what(CallKeys::KEY))?),
            };
            Pattern::Command { command, key }
        }
        CallKeys::ROW => read_row(cx, node, table, &names.queues)?,
        CallKeys::STATEMENT => Pattern::Statement(read_sql(cx, node, table)?),
        CallKeys::TRANSACTION => Pattern::Transaction(read_sql(cx, node, table)?),
        CallKeys::ACTION => {
            let what = table.what(key);
            let action = text(cx, node, &what).and_then(|action| {
                cx.one_of(
                    node.span,
                    protocol.grammar().action,
                    action,
                    &protocol.actions(),
                )?;
                Some(action.to_owned())
            });
            let queue = match table.text(cx, CallKeys::QUEUE)? {
                None => None,
                Some((queue, span)) => {
                    cx.one_of(span, Noun::Queue, queue, &names.queues)?;
                    Some(queue.to_owned())
                }
            };
            Pattern::Action {
                action: action?,
                queue,
            }
        }
        _ => {
            let what = table.what(key);
            let written = text(cx, node, &what)?;
            let (method, path) = read_request_pattern(cx, node, written)?;
            Pattern::Request { method, path }
        }
    };
    Some(Calls {
        dependency: name.into(),
        protocol,
        pattern,
    })
}

/// Reports the keys that belong to another kind of pattern than this one.
fn refuse_strays<'n>(cx: &mut Context<'n>, table: &Table<'n>, key: &str) {
    if !matches!(key, CallKeys::ACTION | CallKeys::ROW) {
        table.refuse(cx, &[CallKeys::QUEUE], "an `action` or a `row`");
    }
    if key != CallKeys::ROW {
        table.refuse(cx, &[CallKeys::BECOMES], "a `row`");
    }
    if key != CallKeys::COMMAND {
        table.refuse(cx, &[CallKeys::KEY], "a `command`");
    }
}

/// What becomes of a row, of which queue, and what a column of it has to read then.
fn read_row<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    table: &Table<'n>,
    queues: &[&str],
) -> Option<Pattern> {
    let what = table.what(CallKeys::ROW);
    let written = text(cx, node, &what)?;
    let written = choice(cx, node.span, what, written, RowChange::KEYS)?;
    let change = RowChange::named(written)?;
    let queue = match table.text(cx, CallKeys::QUEUE)? {
        Some((queue, span)) => {
            cx.one_of(span, Noun::Queue, queue, queues)?;
            queue.to_owned()
        }
        None if queues.len() == 1 => queues[0].to_owned(),
        None => table.need_text(cx, CallKeys::QUEUE)?.0.to_owned(),
    };
    let becomes = match table.text(cx, CallKeys::BECOMES)? {
        None => None,
        Some((written, span)) => {
            let Some((column, value)) = written.split_once('=') else {
                let written = written.to_owned();
                cx.report(span, Defect::Becomes { written });
                return None;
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

/// A part of a statement.
pub(crate) fn read_sql<'n>(cx: &mut Context<'n>, node: &'n Node, table: &Table<'n>) -> Option<Sql> {
    text(cx, node, &table.what(CallKeys::STATEMENT)).map(Sql::from)
}

/// `METHOD /path/pattern`.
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
        Err(fault) => {
            let written = written.to_owned();
            cx.report(node.span, Defect::Route { written, fault });
            None
        }
    }
}

impl Pattern {
    /// Whether its calls take messages from a queue.
    pub fn is_receive(&self) -> bool {
        match self {
            Self::Action { action, .. } => protocol::movement(action) == Some(Movement::Receive),
            Self::Command { command, .. } => redis::is_receive(command),
            _ => false,
        }
    }

    /// The calls as a person names their shape: `insert into jobs`, `SendMessage jobs`.
    pub fn written(&self) -> String {
        let with = |first: &str, rest: Option<String>| match rest {
            Some(rest) => format!("{first} {rest}"),
            None => first.to_owned(),
        };
        match self {
            Self::Statement(text) | Self::Transaction(text) => text.to_lowercase(),
            Self::Action { action, queue } => with(action, queue.clone()),
            Self::Command { command, key } => with(command, key.as_ref().map(ToString::to_string)),
            Self::Row { change, queue, .. } => format!("{} {queue}", change.key()),
            Self::Request { method, path } if method == "*" => format!("GET {path}"),
            Self::Request { method, path } => format!("{method} {path}"),
        }
    }

    /// The calls in words: ``a transaction with `insert into jobs` ``.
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
            Self::Command { command, key: None } => command.clone(),
            Self::Command {
                command,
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
    fn patterns_are_said_in_words() {
        let action = |queue: Option<&str>| Pattern::Action {
            action: "SendMessage".to_owned(),
            queue: queue.map(str::to_owned),
        };
        let request = |method: &str| Pattern::Request {
            method: method.to_owned(),
            path: "/orders/*".to_owned(),
        };
        let said = [
            Pattern::Transaction("INSERT  into Orders".into()).describe(),
            action(None).describe(),
            action(Some("jobs")).describe(),
            request("POST").describe(),
            request("*").describe(),
        ];
        assert_eq!(
            said,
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
