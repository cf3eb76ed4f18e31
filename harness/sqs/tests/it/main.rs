//! Integration tests of the SQS proxy.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod proxy_sqs;
