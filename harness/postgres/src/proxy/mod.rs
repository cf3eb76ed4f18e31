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
//! `before?` and `after?` are the points at which the proxy consults the *interceptor*, the part of
//! the harness that can delay a call or inject a fault. The *gate* blocks all traffic from a
//! process that is being killed.
//!
//! # Calls
//!
//! A *segment* is one simple `Query`, or all client messages up to a `Sync` or `Flush`. A segment
//! is a call if it executes a statement. Other segments, which only prepare, describe or close
//! statements, are forwarded without being reported.
//!
//! Outside a transaction block, `Flush` does not commit; the next `Sync` does. That `Sync`
//! therefore counts as a call, even if its own segment has no statements.
//!
//! Segments are processed one at a time. If a client sends a segment without waiting for the
//! previous reply, the proxy holds the segment until that reply has been delivered. If the client
//! disconnects in the meantime, the segment is dropped.
//!
//! # Replies
//!
//! A reply consists of all server messages up to `ReadyForQuery`. After a `Flush`, there is no
//! `ReadyForQuery`, so the reply ends when every message in the segment has been answered. The
//! proxy buffers the whole reply before delivering it, with two exceptions:
//!
//! - If a reply exceeds 8 MiB, its rows are streamed to the client. The last command tag is still
//!   withheld until the interceptor has decided whether to inject a fault.
//! - During `COPY FROM STDIN`, the server's request for data and the client's data are forwarded
//!   immediately. A `COPY` counts as fully forwarded once its statement has been sent, even if the
//!   client has more data to send.
//!
//! Between round trips, `NOTIFY` messages, notices and parameter changes are delivered immediately.
//!
//! # Durability
//!
//! A transaction's statements become durable when a round trip ends the transaction without an
//! error. The proxy detects this when `COMMIT` completes, or when `ReadyForQuery` reports that no
//! transaction is open.
//!
//! - `COMMIT AND CHAIN` makes the earlier statements durable, although it immediately opens a new
//!   transaction.
//! - If the transaction has failed, the server answers `COMMIT` with the command tag `ROLLBACK`,
//!   and nothing becomes durable.
//! - Statements that `ROLLBACK TO SAVEPOINT` undoes never become durable.
//! - Prepared transactions become durable at `COMMIT PREPARED`, which any session can run.
//! - If a stored procedure commits internally, the proxy treats its writes as durable only when the
//!   `CALL` statement ends.
//! - Statements such as `BEGIN` and `COMMIT` are listed in the request, but never among the durable
//!   statements.
//! - Rows that a transaction inserts and then deletes do not count as written.
//! - Rows in a temporary table, or in a database that is not in the manifest, do not count as
//!   written.
//!
//! # Result rows
//!
//! Result rows are parsed only if the database has queue tables, or if a stage captures the value
//! of a result column. The proxy remembers the result columns of each prepared statement, because
//! clients often ask the server to describe a statement only once.
//!
//! # Faults
//!
//! An injected error also aborts the open transaction on the server. To do that, the proxy sends an
//! invalid statement, which appears in the server's log. The client then sees transaction status
//! `E` (failed). If no transaction was open, or the failed statement was `COMMIT`, the client sees
//! `I` (idle) instead. The proxy also aborts an open transaction when it replaces a reply with an
//! error.

mod columns;
mod confinement;
mod connection;
mod copy;
mod copy_rows;
mod frame;
mod message;
mod names;
mod round_trip;
mod segment;
mod shared;
mod startup;
mod value;

use std::io;

pub(crate) use self::shared::Login;
pub use self::shared::{DatabaseState, PreparedTransactions};
pub use rehearsal_manifest::protocol::postgres::POSTGRES;
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
pub use rehearsal_sql::Statements;
pub use rehearsal_sql::{
    Bind, CopiedRows, SqlError, SqlReply, SqlRequest, Statement, TransactionStatus,
};

/// Opens a proxy in front of a whole server. Calls to every database on that server are treated as
/// calls to the database that the manifest declares.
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
