//! Integration tests of the feature parser, the runner and the reports.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod generated_inputs;
mod problems;
mod reports;
mod run;
mod sandbox;
mod toy;
