//! The embedded SQS server, tested through the SDK and raw sockets.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod admin;
mod client;
mod disconnect;
mod journal;
mod raw_http;
mod sdk;
mod serve;
