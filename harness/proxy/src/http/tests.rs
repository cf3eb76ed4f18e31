//! Tests that a connection can reuse its buffers and its `closing` future between calls.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rehearsal_core::ids::Caller;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::HttpRequest;
use crate::intercept::{Interceptor, Passthrough, Proxy, ProxyContext, Recorder};
use crate::tls::Tls;

fn message(first_line: &str, length: usize) -> Vec<u8> {
    let body = length.to_string().repeat(length);
    let body = &body[..length];
    format!("{first_line}\r\nX-A: b\r\ncontent-length: {length}\r\n\r\n{body}").into_bytes()
}

async fn expect_bytes(stream: &mut TcpStream, expected: &[u8]) {
    let mut received = vec![0; expected.len()];
    stream.read_exact(&mut received).await.unwrap();
    assert_eq!(received, expected);
}

const LENGTHS: [usize; 9] = [0, 9, 10, 100, 5_000, 1, 20_000, 0, 999];

/// Makes one call for each body length in `LENGTHS`. Returns the proxy, the client's socket and the
/// dependency's socket.
async fn run_calls(interceptor: Arc<dyn Interceptor>) -> (Proxy, TcpStream, TcpStream) {
    let dependency = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let context = ProxyContext {
        caller: Caller::Client,
        dependency: "external".into(),
        upstream: dependency.local_addr().unwrap(),
        listen_ip: Ipv4Addr::LOCALHOST.into(),
        interceptor,
        gate: Arc::default(),
        tls: Tls::default(),
    };
    let proxy = super::open(context).await.unwrap();
    let mut client = TcpStream::connect(proxy.address()).await.unwrap();
    let calling = async {
        for length in LENGTHS {
            let request = message("PUT /a HTTP/1.1", length);
            client.write_all(&request).await.unwrap();
            expect_bytes(&mut client, &message("HTTP/1.1 200 OK", length)).await;
        }
    };
    let responding = async {
        let (mut peer, _) = dependency.accept().await.unwrap();
        for length in LENGTHS {
            expect_bytes(&mut peer, &message("PUT /a HTTP/1.1", length)).await;
            let reply = message("HTTP/1.1 200 OK", length);
            peer.write_all(&reply).await.unwrap();
        }
        peer
    };
    let ((), peer) = tokio::join!(calling, responding);
    (proxy, client, peer)
}

async fn close(proxy: Proxy, mut peer: TcpStream) {
    let closed = async move { assert_eq!(peer.read(&mut [0]).await.unwrap(), 0) };
    tokio::join!(proxy.close(), closed);
}

#[tokio::test]
async fn forwards_any_length_unchanged_until_closed() {
    let (proxy, _client, peer) = run_calls(Arc::new(Passthrough::default())).await;
    close(proxy, peer).await;
}

#[tokio::test]
async fn keeps_earlier_bodies_and_abandons_held_call_on_close() {
    let recorder = Recorder::new();
    let (proxy, mut client, peer) = run_calls(recorder.clone()).await;
    for (call, length) in recorder.calls().iter().zip(LENGTHS) {
        let body = &call.request.get::<HttpRequest>().unwrap().body;
        assert!(body.len() == length && message("", length).ends_with(body));
    }
    let _held = recorder.hold_before();
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    recorder.wait_for_count("before", LENGTHS.len() + 1).await;
    close(proxy, peer).await;
    recorder.wait_for("abandoned Before").await;
}
