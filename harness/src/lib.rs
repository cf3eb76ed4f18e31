//! rehearsal drives a real deployment of a queue-worker system to its failure points
//! and proves what was lost, repeated, blocked or wrongly given up.

pub mod accepted;
#[warn(missing_docs)]
mod api;
pub mod boundary;
pub mod call;
pub mod checkpoint;
pub mod cli;
pub mod dependency;
pub mod deployment;
pub mod driver;
pub mod durability;
pub mod escape;
pub mod excerpt;
pub mod explore;
pub mod fault;
pub mod gherkin;
mod helper;
pub mod history;
pub mod ids;
mod index;
pub mod init;
pub mod judge;
mod kernel;
pub mod manifest;
pub mod model;
pub mod place;
pub mod private_dir;
pub mod protocol;
pub mod protocols;
pub mod prove;
pub mod record;
pub mod redact;
pub mod rehearsal;
pub mod report;
pub mod runtime;
pub mod serve_queue;
pub mod shape;
pub mod shards;
pub mod sql;
pub mod stage;
pub mod steps;
pub mod suite;
pub mod tap;
pub mod test_target;
mod text;
mod timeless;
pub mod timeline;
pub mod tls;
pub mod url;

pub use api::{Fault, Harness, HistoryEntry, Outage, Outcome, Rehearsal, Rule, Verdict};
pub mod whose;
