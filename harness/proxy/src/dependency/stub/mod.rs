//! Stubs of external HTTP services.
//!
//! A stub serves the routes that the manifest declares for its dependency. It keeps its own count
//! of writes, which does not depend on the proxies. A write counts as performed as soon as the stub
//! has read the whole request, even if no response is sent.

mod contents;
mod keys;
mod observed;
mod request_log;
mod routes;
mod sns;
mod store;

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use rehearsal_core::text::hex;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::contents::{ContentSource, StubContent};
pub use self::observed::ObservedService;
pub use self::request_log::HandledRequest;
use self::request_log::RequestLog;
use self::routes::Routes;
pub use self::routes::{RouteError, StubRoute};
pub use self::sns::is_for_sns;
use super::Server;
use crate::http::HttpRequest;
use crate::http::body::{BodyDecoder, BodyDigest};
use crate::http::client::{Client, ClientClose, Incoming};
use crate::http::reader::{MAX_BODY_LEN, ReadError};
use crate::intercept::CloseMode;

/// A running stub.
pub struct Stub {
    address: SocketAddr,
    service: Arc<Service>,
    accepting: CancellationToken,
    closing: CancellationToken,
    connections: TaskTracker,
}

struct Service {
    routes: Routes,
    log: RequestLog,
}

impl Stub {
    /// Listens on a free loopback port and serves each request with the first matching route.
    /// `on_request` is called before each response is sent, even if no route matches.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn start(
        routes: Vec<StubRoute>,
        contents: Arc<dyn ContentSource>,
        on_request: impl Fn(&HandledRequest) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let service = Arc::new(Service {
            routes: Routes::new(routes, contents),
            log: RequestLog::new(on_request),
        });
        let stub = Self {
            address: listener.local_addr()?,
            service: Arc::clone(&service),
            accepting: CancellationToken::new(),
            closing: CancellationToken::new(),
            connections: TaskTracker::new(),
        };
        let accepting = stub.accepting.clone();
        let closing = stub.closing.clone();
        let connections = stub.connections.clone();
        stub.connections.spawn(async move {
            loop {
                let accepted = tokio::select! {
                    biased;
                    () = accepting.cancelled() => return,
                    accepted = listener.accept() => accepted,
                };
                let Ok((stream, peer)) = accepted else {
                    continue;
                };
                service.log.record_connection(peer.port());
                let _ = stream.set_nodelay(true);
                connections.spawn(serve(stream, closing.clone(), Arc::clone(&service)));
            }
        });
        Ok(stub)
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the total number of writes performed.
    pub fn writes(&self) -> u64 {
        self.service.log.writes()
    }

    /// Returns the number of writes whose request contained this job ID or message name.
    pub fn writes_for(&self, job_or_message: &str) -> u64 {
        self.service.log.writes_for(job_or_message)
    }

    /// Forgets a write's idempotency key if `predicate` accepts its job ID or message name. Returns
    /// the number of keys removed.
    pub fn forget_keys(&self, predicate: impl Fn(&str) -> bool) -> usize {
        self.service.routes.forget_keys(predicate)
    }

    /// Remembers the stored content, the idempotency keys and each route's next reply.
    pub fn save_state(&self) {
        self.service.routes.save_state();
    }

    /// Returns to the saved state, and counts the writes from zero.
    pub fn reset(&self) {
        self.service.routes.reset();
        self.service.log.forget_writes();
    }

    /// Returns the source ports of all connections so far.
    pub fn client_ports(&self) -> BTreeSet<u16> {
        self.service.log.client_ports()
    }

    /// Stops listening, closes every connection and waits until the connections have ended.
    pub async fn stop(&self) {
        self.accepting.cancel();
        self.closing.cancel();
        self.connections.close();
        self.connections.wait().await;
    }
}

impl Server for Stub {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn connection_log(&self) -> super::ConnectionLog {
        super::ConnectionLog::Ports(self.client_ports())
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.stop().await;
            Ok(())
        })
    }
}

impl Drop for Stub {
    fn drop(&mut self) {
        self.accepting.cancel();
        self.closing.cancel();
    }
}

/// Reads the `rest` of a body that is too long to search. Returns the whole body if `is_kept`, and a text
/// with its length and digest, which takes its place everywhere else.
async fn read_long_body(
    client: &mut Client,
    prefix: &Bytes,
    mut rest: BodyDecoder,
    is_kept: bool,
) -> Result<(Option<Bytes>, Bytes), ReadError> {
    let mut digest = BodyDigest::new(prefix);
    let mut content = is_kept.then(|| prefix.to_vec());
    while let Some(piece) = client.read_body_piece(&mut rest).await? {
        digest.update(&piece);
        if let Some(content) = &mut content {
            content.extend_from_slice(&piece);
        }
    }
    let (len, sha256) = digest.finish();
    let text = format!("{len} bytes, sha256:{}", hex(&sha256));
    Ok((content.map(Bytes::from), text.into()))
}

async fn serve(stream: TcpStream, closing: CancellationToken, service: Arc<Service>) {
    let mut client = Client::new(stream.into(), closing);
    let close = loop {
        let (request, rest) = match client.next_request(MAX_BODY_LEN).await {
            Incoming::Request(request, rest) => (request, rest),
            Incoming::Disconnected => break ClientClose::Disconnected,
            Incoming::Malformed(malformed) => {
                client.reject(&malformed).await;
                break ClientClose::Disconnect(CloseMode::Close);
            }
        };
        let mut recorded: HttpRequest = request.to_recorded();
        let mut summary = None;
        if let Some(rest) = rest {
            let is_stored = service.routes.is_stored(&recorded);
            let Ok((content, digest)) =
                read_long_body(&mut client, &request.body, rest, is_stored).await
            else {
                break ClientClose::Disconnected;
            };
            recorded.body = content.unwrap_or_else(|| digest.clone());
            summary = Some(digest);
        }
        let outcome = service.routes.outcome(&recorded);
        recorded.body = summary.unwrap_or(recorded.body);
        service.log.record_request(recorded, &outcome);
        let keep_alive = request.keep_alive();
        if !client.send(&outcome.response, &request, keep_alive).await {
            break ClientClose::Disconnected;
        }
        if !keep_alive {
            break ClientClose::Disconnect(CloseMode::Close);
        }
    };
    client.close(close).await;
}
