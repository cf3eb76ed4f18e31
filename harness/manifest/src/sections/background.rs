//! Reads `background`: the system's background tasks, and how to detect that they are idle.

use std::time::Duration;

use rehearsal_core::ids::{DependencyName, RoleName};

use super::command::{Command, CommandKeys, read_command_in};
use super::pattern::{CallKeys, Pattern, RowChange, read_calls};
use super::totals::{QueryKeys, QueryLimits, SqlQuery, read_query};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{item_path, list, wrong_type};
use crate::values::json_path::PathStep;
use crate::values::route::RouteError;
use crate::yaml::node::{Node, Value};

/// A background task, such as a periodic cleanup or an outbox publisher.
#[derive(Clone, Debug)]
pub struct Background {
    /// The process that runs the task.
    pub role: RoleName,
    /// How to count the items that the task still has to process. The system is not idle until the
    /// count is 0.
    pub backlog: Option<Backlog>,
    /// The call that shows that the task has run. If unset, only the backlog is checked.
    pub call: Option<BackgroundCall>,
}

/// The call that a background task makes each time it runs.
#[derive(Clone, Debug)]
pub struct BackgroundCall {
    pub dependency: DependencyName,
    pub pattern: Pattern,
}

/// A way to count the pending items of a background task.
#[derive(Clone, Debug)]
pub enum Backlog {
    /// A query that returns one number.
    Query(SqlQuery),
    /// A command that prints one number.
    Command(Command),
    /// A GET request to a process that listens on a port.
    Request {
        role: RoleName,
        path: String,
        /// The JSON path of the number in the response.
        json: Vec<PathStep>,
    },
}

const CALL_KEYS: &[&str] = &[
    BackgroundKeys::DEPENDENCY,
    BackgroundKeys::STATEMENT,
    BackgroundKeys::TRANSACTION,
    BackgroundKeys::ACTION,
    BackgroundKeys::QUEUE,
    BackgroundKeys::REQUEST,
    BackgroundKeys::ROW,
    BackgroundKeys::BECOMES,
    BackgroundKeys::COMMAND,
    BackgroundKeys::KEY,
];

/// The `background` section.
#[derive(Default)]
pub(crate) struct BackgroundSection {
    pub(crate) tasks: Vec<Background>,
    pub(crate) settle: Option<Duration>,
}

keys! {
    BackgroundKeys: "background", "Background tasks";

    /// The process that runs the task.
    PROCESS("process") { shape: Text, default: Described("required without `settle`"), example: "publisher" }
    /// The dependency that the task calls each time it runs. The following keys select that call.
    /// See `call`.
    DEPENDENCY(CallKeys::DEPENDENCY) {
        shape: Text,
        default: Described("required without `backlog`"),
        example: "database",
    }
    /// PostgreSQL: text in a statement that the task runs. See `call`.
    STATEMENT(CallKeys::STATEMENT) { shape: Text, default: Unset, example: "from outbox" }
    /// PostgreSQL: text in a statement of a transaction that the task runs. See `call`.
    TRANSACTION(CallKeys::TRANSACTION) { shape: Text, default: Unset }
    /// PostgreSQL: selects a table queue. For a background task, any call that uses the table
    /// matches. See `call`.
    ROW(CallKeys::ROW) { shape: Words(RowChange::KEYS), default: Unset }
    /// With `row`: a `COLUMN = VALUE` condition. See `call`.
    BECOMES(CallKeys::BECOMES) { shape: Text, default: Unset }
    /// SQS or AMQP: the action or method that the task calls. See `call`.
    ACTION(CallKeys::ACTION) { shape: Text, default: Unset }
    /// With `action` or `row`: the queue. See `call`.
    QUEUE(CallKeys::QUEUE) { shape: Text, default: Described("any queue") }
    /// HTTP: the method and path that the task requests. See `call`.
    REQUEST(CallKeys::REQUEST) { shape: Text, default: Unset }
    /// Redis: the command that the task runs. See `call`.
    COMMAND(CallKeys::COMMAND) { shape: AnyOf(&[Text, List(&Scalar)]), default: Unset }
    /// With `command`: a Redis key pattern. See `call`.
    KEY(CallKeys::KEY) { shape: Text, default: Described("any key") }
    /// Defines how to count the task's pending items. The system is not idle until the count is 0.
    /// See `backlog`.
    BACKLOG("backlog") {
        shape: Table(BacklogKeys::ALL),
        default: Described("none"),
        example: r#"{ dependency: database, query: "select count(*) from outbox where sent_at is null" }"#,
    }
    /// How long the system must go without a side effect before it counts as idle. Use this if some
    /// work is invisible to the proxies, for example because it goes through an unsupported broker.
    /// Every scenario takes at least this long.
    SETTLE("settle") { shape: Duration, default: Described("none"), example: "3s" }
}

/// Reads a list of entries, or a single entry. Each entry either describes a task or sets the
/// `settle` duration.
pub(crate) fn read_background<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<BackgroundSection> {
    let items = match &node.value {
        Value::Table(_) => std::slice::from_ref(node),
        _ => list(cx, node, "`background`")?,
    };
    let mut section = BackgroundSection::default();
    let mut is_valid = true;
    for (index, node) in items.iter().enumerate() {
        let title = item_path("`background`", index);
        let Some(table) = Table::read(cx, node, BackgroundKeys::ALL, title) else {
            is_valid = false;
            continue;
        };
        if let Some(settle) = table.get(BackgroundKeys::SETTLE) {
            table.reject(
                cx,
                &[BackgroundKeys::PROCESS, BackgroundKeys::BACKLOG],
                "an entry without `settle`",
            );
            table.reject(cx, CALL_KEYS, "an entry without `settle`");
            if section.settle.is_some() {
                cx.report(settle.anchor(), ManifestErrorKind::DuplicateSettle);
                is_valid = false;
            }
            section.settle = table.duration(cx, BackgroundKeys::SETTLE);
            is_valid &= section.settle.is_some();
            continue;
        }
        match read_task(cx, &table) {
            Some(task) => section.tasks.push(task),
            None => is_valid = false,
        }
    }
    is_valid.then_some(section)
}

fn read_task<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Background> {
    let role = table
        .require_text(cx, BackgroundKeys::PROCESS)
        .and_then(|(name, span)| {
            cx.process(span, name)?;
            Some(RoleName::new(name))
        });
    let calls = CALL_KEYS.iter().any(|key| table.get(key).is_some());
    let backlog = table.if_set(cx, BackgroundKeys::BACKLOG, read_backlog);
    // A task without a `backlog` must specify the call that it makes. Otherwise, the harness could
    // not tell that the task has run.
    let call = if calls || matches!(backlog, Some(None)) {
        read_calls(cx, table).map(|calls| {
            Some(BackgroundCall {
                dependency: calls.dependency,
                pattern: calls.pattern,
            })
        })
    } else {
        Some(None)
    };
    Some(Background {
        role: role?,
        call: call?,
        backlog: backlog?,
    })
}

keys! {
    BacklogKeys: "backlog", "Backlogs";

    /// With `query`: the database to query.
    DEPENDENCY(QueryKeys::DEPENDENCY) {
        shape: Text,
        default: Described("required with `query`"),
        example: "database",
    }
    /// An SQL query that returns the number of pending items.
    QUERY(QueryKeys::QUERY) {
        shape: Text,
        default: Unset,
        example: "select count(*) from outbox where sent_at is null",
    }
    /// A command that prints the number of pending items. It must finish within `limits.idle`. It
    /// always runs on this machine, even with the container driver.
    COMMAND(CommandKeys::COMMAND) {
        shape: AnyOf(&[Text, List(&Scalar)]),
        default: Unset,
        example: "[bin/broker-ctl, length, jobs]",
    }
    /// With `command`: its environment variables. Dependency placeholders are not available here.
    ENVIRONMENT(CommandKeys::ENVIRONMENT) {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ BROKER: "${process.broker.address}" }"#,
    }
    /// A listening process that returns the number over HTTP. The system is not idle while this
    /// process is down.
    PROCESS("process") { shape: Text, default: Unset, example: "broker" }
    /// With `process`: the path to request with GET.
    REQUEST("request") {
        shape: Text,
        default: Described("required with `process`"),
        example: "/queues/jobs",
    }
    /// With `process`: the JSON path of the number in the response.
    JSON("json") {
        shape: Text,
        default: Described("required with `process`"),
        example: "$.messages",
    }
}

fn read_backlog<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Backlog> {
    if !matches!(node.value, Value::Table(_)) {
        let expected = "a mapping with `query`, `command` or `process`";
        return wrong_type(cx, node, title.to_owned(), expected);
    }
    let table = Table::read(cx, node, BacklogKeys::ALL, title)?;
    let (key, _) = table.exactly_one(
        cx,
        &[
            BacklogKeys::QUERY,
            BacklogKeys::COMMAND,
            BacklogKeys::PROCESS,
        ],
    )?;
    if key != BacklogKeys::QUERY {
        table.reject(cx, &[BacklogKeys::DEPENDENCY], "a backlog with `query`");
    }
    if key != BacklogKeys::COMMAND {
        table.reject(cx, &[BacklogKeys::ENVIRONMENT], "a backlog with `command`");
    }
    if key != BacklogKeys::PROCESS {
        table.reject(
            cx,
            &[BacklogKeys::REQUEST, BacklogKeys::JSON],
            "a backlog with `process`",
        );
    }
    match key {
        BacklogKeys::QUERY => read_query(cx, &table, QueryLimits::GROUPED).map(Backlog::Query),
        BacklogKeys::COMMAND => {
            let placeholders = Placeholders::for_backlog(&cx.names);
            read_command_in(cx, &table, &placeholders, None).map(Backlog::Command)
        }
        _ => {
            let role = table
                .require_text(cx, BacklogKeys::PROCESS)
                .and_then(|(role, span)| {
                    cx.check_listens(span, role, &table.title)?;
                    Some(RoleName::new(role))
                });
            let path = table
                .require_text(cx, BacklogKeys::REQUEST)
                .and_then(|(written, span)| {
                    let path = written.strip_prefix("GET ").unwrap_or(written).trim_start();
                    if path.starts_with('/') {
                        return Some(path.to_owned());
                    }
                    let written = written.to_owned();
                    let error = RouteError::NoSlash;
                    cx.fail(span, ManifestErrorKind::Route { written, error })
                });
            let json = table.require_json_path(cx, BacklogKeys::JSON);
            Some(Backlog::Request {
                role: role?,
                path: path?,
                json: json?,
            })
        }
    }
}
