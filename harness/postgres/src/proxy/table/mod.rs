//! Tables as queues.
//!
//! **The table tells what happened, the wire tells who did it.** After each call that may have
//! written, once its transaction has ended and before its reply is delivered, the harness reads
//! the rows that wait or are in somebody's hand, on a connection of its own, and compares. So a
//! row that a function or a trigger claimed, gave back or finished is seen like any other, and
//! nothing need be said of statements. Whose call it was follows from the ids of rows in its
//! reply and among its values; where neither tells, from which calls were under way.
//!
//! ```text
//!            waiting ──claimed──▶ in hand ──row gone, or in another state──▶ done
//!               ▲                    │
//!               └─────given back─────┘
//! ```
//!
//! What a transaction changed and did not commit no other connection sees, but each row says
//! which transaction has locked or changed it, and the server which connection that is. A row
//! that waits, is so held, and was handed over in a reply of that transaction is in hand until
//! the transaction ends.

mod change;
mod evidence;
mod fleeting;
mod mirror;
mod state;
#[cfg(test)]
mod tests;
mod watch;

use serde_json::Value;

pub(crate) use self::evidence::Returned;
pub(crate) use self::watch::{Seen, Watch};
use crate::proxy::Statement;
pub(crate) use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::{IdCandidate, Item, is_telling};

/// Into so many parts the ids of a queue's rows fall. A power of two.
const PARTS: u32 = 512;

/// Whether a statement works on its rows, as far as its words tell.
pub(crate) fn is_named_in(queue: &TableQueue, statement: &Statement) -> bool {
    let text = statement.sql.to_lowercase();
    let table = queue.table.rsplit('.').next().unwrap_or_default();
    let table = table.trim_matches('"').to_lowercase();
    let mut names = queue.calls.iter().map(|name| name.to_lowercase());
    text.contains(&table) || names.any(|name| text.contains(&name))
}

/// Its rows that are not done, and those of its table that belong to none of `all` queues:
/// of those parts only that are not as `$1` (parts) and `$2` (their digests) say. Each such
/// part is also named by a line without a mark, since it may have no rows any more.
///
/// A row's mark is all that is read of it but its text. Conditions may depend on the time and
/// on other tables, so they are worked out for every row, whether or not it was written.
pub(crate) fn rows_sql<'q>(
    queue: &TableQueue,
    all: impl Iterator<Item = &'q TableQueue>,
) -> String {
    let declared: Vec<String> = all
        .filter(|other| other.table == queue.table)
        .map(|other| format!("({})", other.only.as_deref().unwrap_or("true")))
        .collect();
    let declared = declared.join(" or ");
    let in_hand = queue.in_hand.as_deref().unwrap_or("false");
    let claim = queue.claim.as_deref().unwrap_or("null");
    let (id, table, waiting) = (&queue.id, &queue.table, &queue.waiting);
    let only = queue.only.as_deref().unwrap_or("true");
    let last = PARTS - 1;
    let part = format!("coalesce(hashtext(({id})::text collate \"C\"), 0) & {last}");
    let columns = format!(
        "{part} as part, ({id})::text as id, ({in_hand}) is true as in_hand, \
             ({claim})::text as turn, queued.xmin::text as version, \
             case when queued.xmax::text <> '0' then \
             ((select jsonb_object_agg(backend_xid::text, pid) from pg_stat_activity \
             where backend_xid is not null) ->> queued.xmax::text)::int end as holder, \
             ({only}) is true as own"
    );
    let rows = format!(
        "from {table} queued \
             where (({only}) or ({declared}) is not true) and (({waiting}) or ({in_hand}))"
    );
    let mark = "convert_to(row(id, in_hand, turn, version, holder, own)::text, 'UTF8')";
    // `offset 0` has each column worked out once.
    format!(
        "with rehearsal_changed as materialized (select part from \
             (select part, sha256(string_agg(mark, ''::bytea order by mark)) as digest from \
             (select part, {mark} as mark from (select {columns} {rows}) seen) marked \
             group by part) found \
             full join unnest($1::int[], $2::bytea[]) known (part, digest) using (part) \
             where found.digest is distinct from known.digest) \
             select seen.*, {mark} as mark from \
             (select {columns}, to_jsonb(queued)::text as text {rows} \
             and exists (select from rehearsal_changed) \
             and (({part}) in (select part from rehearsal_changed)) is true offset 0) seen \
             union all select part, null, null, null, null, null, null, null, null \
             from rehearsal_changed"
    )
}

/// Rows by their ids, whatever state they are in.
pub(crate) fn left_sql(queue: &TableQueue) -> String {
    format!(
        "select ({id})::text, to_jsonb(queued)::text from {table} queued \
             where ({id})::text in (select unnest($1::text[]))",
        id = queue.id,
        table = queue.table,
    )
}

pub(crate) fn counts_sql(queue: &TableQueue) -> String {
    let in_hand = queue.in_hand.as_deref().unwrap_or("false");
    let due = queue.due.as_deref().unwrap_or("true");
    format!(
        "select count(*) filter (where ({waiting}) and ({due})), \
             count(*) filter (where ({in_hand})), \
             count(*) filter (where ({waiting}) and ({due}) is not true) \
             from {table} queued where ({only})",
        waiting = queue.waiting,
        table = queue.table,
        only = queue.only.as_deref().unwrap_or("true"),
    )
}

/// What a row of a queue is called, whichever wire names it.
pub(crate) fn copy_id(queue: &str, row: &str) -> String {
    format!("{queue}/{row}")
}

/// The ids in a row: its own, and whatever stands in it.
pub(crate) fn ids_in_item(item: &Item) -> Vec<IdCandidate> {
    let mut ids: Vec<IdCandidate> = item
        .entry
        .iter()
        .map(|id| IdCandidate::Exact(String::from_utf8_lossy(id).into_owned()))
        .collect();
    if let Ok(row) = serde_json::from_slice(&item.text) {
        collect(&row, &mut ids);
    }
    ids
}

/// What a column of a row reads.
pub(crate) fn column(item: &Item, name: &str) -> Option<String> {
    let row: Value = serde_json::from_slice(&item.text).ok()?;
    match row.get(name)? {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

fn collect(value: &Value, into: &mut Vec<IdCandidate>) {
    match value {
        Value::Null | Value::Bool(_) => {}
        Value::Number(number) => {
            let text = number.to_string();
            if is_telling(&text) {
                into.push(IdCandidate::Exact(text));
            }
        }
        Value::String(text) => {
            match serde_json::from_str::<Value>(text) {
                Ok(inner @ (Value::Object(_) | Value::Array(_))) => collect(&inner, into),
                _ => into.push(IdCandidate::TextWithoutSmallNumbers(text.clone())),
            }
            into.push(IdCandidate::Exact(text.clone()));
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, into)),
        Value::Object(members) => members.values().for_each(|item| collect(item, into)),
    }
}
