//! Stubs of external HTTP services.
//!
//! A stub serves the routes that the manifest declares for its dependency. It counts the writes
//! that it performs independently of the proxies. A request counts as performed once it has been
//! read completely, before any of the response is sent.

mod contents;
mod keys;
mod performed;
mod routes;
mod store;
mod witnessed;

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::contents::{Contents, StubContent};
pub use self::performed::Performed;
use self::performed::RequestLog;
use self::routes::Routes;
pub use self::routes::{PlayedRoute, UnplayableRoute};
pub use self::witnessed::Witnessed;
use super::Server;
use crate::http::HttpRequest;
use crate::http::client::{Client, Incoming, Parting};
use crate::tap::Discard;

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
    record: RequestLog,
}

impl Stub {
    /// Listens on a free loopback port and serves each request with the first matching route.
    /// `on_request` is called before each response, even if no route matches.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn start(
        routes: Vec<PlayedRoute>,
        contents: Arc<dyn Contents>,
        on_performed: impl Fn(&Performed) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let service = Arc::new(Service {
            routes: Routes::new(routes, contents),
            record: RequestLog::new(on_performed),
        });
        let stub = Self {
            address: listener.local_addr()?,
            service: Arc::clone(&service),
            accepting: CancellationToken::new(),
            closing: CancellationToken::new(),
            connections: TaskTracker::new(),
        };
        let (accepting, closing) = (stub.accepting.clone(), stub.closing.clone());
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
                service.record.reached(peer.port());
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
        self.service.record.writes()
    }

    /// Returns the number of writes for a job ID or message name, as it appeared in the requests.
    pub fn writes_for(&self, job_or_message: &str) -> u64 {
        self.service.record.writes_for(job_or_message)
    }

    /// Removes the idempotency keys of the writes whose job ID or message name matches `predicate`.
    /// Returns how many were removed.
    pub fn forget_keys(&self, meant: impl Fn(&str) -> bool) -> usize {
        self.service.routes.forget_keys(meant)
    }

    /// Returns the source ports of all connections so far.
    pub fn callers(&self) -> BTreeSet<u16> {
        self.service.record.callers()
    }

    /// Stops listening, closes every connection and waits until all have ended.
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

    fn visitor_log(&self) -> super::VisitorLog {
        super::VisitorLog::Ports(self.callers())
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

async fn serve(stream: TcpStream, closing: CancellationToken, service: Arc<Service>) {
    let mut client = Client::new(stream.into(), closing);
    let parting = loop {
        let request = match client.request().await {
            Incoming::Request(request, _) => request,
            Incoming::Left => break Parting::Left,
            Incoming::Refused(malformed) => {
                client.refuse(&malformed).await;
                break Parting::Discard(Discard::Close);
            }
        };
        let recorded: HttpRequest = request.recorded();
        let outcome = service.routes.outcome(&recorded);
        service.record.performed(recorded, &outcome);
        let keeps_alive = request.keeps_alive();
        if !client.send(&outcome.response, &request, keeps_alive).await {
            break Parting::Left;
        }
        if !keeps_alive {
            break Parting::Discard(Discard::Close);
        }
    };
    client.part(parting).await;
}
