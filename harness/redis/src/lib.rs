//! The Redis proxy, its model of lists, streams and sorted sets, and the embedded Redis server.

pub mod provider;
pub mod proxy;
pub mod runtime;
