//! The proxies that the benchmarks compare.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};
use rehearsal_proxy::intercept::{
    Call, Gate, Interceptor, ProxyContext, ProxyEvent, Reply, ReplyAction, RequestAction,
};
use rehearsal_proxy::tls::Tls;
use tokio::io::copy_bidirectional;

/// An interceptor that forwards every call unchanged.
struct PassThrough(AtomicU64);

impl Interceptor for PassThrough {
    fn next_call_id(&self) -> CallId {
        CallId(self.0.fetch_add(1, Ordering::Relaxed))
    }
    fn on_connect(&self, _: &Caller, _: &DependencyName) -> ConnectionId {
        ConnectionId(1)
    }
    fn on_event(&self, _: ProxyEvent<'_>) {}

    fn before(&self, _: Arc<Call>) -> BoxFuture<'static, RequestAction> {
        Box::pin(async { RequestAction::Forward })
    }
    fn after(&self, _: Arc<Call>, _: Arc<Reply>, _: bool) -> BoxFuture<'static, ReplyAction> {
        Box::pin(async { ReplyAction::Deliver })
    }
}

/// Returns a proxy context that forwards every call to `upstream`.
pub(super) fn context(upstream: SocketAddr) -> ProxyContext {
    ProxyContext {
        caller: Caller::Client,
        dependency: "service".into(),
        upstream,
        listen_ip: Ipv4Addr::LOCALHOST.into(),
        interceptor: Arc::new(PassThrough(AtomicU64::new(0))),
        gate: Arc::new(Gate::new()),
        tls: Tls::default(),
    }
}

/// Starts a plain TCP relay to `upstream` and returns its address.
pub(super) async fn start_relay(upstream: SocketAddr) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.expect("failed to bind a port");
    let address = listener
        .local_addr()
        .expect("failed to get the local address");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.set_nodelay(true);
            tokio::spawn(async move {
                let server = tokio::net::TcpStream::connect(upstream).await;
                let mut server = server.expect("failed to connect");
                let _ = server.set_nodelay(true);
                let _ = copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    address
}

/// A running `toxiproxy-server` with one proxy that injects no faults.
pub(super) struct Toxiproxy {
    pub(super) address: SocketAddr,
    child: Child,
}

impl Toxiproxy {
    /// Starts Toxiproxy. Returns `None` if it is not installed.
    pub(super) fn start(upstream: SocketAddr) -> Option<Self> {
        let free =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
        let address = free.expect("failed to bind a port");
        let proxy = serde_json::json!([{ "name": "bench", "listen": address, "upstream": upstream, "enabled": true }]);
        let config = tempfile::NamedTempFile::new().expect("failed to create a temporary file");
        std::fs::write(&config, proxy.to_string()).expect("failed to write the Toxiproxy config");
        let spawned = Command::new("toxiproxy-server")
            .args(["-host", "127.0.0.1", "-port", "0", "-config"])
            .arg(config.path())
            .stdout(Stdio::null())
            .spawn();
        let child = match spawned {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            spawned => spawned.expect("failed to start toxiproxy-server"),
        };
        let toxiproxy = Self { address, child };
        let deadline = Instant::now() + Duration::from_secs(10);
        while TcpStream::connect(address).is_err() {
            assert!(
                Instant::now() < deadline,
                "timed out waiting for toxiproxy-server to listen"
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
