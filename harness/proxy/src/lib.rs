//! The protocol-independent part of a proxy: listeners, gates, TLS and the traits that a protocol
//! implements. It also has the HTTP proxy, which checkpoints, stubs and the SQS proxy build on.

pub mod call;
pub mod checkpoint;
pub mod dependency;
pub mod http;
pub mod intercept;
pub mod protocol;
pub mod runtime;
pub mod tls;
