//! `rehearse serve database`: runs the embedded PostgreSQL server on its own.

use std::future::Future;
use std::path::PathBuf;

use rehearsal_postgres::provider::{DatabaseError, PostgresServer, Search, ServerOptions};
use rehearsal_process::Registry;
use rehearsal_proxy::dependency::ProgressFn;

/// Serve a PostgreSQL database on 127.0.0.1
#[derive(Clone, Debug, clap::Args)]
pub(super) struct ServeDatabase {
    /// Port to listen on (0 picks a free port)
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) port: u16,
    /// Keep the data in this directory, creating it if needed [default: discard the data on exit]
    #[arg(long, value_name = "DIR")]
    pub(super) data: Option<PathBuf>,
}

/// Serves until `stopped` completes or the server exits. Passes status lines, including the
/// connection URL, to `print`.
pub(super) async fn run(
    arguments: ServeDatabase,
    search: Search,
    registry: &Registry,
    print: ProgressFn,
    stopped: impl Future<Output = ()>,
) -> Result<(), DatabaseError> {
    let options = ServerOptions {
        port: (arguments.port != 0).then_some(arguments.port),
        data: arguments.data,
        ..ServerOptions::new(search, registry.directory().join("postgres.log"))
    };
    tokio::pin!(stopped);
    let server = tokio::select! {
        server = PostgresServer::start(options, registry, print.clone()) => server?,
        () = &mut stopped => return Ok(()),
    };
    print(&format!(
        "PostgreSQL {} is listening on {}; press Ctrl-C to stop\n{}",
        server.version(),
        server.address(),
        server.url_for("postgres")
    ));
    let child = server.child();
    tokio::select! {
        outcome = child.exited() => {
            return Err(DatabaseError::Exited { outcome, output: child.logs().last_lines(10) });
        }
        () = &mut stopped => {}
    }
    server.stop().await.map(drop)
}
