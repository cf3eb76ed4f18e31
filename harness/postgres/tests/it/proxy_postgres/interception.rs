//! Tests held calls, traffic blocking by the `Gate`, and the order of `Interceptor` events.

use std::net::Ipv4Addr;
use std::sync::Arc;

use futures::FutureExt;
use rehearsal_core::call::{Extent, Side};
use rehearsal_postgres::proxy::SqlReply;
use rehearsal_proxy::intercept::{Gate, Recorded, ReplyAction, RequestAction};
use test_support::wording::assert_wording;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::fixture::{Fixture, open_proxy};
use super::raw::{self, RawClient};
use super::recorder::PgRecorder;

#[tokio::test]
async fn interceptor_sees_request_and_reply_in_order() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.query("INSERT INTO t VALUES (1)").await;
    let events = fixture.recorder.events();
    assert!(matches!(
        events.as_slice(),
        [
            Recorded::Connected(_),
            Recorded::Before(call),
            Recorded::Forwarded(forwarded, Extent::Full),
            Recorded::After(answered, _, true),
        ] if call.id == *forwarded && call.id == *answered
    ));
}

#[tokio::test]
async fn closed_gate_blocks_killed_client() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let (release, released) = tokio::sync::watch::channel(false);
    fixture.recorder.before("(1)", move || {
        let mut released = released.clone();
        async move {
            released.wait_for(|released| *released).await.unwrap();
            RequestAction::Forward
        }
        .boxed()
    });
    let mut raw = fixture.raw().await;
    // The second insert is still in the socket buffer when the client is killed.
    let inserts = [
        raw::query("INSERT INTO t VALUES (1)"),
        raw::query("INSERT INTO t VALUES (2)"),
    ]
    .concat();
    raw.send(&inserts).await;
    fixture.recorder.wait_for_call("(1)").await;
    fixture.gate.close().await;
    release.send_replace(true);
    fixture
        .recorder
        .wait_until(|events| {
            events
                .iter()
                .find(|event| matches!(event, Recorded::Forwarded(..)))
                .map(|_| ())
        })
        .await;
    assert_eq!(fixture.recorder.extents(), [Extent::Nothing]);
    // A client that is about to be killed must not see its connection close.
    let next = futures::poll!(std::pin::pin!(raw.next()));
    assert!(next.is_pending());
    drop(raw);
    fixture.proxy.drain().await;
    assert_wording(
        "postgres_gate_closed",
        &fixture.recorder.wait_for_disconnect().await,
    );
    assert_eq!(fixture.recorder.requests().len(), 1);
    assert!(fixture.rows().await.is_empty());
}

#[tokio::test]
async fn kill_during_hold_closes_upstream() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture
        .recorder
        .before("(1)", || std::future::pending().boxed());
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("INSERT INTO t VALUES (1)")).await;
    fixture.recorder.wait_for_call("(1)").await;
    fixture.gate.close().await;
    drop(raw);
    fixture.proxy.drain().await;
    assert_eq!(fixture.recorder.wait_for_abandon().await, Side::Before);
    assert!(fixture.rows().await.is_empty());
}

#[tokio::test]
async fn delayed_call_is_forwarded_after_disconnect() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.delay_held_calls();
    let (release, held) = tokio::sync::oneshot::channel::<()>();
    let held = held.map(|_| ()).shared();
    fixture.recorder.before("(1)", move || {
        held.clone().map(|()| RequestAction::Forward).boxed()
    });
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("INSERT INTO t VALUES (1)")).await;
    fixture.recorder.wait_for_call("(1)").await;
    drop(raw);
    fixture.recorder.wait_for("delayed").await;
    assert!(fixture.rows().await.is_empty());
    release.send(()).unwrap();
    assert_eq!(fixture.recorder.wait_for_abandon().await, Side::After);
    fixture.proxy.drain().await;
    assert_eq!(fixture.rows().await, [1]);
}

#[tokio::test]
async fn disconnect_abandons_held_reply() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.after("INSERT 0 1", || {
        std::future::pending::<ReplyAction>().boxed()
    });
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("INSERT INTO t VALUES (1)")).await;
    fixture
        .recorder
        .wait_until(|events| {
            events
                .iter()
                .find(|event| matches!(event, Recorded::After(..)))
                .map(|_| ())
        })
        .await;
    drop(raw);
    assert_eq!(fixture.recorder.wait_for_abandon().await, Side::After);
    fixture.proxy.drain().await;
    assert_eq!(fixture.rows().await, [1]);
}

/// The reply must arrive after the client has disconnected. A real server replies too quickly for
/// that, so this test uses a fake one.
#[tokio::test]
async fn reply_after_disconnect_is_undeliverable() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let recorder = PgRecorder::new();
    let gate = Arc::new(Gate::new());
    let proxy = open_proxy(listener.local_addr().unwrap(), &recorder, &gate).await;
    let session = RawClient::session(proxy.address(), "any");
    let serving = async {
        let mut server = listener.accept().await.unwrap().0;
        read_some(&mut server).await;
        let ready = raw::frame(b'Z', b"I");
        server
            .write_all(&[raw::frame(b'R', &[0; 4]), ready].concat())
            .await
            .unwrap();
        server
    };
    let (mut raw, mut server) = tokio::join!(session, serving);
    raw.send(&raw::query("INSERT; INSERT")).await;
    read_some(&mut server).await;
    let tag = raw::frame(b'C', b"INSERT 0 1\0");
    server.write_all(&tag).await.unwrap();
    drop(raw);
    assert_eq!(recorder.wait_for_abandon().await, Side::After);
    assert_eq!(
        read_some(&mut server).await,
        0,
        "the proxy should forward the client's disconnect"
    );
    server
        .write_all(&[tag, raw::frame(b'Z', b"I")].concat())
        .await
        .unwrap();
    let reply = recorder
        .wait_until(|events| {
            events.iter().find_map(|event| match event {
                Recorded::After(_, reply, false) => Some(Arc::clone(reply)),
                _ => None,
            })
        })
        .await;
    let Some(reply) = reply.get::<SqlReply>() else {
        panic!("{reply:?}")
    };
    assert_eq!((reply.tags.len(), reply.durable.len()), (2, 2));
    let ended = |event: &Recorded| matches!(event, Recorded::Disconnected(..));
    assert!(
        !recorder.events().iter().any(ended),
        "the disconnect should not be reported while the server's side is open"
    );
    drop(server);
    recorder.wait_for_disconnect().await;
}

async fn read_some(stream: &mut TcpStream) -> usize {
    stream.read(&mut [0; 1024]).await.unwrap()
}

#[tokio::test]
async fn query_sent_before_disconnect_is_executed() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("INSERT INTO t VALUES (1)")).await;
    drop(raw);
    fixture.recorder.wait_for_disconnect().await;
    assert_eq!(fixture.rows().await, [1]);
}

#[tokio::test]
async fn pipelined_call_waits_for_previous_reply() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let (release, released) = tokio::sync::watch::channel(false);
    fixture.recorder.after("INSERT 0 1", move || {
        let mut released = released.clone();
        async move {
            released.wait_for(|released| *released).await.unwrap();
            ReplyAction::Deliver
        }
        .boxed()
    });
    let mut raw = fixture.raw().await;
    let pipeline: Vec<u8> = (1..=3)
        .flat_map(|id| {
            [
                raw::parse("", "INSERT INTO t VALUES ($1)"),
                raw::bind("", &[&id.to_string()]),
                raw::execute(),
                raw::sync(),
            ]
            .concat()
        })
        .collect();
    raw.send(&pipeline).await;
    fixture
        .recorder
        .wait_until(|events| {
            events
                .iter()
                .find(|event| matches!(event, Recorded::After(..)))
                .map(|_| ())
        })
        .await;
    assert_eq!(fixture.rows().await, [1]);
    release.send_replace(true);
    for _ in 0..3 {
        assert_eq!(raw.tags_until(b'Z').await, "12CZ");
    }
    assert_eq!(fixture.rows().await, [1, 2, 3]);
}

#[tokio::test]
async fn streams_large_result() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let (release, released) = tokio::sync::watch::channel(false);
    fixture.recorder.after("SELECT 3000", move || {
        let mut released = released.clone();
        async move {
            released.wait_for(|released| *released).await.unwrap();
            ReplyAction::Deliver
        }
        .boxed()
    });
    let mut raw = fixture.raw().await;
    raw.send(&raw::query(
        "SELECT repeat('x', 10000) FROM generate_series(1, 3000)",
    ))
    .await;
    let mut rows = 0;
    assert_eq!(raw.next().await.unwrap().0, b'T');
    // The proxy holds back only the end of the reply, so the first rows arrive before `release` is
    // set.
    while rows < 800 {
        assert_eq!(raw.next().await.unwrap().0, b'D');
        rows += 1;
    }
    release.send_replace(true);
    let rest = raw.tags_until(b'Z').await;
    assert!(rest.ends_with("DCZ"));
    assert_eq!(rows + rest.len() - 2, 3000);
    assert_eq!(fixture.recorder.replies().len(), 1);
}
