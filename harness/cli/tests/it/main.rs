//! Fast tests of the `rehearse` command, and checks of the whole repository. They share one
//! executable, because each additional executable would have to link every crate again.

#![allow(unreachable_pub)]
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod analyze_histories;
mod analyze_recordings;
mod check;
mod check_manifest;
mod cli_environment;
mod cli_input;
mod cli_interrupt;
mod cli_run;
mod demo;
mod docs_proxies;
mod engine_errors;
mod error_messages;
mod explain;
mod init;
mod no_leak;
mod no_summary_parsing;
mod payments;
mod reference;
mod requirements;
mod sandbox;
mod scenario_names;
mod serve_queue;
mod show;
mod stability;
mod stored_files;
mod structure;
mod verdict;
mod version;

use test_support::{mentions, wording};
