//! The PostgreSQL proxy. It parses enough of the v3 protocol to find the statements and values in
//! each round trip. It also determines when those statements become durable.
//!
//! ```text
//! client bytes ─▶ segment ─▶ round trip ─▶ before? ─▶ gate ─▶ dependency
//!                 (up to Sync,  (names       │
//!                  Flush or      resolved)   └─ respond, or disconnect
//!                  Query)
//! client ◀─ after? ◀─ complete reply, up to ReadyForQuery ◀── dependency
//! ```
//!
//! `before?` and `after?` are the points at which the interceptor can hold a call or inject a
//! fault. The *gate* blocks all traffic from a process that is being killed.
//!
//! # Calls
//!
//! A *segment* is one simple `Query`, or all client messages up to a `Sync` or `Flush`. A segment
//! is a call if it executes a statement. Other segments, which only prepare, describe or close
//! statements, are forwarded without being reported.
//!
//! After a `Flush`, the implicit transaction stays open until the next `Sync`. That `Sync` counts
//! as a call that commits but has no statements.
//!
//! Segments are processed one at a time. A pipelined segment waits until the previous reply has
//! been delivered. If the client disconnects in the meantime, the segment is dropped.
//!
//! # Replies
//!
//! A reply is everything up to `ReadyForQuery`, or all output of a `Flush`. It is buffered
//! completely, with two exceptions:
//!
//! - Rows beyond 8 MiB are streamed. The last command tag is still held back for the interceptor.
//! - The server's request for `COPY` data is forwarded immediately, and so is the data. A `COPY`
//!   counts as fully forwarded once its statement has been sent, even if data is still to come.
//!
//! Between round trips, `NOTIFY` messages, notices and parameter changes are delivered immediately.
//!
//! # Durability
//!
//! A transaction's statements become durable when a round trip ends the transaction without an
//! error. The proxy detects this when `COMMIT` completes, or when `ReadyForQuery` reports that no
//! transaction is open.
//!
//! - `COMMIT AND CHAIN` makes the earlier statements durable, although a transaction stays open.
//! - A `COMMIT` whose command tag is `ROLLBACK` makes nothing durable.
//! - Statements that are rolled back to a savepoint are dropped.
//! - Prepared transactions become durable at `COMMIT PREPARED`, which any session can run.
//! - If a procedure commits, the proxy only learns of it when the `CALL` ends.
//! - Transaction control statements appear in a call, but never count as durable.
//! - Rows that the same transaction deletes again do not count as written.
//! - Writes to a temporary table, or to a database that is not in the manifest, do not count.
//!
//! # Result rows
//!
//! Result rows are parsed only if the database has queue tables or a stage captures a column. The
//! proxy remembers each statement's columns, because clients often ask for them only once.
//!
//! # Faults
//!
//! An injected error also aborts the open transaction on the server. To do that, the proxy sends an
//! invalid statement, which appears in the server's log. The client then sees transaction status
//! `E` (failed). If no transaction was open, or the failed statement was `COMMIT`, the client sees
//! `I` (idle) instead. The proxy also aborts an open transaction when it replaces a reply with an
//! error.

mod call;
mod columns;
mod connection;
mod copy;
mod copy_rows;
mod frame;
mod idempotent;
mod ids;
mod input_rows;
mod message;
mod names;
mod net_writes;
mod normalize;
mod round_trip;
mod row_stages;
mod segment;
mod sensitive;
mod shared;
mod startup;
mod statements;
pub(crate) mod subject;
pub(crate) mod table;
mod table_names;
mod transaction;
mod value;

use std::io;

pub use self::call::{Bind, CopiedRows, PgError, PgReply, PgRequest, Statement, TransactionStatus};
pub use self::shared::{DatabaseState, PreparedTransactions};
pub use self::statements::Statements;
pub use rehearsal_manifest::protocol::postgres::{POSTGRES, PgConfig};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

/// Opens a proxy in front of a whole server. Calls to any of its databases count as calls to the
/// dependency.
///
/// # Errors
/// Fails if no port is available.
pub async fn open(context: ProxyContext) -> io::Result<Proxy> {
    open_for_database(context, DatabaseState::default()).await
}

/// Opens a proxy in front of one database.
///
/// # Errors
/// Fails if no port is available.
pub async fn open_for_database(context: ProxyContext, shared: DatabaseState) -> io::Result<Proxy> {
    let keys = startup::CancelKeys::default();
    Proxy::open(context, move |client, connection| {
        startup::serve(client, connection, keys.clone(), shared.clone())
    })
    .await
}
