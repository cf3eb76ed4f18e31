//! Tests the `Gate`, a switch that blocks a process's traffic. The harness closes the gate just
//! before it kills the process. After that, no data from the process may reach the dependency.

use std::sync::Arc;

use rehearsal_proxy::intercept::{CloseMode, RequestAction};

use crate::proxy_http::support::with_timeout;
use crate::proxy_http::{Fixture, GET, REPLY};

#[tokio::test]
async fn buffered_request_of_killed_process_is_dropped() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    fixture.gate.close().await;
    client.send(GET).await;
    drop(client);
    peer.assert_closed().await;
    drop(peer);
    with_timeout(fixture.proxy.drain()).await;
    assert_eq!(fixture.recorder.labels()[4..], ["disconnected"]);
}

#[tokio::test]
async fn held_request_of_killed_process_is_dropped() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    let release = fixture.recorder.hold_before();
    client.send(GET).await;
    fixture.recorder.wait_for_count("before", 2).await;
    fixture.gate.close().await;
    // Simulate the process's exit by closing its socket.
    drop(client);
    // The decision to disconnect can arrive after the process has exited, so this send may fail.
    let _ = release.send(RequestAction::Disconnect(CloseMode::Reset));
    peer.assert_closed().await;
    drop(peer);
    with_timeout(fixture.proxy.drain()).await;
    assert!(
        !fixture
            .recorder
            .labels()
            .contains(&"forwarded Partial".to_owned())
    );
    assert_eq!(fixture.recorder.labels().last().unwrap(), "disconnected");
}

#[tokio::test]
async fn request_released_after_gate_closes_is_not_forwarded() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    let release = fixture.recorder.hold_before();
    client.send(GET).await;
    fixture.recorder.wait_for_count("before", 2).await;
    fixture.gate.close().await;
    release.send(RequestAction::Forward).unwrap();
    fixture.recorder.wait_for("forwarded Nothing").await;
    peer.assert_closed().await;
    // The client's connection stays open, because a process that is about to be killed must not get
    // a chance to react.
    assert!(client.is_silent());
    drop((client, peer));
    fixture.recorder.wait_for("disconnected").await;
}

#[tokio::test]
async fn interrupted_write_is_recorded_as_partial() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    let length = 48 * 1024 * 1024;
    client
        .send(format!(
            "PUT /a HTTP/1.1\r\nhost: h\r\ncontent-length: {length}\r\n\r\n"
        ))
        .await;
    client.send(vec![b'x'; length]).await;
    let peer = fixture.dependency.accept().await;
    fixture.recorder.wait_for("before").await;
    // Wait until the first bytes reach the dependency. It never reads them, so the proxy cannot
    // finish writing.
    with_timeout(peer.stream.peek(&mut [0; 1])).await.unwrap();
    fixture.gate.close().await;
    fixture.recorder.wait_for("forwarded Partial").await;
    drop((client, peer));
    with_timeout(fixture.proxy.drain()).await;
    assert_eq!(
        fixture.recorder.labels(),
        [
            "connected",
            "before",
            "forwarded Partial",
            "broken undeliverable",
            "disconnected"
        ]
    );
}

#[tokio::test]
async fn reply_after_gate_closes_is_undeliverable() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    client.send(GET).await;
    peer.read_message().await;
    fixture.recorder.wait_for_count("forwarded Full", 2).await;
    fixture.gate.close().await;
    peer.send(REPLY).await;
    fixture.recorder.wait_for("after undeliverable").await;
    peer.assert_closed().await;
    assert!(client.is_silent());
    drop((client, peer));
    fixture.recorder.wait_for("disconnected").await;
}

#[tokio::test]
async fn request_racing_gate_arrives_fully_or_not_at_all() {
    for round in 0..50_u32 {
        let fixture = Fixture::new().await;
        let (mut client, mut peer) = fixture.warm_connection().await;
        let gate = Arc::clone(&fixture.gate);
        let closing = tokio::spawn(async move {
            for _ in 0..round % 10 {
                tokio::task::yield_now().await;
            }
            gate.close().await;
        });
        client.send(GET).await;
        with_timeout(closing).await.unwrap();
        let recorded = |fixture: &Fixture| fixture.recorder.labels()[4..].to_vec();
        drop(client);
        let arrived = peer.read_to_end().await.unwrap();
        drop(peer);
        with_timeout(fixture.proxy.drain()).await;
        let labels = recorded(&fixture);
        let forwarded = labels.contains(&"forwarded Full".to_owned());
        assert_eq!(
            arrived,
            if forwarded { GET.as_bytes() } else { b"" },
            "{labels:?}"
        );
    }
}
