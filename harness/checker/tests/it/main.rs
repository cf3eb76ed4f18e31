//! Integration tests of the history reader and the checker.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod generated_inputs;
mod stored_histories;
