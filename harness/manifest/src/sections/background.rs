//! Reading `background`: what a system does by itself, and how to tell that it is done.

use std::time::Duration;

use rehearsal_core::ids::{DependencyName, RoleName};

use super::command::{Command, CommandKeys, read_command};
use super::pattern::{CallKeys, Pattern, RowChange, read_calls};
use super::totals::{Claim, ClaimKeys, read_claim};
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{list, wrong_type};
use crate::values::json_path::PathStep;
use crate::values::route::RouteFault;
use crate::yaml::node::{Node, Value};

/// A timer of the system, or work that it takes up by itself.
#[derive(Clone, Debug)]
pub struct Background {
    /// Who has it.
    pub role: RoleName,
    /// How much waits for it: not quiet before that is nothing.
    pub backlog: Option<Backlog>,
    /// The call that shows a tick; without one its backlog alone tells.
    pub tick: Option<Tick>,
}

/// The call that shows that a timer ticks.
#[derive(Clone, Debug)]
pub struct Tick {
    /// The wire.
    pub dependency: DependencyName,
    /// Which calls.
    pub pattern: Pattern,
}

/// How it is told how much waits for somebody.
#[derive(Clone, Debug)]
pub enum Backlog {
    /// A query gives one number.
    Query(Claim),
    /// A command prints one number.
    Command(Command),
    /// A process answers it.
    Request {
        /// Who is asked; it listens.
        role: RoleName,
        /// By a GET of this path.
        path: String,
        /// Where in its answer the number stands.
        json: Vec<PathStep>,
    },
}

const CALLS: &[&str] = &[
    BackgroundKeys::DEPENDENCY,
    BackgroundKeys::STATEMENT,
    BackgroundKeys::TRANSACTION,
    BackgroundKeys::ACTION,
    BackgroundKeys::QUEUE,
    BackgroundKeys::REQUEST,
];

/// All of it.
#[derive(Default)]
pub(crate) struct Doings {
    pub(crate) timers: Vec<Background>,
    pub(crate) settle: Option<Duration>,
}

keys! {
    BackgroundKeys: "background", "A timer of the system";

    /// Who has it.
    PROCESS("process") { shape: Text, default: Described("required without `settle`"), example: "publisher" }
    /// See `call`: the call that shows a tick.
    DEPENDENCY(CallKeys::DEPENDENCY) {
        shape: Text,
        default: Described("required without a backlog"),
        example: "database",
    }
    /// See `call`.
    STATEMENT(CallKeys::STATEMENT) { shape: Text, default: Unset, example: "from outbox" }
    /// See `call`.
    TRANSACTION(CallKeys::TRANSACTION) { shape: Text, default: Unset }
    /// See `call`; here any call that works on the table.
    ROW(CallKeys::ROW) { shape: Words(RowChange::KEYS), default: Unset }
    /// See `call`.
    BECOMES(CallKeys::BECOMES) { shape: Text, default: Unset }
    /// See `call`.
    ACTION(CallKeys::ACTION) { shape: Text, default: Unset }
    /// See `call`.
    QUEUE(CallKeys::QUEUE) { shape: Text, default: Described("any queue") }
    /// See `call`.
    REQUEST(CallKeys::REQUEST) { shape: Text, default: Unset }
    /// See `call`.
    COMMAND(CallKeys::COMMAND) { shape: AnyOf(&[Text, List(&Scalar)]), default: Unset }
    /// See `call`.
    KEY(CallKeys::KEY) { shape: Text, default: Described("any key") }
    /// How much waits for it; the system is not quiet before that is 0. See `backlog`.
    BACKLOG("backlog") {
        shape: Table(BacklogKeys::ALL),
        default: Described("none"),
        example: r#"{ dependency: database, query: "select count(*) from outbox where sent_at is null" }"#,
    }
    /// How long nothing on any wire may have had an effect before the system counts as quiet: for
    /// what no tap sees, such as a broker of another kind. Every scenario then waits at least so
    /// long.
    SETTLE("settle") { shape: Duration, default: Described("none"), example: "3s" }
}

/// A list of timers and of one settle time, or one of them alone.
pub(crate) fn read_background<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Doings> {
    let items = match &node.value {
        Value::Table(_) => std::slice::from_ref(node),
        _ => list(cx, node, "`background`")?,
    };
    let mut doings = Doings::default();
    let mut whole = true;
    for (index, node) in items.iter().enumerate() {
        let title = format!("timer {} of `background`", index + 1);
        let Some(table) = Table::read(cx, node, BackgroundKeys::ALL, title) else {
            whole = false;
            continue;
        };
        if let Some(settle) = table.get(BackgroundKeys::SETTLE) {
            table.refuse(
                cx,
                &[BackgroundKeys::PROCESS, BackgroundKeys::BACKLOG],
                "a timer",
            );
            table.refuse(cx, CALLS, "a timer");
            if doings.settle.is_some() {
                cx.report(settle.anchor(), Defect::SettleTwice);
                whole = false;
            }
            doings.settle = table.duration(cx, BackgroundKeys::SETTLE);
            whole &= doings.settle.is_some();
            continue;
        }
        match read_timer(cx, &table) {
            Some(timer) => doings.timers.push(timer),
            None => whole = false,
        }
    }
    whole.then_some(doings)
}

fn read_timer<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Background> {
    let role = table
        .need_text(cx, BackgroundKeys::PROCESS)
        .and_then(|(name, span)| {
            cx.process(span, name)?;
            Some(RoleName::new(name))
        });
    let calls = CALLS.iter().any(|key| table.get(key).is_some());
    let backlog = match table.get(BackgroundKeys::BACKLOG) {
        None => Some(None),
        Some(node) => read_backlog(cx, node, table.what(BackgroundKeys::BACKLOG)).map(Some),
    };
    // Without a backlog nothing but a call shows that it has looked.
    let tick = if calls || matches!(backlog, Some(None)) {
        read_calls(cx, table).map(|calls| {
            Some(Tick {
                dependency: calls.dependency,
                pattern: calls.pattern,
            })
        })
    } else {
        Some(None)
    };
    Some(Background {
        role: role?,
        tick: tick?,
        backlog: backlog?,
    })
}

keys! {
    BacklogKeys: "backlog", "How much waits";

    /// With `query`: the database.
    DEPENDENCY(ClaimKeys::DEPENDENCY) {
        shape: Text,
        default: Described("required with `query`"),
        example: "database",
    }
    /// One number.
    QUERY(ClaimKeys::QUERY) {
        shape: Text,
        default: Unset,
        example: "select count(*) from outbox where sent_at is null",
    }
    /// A command that prints one whole number, and is over within `limits.idle`; it runs on this
    /// machine with either driver.
    COMMAND(CommandKeys::COMMAND) {
        shape: AnyOf(&[Text, List(&Scalar)]),
        default: Unset,
        example: "[bin/broker-ctl, length, jobs]",
    }
    /// With `command`. See `command`; it has no address of a dependency.
    ENVIRONMENT(CommandKeys::ENVIRONMENT) {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ BROKER: "${process.broker.address}" }"#,
    }
    /// A process that is asked; it listens. While it is down the system is not quiet.
    PROCESS("process") { shape: Text, default: Unset, example: "broker" }
    /// With `process`: GET this path.
    REQUEST("request") {
        shape: Text,
        default: Described("required with `process`"),
        example: "/queues/jobs",
    }
    /// With `process`: where in its answer the number stands.
    JSON("json") {
        shape: Text,
        default: Described("required with `process`"),
        example: "$.messages",
    }
}

fn read_backlog<'n>(cx: &mut Context<'n>, node: &'n Node, title: String) -> Option<Backlog> {
    if !matches!(node.value, Value::Table(_)) {
        let expected = "a table with `query`, `command` or `process`";
        return wrong_type(cx, node, title, expected);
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
        table.refuse(cx, &[BacklogKeys::DEPENDENCY], "a backlog by `query`");
    }
    if key != BacklogKeys::COMMAND {
        table.refuse(cx, &[BacklogKeys::ENVIRONMENT], "a backlog by `command`");
    }
    if key != BacklogKeys::PROCESS {
        table.refuse(
            cx,
            &[BacklogKeys::REQUEST, BacklogKeys::JSON],
            "a backlog by `process`",
        );
    }
    match key {
        BacklogKeys::QUERY => read_claim(cx, &table, (0, 2)).map(Backlog::Query),
        BacklogKeys::COMMAND => {
            let placeholders = Placeholders::of_backlog(&cx.names);
            read_command(cx, &table, &placeholders).map(Backlog::Command)
        }
        _ => {
            let role = table
                .need_text(cx, BacklogKeys::PROCESS)
                .and_then(|(role, span)| {
                    cx.listening(span, role, &table.title)?;
                    Some(RoleName::new(role))
                });
            let path = table
                .need_text(cx, BacklogKeys::REQUEST)
                .and_then(|(written, span)| {
                    let path = written.strip_prefix("GET ").unwrap_or(written).trim_start();
                    if path.starts_with('/') {
                        return Some(path.to_owned());
                    }
                    let (written, fault) = (written.to_owned(), RouteFault::NoSlash);
                    cx.report(span, Defect::Route { written, fault });
                    None
                });
            let json = table.need_json_path(cx, BacklogKeys::JSON);
            Some(Backlog::Request {
                role: role?,
                path: path?,
                json: json?,
            })
        }
    }
}
