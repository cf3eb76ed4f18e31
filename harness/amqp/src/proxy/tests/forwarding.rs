//! Proxy tests in which the test acts as the client, the broker and the `Interceptor`.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use rehearsal_core::ids::Caller;
use rehearsal_proxy::intercept::{Gate, Proxy, ProxyContext, Recorder, ReplyAction, RequestAction};
use rehearsal_proxy::tls::Tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::proxy::connection::BARRIER_TAG;
use crate::proxy::frame::{self, HEARTBEAT, PROTOCOL_HEADER};
use crate::proxy::message::AmqpMessage;
use crate::proxy::method::id;
use crate::proxy::{BrokerView, open_with_view};

const TIMEOUT: Duration = Duration::from_mins(1);

/// Returns a `Recorder` that makes each request and each reply wait for one of the `permits`.
fn permit_recorder(permits: &Arc<Semaphore>) -> Arc<Recorder> {
    async fn pass<T>(permits: Arc<Semaphore>, decision: T) -> T {
        permits.acquire().await.unwrap().forget();
        decision
    }
    let recorder = Recorder::new();
    let before = Arc::clone(permits);
    let after = Arc::clone(permits);
    recorder.rule_before(move |_| Some(pass(Arc::clone(&before), RequestAction::Forward).boxed()));
    recorder.rule_after(move |_| Some(pass(Arc::clone(&after), ReplyAction::Deliver).boxed()));
    recorder
}

struct Peer(TcpStream);

impl Peer {
    async fn send(&mut self, parts: &[&[u8]]) {
        self.0.write_all(&parts.concat()).await.unwrap();
    }

    async fn expect_bytes(&mut self, parts: &[&[u8]]) {
        let expected = parts.concat();
        let mut got = vec![0; expected.len()];
        tokio::time::timeout(TIMEOUT, self.0.read_exact(&mut got))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(got, expected);
    }

    async fn expect_eof(&mut self) {
        let mut rest = Vec::new();
        tokio::time::timeout(TIMEOUT, self.0.read_to_end(&mut rest))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(rest, b"");
    }
}

/// A connection with channel 1 open.
struct Fixture {
    client: Peer,
    broker: Peer,
    permits: Arc<Semaphore>,
    gate: Arc<Gate>,
    view: Arc<BrokerView>,
    _proxy: Proxy,
}

async fn fixture(permits: usize) -> Fixture {
    fixture_with_header(permits, PROTOCOL_HEADER).await
}

async fn fixture_with_header(permits: usize, header: &[u8]) -> Fixture {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let permits = Arc::new(Semaphore::new(permits));
    let gate = Arc::new(Gate::new());
    let context = ProxyContext {
        caller: Caller::Client,
        dependency: "broker".into(),
        upstream: listener.local_addr().unwrap(),
        listen_ip: Ipv4Addr::LOCALHOST.into(),
        interceptor: permit_recorder(&permits),
        gate: Arc::clone(&gate),
        tls: Tls::default(),
    };
    let view = Arc::<BrokerView>::default();
    let proxy = open_with_view(context, Arc::clone(&view), None)
        .await
        .unwrap();
    let mut client = Peer(TcpStream::connect(proxy.address()).await.unwrap());
    let open = frame::method(1, id::CHANNEL_OPEN, |fields| fields.u8(0));
    client.send(&[header, &open]).await;
    let mut broker = Peer(listener.accept().await.unwrap().0);
    broker.expect_bytes(&[header, &open]).await;
    Fixture {
        client,
        broker,
        permits,
        gate,
        view,
        _proxy: proxy,
    }
}

fn publish(body: &str) -> Vec<u8> {
    let method = frame::method(1, id::PUBLISH, |fields| {
        fields.u16(0).name("").name("jobs").u8(0)
    });
    [method, frame::content(1, &AmqpMessage::json(body))].concat()
}

fn barrier() -> (Bytes, Bytes) {
    (
        frame::method(1, id::CANCEL, |fields| fields.name(BARRIER_TAG).u8(0)),
        frame::method(1, id::CANCEL_OK, |fields| fields.name(BARRIER_TAG)),
    )
}

#[tokio::test]
async fn heartbeats_bypass_held_call_and_reply() {
    let mut it = fixture(0).await;
    let commit = frame::method(1, id::TX_COMMIT, |fields| fields);
    let committed = frame::method(1, (90, 21), |fields| fields);
    it.client.send(&[&commit]).await;
    for _ in 0..2 {
        it.client.send(&[HEARTBEAT]).await;
        it.broker.expect_bytes(&[HEARTBEAT]).await;
    }
    it.permits.add_permits(1);
    it.broker.expect_bytes(&[&commit]).await;
    it.broker.send(&[&committed]).await;
    for _ in 0..2 {
        it.broker.send(&[HEARTBEAT]).await;
        it.client.expect_bytes(&[HEARTBEAT]).await;
    }
    it.permits.add_permits(1);
    it.client.expect_bytes(&[&committed]).await;
}

#[tokio::test]
async fn forwards_after_disconnect_and_hides_barriers() {
    let mut it = fixture(4).await;
    let (barrier, barrier_reply) = barrier();
    it.client.send(&[&publish("a"), &publish("b")]).await;
    it.client.0.shutdown().await.unwrap();
    for body in ["a", "b"] {
        it.broker.expect_bytes(&[&publish(body), &barrier]).await;
        it.broker.send(&[&barrier_reply]).await;
    }
    it.broker.expect_eof().await;
    it.broker.0.shutdown().await.unwrap();
    it.client.expect_eof().await;
}

#[tokio::test]
async fn closed_gate_blocks_traffic() {
    let mut it = fixture(0).await;
    it.client
        .send(&[&publish("held"), &publish("behind"), HEARTBEAT])
        .await;
    it.broker.expect_bytes(&[HEARTBEAT]).await;
    it.gate.close().await;
    it.permits.add_permits(4);
    it.client.0.shutdown().await.unwrap();
    it.broker.expect_eof().await;
}

#[tokio::test]
async fn order_lock_blocks_deliveries_but_not_confirms() {
    let mut it = fixture(usize::from(u8::MAX)).await;
    let select = frame::method(1, id::CONFIRM_SELECT, |fields| fields.u8(0));
    let selected = frame::method(1, (85, 11), |fields| fields);
    let confirm = frame::method(1, id::ACK, |fields| fields.u64(1).u8(0));
    it.client.send(&[&select]).await;
    it.broker.expect_bytes(&[&select]).await;
    it.broker.send(&[&selected]).await;
    it.client.expect_bytes(&[&selected]).await;

    let forwarding = it.view.order.read().await;
    it.client.send(&[&publish("a")]).await;
    it.broker.expect_bytes(&[&publish("a")]).await;
    it.broker.send(&[&confirm]).await;
    it.client.expect_bytes(&[&confirm]).await;

    let deliver = frame::method(1, id::DELIVER, |fields| {
        fields.name("c").u64(1).u8(0).name("").name("jobs")
    });
    let content = frame::content(1, &AmqpMessage::json("a"));
    it.broker.send(&[&deliver, &content]).await;
    // The lock is fair, so `try_read` fails as soon as the proxy is waiting for the write lock to
    // process the delivery.
    let writer_is_waiting = async {
        while it.view.order.try_read().is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, writer_is_waiting)
        .await
        .unwrap();
    drop(forwarding);
    it.client.expect_bytes(&[&deliver, &content]).await;
}

#[tokio::test]
async fn older_headers_reach_the_broker() {
    for header in frame::OLDER_HEADERS {
        fixture_with_header(0, header).await;
    }
}

#[test]
fn another_login_keeps_the_client_s_properties() {
    let start_ok = |mechanism, response: &[u8]| {
        frame::method(0, id::START_OK, |fields| {
            fields
                .long_string(b"\x01at\x01")
                .name(mechanism)
                .long_string(response)
                .name("en_US")
        })
    };
    assert_eq!(
        frame::with_login(&start_ok("AMQPLAIN", b"guest"), "real", "secret"),
        Some(start_ok("PLAIN", b"\0real\0secret"))
    );
    assert_eq!(
        frame::with_login(&frame::method(0, id::START_OK, |fields| fields), "a", "b"),
        None
    );
}
