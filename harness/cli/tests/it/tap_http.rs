//! The HTTP proxy and the checkpoint endpoint, tested with plain sockets on both sides.
#![allow(
    clippy::unwrap_used,
    reason = "test helpers may panic"
)]

mod boundaries;
mod checkpoint;
mod death;
mod framing;
mod property;
mod streams;
pub(crate) mod witness;

use std::sync::Arc;

use rehearsal_proxy::http;
use rehearsal_proxy::tap::{Gate, Recorder, Tap};

use witness::{Dependency, Peer, context};

const GET: &str = "GET /a HTTP/1.1\r\nHost: service.example\r\n\r\n";
const REPLY: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi";

/// A proxy in front of a dependency that the test controls.
struct Stand {
    witness: Arc<Recorder>,
    gate: Arc<Gate>,
    dependency: Dependency,
    tap: Tap,
}

impl Stand {
    async fn new() -> Self {
        let dependency = Dependency::start().await;
        let witness = Recorder::new();
        let context = context(dependency.address(), &witness);
        let gate = Arc::clone(&context.gate);
        let tap = http::open(context).await.unwrap();
        Self {
            witness,
            gate,
            dependency,
            tap,
        }
    }

    async fn client(&self) -> Peer {
        Peer::connect(self.tap.address()).await
    }

    /// Completes one request, then returns the client and the dependency's end of the connection.
    async fn warm(&self) -> (Peer, Peer) {
        let mut client = self.client().await;
        client.send(GET).await;
        let mut peer = self.dependency.accept().await;
        peer.message().await;
        peer.send(REPLY).await;
        client.message().await;
        (client, peer)
    }
}
