//! What stands between a client and its server.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, ConnectionId, DependencyName};
use rehearsal_proxy::tap::{After, Before, Call, Director, Gate, Reply, TapContext};
use rehearsal_proxy::tls::Tls;
use tokio::io::copy_bidirectional;

/// Lets everything pass.
struct Nobody(AtomicU64);

impl Director for Nobody {
    fn next_call(&self) -> CallId {
        CallId(self.0.fetch_add(1, Ordering::Relaxed))
    }
    fn connected(&self, _: &Author, _: &DependencyName) -> ConnectionId {
        ConnectionId(1)
    }
    fn disconnected(&self, _: ConnectionId, _: &str) {}
    fn before(&self, _: Arc<Call>) -> BoxFuture<'static, Before> {
        Box::pin(async { Before::Forward })
    }
    fn forwarded(&self, _: &Call, _: Extent) {}
    fn after(&self, _: Arc<Call>, _: Arc<Reply>, _: bool) -> BoxFuture<'static, After> {
        Box::pin(async { After::Deliver })
    }
    fn abandoned(&self, _: &Call, _: Side) {}
}

/// A tap's context that lets everything pass to `upstream`.
pub(super) fn context(upstream: SocketAddr) -> TapContext {
    TapContext {
        author: Author::Client,
        dependency: "service".into(),
        upstream,
        near_side: Ipv4Addr::LOCALHOST.into(),
        director: Arc::new(Nobody(AtomicU64::new(0))),
        gate: Arc::new(Gate::new()),
        tls: Tls::default(),
    }
}

/// A proxy that copies bytes.
pub(super) async fn copying(upstream: SocketAddr) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.expect("a free port");
    let address = listener.local_addr().expect("a bound listener");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.set_nodelay(true);
            tokio::spawn(async move {
                let server = tokio::net::TcpStream::connect(upstream).await;
                let mut server = server.expect("a listener");
                let _ = server.set_nodelay(true);
                let _ = copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    address
}

/// A `toxiproxy-server` with one proxy and no toxics.
pub(super) struct Toxiproxy {
    pub(super) address: SocketAddr,
    child: Child,
}

impl Toxiproxy {
    /// None where it is not installed.
    pub(super) fn start(upstream: SocketAddr) -> Option<Self> {
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|it| it.local_addr());
        let address = free.expect("a free port");
        let proxy = serde_json::json!([{ "name": "bench", "listen": address, "upstream": upstream, "enabled": true }]);
        let config = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(&config, proxy.to_string()).expect("room for a line");
        let spawned = Command::new("toxiproxy-server")
            .args(["-host", "127.0.0.1", "-port", "0", "-config"])
            .arg(config.path())
            .stdout(Stdio::null())
            .spawn();
        let child = match spawned {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            spawned => spawned.expect("toxiproxy-server starts"),
        };
        let toxiproxy = Self { address, child };
        let deadline = Instant::now() + Duration::from_secs(10);
        while TcpStream::connect(address).is_err() {
            assert!(
                Instant::now() < deadline,
                "toxiproxy-server does not listen"
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        Some(toxiproxy)
    }
}

impl Drop for Toxiproxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
