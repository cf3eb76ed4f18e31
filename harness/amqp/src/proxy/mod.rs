//! The proxy for AMQP 0-9-1, as implemented by `RabbitMQ`.
//!
//! ```text
//! client ─▶ method ─▶ before? ─▶ gate ─▶ broker      one call at a time, in order
//! client ◀─────────── after? ◀── reply ─ broker
//! client ◀─ after? ◀─ before? ◀─ basic.deliver ─     one delivery at a time, in order
//! ```
//!
//! At `before?` and `after?`, the `Interceptor` decides whether to inject a fault. The harness
//! closes the `gate` to stop all traffic from a process, for example just before it kills the
//! process.
//!
//! **Calls.** A call is one AMQP method that the client sends, including any message that the
//! method carries. A whole transaction counts as one call, which happens at `tx.commit`. When the
//! broker pushes a message to a consumer, that delivery counts as a call made by the consumer.
//! Opening or closing a connection or channel is not a call.
//!
//! **Barriers.** Some methods have no reply, such as `basic.ack`, or `basic.publish` if publisher
//! confirms are off. After such a method, the proxy sends a *barrier*: a `basic.cancel` for a
//! consumer that does not exist. The broker processes the methods of a channel in order, so its
//! reply to the barrier proves that it has handled the earlier method. The client never sees the
//! barrier or its reply.
//!
//! **Heartbeats** are forwarded immediately, even while a call waits for the `Interceptor`. They
//! stop only while the broker hangs (see `Interceptor::hold_traffic`).
//!
//! **Time.** The broker stays in real time while the clients skip. The proxy sends them the
//! heartbeats that they would miss, and `view::timing` says when it is safe to skip.

mod call;
mod client;
mod connection;
mod correlation;
mod field;
mod frame;
mod management;
mod message;
mod method;
mod routing;
mod service;
mod session;
#[cfg(test)]
mod tests;
mod view;

use std::io;
use std::sync::Arc;

use rehearsal_manifest::protocol::amqp::errors;
pub use rehearsal_manifest::protocol::amqp::{AMQP, AmqpConfig, AmqpQueue};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

pub use self::call::{AmqpReply, AmqpRequest, Operation};
pub(crate) use self::client::AmqpCredentials;
pub use self::client::BrokerError;
pub(crate) use self::management::{Management, VHOST_PREFIX};
pub(crate) use self::service::Broker;
pub(crate) use self::view::BrokerView;

/// Opens a proxy that does not track any queues.
///
/// # Errors
/// Fails if no port can be bound.
pub async fn open(context: ProxyContext) -> io::Result<Proxy> {
    open_with_view(context, Arc::default(), None).await
}

/// Opens a proxy that tracks queue messages in `view`. `login` is the broker's real login.
pub(crate) async fn open_with_view(
    context: ProxyContext,
    view: Arc<BrokerView>,
    login: Option<AmqpCredentials>,
) -> io::Result<Proxy> {
    Proxy::open(context, move |client, connection| {
        connection::serve(client, connection, Arc::clone(&view), login.clone())
    })
    .await
}
