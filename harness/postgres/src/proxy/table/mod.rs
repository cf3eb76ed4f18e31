//! Tracks tables that serve as queues.
//!
//! After each call that may have written to the database, the harness *scans* the table: it reads
//! the waiting and in-flight rows over its own connection. The scan runs before the client gets the
//! reply to the call. Comparing two scans shows what changed, including changes made by functions
//! and triggers. The manifest therefore does not need to describe the statements that change the
//! table.
//!
//! A scan does not show which call changed a row. To find that call, the harness looks for the
//! row's ID in the bind values, literals and replies of recent calls. If no call contains the ID,
//! the harness attributes the change to one of the calls that were running at the time.
//!
//! A row moves through these states:
//!
//! ```text
//! waiting ──claimed──▶ in flight ──deleted, or in another state──▶ done
//!    ▲                     │
//!    └──────released───────┘
//! ```
//!
//! Some workers claim a row only by locking it, and keep their transaction open while they process
//! the row. A scan cannot see uncommitted changes, but it can see which connection has locked or
//! changed a row. A waiting row therefore counts as in flight once a transaction has locked it and
//! returned it to the client. The row stays in flight until that transaction ends.

mod change;
mod evidence;
mod mirror;
mod short_lived;
mod state;
#[cfg(test)]
mod tests;
mod watcher;

use serde_json::Value;

pub(crate) use self::evidence::ReturnedValues;
pub(crate) use self::watcher::{LIMIT_LOCK_WAITS, ReplySummary, TableWatcher};
use crate::proxy::Statement;
pub(crate) use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::{IdCandidate, Item, is_distinctive};

/// The number of buckets that row IDs are hashed into. Must be a power of two.
const BUCKETS: u32 = 512;

/// Returns whether a statement names the queue's table or a function in `queue.calls`.
pub(crate) fn is_mentioned_in(queue: &TableQueue, statement: &Statement) -> bool {
    let text = statement.sql.to_lowercase();
    let table = queue.table.rsplit('.').next().unwrap_or_default();
    let table = table.trim_matches('"').to_lowercase();
    let mut names = queue.calls.iter().map(|name| name.to_lowercase());
    text.contains(&table) || names.any(|name| text.contains(&name))
}

/// Returns the query that scans a queue for waiting and in-flight rows. It also selects such rows
/// if they belong to no queue in `all`.
///
/// Rows are grouped into buckets, as the `mirror` module explains. `$1` and `$2` are the bucket
/// numbers and digests from the previous scan. The query returns only the buckets whose digest has
/// changed. Each changed bucket gets an extra row with a null `mark`, so emptied buckets appear
/// too.
///
/// In all other result rows, `mark` is the row's fingerprint. It covers every selected column
/// except `text`, which holds the row's content.
///
/// Every scan evaluates conditions such as `waiting`, even for unchanged rows. A condition can
/// depend on the time or on other tables.
pub(crate) fn scan_sql<'q>(
    queue: &TableQueue,
    all: impl Iterator<Item = &'q TableQueue>,
) -> String {
    let declared: Vec<String> = all
        .filter(|other| other.table == queue.table)
        .map(|other| format!("({})", other.filter.as_deref().unwrap_or("true")))
        .collect();
    let declared = declared.join(" or ");
    let in_flight = queue.in_flight.as_deref().unwrap_or("false");
    let claim = queue.claim.as_deref().unwrap_or("null");
    let (id, table, waiting) = (&queue.id, &queue.table, &queue.waiting);
    let only = queue.filter.as_deref().unwrap_or("true");
    let last = BUCKETS - 1;
    let part = format!("coalesce(hashtext(({id})::text collate \"C\"), 0) & {last}");
    let columns = format!(
        "{part} as part, ({id})::text as id, ({in_flight}) is true as in_flight, \
             ({claim})::text as claim, queued.xmin::text as version, \
             case when queued.xmax::text <> '0' then \
             ((select jsonb_object_agg(backend_xid::text, pid) from pg_stat_activity \
             where backend_xid is not null) ->> queued.xmax::text)::int end as holder, \
             ({only}) is true as own"
    );
    let rows = format!(
        "from {table} queued \
             where (({only}) or ({declared}) is not true) and (({waiting}) or ({in_flight}))"
    );
    let mark = "convert_to(row(id, in_flight, claim, version, holder, own)::text, 'UTF8')";
    // `offset 0` stops the planner from evaluating each column twice.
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

/// Returns a query that selects rows by ID, including finished rows.
pub(crate) fn rows_by_id_sql(queue: &TableQueue) -> String {
    format!(
        "select ({id})::text, to_jsonb(queued)::text from {table} queued \
             where ({id})::text in (select unnest($1::text[]))",
        id = queue.id,
        table = queue.table,
    )
}

pub(crate) fn counts_sql(queue: &TableQueue) -> String {
    let in_flight = queue.in_flight.as_deref().unwrap_or("false");
    let due = queue.due.as_deref().unwrap_or("true");
    format!(
        "select count(*) filter (where ({waiting}) and ({due})), \
             count(*) filter (where ({in_flight})), \
             count(*) filter (where ({waiting}) and ({due}) is not true) \
             from {table} queued where ({only})",
        waiting = queue.waiting,
        table = queue.table,
        only = queue.filter.as_deref().unwrap_or("true"),
    )
}

/// Returns the queue message ID of a row.
pub(crate) fn message_id(queue: &str, row: &str) -> String {
    format!("{queue}/{row}")
}

/// Returns the row's ID, and every value in its columns that may be an ID.
pub(crate) fn ids_in_item(item: &Item) -> Vec<IdCandidate> {
    let mut ids: Vec<IdCandidate> = item
        .entry_id
        .iter()
        .map(|id| IdCandidate::Exact(String::from_utf8_lossy(id).into_owned()))
        .collect();
    if let Ok(row) = serde_json::from_slice(&item.body) {
        collect_ids(&row, &mut ids);
    }
    ids
}

/// Returns a column's value as text, or `None` if it is null or missing.
pub(crate) fn column(item: &Item, name: &str) -> Option<String> {
    let row: Value = serde_json::from_slice(&item.body).ok()?;
    match row.get(name)? {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

fn collect_ids(value: &Value, into: &mut Vec<IdCandidate>) {
    match value {
        Value::Null | Value::Bool(_) => {}
        Value::Number(number) => {
            let text = number.to_string();
            if is_distinctive(&text) {
                into.push(IdCandidate::Exact(text));
            }
        }
        Value::String(text) => {
            match serde_json::from_str::<Value>(text) {
                Ok(inner @ (Value::Object(_) | Value::Array(_))) => collect_ids(&inner, into),
                _ => into.push(IdCandidate::TextWithoutSmallNumbers(text.clone())),
            }
            into.push(IdCandidate::Exact(text.clone()));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_ids(item, into)),
        Value::Object(members) => members.values().for_each(|item| collect_ids(item, into)),
    }
}
