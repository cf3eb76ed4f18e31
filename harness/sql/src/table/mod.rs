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
//! returned it to the client. The row stays in flight until that transaction ends. MySQL does not
//! show who has locked a row, so there the statement has to say `FOR UPDATE`.

mod change;
mod evidence;
mod mirror;
mod short_lived;
mod state;
mod tables;
#[cfg(test)]
mod tests;
mod watcher;

use serde_json::Value;

pub use self::evidence::ReturnedValues;
pub use self::mirror::{Mirror, ScannedBucket};
pub use self::state::Row;
pub use self::tables::{QueueTables, Scan, TableError};
pub use self::watcher::{ReplySummary, TableWatcher};
use crate::Statement;
pub(crate) use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_proxy::call::{IdCandidate, Item, is_distinctive};

/// Returns whether a statement names the queue's table or a function in `queue.calls`.
pub(crate) fn is_mentioned_in(queue: &TableQueue, statement: &Statement) -> bool {
    let text = statement.sql.to_lowercase();
    let table = queue.table.rsplit('.').next().unwrap_or_default();
    let table = table.trim_matches(['"', '`']).to_lowercase();
    let mut names = queue.calls.iter().map(|name| name.to_lowercase());
    text.contains(&table) || names.any(|name| text.contains(&name))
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
