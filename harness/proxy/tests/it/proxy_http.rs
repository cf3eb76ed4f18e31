//! The HTTP proxy and the checkpoint endpoint, tested with plain sockets as client and server.

mod checkpoint;
mod framing;
mod gate;
mod interception;
mod property;
mod streams;
mod support;

use std::sync::Arc;

use rehearsal_proxy::http;
use rehearsal_proxy::intercept::{Gate, Proxy, Recorder};

use support::{Dependency, Peer, context};

const GET: &str = "GET /a HTTP/1.1\r\nHost: service.example\r\n\r\n";
const REPLY: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi";

/// An HTTP proxy and the fake dependency behind it. The test writes the dependency's replies.
struct Fixture {
    recorder: Arc<Recorder>,
    gate: Arc<Gate>,
    dependency: Dependency,
    proxy: Proxy,
}

impl Fixture {
    async fn new() -> Self {
        let dependency = Dependency::start().await;
        let recorder = Recorder::new();
        let context = context(dependency.address(), &recorder);
        let gate = Arc::clone(&context.gate);
        let proxy = http::open(context).await.unwrap();
        Self {
            recorder,
            gate,
            dependency,
            proxy,
        }
    }

    async fn client(&self) -> Peer {
        Peer::connect(self.proxy.address()).await
    }

    /// Sends one request and its reply through the proxy. Returns the client's socket and the
    /// dependency's socket, which are both still open.
    async fn warm_connection(&self) -> (Peer, Peer) {
        let mut client = self.client().await;
        client.send(GET).await;
        let mut peer = self.dependency.accept().await;
        peer.read_message().await;
        peer.send(REPLY).await;
        client.read_message().await;
        (client, peer)
    }
}
