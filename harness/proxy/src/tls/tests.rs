//! Tests for TLS verification and for writes through a gate.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use rehearsal_core::boundary::Extent;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::tap::Gate;

/// Connects a client that expects `host` to a server. Returns both handshake results.
async fn connected(
    host: &str,
    verification: impl Fn(PathBuf) -> Verification,
) -> (io::Result<Stream>, io::Result<Stream>) {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new(Ipv4Addr::new(10, 1, 2, 3).into(), directory.path()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let url = format!("https://{host}");
    let remote = Remote::new(&url, address, &verification(authority.file())).unwrap();
    let mut client = Stream::from(TcpStream::connect(address).await.unwrap());
    let mut server = Stream::from(listener.accept().await.unwrap().0);
    let (secured, accepted) =
        tokio::join!(remote.secure(&mut client), authority.accept(&mut server));
    (secured.map(|()| client), accepted.map(|()| server))
}

async fn pair() -> (Stream, Stream) {
    let (client, server) = connected("localhost", Verification::File).await;
    (client.unwrap(), server.unwrap())
}

async fn to_end(stream: &Stream) -> BytesMut {
    let mut all = BytesMut::new();
    while stream.read(&mut all).await.unwrap() > 0 {}
    all
}

#[tokio::test]
async fn a_certificate_needs_a_trusted_authority_and_the_right_name() {
    for host in ["127.0.0.1", "10.1.2.3"] {
        connected(host, Verification::File).await.0.unwrap();
    }
    connected("other.test", Verification::FileAnyName)
        .await
        .0
        .unwrap();

    let directory = tempfile::tempdir().unwrap();
    let stranger = Authority::new(Ipv4Addr::LOCALHOST.into(), directory.path()).unwrap();
    for (client, server) in [
        connected("other.test", Verification::File).await,
        connected("localhost", |_| Verification::SystemRoots).await,
        connected("localhost", |_| Verification::File(stranger.file())).await,
        connected("localhost", |_| Verification::FileAnyName(stranger.file())).await,
    ] {
        assert!(is_refusal(&client.unwrap_err()));
        assert!(is_refusal(&server.unwrap_err()));
    }
}

#[tokio::test]
async fn a_write_that_the_gate_cuts_off_delivers_exactly_what_it_counted() {
    let (client, server) = pair().await;
    let (_reader, mut writer) = client.into_split();
    let whole = 64 << 20;
    let mut bytes = Bytes::from(vec![7; whole]);
    let gate = Gate::new();
    // The server is not reading yet, so the write is blocked mid-record when the gate closes.
    let writing = gate.forward(writer.write_all_buf(&mut bytes));
    let (extent, ()) = futures::join!(writing, gate.close());
    assert_eq!(extent.unwrap(), Extent::Partly);
    assert!(bytes.len() < whole);
    assert!(writer.write_all_buf(&mut &b"more"[..]).await.is_err());
    let (arrived, closed) = futures::join!(to_end(&server), writer.shutdown());
    closed.unwrap();
    assert_eq!(arrived.len(), whole - bytes.len());
}

#[tokio::test]
async fn a_reply_arrives_after_the_request_side_was_closed() {
    let (mut client, server) = pair().await;
    let long: Vec<u8> = (0..=250).cycle().take(300_000).collect();
    client.write(b"ask").await.unwrap();
    client.shutdown().await.unwrap();
    let serving = async {
        assert_eq!(to_end(&server).await, "ask");
        server.write(&long).await.unwrap();
        // Drop without `close_notify`, as a killed process would.
        drop(server);
    };
    let (reply, ()) = tokio::join!(to_end(&client), serving);
    assert!(reply == long);
}

#[tokio::test]
async fn an_idle_connection_is_told_from_one_that_was_closed() {
    use tokio::io::AsyncReadExt;

    let (client, mut server) = pair().await;
    let (mut reader, _writer) = client.into_split();
    assert!(reader.read_u8().now_or_never().is_none());
    assert!(reader.is_idle());
    server.shutdown().await.unwrap();
    assert_eq!(reader.read(&mut [0]).await.unwrap(), 0);
    assert!(!reader.is_idle());
}
