//! `rehearse serve queue`: runs the embedded SQS server as a standalone process.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use rehearsal_process::raise_file_limit;
use rehearsal_sqs_server::{QueueError, QueueOptions, QueueServer};

/// Run a local SQS server on 127.0.0.1
#[derive(Clone, Debug, Args)]
pub struct ServeQueue {
    /// Port to listen on, or 0 to pick a free one
    #[arg(long, default_value_t = 9324)]
    pub port: u16,
    /// Listen on all network interfaces (safe only in a container on a private network)
    #[arg(long)]
    pub in_container: bool,
    /// Persist queue state in this directory so that it survives a crash
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Twelve-digit account ID for queue URLs and ARNs
    #[arg(long, default_value = "000000000000")]
    pub account: String,
    /// Region for ARNs
    #[arg(long, default_value = "us-east-1")]
    pub region: String,
    /// Allow an old receipt handle to delete a message that has since been redelivered
    #[arg(long)]
    pub stale_handle_deletes: bool,
    /// Allow a queue to be recreated within 60 seconds of its deletion
    #[arg(long)]
    pub recreate_at_once: bool,
}

/// Serves until `stopped` completes. Calls `announce` with the endpoint once the server is ready.
///
/// # Errors
/// Fails if the server cannot start.
pub async fn run(
    args: ServeQueue,
    announce: impl FnOnce(&str),
    stopped: impl Future<Output = ()>,
) -> Result<(), QueueError> {
    raise_file_limit();
    let address = if args.in_container {
        Ipv4Addr::UNSPECIFIED
    } else {
        Ipv4Addr::LOCALHOST
    };
    let server = QueueServer::start(QueueOptions {
        listen: SocketAddr::from((address, args.port)),
        in_container: args.in_container,
        data: args.data,
        account: args.account,
        region: args.region,
        stale_handle_deletes: args.stale_handle_deletes,
        recreate_at_once: args.recreate_at_once,
        ..QueueOptions::default()
    })
    .await?;
    announce(&format!("queue server ready: {}", server.endpoint()));
    stopped.await;
    server.stop().await;
    Ok(())
}
