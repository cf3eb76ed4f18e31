//! A service that extracts text from the documents that clients submit.
//!
//! ```text
//! client ──► api ──► PostgreSQL ◄── publisher ──► SQS ──► worker ──► document store
//!                        ▲                                  │ └────► external service
//!                        └──────────────────────────────────┘
//! ```
//!
//! The binary has one subcommand for each role, such as `api` or `worker`. All database access is
//! in the `store` module, where each change is a single statement or transaction. Read that module
//! first to see which state survives a crash.

// With the `mutants` feature, this library is empty and `main.rs` compiles a mutated copy of it
// instead.
#![cfg(not(feature = "mutants"))]

mod api;
mod checkpoint;
mod config;
mod documents;
mod duration;
mod external;
mod extract;
mod heartbeat;
mod http;
mod message;
mod operator;
mod probe;
mod publisher;
mod quarantine;
mod queue;
mod reconciler;
mod shutdown;
mod store;
mod worker;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Extracts text from documents, without losing or repeating a job after a crash.
#[derive(Parser)]
#[command(version, about)]
struct Arguments {
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Accept jobs over HTTP and report their status.
    Api(config::Api),
    /// Send outbox rows to the queue.
    Publisher(config::Publisher),
    /// Receive and process jobs.
    Worker(Box<config::Worker>),
    /// Resolve the messages in the dead-letter queue.
    Reconciler(config::ReconcilerRole),
    /// Inspect and manage quarantined jobs, the workers and the outbox.
    Operator(config::Operator),
    /// Apply database migrations.
    Migrate(config::Database),
}

/// Runs the role given on the command line.
// One thread is enough: roles mostly wait for I/O, and parsers run on the blocking pool.
#[tokio::main(flavor = "current_thread")]
pub async fn run() -> ExitCode {
    init_logging();
    let outcome = match Arguments::parse().role {
        Role::Api(settings) => api::run(settings).await.map_err(error_chain),
        Role::Publisher(settings) => publisher::run(settings).await.map_err(error_chain),
        Role::Worker(settings) => worker::run(*settings).await.map_err(error_chain),
        Role::Reconciler(settings) => reconciler::run(settings).await.map_err(error_chain),
        Role::Operator(settings) => return operator(settings).await,
        Role::Migrate(settings) => migrate(&settings).await.map_err(error_chain),
    };
    let code = match outcome {
        Ok(()) => 0,
        Err(error) => {
            tracing::error!("{error}");
            1
        }
    };
    // Exit without dropping the runtime. Dropping it waits for blocking tasks, so a stuck parser
    // would keep the process alive forever.
    std::process::exit(code)
}

/// Sets up logging. The `LOG` environment variable is a level or a list of filters, such as
/// `warn,sqlx=debug`.
fn init_logging() {
    let configured = std::env::var("LOG")
        .ok()
        .and_then(|filter| filter.parse().ok());
    let targets = configured.unwrap_or_else(|| {
        let defaults = Targets::new().with_default(Level::INFO);
        defaults.with_target("html5ever", Level::ERROR)
    });
    let layer = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .with_ansi(false);
    tracing_subscriber::registry()
        .with(layer)
        .with(targets)
        .init();
}

/// Runs an operator command. Errors are printed as plain text instead of being logged.
async fn operator(settings: config::Operator) -> ExitCode {
    use std::io::Write;

    match operator::run(settings).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "error: {}", error_chain(error));
            ExitCode::FAILURE
        }
    }
}

async fn migrate(settings: &config::Database) -> Result<(), store::StoreError> {
    store::Store::connect(settings, "migrate", 1)
        .await?
        .migrate()
        .await
}

/// Formats an error and all its sources on one line.
fn error_chain(error: impl std::error::Error) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        line.push_str(": ");
        line.push_str(&inner.to_string());
        cause = inner.source();
    }
    line
}
