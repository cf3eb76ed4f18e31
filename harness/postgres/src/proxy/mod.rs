//! The PostgreSQL proxy. It parses enough of the v3 protocol to know which statements each round
//! trip executes, with which values, and when they become durable.
//!
//! ```text
//! client bytes ─▶ segment ─▶ round trip ─▶ before? ─▶ gate ─▶ dependency
//!                 (up to Sync,  (names       │
//!                  Flush or      resolved)   └─ respond, or disconnect
//!                  Query)
//! client ◀─ after? ◀─ complete reply, up to ReadyForQuery ◀── dependency
//! ```
//!
//! # Calls
//!
//! A call is one simple `Query`, or all messages up to a `Sync` or `Flush`, provided that they
//! execute something. A segment that only parses, describes or closes goes through the gate without
//! becoming a call. After a `Flush`, the `Sync` that ends the implicit transaction counts as a call
//! that commits but has no statements.
//!
//! Segments are processed one at a time. A pipelined segment waits until the previous reply was
//! delivered, and is dropped if the client disconnects first.
//!
//! # Replies
//!
//! A reply is everything up to `ReadyForQuery`, or all output of a `Flush`. It is buffered
//! completely, with two exceptions:
//!
//! - Rows beyond 8 MiB are streamed. The final part with the last command tag is still held.
//! - The server's request for `COPY` data, and the data itself, are forwarded immediately. The
//!   `Extent` reported for a `COPY` describes its statement, not its data.
//!
//! Between round trips, `NOTIFY` messages, notices and parameter changes are delivered immediately.
//!
//! # Durability
//!
//! A transaction's statements become durable when a round trip ends the transaction without an
//! error. Either `ReadyForQuery` reports that no transaction is open, or `COMMIT` completes.
//!
//! - `COMMIT AND CHAIN` makes the earlier statements durable, although a transaction stays open.
//! - A `COMMIT` whose command tag is `ROLLBACK` makes nothing durable.
//! - Statements that are rolled back to a savepoint are dropped.
//! - `PREPARE TRANSACTION` makes nothing durable. `COMMIT PREPARED` does, from any session.
//! - Commits inside a procedure are seen when the `CALL` ends.
//! - Transaction control statements appear in a call, but never count as durable.
//! - Rows do not count if the same transaction deletes them, or if they are in a temporary table or
//!   an undeclared database.
//!
//! # Result rows
//!
//! Result rows are parsed only if the database has queue tables or a stage captures a column. This
//! also works for statements that were described in an earlier round trip.
//!
//! # Faults
//!
//! An injected error also aborts the open transaction on the server. To do that, the proxy sends an
//! invalid statement, which appears in the server's log. The client then sees status `E`. It sees
//! `I` if no transaction was open or the failed statement was `COMMIT`. The same applies when an
//! error replaces a reply that left a transaction open.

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

/// Opens a proxy in front of a server. Sessions in every database are treated as belonging to the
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
