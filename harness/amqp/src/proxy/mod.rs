//! The proxy for AMQP 0-9-1, as implemented by `RabbitMQ`.
//!
//! ```text
//! client ─▶ method ─▶ before? ─▶ gate ─▶ broker      one call at a time, in order
//! client ◀─────────── after? ◀── reply ─ broker
//! client ◀─ after? ◀─ before? ◀─ basic.deliver ─     one delivery at a time, in order
//! ```
//!
//! At `before?` and `after?`, the `Interceptor` decides whether to inject a fault. The gate stops
//! all traffic from a process, for example just before a kill.
//!
//! **Calls.** A call is one client method with its content. For a transaction, the call is its
//! `tx.commit`. A delivery that the broker pushes counts as a call by the consumer. Opening or
//! closing a connection or channel is not a call.
//!
//! **Barriers.** Some methods have no reply, such as `basic.ack` or a publish without confirms.
//! After such a method, the proxy sends a *barrier*: a `basic.cancel` for a consumer that does not
//! exist. A channel processes methods in order, so the reply to the barrier proves that the broker
//! handled the method. The client never sees the barrier.
//!
//! **Heartbeats** are forwarded immediately, even while a call is held.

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
pub(crate) use self::management::Management;
pub(crate) use self::service::Broker;
pub(crate) use self::view::BrokerView;

/// Opens a proxy that does not track any queues.
///
/// # Errors
/// Fails if no port can be bound.
pub async fn open(context: ProxyContext) -> io::Result<Proxy> {
    open_with_view(context, Arc::default()).await
}

/// Opens a proxy that tracks queue messages in `view`.
pub(crate) async fn open_with_view(
    context: ProxyContext,
    view: Arc<BrokerView>,
) -> io::Result<Proxy> {
    Proxy::open(context, move |client, connection| {
        connection::serve(client, connection, Arc::clone(&view))
    })
    .await
}
