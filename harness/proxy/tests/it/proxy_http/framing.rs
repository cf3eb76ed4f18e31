//! Tests how the proxy finds the end of each HTTP message, and how it handles malformed input.

use test_support::wording::assert_wording;

use crate::proxy_http::support::{HttpRecorderExt, Peer};
use crate::proxy_http::{Fixture, GET, REPLY};

#[tokio::test]
async fn pipelined_requests_are_forwarded_in_order() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nhost: h\r\n\r\n");
    client
        .send([get("/1"), get("/2"), get("/3")].concat())
        .await;
    let mut peer = fixture.dependency.accept().await;
    for number in 1..=3 {
        assert!(
            peer.read_message()
                .await
                .0
                .starts_with(&format!("GET /{number} "))
        );
        assert!(
            peer.is_silent(),
            "the next request should wait for this reply"
        );
        peer.send(format!(
            "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}"
        ))
        .await;
    }
    for number in 1..=3 {
        assert_eq!(client.read_message().await.1, number.to_string().as_bytes());
    }
    let paths: Vec<String> = fixture
        .recorder
        .requests()
        .into_iter()
        .map(|request| request.path)
        .collect();
    assert_eq!(paths, ["/1", "/2", "/3"]);
}

#[tokio::test]
async fn decodes_chunked_bodies_in_both_directions() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client
        .send("POST / HTTP/1.1\r\nhost: h\r\ntransfer-encoding: chunked\r\n\r\n")
        .await;
    client
        .send("3;x=y\r\nabc\r\nA\r\n0123456789\r\n0\r\nTrailer: t\r\n\r\n")
        .await;
    let mut peer = fixture.dependency.accept().await;
    let (head, body) = peer.read_message().await;
    assert!(!head.contains("transfer-encoding"), "{head}");
    assert_eq!(body, b"abc0123456789");
    peer.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n")
        .await;
    let (head, body) = client.read_message().await;
    assert!(!head.to_lowercase().contains("transfer-encoding"), "{head}");
    assert_eq!(body, b"ok");
}

#[tokio::test]
async fn handles_expect_100_continue() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client
        .send("PUT / HTTP/1.1\r\nhost: h\r\nexpect: 100-continue\r\ncontent-length: 2\r\n\r\n")
        .await;
    assert_eq!(
        client.read_until("\r\n\r\n").await,
        "HTTP/1.1 100 Continue\r\n\r\n"
    );
    assert_eq!(fixture.recorder.labels(), ["connected"]);
    client.send("ok").await;
    let mut peer = fixture.dependency.accept().await;
    let (head, body) = peer.read_message().await;
    assert!(!head.contains("expect"), "{head}");
    assert_eq!(body, b"ok");
    peer.send("HTTP/1.1 100 Continue\r\n\r\n").await;
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn handles_replies_without_body() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    client.send("HEAD / HTTP/1.1\r\nhost: h\r\n\r\n").await;
    peer.read_message().await;
    peer.send("HTTP/1.1 200 OK\r\ncontent-length: 99\r\n\r\n")
        .await;
    assert_eq!(
        client.read_until("\r\n\r\n").await,
        "HTTP/1.1 200 OK\r\ncontent-length: 99\r\n\r\n"
    );
    for status in ["204 No Content", "304 Not Modified"] {
        client.send(GET).await;
        peer.read_message().await;
        peer.send(format!("HTTP/1.1 {status}\r\netag: x\r\n\r\n"))
            .await;
        let head = client.read_until("\r\n\r\n").await;
        assert_eq!(head, format!("HTTP/1.1 {status}\r\netag: x\r\n\r\n"));
    }
    client.send(GET).await;
    peer.read_message().await;
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn handles_close_delimited_reply() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client.send("GET / HTTP/1.0\r\n\r\n").await;
    let mut peer = fixture.dependency.accept().await;
    assert_eq!(peer.read_message().await.0, "GET / HTTP/1.0\r\n\r\n");
    peer.send("HTTP/1.0 200 OK\r\n\r\nall of it").await;
    drop(peer);
    let (head, body) = client.read_message().await;
    assert!(head.contains("connection: close"), "{head}");
    assert_eq!(body, b"all of it");
    client.assert_closed().await;
}

#[tokio::test]
async fn connection_close_closes_both_sides() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client
        .send("GET / HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n")
        .await;
    let mut peer = fixture.dependency.accept().await;
    assert!(peer.read_message().await.0.contains("connection: close"));
    peer.send(REPLY).await;
    client.read_message().await;
    client.assert_closed().await;
    peer.assert_closed().await;
}

#[tokio::test]
async fn delivers_early_reply_to_large_request() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    let length = 32 * 1024 * 1024;
    client
        .send(format!(
            "PUT / HTTP/1.1\r\nhost: h\r\ncontent-length: {length}\r\n\r\n"
        ))
        .await;
    client.send(vec![0; length]).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_until("\r\n\r\n").await;
    peer.send("HTTP/1.1 413 Content Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
        .await;
    peer.half_close().await;
    drop(peer);
    let (head, _) = client.read_message().await;
    assert!(head.starts_with("HTTP/1.1 413 "), "{head}");
    fixture.recorder.wait_for("forwarded Partial").await;
}

/// Sends an invalid request. Returns the proxy's reply and the recorded disconnect reason.
async fn send_invalid(bytes: &[u8]) -> (String, String) {
    let fixture = Fixture::new().await;
    let mut client: Peer = fixture.client().await;
    client.send(bytes).await;
    let reply = String::from_utf8(client.read_to_end().await.unwrap()).unwrap();
    drop(client);
    fixture.recorder.wait_for("disconnected").await;
    assert_eq!(fixture.recorder.labels(), ["connected", "disconnected"]);
    assert!(fixture.dependency.has_no_connection());
    (reply, fixture.recorder.disconnect_reasons().remove(0))
}

#[tokio::test]
async fn rejects_http2_and_tls_with_reason() {
    let (reply, reason) = send_invalid(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    assert!(reply.starts_with("HTTP/1.1 505 "), "{reply}");
    assert!(reason.contains("HTTP/2"), "{reason}");
    let (reply, reason) = send_invalid(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03").await;
    assert!(
        reply.starts_with("HTTP/1.1 400 ") && reply.contains("http:// URL"),
        "{reply}"
    );
    assert!(reason.contains("TLS"), "{reason}");
}

#[tokio::test]
async fn rejects_ambiguous_framing() {
    for (bytes, status) in [
        (
            "POST / HTTP/1.1\r\ncontent-length: 3\r\ntransfer-encoding: chunked\r\n\r\n",
            400,
        ),
        (
            "POST / HTTP/1.1\r\ncontent-length: 3\r\ncontent-length: 4\r\n\r\n",
            400,
        ),
        ("POST / HTTP/1.1\r\ncontent-length: +3\r\n\r\n", 400),
        ("POST / HTTP/1.1\r\ncontent-length: \r\n\r\n", 400),
        (
            "POST / HTTP/1.1\r\ntransfer-encoding: gzip, chunked\r\n\r\n",
            501,
        ),
        (
            "POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabcX\r\n",
            400,
        ),
        ("no request at all\r\n\r\n", 400),
    ] {
        let (reply, _) = send_invalid(bytes.as_bytes()).await;
        assert!(
            reply.starts_with(&format!("HTTP/1.1 {status} ")),
            "{bytes:?}: {reply}"
        );
    }
    let long = format!("GET / HTTP/1.1\r\nx: {}", "y".repeat(300 * 1024));
    assert!(
        send_invalid(long.as_bytes())
            .await
            .0
            .starts_with("HTTP/1.1 431 ")
    );
}

#[tokio::test]
async fn invalid_reply_becomes_502() {
    for (reply, snapshot) in [
        ("SSH-2.0-OpenSSH\r\n\r\n", "http_reply_is_not_http"),
        (
            "HTTP/1.1 101 Switching Protocols\r\nupgrade: x\r\n\r\n",
            "http_reply_is_an_upgrade",
        ),
    ] {
        let fixture = Fixture::new().await;
        let mut client = fixture.client().await;
        client.send(GET).await;
        let mut peer = fixture.dependency.accept().await;
        peer.read_message().await;
        peer.send(reply).await;
        let (head, body) = client.read_message().await;
        let body = String::from_utf8(body).unwrap();
        assert!(head.starts_with("HTTP/1.1 502 "), "{head}");
        assert_wording(snapshot, &body);
        fixture.recorder.wait_for("broken").await;
    }
}
