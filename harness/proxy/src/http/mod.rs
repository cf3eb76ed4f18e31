//! The HTTP/1.1 proxy. Each request is one call.
//!
//! **Buffering.** Messages are read completely before they are forwarded, up to a limit. The limit
//! is 64 MiB if the interceptor needs the body, and 1 MiB otherwise. For a longer message, the
//! interceptor sees only the head and the start of the body. The rest is streamed as fast as the
//! receiver reads it.
//!
//! A reply of unknown length is streamed if it is not complete within 50 ms. An event stream is
//! streamed immediately. Some faults, such as duplication, need the whole body. They are reported
//! as unconfirmed if the request is streamed.
//!
//! **Rewriting.** A fully buffered message is forwarded with a `Content-Length`. Trailers and
//! interim (1xx) responses are dropped, and the proxy answers `Expect: 100-continue` itself.
//! Upgrades are not forwarded. A client gets an error response if it uses HTTP/2, or if it uses TLS
//! when the proxy does not offer it.
//!
//! **Half-closed clients.** A client that stops sending with a half-close counts as disconnected,
//! because the proxy cannot tell a half-close from a full close. If the interceptor is holding the
//! client's call, that call is abandoned. Any later reply is reported as undeliverable, and any
//! pipelined requests are ignored.
//!
//! **Unreachable dependencies.** The proxy accepts requests even if the dependency is down. The
//! history then shows that the call was not forwarded and got no reply. The client sees a reset
//! instead of a refused connection.
//!
//! **Idle connections.** When the dependency closes an idle connection, the proxy closes the
//! client's connection too. However, if the interceptor is holding a call, the proxy keeps the
//! client connected and later sends the call on a new connection. This ensures that holding a call
//! does not itself cause a failure.
//!
//! **Killed processes.** Just before the harness kills a process, it closes the process's *gate*.
//! The proxy then accepts no more calls and delivers no replies. It leaves the client's connection
//! open until the process exits.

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
