//! Tests for certificate verification and for aborted TLS writes.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use rehearsal_core::call::Extent;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::intercept::Gate;

/// Connects a client to a server. The client expects a certificate for `host`. Returns the client's
/// and the server's handshake result, in that order.
async fn connect(
    host: &str,
    verification: impl Fn(PathBuf) -> Verification,
) -> (io::Result<Stream>, io::Result<Stream>) {
    let directory = tempfile::tempdir().unwrap();
    let authority =
        Authority::new(Ipv4Addr::new(10, 1, 2, 3).into(), &[], directory.path()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let url = format!("https://{host}");
    let remote = Remote::new(&url, address, &verification(authority.file())).unwrap();
    let mut client = Stream::from(TcpStream::connect(address).await.unwrap());
    let mut server = Stream::from(listener.accept().await.unwrap().0);
    let (secured, accepted) =
        tokio::join!(remote.start_tls(&mut client), authority.accept(&mut server));
    (secured.map(|()| client), accepted.map(|()| server))
}

async fn pair() -> (Stream, Stream) {
    let (client, server) = connect("localhost", Verification::File).await;
    (client.unwrap(), server.unwrap())
}

async fn read_to_end(stream: &Stream) -> BytesMut {
    let mut all = BytesMut::new();
    while stream.read(&mut all).await.unwrap() > 0 {}
    all
}

#[tokio::test]
async fn requires_trusted_authority_and_matching_name() {
    for host in ["127.0.0.1", "10.1.2.3"] {
        connect(host, Verification::File).await.0.unwrap();
    }
    connect("other.test", Verification::FileAnyName)
        .await
        .0
        .unwrap();

    let directory = tempfile::tempdir().unwrap();
    let other_authority =
        Authority::new(Ipv4Addr::LOCALHOST.into(), &[], directory.path()).unwrap();
    for (client, server) in [
        connect("other.test", Verification::File).await,
        connect("localhost", |_| Verification::SystemRoots).await,
        connect("localhost", |_| Verification::File(other_authority.file())).await,
        connect("localhost", |_| {
            Verification::FileAnyName(other_authority.file())
        })
        .await,
    ] {
        assert!(is_tls_error(&client.unwrap_err()));
        assert!(is_tls_error(&server.unwrap_err()));
    }
}

#[tokio::test]
async fn aborted_write_delivers_exactly_the_counted_bytes() {
    let (client, server) = pair().await;
    let (_reader, mut writer) = client.into_split();
    let total = 64 << 20;
    let mut bytes = Bytes::from(vec![7; total]);
    let gate = Gate::new();
    // The server is not reading yet, so the write is stuck in the middle of a TLS record when the
    // gate closes.
    let writing = gate.forward(writer.write_all_buf(&mut bytes));
    let (extent, ()) = futures::join!(writing, gate.close());
    assert_eq!(extent.unwrap(), Extent::Partial);
    assert!(bytes.len() < total);
    assert!(writer.write_all_buf(&mut &b"more"[..]).await.is_err());
    let (arrived, closed) = futures::join!(read_to_end(&server), writer.shutdown());
    closed.unwrap();
    assert_eq!(arrived.len(), total - bytes.len());
}

#[tokio::test]
async fn reads_reply_after_half_close() {
    let (mut client, server) = pair().await;
    let long: Vec<u8> = (0..=250).cycle().take(300_000).collect();
    client.write(b"ask").await.unwrap();
    client.shutdown().await.unwrap();
    let serving = async {
        assert_eq!(read_to_end(&server).await, "ask");
        server.write(&long).await.unwrap();
        // Drop without `close_notify`, as a killed process would.
        drop(server);
    };
    let (reply, ()) = tokio::join!(read_to_end(&client), serving);
    assert!(reply == long);
}

#[tokio::test]
async fn distinguishes_idle_from_closed() {
    use tokio::io::AsyncReadExt;

    let (client, mut server) = pair().await;
    let (mut reader, _writer) = client.into_split();
    assert!(reader.read_u8().now_or_never().is_none());
    assert!(reader.is_idle());
    server.shutdown().await.unwrap();
    assert_eq!(reader.read(&mut [0]).await.unwrap(), 0);
    assert!(!reader.is_idle());
}
