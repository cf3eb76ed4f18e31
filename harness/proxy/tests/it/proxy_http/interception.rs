//! Tests the order of `Interceptor` events, and each action on a request or a reply.

use bytes::Bytes;
use rehearsal_proxy::http::HttpReply;
use rehearsal_proxy::intercept::{CloseMode, Recorded, Reply, ReplyAction, RequestAction};
use test_support::wording::assert_wording;

use crate::proxy_http::support::HttpRecorderExt;
use crate::proxy_http::{Fixture, GET, REPLY};

fn teapot() -> Reply {
    Reply::new(HttpReply {
        status: 418,
        headers: vec![("x-made-by".to_owned(), "interceptor".to_owned())].into(),
        body: Bytes::from_static(b"short"),
    })
}

#[tokio::test]
async fn records_request_and_reply_before_forwarding() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client
        .send("POST /a?b=1 HTTP/1.1\r\nHost: h\r\nX-One: 1\r\nContent-Length: 3\r\n\r\nxyz")
        .await;
    let mut peer = fixture.dependency.accept().await;
    let (head, body) = peer.read_message().await;
    assert_eq!(
        head,
        "POST /a?b=1 HTTP/1.1\r\nHost: h\r\nX-One: 1\r\ncontent-length: 3\r\n\r\n"
    );
    assert_eq!(body, b"xyz");
    fixture.recorder.wait_for("forwarded Full").await;
    assert_eq!(
        fixture.recorder.labels(),
        ["connected", "before", "forwarded Full"]
    );

    peer.send("HTTP/1.1 201 Made\r\nX-Two: 2\r\nContent-Length: 2\r\n\r\nok")
        .await;
    let (head, body) = client.read_message().await;
    assert_eq!(
        head,
        "HTTP/1.1 201 Made\r\nX-Two: 2\r\ncontent-length: 2\r\n\r\n"
    );
    assert_eq!(body, b"ok");
    assert_eq!(
        fixture.recorder.labels(),
        ["connected", "before", "forwarded Full", "after"]
    );

    let request = &fixture.recorder.requests()[0];
    assert_eq!(
        (request.method.as_str(), request.path.as_str()),
        ("POST", "/a")
    );
    assert_eq!(request.query.as_deref(), Some("b=1"));
    assert_eq!(request.headers[1], ("x-one".to_owned(), "1".to_owned()));
    assert_eq!(&request.body[..], b"xyz");
    let replies = fixture.recorder.replies();
    let reply = replies[0].get::<HttpReply>().unwrap();
    assert_eq!((reply.status, &reply.body[..]), (201, &b"ok"[..]));
    assert_eq!(reply.headers[0], ("x-two".to_owned(), "2".to_owned()));
}

#[tokio::test]
async fn held_request_does_not_reach_dependency() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    let release = fixture.recorder.hold_before();
    client.send(GET).await;
    fixture.recorder.wait_for_count("before", 2).await;
    assert!(peer.is_silent());
    release.send(RequestAction::Forward).unwrap();
    assert_eq!(peer.read_message().await.0, GET);
}

#[tokio::test]
async fn discarded_request_closes_connection() {
    for mode in [CloseMode::Close, CloseMode::Reset] {
        let fixture = Fixture::new().await;
        let (mut client, mut peer) = fixture.warm_connection().await;
        fixture
            .recorder
            .decide_before(RequestAction::Disconnect(mode));
        client.send(GET).await;
        match mode {
            CloseMode::Close => client.assert_closed().await,
            CloseMode::Reset => client.assert_reset().await,
        }
        peer.assert_closed().await;
        drop((client, peer));
        fixture.recorder.wait_for("disconnected").await;
        assert_eq!(fixture.recorder.labels()[4..], ["before", "disconnected"]);
    }
}

#[tokio::test]
async fn injected_reply_keeps_connection_open() {
    let fixture = Fixture::new().await;
    fixture
        .recorder
        .decide_before(RequestAction::Respond(teapot()));
    let mut client = fixture.client().await;
    client.send(GET).await;
    let (head, body) = client.read_message().await;
    assert!(
        head.starts_with("HTTP/1.1 418 I'm a teapot\r\nx-made-by: interceptor\r\n"),
        "{head}"
    );
    assert_eq!(body, b"short");
    assert!(fixture.dependency.has_no_connection());

    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn held_reply_does_not_reach_client() {
    let fixture = Fixture::new().await;
    let release = fixture.recorder.hold_after();
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(REPLY).await;
    fixture.recorder.wait_for("after").await;
    assert!(client.is_silent());
    release.send(ReplyAction::Deliver).unwrap();
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn discarded_reply_closes_connection() {
    for mode in [CloseMode::Close, CloseMode::Reset] {
        let fixture = Fixture::new().await;
        fixture.recorder.decide_after(ReplyAction::Disconnect(mode));
        let mut client = fixture.client().await;
        client.send(GET).await;
        let mut peer = fixture.dependency.accept().await;
        peer.read_message().await;
        peer.send(REPLY).await;
        match mode {
            CloseMode::Close => client.assert_closed().await,
            CloseMode::Reset => client.assert_reset().await,
        }
        peer.assert_closed().await;
    }
}

#[tokio::test]
async fn replaces_reply() {
    let fixture = Fixture::new().await;
    fixture
        .recorder
        .decide_after(ReplyAction::Replace(teapot()));
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(REPLY).await;
    let (head, body) = client.read_message().await;
    assert!(head.starts_with("HTTP/1.1 418 "), "{head}");
    assert_eq!(body, b"short");

    fixture
        .recorder
        .decide_after(ReplyAction::Replace(Reply::Broken {
            reason: "lost".to_owned(),
        }));
    client.send(GET).await;
    peer.read_message().await;
    peer.send(REPLY).await;
    client.assert_closed().await;
}

#[tokio::test]
async fn disconnect_abandons_held_request() {
    let fixture = Fixture::new().await;
    let mut release = fixture.recorder.hold_before();
    let mut client = fixture.client().await;
    client.send(GET).await;
    fixture.recorder.wait_for("before").await;
    drop(client);
    crate::proxy_http::support::with_timeout(release.closed()).await;
    fixture.recorder.wait_for("disconnected").await;
    assert_eq!(
        fixture.recorder.labels(),
        ["connected", "before", "abandoned Before", "disconnected"]
    );
    assert!(fixture.dependency.has_no_connection());
}

#[tokio::test]
async fn delayed_call_is_forwarded_after_disconnect() {
    let fixture = Fixture::new().await;
    fixture.recorder.delay_held_calls();
    let release = fixture.recorder.hold_before();
    let mut client = fixture.client().await;
    client.send(GET).await;
    fixture.recorder.wait_for("before").await;
    drop(client);
    fixture.recorder.wait_for("delayed").await;
    assert!(fixture.dependency.has_no_connection());
    release.send(RequestAction::Forward).unwrap();
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(REPLY).await;
    fixture.recorder.wait_for("after undeliverable").await;
    drop(peer);
    fixture.recorder.wait_for("disconnected").await;
    assert_eq!(
        fixture.recorder.labels()[2..],
        [
            "delayed",
            "forwarded Full",
            "abandoned After",
            "after undeliverable",
            "disconnected"
        ]
    );
}

#[tokio::test]
async fn disconnect_abandons_held_reply() {
    let fixture = Fixture::new().await;
    let mut release = fixture.recorder.hold_after();
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send(REPLY).await;
    fixture.recorder.wait_for("after").await;
    drop(client);
    crate::proxy_http::support::with_timeout(release.closed()).await;
    peer.assert_closed().await;
    drop(peer);
    fixture.recorder.wait_for("disconnected").await;
    let labels = fixture.recorder.labels();
    assert_eq!(labels[3..], ["after", "abandoned After", "disconnected"]);
}

#[tokio::test]
async fn reply_after_disconnect_is_undeliverable() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    fixture.recorder.wait_for("forwarded Full").await;
    drop(client);
    // The dependency sees the disconnect, as it would without a proxy.
    peer.assert_closed().await;
    fixture.recorder.wait_for("abandoned After").await;
    assert!(
        !fixture
            .recorder
            .labels()
            .contains(&"disconnected".to_owned())
    );
    // The dependency can still reply.
    peer.send(REPLY).await;
    fixture.recorder.wait_for("after undeliverable").await;
    // The disconnect is reported only after the dependency has closed its side too.
    tokio::task::yield_now().await;
    assert!(
        !fixture
            .recorder
            .labels()
            .contains(&"disconnected".to_owned())
    );
    drop(peer);
    fixture.recorder.wait_for("disconnected").await;
}

#[tokio::test]
async fn incomplete_reply_is_reported_as_broken() {
    let fixture = Fixture::new().await;
    let mut client = fixture.client().await;
    client.send(GET).await;
    let mut peer = fixture.dependency.accept().await;
    peer.read_message().await;
    peer.send("HTTP/1.1 200 OK\r\ncontent-length: 20\r\n\r\nhalf")
        .await;
    drop(peer);
    client.assert_closed().await;
    fixture.recorder.wait_for("broken").await;
    let Recorded::After(_, reply, true) = &fixture.recorder.events()[3] else {
        panic!("expected a reply event")
    };
    let Reply::Broken { reason } = &**reply else {
        panic!("expected a broken reply")
    };
    assert_wording("http_incomplete_reply", reason);
}

#[tokio::test]
async fn unreachable_dependency_resets_client() {
    let fixture = Fixture::new().await;
    let Fixture {
        recorder,
        proxy,
        dependency,
        ..
    } = fixture;
    dependency.stop();
    let mut client = crate::proxy_http::support::Peer::connect(proxy.address()).await;
    client.send(GET).await;
    client.assert_reset().await;
    recorder.wait_for("disconnected").await;
    assert_eq!(
        recorder.labels(),
        [
            "connected",
            "before",
            "forwarded Nothing",
            "broken",
            "disconnected"
        ]
    );
    let Reply::Broken { reason } = &*recorder.replies()[0] else {
        panic!("expected a broken reply")
    };
    assert_wording("http_connection_refused", reason);
}

#[tokio::test]
async fn each_client_connection_has_one_upstream_connection() {
    let fixture = Fixture::new().await;
    let (mut first, mut first_peer) = fixture.warm_connection().await;
    let (mut second, mut second_peer) = fixture.warm_connection().await;
    for (client, peer) in [
        (&mut first, &mut first_peer),
        (&mut second, &mut second_peer),
    ] {
        client.send(GET).await;
        peer.read_message().await;
        peer.send(REPLY).await;
        client.read_message().await;
    }
    assert!(fixture.dependency.has_no_connection());
    let connections: Vec<u64> = fixture
        .recorder
        .calls()
        .iter()
        .map(|call| call.connection.0)
        .collect();
    assert_eq!(connections, [1, 2, 1, 2]);
}

#[tokio::test]
async fn reconnects_if_upstream_closes_during_hold() {
    let fixture = Fixture::new().await;
    let (mut client, peer) = fixture.warm_connection().await;
    let release = fixture.recorder.hold_before();
    client.send(GET).await;
    fixture.recorder.wait_for_count("before", 2).await;
    drop(peer);
    release.send(RequestAction::Forward).unwrap();
    let mut peer = fixture.dependency.accept().await;
    assert_eq!(peer.read_message().await.0, GET);
    peer.send(REPLY).await;
    assert_eq!(client.read_message().await.1, b"hi");
}

#[tokio::test]
async fn idle_upstream_close_closes_client() {
    let fixture = Fixture::new().await;
    let (mut client, peer) = fixture.warm_connection().await;
    drop(peer);
    client.assert_closed().await;
    drop(client);
    fixture.recorder.wait_for("disconnected").await;
    assert_wording(
        "http_closed_by_server",
        &fixture.recorder.disconnect_reasons().join("\n"),
    );
}

#[tokio::test]
async fn closing_proxy_closes_upstream_connections() {
    let fixture = Fixture::new().await;
    let (_idle, mut idle_peer) = fixture.warm_connection().await;
    let (mut busy, mut busy_peer) = fixture.warm_connection().await;
    busy.send(GET).await;
    busy_peer.read_message().await;
    let closing = fixture.proxy.close();
    let peers = async {
        idle_peer.assert_closed().await;
        busy_peer.assert_closed().await;
        drop((idle_peer, busy_peer));
    };
    crate::proxy_http::support::with_timeout(futures::future::join(closing, peers)).await;
    let labels = fixture.recorder.labels();
    assert_eq!(
        labels
            .iter()
            .filter(|label| *label == "disconnected")
            .count(),
        2
    );
    assert!(labels.contains(&"broken undeliverable".to_owned()));
}

#[tokio::test]
async fn duplicated_request_delivers_second_reply() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    fixture.recorder.decide_before(RequestAction::ForwardTwice);
    client.send(GET).await;
    assert_eq!(peer.read_message().await.0, GET);
    peer.send("HTTP/1.1 201 First\r\nContent-Length: 0\r\n\r\n")
        .await;
    assert_eq!(peer.read_message().await.0, GET);
    peer.send("HTTP/1.1 202 Second\r\nContent-Length: 0\r\n\r\n")
        .await;
    assert!(client.read_message().await.0.starts_with("HTTP/1.1 202"));
    assert!(
        fixture
            .recorder
            .labels()
            .contains(&"after undeliverable".to_owned())
    );
}

#[tokio::test]
async fn forwards_request_with_replaced_body() {
    let fixture = Fixture::new().await;
    let (mut client, mut peer) = fixture.warm_connection().await;
    let body = Bytes::from_static(b"shorter");
    fixture
        .recorder
        .decide_before(RequestAction::ForwardWithBody(body));
    client
        .send("POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nunchanged")
        .await;
    let (head, body) = peer.read_message().await;
    assert!(head.contains("content-length: 7\r\n"), "{head}");
    assert_eq!(body, b"shorter");
}
