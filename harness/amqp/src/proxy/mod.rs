//! AMQP 0-9-1, as `RabbitMQ` speaks it.
//!
//! ```text
//! client ─▶ method ─▶ before? ─▶ gate ─▶ broker      one call at a time, in order
//! client ◀─────────── after? ◀── reply ─ broker
//! client ◀─ after? ◀─ before? ◀─ basic.deliver ─     one delivery at a time, in order
//! ```
//!
//! **What a call is.** One method of the client with its content; of a transaction its
//! `tx.commit`. A delivery that the broker pushes counts as a call of its consumer. Opening and
//! closing connections and channels are no calls.
//!
//! **Methods without a reply** (`basic.ack`, a publish without confirms) are followed by a
//! barrier: the tap cancels a consumer that does not exist. A channel works in order, so the
//! answer proves that the method was handled. The client never sees it.
//!
//! **Heartbeats** pass at once, also while a call is held.

mod call;
mod client;
mod connection;
mod field;
mod frame;
mod management;
mod message;
mod method;
mod routing;
mod service;
mod session;
mod subject;
#[cfg(test)]
mod tests;
mod view;

use std::io;
use std::sync::Arc;

use rehearsal_manifest::protocol::amqp::refusal;
pub use rehearsal_manifest::protocol::amqp::{AMQP, AmqpConfig, AmqpQueue};
use rehearsal_proxy::tap::{Tap, TapContext};

pub use self::call::{AmqpReply, AmqpRequest, Operation};
pub(crate) use self::client::AmqpAccess;
pub use self::client::BrokerError;
pub(crate) use self::management::Management;
pub(crate) use self::service::Broker;
pub(crate) use self::view::BrokerView;

/// Opens a tap before a broker of whose queues nothing is known.
///
/// # Errors
/// When no port can be had.
pub async fn open(context: TapContext) -> io::Result<Tap> {
    open_before(context, Arc::default()).await
}

/// Opens a tap that tells what becomes of the messages of queues.
pub(crate) async fn open_before(context: TapContext, view: Arc<BrokerView>) -> io::Result<Tap> {
    Tap::open(context, move |client, connection| {
        connection::serve(client, connection, Arc::clone(&view))
    })
    .await
}
