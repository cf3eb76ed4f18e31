//! The HTTP/1.1 proxy. Each request is one call.
//!
//! **Buffering.** Requests and replies are read completely before they are forwarded, up to a
//! limit. The limit is 64 MiB if the interceptor needs the body, and 1 MiB otherwise. If the body
//! is longer, the interceptor sees only the headers and the start of the body. The rest is streamed
//! as fast as the receiver reads it.
//!
//! A reply of unknown length is streamed if it is not complete within 50 ms. A `text/event-stream`
//! reply is streamed immediately. Some faults, such as duplicating a request, need the whole body.
//! If the request is streamed, such a fault is reported as unconfirmed.
//!
//! **Rewriting.** A fully buffered request or reply is forwarded with a `Content-Length` header.
//! Trailers and interim (1xx) responses are dropped, and the proxy answers `Expect: 100-continue`
//! itself. The `Upgrade` header is not forwarded. A client gets an error response if it uses
//! HTTP/2, or if it uses TLS when the proxy is not configured for TLS.
//!
//! **Half-closed clients.** A half-close looks like a full close, so the client counts as
//! disconnected. If the interceptor has paused the client's call, that call is dropped. Any later
//! reply is reported as undeliverable, and any pipelined requests are ignored.
//!
//! **Unreachable dependencies.** The proxy accepts requests even if the dependency is down. The
//! history then shows that the call was not forwarded and got no reply. The client sees a reset
//! instead of a refused connection.
//!
//! **Idle connections.** When the dependency closes an idle connection, the proxy closes the
//! client's connection too. A client with a paused call stays connected, and its call later uses a
//! new upstream connection. Pausing a call therefore never causes a failure by itself.
//!
//! **Killed processes.** Just before the harness kills a process, it closes the process's
//! [`Gate`](crate::intercept::Gate). The proxy then accepts no more calls and delivers no replies,
//! but leaves the client's connection open until the process exits.

pub(crate) mod body;
mod call;
mod chunked;
pub(crate) mod client;
pub mod connection;
pub mod dialect;
mod forward_proxy;
mod headers;
pub mod message;
pub(crate) mod reader;
mod selector;
mod subject;
#[cfg(test)]
mod tests;
mod upstream;

use std::io;

pub use self::call::{HttpReply, HttpRequest, guess_media_type};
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
    Proxy::open(context, |mut stream, connection| async move {
        let tunnel = forward_proxy::accept_tunnel(&mut stream, &connection.proxy);
        if let Some(Err(error)) = connection.closing.run_until_cancelled(tunnel).await {
            return format!("the client did not complete its tunnel: {error}");
        }
        connection::serve(stream, connection, dialect::Plain).await
    })
    .await
}
