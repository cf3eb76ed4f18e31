//! The protocol-independent parts of a proxy: listening, intercepting calls, TLS, and the traits
//! that a protocol implements. This crate also contains the HTTP proxy. The checkpoint endpoint,
//! the stubs, the SMTP proxy and the SQS proxy are built on the same HTTP code.

pub mod call;
pub mod checkpoint;
pub mod dependency;
pub mod http;
pub mod intercept;
pub mod protocol;
pub mod runtime;
pub mod smtp;
pub mod tls;
