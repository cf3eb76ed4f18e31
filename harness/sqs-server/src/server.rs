//! The server, which runs a listener, one task per connection, and a timer task.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};

use crate::broker::Broker;
use crate::callers::Callers;
use crate::context::{Shared, with_probe};
use crate::error::QueueError;
use crate::http;
use crate::journal::{Journal, JournalError};
use crate::state::{QueueStore, ServerConfig};
use crate::time::Timestamp;

/// The options for starting a queue server.
#[derive(Clone, Debug)]
pub struct QueueOptions {
    /// The address to listen on. It must be a loopback address unless
    /// [`QueueOptions::in_container`] is set. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// Whether non-loopback addresses are allowed. This is safe in a container that only the
    /// harness can reach.
    pub in_container: bool,
    /// The directory for the journal. With `None`, all state is lost when the server stops.
    pub data: Option<PathBuf>,
    /// The twelve-digit account ID in URLs and ARNs.
    pub account: String,
    /// The region in ARNs.
    pub region: String,
    /// Whether an old receipt handle deletes a message that has since been redelivered.
    ///
    /// The AWS API reference says that such a request succeeds but might not delete the message.
    /// The default is `false`.
    pub stale_handle_deletes: bool,
    /// Whether a queue name can be reused within 60 seconds of its deletion.
    pub recreate_at_once: bool,
    /// The maximum number of in-flight messages per queue.
    pub in_flight_limit: usize,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, 0).into(),
            in_container: false,
            data: None,
            account: "000000000000".to_owned(),
            region: "us-east-1".to_owned(),
            stale_handle_deletes: false,
            recreate_at_once: false,
            in_flight_limit: 120_000,
        }
    }
}

/// A running queue server. Dropping it aborts the server immediately. Use [`QueueServer::stop`] to
/// wait until all connections are closed.
#[derive(Debug)]
pub struct QueueServer {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl QueueServer {
    /// Starts a server on the current Tokio runtime. The server accepts requests as soon as this
    /// returns.
    ///
    /// # Errors
    /// Fails if:
    /// - the address is in use or is not a loopback address
    /// - the account ID is invalid
    /// - the journal is in use, unreadable or corrupt
    pub async fn start(options: QueueOptions) -> Result<Self, QueueError> {
        if !options.in_container && !options.listen.ip().is_loopback() {
            return Err(QueueError::NotLoopback {
                address: options.listen,
            });
        }
        if options.account.len() != 12 || !options.account.bytes().all(|b| b.is_ascii_digit()) {
            return Err(QueueError::Account(options.account));
        }
        let config = ServerConfig {
            account: options.account,
            region: options.region,
            stale_handle_deletes: options.stale_handle_deletes,
            recreate_at_once: options.recreate_at_once,
            in_flight_limit: options.in_flight_limit,
        };
        let cannot_listen = |reason| QueueError::Listen {
            address: options.listen,
            reason,
        };
        let listener = TcpListener::bind(options.listen)
            .await
            .map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let mut callers = Callers::default();
        let (state, journal, last) = match options.data {
            None => (QueueStore::new(config.clone()), None, Timestamp::default()),
            Some(directory) => {
                let opened = open(directory.clone(), config.clone())?;
                callers = Callers::open(&directory)
                    .map_err(|reason| QueueError::Journal { directory, reason })?;
                opened
            }
        };
        let shared = Arc::new(Shared {
            broker: Arc::new(Broker::new(state, journal, last)),
            config,
            address,
            callers,
        });
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(serve(listener, shared, stopped));
        Ok(Self {
            address,
            stop: Some(stop),
            task,
        })
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the endpoint URL for SDKs.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Closes every connection, ends every long poll, and frees the port.
    pub async fn stop(mut self) {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
        let _ = (&mut self.task).await;
    }
}

impl Drop for QueueServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn open(
    directory: PathBuf,
    config: ServerConfig,
) -> Result<(QueueStore, Option<Journal>, Timestamp), QueueError> {
    match Journal::open(&directory, config) {
        Ok((journal, state, last)) => Ok((state, Some(journal), last)),
        Err(JournalError::InUse) => Err(QueueError::InUse { directory }),
        Err(JournalError::Io(reason)) => Err(QueueError::Journal { directory, reason }),
        Err(damaged @ JournalError::Damaged { .. }) => Err(QueueError::Damaged {
            directory,
            reason: damaged.to_string(),
        }),
    }
}

async fn serve(listener: TcpListener, shared: Arc<Shared>, mut stopped: oneshot::Receiver<()>) {
    let mut tasks = JoinSet::new();
    tasks.spawn(Arc::clone(&shared.broker).run_timer());
    loop {
        tokio::select! {
            _ = &mut stopped => break,
            Some(_) = tasks.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    tasks.spawn(connection(stream, Arc::clone(&shared)));
                }
                // The process is probably out of file descriptors. There is no way to wait until a
                // descriptor is free, so retry after a pause.
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    }
    drop(listener);
    tasks.shutdown().await;
}

async fn connection(stream: TcpStream, shared: Arc<Shared>) {
    let Ok((stream, probe)) = with_probe(stream) else {
        return;
    };
    let probe = Arc::new(probe);
    let service = service_fn(move |request| {
        let shared = Arc::clone(&shared);
        let probe = Arc::clone(&probe);
        async move { http::handle(&shared, &probe, request).await }
    });
    // With half-close disabled, the server cancels a pending long poll and closes the connection as
    // soon as the client sends EOF. The harness relies on this: after it kills a process, it waits
    // for the server to close that process's connections.
    let _ = http1::Builder::new()
        .half_close(false)
        .serve_connection(TokioIo::new(stream), service)
        .await;
}
