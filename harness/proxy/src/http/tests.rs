//! Tests for the state that a connection reuses between calls: its buffers and its close signal.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rehearsal_core::ids::Author;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::HttpRequest;
use crate::tap::{Director, Recorder, Tap, TapContext, Unwatched};
use crate::tls::Tls;

fn message(first_line: &str, length: usize) -> Vec<u8> {
    let body = length.to_string().repeat(length);
    let body = &body[..length];
    format!("{first_line}\r\nX-A: b\r\ncontent-length: {length}\r\n\r\n{body}").into_bytes()
}

async fn hears(stream: &mut TcpStream, expected: &[u8]) {
    let mut heard = vec![0; expected.len()];
    stream.read_exact(&mut heard).await.unwrap();
    assert_eq!(heard, expected);
}

const LENGTHS: [usize; 9] = [0, 9, 10, 100, 5_000, 1, 20_000, 0, 999];

/// Makes one call of each length. Returns the proxy, the client's socket and the dependency's
/// socket.
async fn after_calls(director: Arc<dyn Director>) -> (Tap, TcpStream, TcpStream) {
    let dependency = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let context = TapContext {
        author: Author::Client,
        dependency: "external".into(),
        upstream: dependency.local_addr().unwrap(),
        near_side: Ipv4Addr::LOCALHOST.into(),
        director,
        gate: Arc::default(),
        tls: Tls::default(),
    };
    let tap = super::open(context).await.unwrap();
    let mut client = TcpStream::connect(tap.address()).await.unwrap();
    let calling = async {
        for length in LENGTHS {
            let request = message("PUT /a HTTP/1.1", length);
            client.write_all(&request).await.unwrap();
            hears(&mut client, &message("HTTP/1.1 200 OK", length)).await;
        }
    };
    let answering = async {
        let (mut peer, _) = dependency.accept().await.unwrap();
        for length in LENGTHS {
            hears(&mut peer, &message("PUT /a HTTP/1.1", length)).await;
            let reply = message("HTTP/1.1 200 OK", length);
            peer.write_all(&reply).await.unwrap();
        }
        peer
    };
    let ((), peer) = tokio::join!(calling, answering);
    (tap, client, peer)
}

async fn close(tap: Tap, mut peer: TcpStream) {
    let ending = async move { assert_eq!(peer.read(&mut [0]).await.unwrap(), 0) };
    tokio::join!(tap.close(), ending);
}

#[tokio::test]
async fn calls_of_any_length_pass_unchanged_and_the_taps_closing_ends_their_connection() {
    let (tap, _client, peer) = after_calls(Arc::new(Unwatched::default())).await;
    close(tap, peer).await;
}

#[tokio::test]
async fn later_calls_leave_earlier_ones_as_they_were_and_the_taps_closing_ends_a_hold() {
    let recorder = Recorder::new();
    let (tap, mut client, peer) = after_calls(recorder.clone()).await;
    for (call, length) in recorder.calls().iter().zip(LENGTHS) {
        let body = &call.request.get::<HttpRequest>().unwrap().body;
        assert!(body.len() == length && message("", length).ends_with(body));
    }
    let _held = recorder.hold_before();
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    recorder.told_times("before", LENGTHS.len() + 1).await;
    close(tap, peer).await;
    recorder.told("abandoned Before").await;
}
