//! The queries with which the watcher reads and changes queue tables.

use std::collections::HashMap;
use std::fmt::Debug;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::sql::TableQueue;

use super::mirror::{Mirror, ScannedBucket};

/// A failed query on a queue table.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// A transaction of the system holds a lock, so a later attempt may succeed.
    #[error("{0}")]
    Locked(String),
    #[error("{0}")]
    Other(String),
}

/// The waiting and in-flight rows of a queue.
#[derive(Debug, Default)]
pub struct Scan {
    /// The buckets that may differ from the [`Mirror`].
    pub buckets: HashMap<i32, ScannedBucket>,
    /// The IDs of the rows that belong to no queue.
    pub unrelated: Vec<String>,
}

/// A connection of the harness to the queue tables of one database.
///
/// No method may wait long for a lock. Replies wait for the watcher, so the process that holds the
/// lock could not release it in the meantime.
pub trait QueueTables: Debug + Send + Sync {
    fn scan<'a>(
        &'a self,
        queue: &'a TableQueue,
        known: &'a Mirror,
    ) -> BoxFuture<'a, Result<Scan, TableError>>;

    /// Returns the ID and the JSON text of each of these rows, including finished ones.
    fn rows_by_id<'a>(
        &'a self,
        queue: &'a TableQueue,
        ids: Vec<String>,
    ) -> BoxFuture<'a, Result<Vec<(String, String)>, TableError>>;

    /// Returns the numbers of visible, in-flight and delayed rows.
    fn counts<'a>(
        &'a self,
        queue: &'a TableQueue,
    ) -> BoxFuture<'a, Result<(i64, i64, i64), TableError>>;

    /// Runs the queue's `insert`, and returns the new row's ID. It scans before it commits, so that
    /// no consumer can take the row before the harness has seen it.
    fn put<'a>(
        &'a self,
        queue: &'a TableQueue,
        body: &'a str,
        known: &'a mut Mirror,
    ) -> BoxFuture<'a, Result<(String, Scan), TableError>>;

    /// Runs a statement that takes a row's ID.
    fn execute<'a>(
        &'a self,
        statement: &'a str,
        id: &'a str,
    ) -> BoxFuture<'a, Result<(), TableError>>;

    /// Returns whether a scan sets [`Row::holder`](super::Row::holder).
    fn reports_holders(&self) -> bool;

    /// Returns whether the session is known to keep others from reading a queue table.
    fn blocks_reads(&self, _session: i32) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }
}
