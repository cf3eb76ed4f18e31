//! The HTTP/1.1 proxy. Each request is one call.
//!
//! **Buffering.** Messages are read completely before they are forwarded, up to a limit. The limit
//! is 64 MiB if the interceptor needs the body, and 1 MiB otherwise. A longer message is
//! intercepted based on its head and buffered prefix, and the rest is streamed at the receiver's
//! pace. A reply without a length is streamed if it is not complete within 50 ms, and an event
//! stream is streamed immediately. A fault that needs the whole body, such as duplication, is
//! reported as unconfirmed for a streamed request.
//!
//! **Rewriting.** A fully buffered message is forwarded with a `Content-Length`. Trailers and
//! interim (1xx) responses are dropped, and the proxy answers `Expect: 100-continue` itself.
//! Upgrades are not forwarded. Unexpected TLS and prior-knowledge HTTP/2 get an error response.
//!
//! **Half-closed clients.** A client that closes its sending side counts as disconnected, because
//! the proxy cannot tell a half-close from a full close. A held call is then abandoned, and a later
//! reply is reported as undeliverable. Requests pipelined behind an abandoned call are ignored.
//!
//! **Unreachable dependencies.** The proxy listens even if the dependency does not, so the client
//! can still connect and send. The call is recorded with nothing forwarded and a broken reply. The
//! client sees a reset instead of a refused connection.
//!
//! **Idle connections.** When the dependency closes an idle connection, the proxy closes the
//! client's too. The exception is a held call that has not been forwarded yet. It is sent on a new
//! connection, so that holding a call does not itself cause a failure.
//!
//! **Closed gate.** After the gate closes, the proxy accepts no more calls and delivers no replies.
//! It leaves the client's connection open until the process exits.

pub(crate) mod body;
mod call;
mod chunked;
pub(crate) mod client;
pub mod connection;
pub mod dialect;
mod headers;
pub mod message;
pub(crate) mod reader;
mod selector;
mod subject;
#[cfg(test)]
mod tests;
mod upstream;

use std::io;

pub use self::call::{HttpReply, HttpRequest};
pub use self::headers::HeaderList;
pub use self::selector::{job_in_reply, lookup, lookup_header};
use crate::intercept::{Proxy, ProxyContext};
pub use rehearsal_manifest::protocol::http::{
    HTTP, HttpConfig, ReplyBody, Route, RouteReply, is_read_only,
};

/// Opens a proxy in front of an HTTP service.
///
/// # Errors
/// Fails if no port is available.
pub async fn open(context: ProxyContext) -> io::Result<Proxy> {
    Proxy::open(context, |stream, connection| {
        connection::serve(stream, connection, dialect::Plain)
    })
    .await
}
