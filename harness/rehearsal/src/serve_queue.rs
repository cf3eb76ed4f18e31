//! `rehearse serve queue`: runs the embedded SQS server as a standalone process.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};

use rehearsal_process::raise_file_limit;
use rehearsal_sqs_server::{QueueError, QueueOptions, QueueServer};

/// The port of `ElasticMQ`, which the image of the server exposes.
pub const DEFAULT_PORT: u16 = 9324;

/// Returns the default options for a server on `port`. In a container, it listens on all interfaces.
pub fn options(port: u16, in_container: bool) -> QueueOptions {
    let address = if in_container {
        Ipv4Addr::UNSPECIFIED
    } else {
        Ipv4Addr::LOCALHOST
    };
    QueueOptions {
        listen: SocketAddr::from((address, port)),
        in_container,
        ..QueueOptions::default()
    }
}

/// Serves until `stopped` completes. Calls `announce` with the endpoint once the server is ready.
///
/// # Errors
/// Fails if the server cannot start.
pub async fn run(
    options: QueueOptions,
    announce: impl FnOnce(&str),
    stopped: impl Future<Output = ()>,
) -> Result<(), QueueError> {
    raise_file_limit();
    let server = QueueServer::start(options).await?;
    announce(&format!("queue server ready: {}", server.endpoint()));
    stopped.await;
    server.stop().await;
    Ok(())
}
