//! PostgreSQL support for the harness. This crate contains the proxy, the code that tracks tables
//! used as queues, and the embedded server.

pub mod provider;
pub mod proxy;
pub mod runtime;
