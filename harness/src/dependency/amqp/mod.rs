//! `RabbitMQ`.

pub(crate) mod server;

pub(crate) use self::server::RabbitServer;
