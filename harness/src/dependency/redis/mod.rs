//! Redis and Valkey.

pub(crate) mod server;

pub use self::server::ServerError;
