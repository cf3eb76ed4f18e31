//! Fast integration tests. They share one executable to save build time, because each additional
//! executable would have to link every crate again.

#![allow(unreachable_pub)]
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod analyze_histories;
mod check;
mod check_bypass;
mod check_manifest;
mod cli_environment;
mod cli_input;
mod cli_interrupt;
mod cli_run;
mod database_server;
mod demo;
mod docs_proxies;
mod driver_conformance;
mod driver_leftovers;
mod driver_processes;
mod driver_support;
mod engine_errors;
mod environment;
mod error_messages;
mod explain;
mod generated_inputs;
mod init;
mod manifest_load;
mod manifest_messages;
mod manifest_properties;
mod mentions;
#[allow(dead_code, reason = "shared with the acceptance tests")]
mod needs;
mod no_leak;
mod no_summary_parsing;
mod proxy_http;
mod proxy_postgres;
mod proxy_sqs;
mod queue_server;
mod reference;
mod restart_and_expiry;
mod sandbox;
mod show;
mod stability;
mod state;
mod structure;
mod stub;
mod version;
mod wording;
