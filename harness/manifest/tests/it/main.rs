//! Integration tests of the manifest loader.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod manifest_load;
mod manifest_messages;
mod manifest_properties;
