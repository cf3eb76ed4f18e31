//! Large bodies are streamed in bounded memory.

use std::time::Duration;

use rehearsal_core::call::Side;
use rehearsal_proxy::http::HttpRequest;
use rehearsal_proxy::intercept::{CloseMode, RequestAction};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::proxy_http::support::{HttpRecorderExt, Peer, with_timeout};
use crate::proxy_http::{Fixture, GET, REPLY};

const MIB: usize = 1024 * 1024;

async fn streaming_fixture() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.recorder.allow_streaming();
    fixture
}

fn bytes(count: usize) -> Vec<u8> {
    (0..=250).cycle().take(count).collect()
}

async fn read(peer: &mut Peer, count: usize) -> Vec<u8> {
    let mut read = vec![0; count];
    with_timeout(peer.stream.read_exact(&mut read))
        .await
        .unwrap();
    read
}

/// Writes until the socket blocks or `limit` is reached, and returns the number of bytes written.
async fn write_until_blocked(peer: &mut Peer, limit: usize) -> usize {
    let chunk = vec![7; 64 * 1024];
    let mut written = 0;
    while written < limit {
        let write = tokio::time::timeout(Duration::from_millis(500), peer.stream.write(&chunk));
        match write.await {
            Ok(count) => written += count.unwrap(),
            Err(_) => return written,
        }
    }
    written
}

#[tokio::test]
async fn streams_large_request() {
    let fixture = streaming_fixture().await;
    let body = bytes(8 * MIB);
    let mut client = fixture.client().await;
    let length = body.len();
    client
        .send(format!(
            "POST /a HTTP/1.1\r\nHost: h\r\ncontent-length: {length}\r\n\r\n"
        ))
        .await;
    client.send(&body[..2 * MIB]).await;
    let mut peer = fixture.dependency.accept().await;
    let head = peer.read_until("\r\n\r\n").await;
    assert!(
        head.contains(&format!("content-length: {length}\r\n")),
        "{head}"
    );
    let mut arrived = read(&mut peer, MIB).await;
    let (rest, ()) = tokio::join!(read(&mut peer, 7 * MIB), client.send(&body[2 * MIB..]));
    arrived.extend(rest);
    assert!(arrived == body, "the body was corrupted");
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
    let digest = Sha256::digest(&body).to_vec();
    assert_eq!(
        fixture.recorder.streams(),
        [(Side::Before, length as u64, digest, true)]
    );
    let calls = fixture.recorder.calls();
    let request = calls[0].request.get::<HttpRequest>().unwrap();
    assert!(request.is_truncated);
    // The connection is still usable.
    client.send(GET).await;
    peer.read_message().await;
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn streams_large_chunked_request() {
    let fixture = streaming_fixture().await;
    let mut client = fixture.client().await;
    client
        .send("POST /a HTTP/1.1\r\nHost: h\r\ntransfer-encoding: chunked\r\n\r\n")
        .await;
    let body = bytes(3 * MIB);
    for chunk in body.chunks(MIB) {
        client.send(format!("{:x}\r\n", chunk.len())).await;
        client.send(chunk).await;
        client.send("\r\n").await;
    }
    let mut accepted = fixture.dependency.accept().await;
    let head = accepted.read_until("\r\n\r\n").await;
    assert!(head.contains("transfer-encoding: chunked\r\n"), "{head}");
    let reading = async {
        let mut arrived = Vec::new();
        loop {
            let size = accepted.read_until("\r\n").await;
            let size = usize::from_str_radix(size.trim(), 16).unwrap();
            arrived.extend(read(&mut accepted, size).await);
            assert_eq!(accepted.read_until("\r\n").await, "\r\n");
            if size == 0 {
                return arrived;
            }
        }
    };
    let (arrived, ()) = tokio::join!(reading, client.send("0\r\n\r\n"));
    assert!(arrived == body, "the body was corrupted");
    accepted.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn streams_server_sent_events() {
    let fixture = streaming_fixture().await;
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n",
    )
    .await;
    let head = client.read_until("\r\n\r\n").await;
    assert!(head.contains("transfer-encoding: chunked\r\n"), "{head}");
    for number in 0..3 {
        peer.send(format!("9\r\ndata: {number}\n\n\r\n")).await;
        assert_eq!(
            client.read_until("\n\n\r\n").await,
            format!("9\r\ndata: {number}\n\n\r\n")
        );
    }
    peer.send("0\r\n\r\n").await;
    assert_eq!(client.read_until("0\r\n\r\n").await, "0\r\n\r\n");
    fixture.recorder.wait_for("streamed After").await;
    client.send(GET).await;
    peer.read_message().await;
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn streams_slow_reply() {
    let fixture = streaming_fixture().await;
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nfirst")
        .await;
    let head = client.read_until("\r\n\r\n").await;
    assert!(head.contains("transfer-encoding: chunked\r\n"), "{head}");
    assert_eq!(client.read_until("first\r\n").await, "5\r\nfirst\r\n");
    peer.send("second").await;
    assert_eq!(client.read_until("second\r\n").await, "6\r\nsecond\r\n");
    drop(peer);
    assert_eq!(client.read_to_end().await.unwrap(), b"0\r\n\r\n");
}

#[tokio::test]
async fn truncated_reply_resets_client() {
    let fixture = streaming_fixture().await;
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", 8 * MIB);
    let sending = async {
        peer.send(head).await;
        peer.send(bytes(2 * MIB)).await;
        drop(peer);
    };
    let (rest, ()) = tokio::join!(client.read_to_end(), sending);
    let error = rest.expect_err("expected a connection reset");
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    fixture.recorder.wait_for("truncated After").await;
}

#[tokio::test]
async fn discarded_large_request_is_not_forwarded() {
    let fixture = streaming_fixture().await;
    let head = format!(
        "POST /a HTTP/1.1\r\nHost: h\r\ncontent-length: {}\r\n\r\n",
        8 * MIB
    );
    fixture
        .recorder
        .decide_before(RequestAction::Disconnect(CloseMode::Reset));
    let mut client = fixture.client().await;
    client.send(&head).await;
    client.send(bytes(2 * MIB)).await;
    client.assert_reset().await;
    assert!(fixture.dependency.has_no_connection());
}

/// If the receiver stops reading, the proxy stops reading too.
#[tokio::test]
async fn applies_backpressure() {
    const BODY_LEN: usize = 256 * MIB;
    let fixture = streaming_fixture().await;
    let mut client = fixture.client().await;
    let head = format!("POST /a HTTP/1.1\r\nHost: h\r\ncontent-length: {BODY_LEN}\r\n\r\n");
    client.send(head).await;
    let up = write_until_blocked(&mut client, BODY_LEN).await;
    assert!(up < BODY_LEN / 8, "the proxy accepted {up} bytes");
    let _sink = fixture.dependency.accept().await;

    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {BODY_LEN}\r\n\r\n"
    ))
    .await;
    let down = write_until_blocked(&mut peer, BODY_LEN).await;
    assert!(down < BODY_LEN / 8, "the proxy accepted {down} bytes");
}
