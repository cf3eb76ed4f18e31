//! Reads queues that are stored in tables.

use super::{check_dead_letter, read_queues};
use crate::keys::keys;
use crate::protocol::sql::{SqlConfig, TableQueue};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{one_or_many, read_each, text};
use crate::yaml::node::Node;

pub(super) fn read_sql_config<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<SqlConfig> {
    let queues = read_queues(cx, table, read_queue)?;
    Some(SqlConfig { queues })
}

keys! {
    TableQueueKeys: "table queue", "Queues in tables";

    /// A preset whose main queue supplies defaults for the other keys. `PRESET/failed` selects the
    /// preset's queue of failed jobs. Usually, set `uses` on the dependency instead.
    USES("uses") { shape: Text, default: Described("none"), example: "procrastinate" }
    /// The table that stores the queue.
    TABLE("table") {
        shape: Text,
        default: Described("required without a preset"),
        example: "jobs",
    }
    /// The column or SQL expression that identifies a row.
    ID("id") { shape: Text, default: Literal("id"), example: "job_id" }
    /// An SQL condition for the rows that belong to this queue.
    WHERE("where") { shape: Text, default: Described("all"), example: "queue_name = 'mails'" }
    /// An SQL condition for rows that are waiting to be processed.
    WAITING("waiting") {
        shape: Text,
        default: Described("required without a preset"),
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
    /// The statement that enqueues a message. It gets the body as text in `$1`, or in `?` with MySQL.
    /// With PostgreSQL it must return the ID, and with MySQL the ID must be `AUTO_INCREMENT`. Required if `submit` uses this queue.
    INSERT("insert") {
        shape: Text,
        default: Described("none"),
        example: "insert into jobs (body) values ($1::jsonb) returning id",
    }
    /// A statement that makes a row available again, as the system does after a lease has expired.
    /// `$1` or `?` is the row ID as text.
    EXPIRE("expire") {
        shape: Text,
        default: Described("wait for the system's own timeout"),
        example: "update jobs set status = 'new' where id = $1::bigint",
    }
    /// With `expire`: also runs that statement as soon as a worker has exited. Set it to `false` to test
    /// the system's own recovery.
    EXPIRE_ON_EXIT("expire_on_exit") { shape: Flag, default: Literal("true"), example: "false" }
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
    // `uses` has been expanded unless it is not a string.
    table.text(cx, TableQueueKeys::USES)?;
    let optional = |cx: &mut Context<'n>, key: &'static str| -> Option<Option<String>> {
        Some(table.text(cx, key)?.map(|(text, _)| text.to_owned()))
    };
    let required = |cx: &mut Context<'n>, key| Some(table.require_text(cx, key)?.0.to_owned());
    let calls = table.or_default(cx, TableQueueKeys::CALLS, read_words)?;
    let dead_letter = match table.text(cx, TableQueueKeys::DEAD_LETTER)? {
        None => None,
        Some(target) => Some(check_dead_letter(cx, name, target, names)?),
    };
    let insert = optional(cx, TableQueueKeys::INSERT)?;
    if insert.is_none() {
        cx.queues_without_insert.insert(name.to_owned());
    }
    let expire = optional(cx, TableQueueKeys::EXPIRE)?;
    if expire.is_none() {
        table.reject(
            cx,
            &[TableQueueKeys::EXPIRE_ON_EXIT],
            "a queue with `expire`",
        );
    }
    Some(TableQueue {
        table: required(cx, TableQueueKeys::TABLE)?,
        waiting: required(cx, TableQueueKeys::WAITING)?,
        id: optional(cx, TableQueueKeys::ID)?.unwrap_or("id".to_owned()),
        filter: optional(cx, TableQueueKeys::WHERE)?,
        in_flight: optional(cx, TableQueueKeys::IN_FLIGHT)?,
        due: optional(cx, TableQueueKeys::DUE)?,
        claim: optional(cx, TableQueueKeys::CLAIM)?,
        calls,
        insert,
        expire,
        expires_on_exit: table.flag(cx, TableQueueKeys::EXPIRE_ON_EXIT)?,
        dead_letter,
        unconsumed: !table.flag(cx, TableQueueKeys::CONSUMED)?,
    })
}

/// Reads a string or a list of strings.
fn read_words<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Vec<String>> {
    read_each(one_or_many(node), |node| {
        text(cx, node, key_path).map(str::to_owned)
    })
}
