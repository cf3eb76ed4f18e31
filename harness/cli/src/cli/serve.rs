//! `rehearse serve`: runs the embedded queue server or database without a rehearsal. This is useful
//! for manual experiments, and for testing that client libraries work with the server.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use rehearsal::internal::serve_queue;
use rehearsal_run::Exit;
use rehearsal_sqs_server::QueueOptions;

use super::serve_database::{self, ServeDatabase};
use super::{Application, CommandError, Console};

#[derive(Clone, Debug, Args)]
pub(super) struct ServeArguments {
    #[command(subcommand)]
    server: Server,
}

#[derive(Clone, Debug, Subcommand)]
enum Server {
    /// Serve SQS queues on 127.0.0.1
    Queue(ServeQueue),
    /// Serve a PostgreSQL database on 127.0.0.1
    Database(ServeDatabase),
}

/// Run a local SQS server on 127.0.0.1
#[derive(Clone, Debug, Args)]
struct ServeQueue {
    /// Port to listen on, or 0 to pick a free one
    #[arg(long, default_value_t = serve_queue::DEFAULT_PORT)]
    port: u16,
    /// Listen on all network interfaces (safe only in a container on a private network)
    #[arg(long)]
    in_container: bool,
    /// Persist queue state in this directory so that it survives a crash
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Twelve-digit account ID for queue URLs and ARNs
    #[arg(long, default_value = "000000000000")]
    account: String,
    /// Region for ARNs
    #[arg(long, default_value = "us-east-1")]
    region: String,
    /// Allow an old receipt handle to delete a message that has since been redelivered
    #[arg(long)]
    stale_handle_deletes: bool,
    /// Allow a queue to be recreated within 60 seconds of its deletion
    #[arg(long)]
    recreate_at_once: bool,
}

impl ServeQueue {
    fn into_options(self) -> QueueOptions {
        QueueOptions {
            data: self.data,
            account: self.account,
            region: self.region,
            stale_handle_deletes: self.stale_handle_deletes,
            recreate_at_once: self.recreate_at_once,
            ..serve_queue::options(self.port, self.in_container)
        }
    }
}

pub(super) fn serve(
    application: &Application,
    arguments: ServeArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| {
            CommandError::harness_error(miette::miette!("cannot start the async runtime: {error}"))
        })?;
    let interrupt = console.interrupt.clone();
    match arguments.server {
        Server::Queue(arguments) => {
            let announce = |line: &str| console.print(&format!("{line}\n"));
            let serving = serve_queue::run(arguments.into_options(), announce, interrupt.raised());
            runtime
                .block_on(serving)
                .map_err(|error| CommandError::harness_error(miette::miette!("{error}")))?;
        }
        Server::Database(arguments) => {
            let (guard, search) = application
                .begin_serving()
                .map_err(|error| CommandError::harness_error(miette::miette!("{error}")))?;
            let print = Arc::new(|line: &str| {
                // Keep serving if stdout is closed.
                let _ = writeln!(io::stdout(), "{line}");
            });
            let served = runtime.block_on(async {
                let registry = guard.registry().clone();
                let serving =
                    serve_database::run(arguments, search, &registry, print, interrupt.raised());
                let served = serving.await;
                guard.finish().await;
                served
            });
            served.map_err(|error| CommandError::harness_error(miette::miette!("{error}")))?;
        }
    }
    Ok(Exit::Passed)
}
