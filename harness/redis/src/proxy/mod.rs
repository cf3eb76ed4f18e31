//! The proxy for Redis and Valkey, which supports RESP2 and RESP3.
//!
//! ```text
//! client bytes ─▶ command ─▶ before? ─▶ gate ─▶ dependency
//! client ◀── after? ◀── whole reply ◀────────── dependency
//! ```
//!
//! **Calls.** A call is one command. For a transaction, the call is its `EXEC` together with all
//! queued commands, because they have no effect before then. A pipeline is forwarded one command at
//! a time, each after the previous reply, which matches how the server runs it. `MULTI`, queued
//! commands and connection setup (`AUTH`, `HELLO`, `SELECT`, `CLIENT`, `COMMAND`) are forwarded but
//! are not calls.
//!
//! **Blocking commands.** A blocked `BLPOP` or `XREADGROUP` is a forwarded call without a reply
//! yet. If the client disconnects, the proxy closes its side of the upstream connection and waits
//! for the server to close the other. A reply that arrives in the meantime is recorded as
//! undelivered.
//!
//! **Pushes.** Pub/sub messages and RESP3 pushes are forwarded as they arrive.
//!
//! **Unsupported commands.** `MONITOR`, replication and `CLIENT REPLY` are rejected, because the
//! proxy could no longer match replies to commands.
//!
//! **Scripts** are ordinary calls, identified by their key arguments. The `script` module reads
//! their effects on queues from the server.

mod call;
mod client;
mod command;
mod connection;
pub(crate) mod correlation;
pub(crate) mod describe;
pub(crate) mod elements;
mod normalize;
mod script;
mod service;
mod session;
#[cfg(test)]
mod tests;
mod value;
mod view;

use std::io;
use std::sync::Arc;

pub use self::call::{RedisReply, RedisRequest};
pub use self::client::ClientError;
pub(crate) use self::client::ConnectionSettings;
pub use self::command::Command;
pub use self::service::ClaimError;
pub(crate) use self::service::RedisService;
pub use self::value::RespValue;
pub(crate) use self::view::QueueView;
pub use self::view::{Item, QueueEffect};
pub use rehearsal_manifest::protocol::redis::{
    KeyKind, KeyPattern, REDIS, RedisConfig, RedisQueue,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

/// Opens a proxy that does not track any queues.
///
/// # Errors
/// Fails if no port can be bound.
pub async fn open(context: ProxyContext) -> io::Result<Proxy> {
    open_with_view(context, Arc::default(), None).await
}

/// Opens a proxy that tracks queue elements in `view`. With a `password`, the proxy logs in on
/// behalf of clients that belong to the run.
///
/// # Errors
/// Fails if no port can be bound.
pub(crate) async fn open_with_view(
    context: ProxyContext,
    view: Arc<QueueView>,
    password: Option<Arc<str>>,
) -> io::Result<Proxy> {
    Proxy::open(context, move |client, connection| {
        connection::serve(client, connection, Arc::clone(&view), password.clone())
    })
    .await
}
