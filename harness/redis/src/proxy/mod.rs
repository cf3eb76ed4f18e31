//! The proxy for Redis and Valkey, which supports RESP2 and RESP3.
//!
//! ```text
//! client bytes ─▶ command ─▶ before? ─▶ gate ─▶ dependency
//! client ◀── after? ◀── whole reply ◀────────── dependency
//! ```
//!
//! `before?` and `after?` are the points at which the interceptor can hold a call or inject a
//! fault. The *gate* blocks all traffic from a process that is being killed.
//!
//! **Calls.** A call is one command. A whole transaction is one call, which happens at its `EXEC`.
//! The proxy forwards a pipeline one command at a time and waits for each reply. The server runs
//! the commands in the same order either way. `MULTI`, queued commands and connection setup
//! (`AUTH`, `HELLO`, `SELECT`, `CLIENT`, `COMMAND`) are forwarded but are not calls.
//!
//! **Blocking commands.** A blocked `BLPOP` or `XREADGROUP` is a call that has been forwarded and
//! is waiting for its reply. If the client disconnects, the proxy half-closes the upstream
//! connection and waits for the server to close it. A reply that arrives in the meantime is
//! recorded as undelivered.
//!
//! **Pushes.** Pub/sub messages and RESP3 pushes are forwarded as they arrive.
//!
//! **Unsupported commands.** `MONITOR`, replication and `CLIENT REPLY` are rejected, because the
//! proxy could no longer match replies to commands.
//!
//! **Scripts** are ordinary calls, identified by their key arguments. The `script` module queries
//! the server to find out how a script changed the queues.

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

/// Opens a proxy that tracks queue elements in `view`. If `password` is given, the proxy logs in on
/// behalf of the run's own processes.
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
