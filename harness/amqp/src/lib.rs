//! The AMQP 0-9-1 proxy and the embedded `RabbitMQ` server.

pub mod provider;
pub mod proxy;
pub mod runtime;
