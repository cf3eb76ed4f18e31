//! PostgreSQL support for the harness. This crate contains the proxy and the embedded server.

pub mod provider;
pub mod proxy;
pub mod runtime;
