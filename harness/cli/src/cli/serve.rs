//! `rehearse serve`: runs the embedded queue server or database without a rehearsal. This is useful
//! for manual experiments, and for testing that client libraries work with the server.

use std::io::{self, Write as _};
use std::sync::Arc;

use clap::{Args, Subcommand};
use rehearsal::internal::serve_queue;
use rehearsal::internal::serve_queue::ServeQueue;
use rehearsal_run::Exit;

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
            let serving = serve_queue::run(arguments, announce, interrupt.raised());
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
