//! Integration tests of the library.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod libtest;
#[path = "../../../gherkin/tests/it/toy.rs"]
mod toy;
