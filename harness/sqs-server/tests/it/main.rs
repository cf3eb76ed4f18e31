//! Integration tests of the embedded SQS server.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod queue_server;
