//! The proxy for Redis and Valkey, which supports RESP2 and RESP3.
//!
//! ```text
//! client bytes ─▶ command ─▶ before? ─▶ gate ─▶ dependency
//! client ◀── after? ◀── whole reply ◀────────── dependency
//! ```
//!
//! `before?` and `after?` are the points at which the interceptor can pause a call or inject a
//! fault. The *gate* is closed just before a process is killed, and then blocks all traffic from
//! that process.
//!
//! **Calls.** A call is normally one command. A whole transaction also counts as one call, which is
//! made when the client sends `EXEC`. The proxy forwards pipelined commands one at a time and waits
//! for each reply. This does not change the order in which the server runs them. `MULTI`, the
//! commands that it queues, and connection setup commands (`AUTH`, `HELLO`, `SELECT`, `CLIENT`,
//! `COMMAND`) are forwarded but are not reported as calls.
//!
//! **Blocking commands.** A blocked `BLPOP` or `XREADGROUP` is a call that has been forwarded and
//! is waiting for its reply. If the client disconnects, the proxy stops sending and waits for the
//! server to close the connection. A reply that arrives in the meantime is recorded as undelivered.
//!
//! **Pushes.** Pub/sub messages and RESP3 pushes are forwarded as they arrive.
//!
//! **Unsupported commands.** `MONITOR`, `CLIENT REPLY` and the replication commands are rejected,
//! because after any of them the proxy could no longer match replies to commands.
//!
//! **Scripts.** A Lua script is an ordinary call that is identified by its key arguments. The
//! `script` module queries the server to find out how a script changed the queues.

mod call;
mod client;
mod command;
mod confinement;
mod connection;
pub(crate) mod correlation;
pub(crate) mod describe;
pub(crate) mod elements;
mod normalize;
mod saved_keys;
mod script;
mod service;
mod session;
mod state;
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
use self::confinement::Confinement;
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
    open_with_view(context, Arc::default(), None, None).await
}

/// Opens a proxy that tracks queue elements in `view`. If `password` is given, the proxy uses it to
/// log in on behalf of each trusted client, such as a process that the harness started. An external
/// server needs a `confinement`.
///
/// # Errors
/// Fails if no port can be bound.
pub(crate) async fn open_with_view(
    context: ProxyContext,
    view: Arc<QueueView>,
    password: Option<Arc<str>>,
    confinement: Option<Confinement>,
) -> io::Result<Proxy> {
    Proxy::open(context, move |client, connection| {
        connection::serve(
            client,
            connection,
            Arc::clone(&view),
            password.clone(),
            confinement.clone(),
        )
    })
    .await
}
