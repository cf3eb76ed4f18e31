//! `rehearse serve`: runs an embedded dependency on its own, for manual use and for SDK conformance
//! tests.

use std::io::{self, Write as _};
use std::sync::Arc;

use clap::{Args, Subcommand};
use rehearsal::internal::serve_queue;
use rehearsal::internal::serve_queue::ServeQueue;
use rehearsal_gherkin::Exit;

use super::serve_database::{self, ServeDatabase};
use super::{Application, Halt, Surroundings};

#[derive(Clone, Debug, Args)]
pub(super) struct ServeArguments {
    #[command(subcommand)]
    what: Served,
}

#[derive(Clone, Debug, Subcommand)]
enum Served {
    /// Serve SQS standard queues on 127.0.0.1
    Queue(ServeQueue),
    /// Serve a PostgreSQL database on 127.0.0.1
    Database(ServeDatabase),
}

pub(super) fn serve<A: Application>(
    application: &A,
    arguments: ServeArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| {
            Halt::broken(miette::miette!("cannot start the async runtime: {error}"))
        })?;
    let interrupt = surroundings.interrupt.clone();
    match arguments.what {
        Served::Queue(arguments) => {
            let announce = |line: &str| surroundings.say(&format!("{line}\n"));
            let serving = serve_queue::run(arguments, announce, interrupt.raised());
            runtime
                .block_on(serving)
                .map_err(|error| Halt::broken(miette::miette!("{error}")))?;
        }
        Served::Database(arguments) => {
            let (guard, search) = application
                .begin_serving()
                .map_err(|error| Halt::broken(miette::miette!("{error}")))?;
            let say = Arc::new(|line: &str| {
                // Keep serving if stdout is closed.
                let _ = writeln!(io::stdout(), "{line}");
            });
            let served = runtime.block_on(async {
                let registry = guard.registry().clone();
                let serving =
                    serve_database::run(arguments, search, &registry, say, interrupt.raised());
                let served = serving.await;
                guard.finish().await;
                served
            });
            served.map_err(|error| Halt::broken(miette::miette!("{error}")))?;
        }
    }
    Ok(Exit::Passed)
}
