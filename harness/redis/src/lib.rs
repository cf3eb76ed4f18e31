//! Redis support. This crate contains the proxy, the code that tracks queue elements in lists,
//! streams and sorted sets, and the embedded server.

pub mod provider;
pub mod proxy;
pub mod runtime;
