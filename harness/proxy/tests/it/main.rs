//! Integration tests of the HTTP proxy, the checkpoint endpoint and the stubs.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod generated_inputs;
mod proxy_http;
mod stub;
