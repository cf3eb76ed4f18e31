//! Reads and changes the tables that serve as queues.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::sql::MySqlDialect;
use rehearsal_core::state::text;
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_sql::table::{Mirror, QueueTables, Row, Scan, ScannedBucket, TableError};
use serde_json::Value;

use crate::client::{Pool, QueryError, texts, to_json};
use crate::response::{Outcome, text_row};

/// See [`QueueTables`] for the reason. MariaDB then does not wait at all, and MySQL for one second.
pub(super) const LIMIT_LOCK_WAITS: &str = "innodb_lock_wait_timeout = 0, lock_wait_timeout = 0";
/// A lock timeout and a deadlock.
const LOCK_ERRORS: [&str; 2] = ["1205", "1213"];

#[derive(Debug)]
pub(super) struct MySqlTables {
    pub(super) pool: Arc<Pool>,
    pub(super) queues: Vec<TableQueue>,
}

impl From<QueryError> for TableError {
    fn from(error: QueryError) -> Self {
        match &error {
            QueryError::Server(cause) if LOCK_ERRORS.contains(&&*cause.code) => {
                Self::Locked(error.to_string())
            }
            _ => Self::Other(error.to_string()),
        }
    }
}

impl MySqlTables {
    /// Selects the waiting and in-flight rows, and also those of them that belong to no queue.
    fn scan_sql(&self, queue: &TableQueue) -> String {
        let only = |queue: &TableQueue| format!("({})", queue.filter.as_deref().unwrap_or("true"));
        let declared: Vec<String> = self
            .queues
            .iter()
            .filter(|other| other.table == queue.table)
            .map(only)
            .collect();
        let declared = declared.join(" or ");
        let only = only(queue);
        let in_flight = queue.in_flight.as_deref().unwrap_or("false");
        let claim = queue.claim.as_deref().unwrap_or("null");
        let TableQueue {
            id, table, waiting, ..
        } = queue;
        format!(
            "select {id}, ({in_flight}) is true, {claim}, {only} is true, queued.* from {table} queued \
             where ({only} or ({declared}) is not true) and (({waiting}) or ({in_flight}))"
        )
    }
}

/// Returns the first `N` values of each row, and the others as the text of a JSON object.
fn split_rows<const N: usize>(
    outcome: &Outcome,
) -> impl Iterator<Item = ([Option<String>; N], String)> {
    outcome.rows.iter().map(|row| {
        let mut values = text_row(row);
        let first = std::array::from_fn(|_| values.next().flatten().map(text));
        (
            first,
            Value::from(to_json(
                outcome.columns.get(N..).unwrap_or_default(),
                values,
            ))
            .to_string(),
        )
    })
}

/// Puts all rows in one bucket without a digest, so each scan replaces them.
fn parse_scan(outcome: &Outcome) -> Scan {
    let mut rows = HashMap::new();
    let mut unrelated = Vec::new();
    let is_true = |value: Option<String>| value.is_some_and(|text| text == "1");
    for ([id, in_flight, claim, is_own], text) in split_rows(outcome) {
        let id = id.unwrap_or_default();
        if is_true(is_own) {
            rows.insert(
                id,
                Row {
                    in_flight: is_true(in_flight),
                    claim,
                    version: text.clone(),
                    text,
                    holder: None,
                },
            );
        } else {
            unrelated.push(id);
        }
    }
    let bucket = ScannedBucket {
        fingerprints: vec![Vec::new()],
        rows,
    };
    Scan {
        buckets: [(0, bucket)].into(),
        unrelated,
    }
}

impl QueueTables for MySqlTables {
    fn scan<'a>(
        &'a self,
        queue: &'a TableQueue,
        _: &'a Mirror,
    ) -> BoxFuture<'a, Result<Scan, TableError>> {
        Box::pin(async { Ok(parse_scan(&self.pool.query(&self.scan_sql(queue)).await?)) })
    }

    fn rows_by_id<'a>(
        &'a self,
        queue: &'a TableQueue,
        ids: Vec<String>,
    ) -> BoxFuture<'a, Result<Vec<(String, String)>, TableError>> {
        let ids: Vec<String> = ids.iter().map(|id| MySqlDialect::bind("?", id)).collect();
        let TableQueue { id, table, .. } = queue;
        let sql = format!(
            "select {id}, queued.* from {table} queued where {id} in ({})",
            ids.join(", ")
        );
        Box::pin(async move {
            let outcome = self.pool.query(&sql).await?;
            Ok(split_rows(&outcome)
                .map(|([id], text)| (id.unwrap_or_default(), text))
                .collect())
        })
    }

    fn counts<'a>(
        &'a self,
        queue: &'a TableQueue,
    ) -> BoxFuture<'a, Result<(i64, i64, i64), TableError>> {
        let sql = format!(
            "select sum(({waiting}) and ({due})), sum(({in_flight}) is true), sum(({waiting}) and ({due}) is not true) \
             from {table} queued where ({only})",
            waiting = queue.waiting,
            table = queue.table,
            due = queue.due.as_deref().unwrap_or("true"),
            in_flight = queue.in_flight.as_deref().unwrap_or("false"),
            only = queue.filter.as_deref().unwrap_or("true"),
        );
        Box::pin(async move {
            let outcome = self.pool.query(&sql).await?;
            // The sum of no rows is null.
            let mut sums = texts(&outcome)
                .flatten()
                .map(|sum| sum.parse().unwrap_or(0));
            Ok(std::array::from_fn(|_| sums.next().unwrap_or(0)).into())
        })
    }

    fn put<'a>(
        &'a self,
        queue: &'a TableQueue,
        body: &'a str,
        _: &'a mut Mirror,
    ) -> BoxFuture<'a, Result<(String, Scan), TableError>> {
        Box::pin(async move {
            let insert = MySqlDialect::bind(queue.insert.as_deref().unwrap_or_default(), body);
            let mut client = self.pool.take().await?;
            client.query("begin").await?;
            let inserted = client.query(&insert).await?;
            let scanned = client.query(&self.scan_sql(queue)).await?;
            // MariaDB also has `RETURNING`.
            let returned = inserted.iter().flat_map(texts).flatten().next();
            let generated = inserted
                .iter()
                .map(|outcome| outcome.insert_id)
                .find(|id| *id != 0);
            let no_id = || {
                TableError::Other(
                    "it generated no ID; the queue's `id` must be an AUTO_INCREMENT column"
                        .to_owned(),
                )
            };
            let id = returned
                .or(generated.map(|id| id.to_string()))
                .ok_or_else(no_id)?;
            client.query("commit").await?;
            self.pool.give_back(client);
            Ok((id, scanned.first().map_or_default(parse_scan)))
        })
    }

    fn execute<'a>(
        &'a self,
        statement: &'a str,
        id: &'a str,
    ) -> BoxFuture<'a, Result<(), TableError>> {
        Box::pin(async {
            Ok(self
                .pool
                .query(&MySqlDialect::bind(statement, id))
                .await
                .map(drop)?)
        })
    }

    fn reports_holders(&self) -> bool {
        false
    }
}
