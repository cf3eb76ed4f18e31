//! The PostgreSQL proxy, tables that serve as queues, and the embedded PostgreSQL server.

pub mod provider;
pub mod proxy;
pub mod runtime;
