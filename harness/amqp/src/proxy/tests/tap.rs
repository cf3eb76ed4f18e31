//! Proxy tests in which the test acts as the client, the broker and the `Director`.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use rehearsal_core::ids::Author;
use rehearsal_proxy::tap::{After, Before, Gate, Recorder, Tap, TapContext};
use rehearsal_proxy::tls::Tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::proxy::connection::BARRIER;
use crate::proxy::frame::{self, GREETING, HEARTBEAT};
use crate::proxy::message::AmqpMessage;
use crate::proxy::method::id;
use crate::proxy::{BrokerView, open_before};

const PATIENCE: Duration = Duration::from_mins(1);

/// Returns a recorder that lets one request or reply through per permit.
fn turnstile(permits: &Arc<Semaphore>) -> Arc<Recorder> {
    async fn pass<T>(permits: Arc<Semaphore>, decision: T) -> T {
        permits.acquire().await.unwrap().forget();
        decision
    }
    let recorder = Recorder::new();
    let (before, after) = (Arc::clone(permits), Arc::clone(permits));
    recorder.rule_before(move |_| Some(pass(Arc::clone(&before), Before::Forward).boxed()));
    recorder.rule_after(move |_| Some(pass(Arc::clone(&after), After::Deliver).boxed()));
    recorder
}

struct End(TcpStream);

impl End {
    async fn sends(&mut self, parts: &[&[u8]]) {
        self.0.write_all(&parts.concat()).await.unwrap();
    }

    async fn gets(&mut self, parts: &[&[u8]]) {
        let expected = parts.concat();
        let mut got = vec![0; expected.len()];
        tokio::time::timeout(PATIENCE, self.0.read_exact(&mut got))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(got, expected);
    }

    async fn gets_the_end(&mut self) {
        let mut rest = Vec::new();
        tokio::time::timeout(PATIENCE, self.0.read_to_end(&mut rest))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(rest, b"");
    }
}

/// A connection with channel 1 open.
struct Bench {
    client: End,
    broker: End,
    permits: Arc<Semaphore>,
    gate: Arc<Gate>,
    view: Arc<BrokerView>,
    _tap: Tap,
}

async fn bench(permits: usize) -> Bench {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let (permits, gate) = (Arc::new(Semaphore::new(permits)), Arc::new(Gate::new()));
    let context = TapContext {
        author: Author::Client,
        dependency: "broker".into(),
        upstream: listener.local_addr().unwrap(),
        near_side: Ipv4Addr::LOCALHOST.into(),
        director: turnstile(&permits),
        gate: Arc::clone(&gate),
        tls: Tls::default(),
    };
    let view = Arc::<BrokerView>::default();
    let tap = open_before(context, Arc::clone(&view)).await.unwrap();
    let mut client = End(TcpStream::connect(tap.address()).await.unwrap());
    let open = frame::method(1, id::CHANNEL_OPEN, |it| it.u8(0));
    client.sends(&[GREETING, &open]).await;
    let mut broker = End(listener.accept().await.unwrap().0);
    broker.gets(&[GREETING, &open]).await;
    Bench {
        client,
        broker,
        permits,
        gate,
        view,
        _tap: tap,
    }
}

fn publish(body: &str) -> Vec<u8> {
    let method = frame::method(1, id::PUBLISH, |it| it.u16(0).name("").name("jobs").u8(0));
    [method, frame::content(1, &AmqpMessage::json(body))].concat()
}

fn barrier() -> (Bytes, Bytes) {
    (
        frame::method(1, id::CANCEL, |it| it.name(BARRIER).u8(0)),
        frame::method(1, id::CANCEL_OK, |it| it.name(BARRIER)),
    )
}

#[tokio::test]
async fn heartbeats_pass_a_held_call_and_a_held_reply() {
    let mut it = bench(0).await;
    let commit = frame::method(1, id::TX_COMMIT, |none| none);
    let committed = frame::method(1, (90, 21), |none| none);
    it.client.sends(&[&commit]).await;
    for _ in 0..2 {
        it.client.sends(&[HEARTBEAT]).await;
        it.broker.gets(&[HEARTBEAT]).await;
    }
    it.permits.add_permits(1);
    it.broker.gets(&[&commit]).await;
    it.broker.sends(&[&committed]).await;
    for _ in 0..2 {
        it.broker.sends(&[HEARTBEAT]).await;
        it.client.gets(&[HEARTBEAT]).await;
    }
    it.permits.add_permits(1);
    it.client.gets(&[&committed]).await;
}

#[tokio::test]
async fn what_a_client_sent_before_it_left_arrives_and_it_sees_no_barrier() {
    let mut it = bench(4).await;
    let (barrier, passed) = barrier();
    it.client.sends(&[&publish("a"), &publish("b")]).await;
    it.client.0.shutdown().await.unwrap();
    for body in ["a", "b"] {
        it.broker.gets(&[&publish(body), &barrier]).await;
        it.broker.sends(&[&passed]).await;
    }
    it.broker.gets_the_end().await;
    it.broker.0.shutdown().await.unwrap();
    it.client.gets_the_end().await;
}

#[tokio::test]
async fn nothing_passes_a_closed_gate() {
    let mut it = bench(0).await;
    it.client
        .sends(&[&publish("held"), &publish("behind"), HEARTBEAT])
        .await;
    it.broker.gets(&[HEARTBEAT]).await;
    it.gate.close().await;
    it.permits.add_permits(4);
    it.client.0.shutdown().await.unwrap();
    it.broker.gets_the_end().await;
}

#[tokio::test]
async fn a_delivery_waits_for_a_method_that_is_being_forwarded_and_a_confirm_does_not() {
    let mut it = bench(usize::from(u8::MAX)).await;
    let select = frame::method(1, id::CONFIRM_SELECT, |it| it.u8(0));
    let selected = frame::method(1, (85, 11), |none| none);
    let confirm = frame::method(1, id::ACK, |it| it.u64(1).u8(0));
    it.client.sends(&[&select]).await;
    it.broker.gets(&[&select]).await;
    it.broker.sends(&[&selected]).await;
    it.client.gets(&[&selected]).await;

    let forwarding = it.view.order.read().await;
    it.client.sends(&[&publish("a")]).await;
    it.broker.gets(&[&publish("a")]).await;
    it.broker.sends(&[&confirm]).await;
    it.client.gets(&[&confirm]).await;

    let deliver = frame::method(1, id::DELIVER, |it| {
        it.name("c").u64(1).u8(0).name("").name("jobs")
    });
    let content = frame::content(1, &AmqpMessage::json("a"));
    it.broker.sends(&[&deliver, &content]).await;
    // The lock is fair, so new readers fail once the delivery is waiting for the write lock.
    let waits = async {
        while it.view.order.try_read().is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, waits).await.unwrap();
    drop(forwarding);
    it.client.gets(&[&deliver, &content]).await;
}
