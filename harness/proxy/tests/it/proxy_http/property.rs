//! Property tests for the HTTP proxy. It must record the same calls no matter how the bytes are
//! split into packets, and no input may make it hang or panic.

use proptest::collection::vec;
use proptest::prelude::*;
use tokio::io::AsyncWriteExt;

use crate::proxy_http::Fixture;
use crate::proxy_http::support::{HttpRecorderExt, with_timeout};

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
}

#[derive(Clone, Debug)]
struct TestRequest {
    path: String,
    body: Vec<u8>,
    chunk_size: Option<usize>,
}

impl TestRequest {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = format!("POST {} HTTP/1.1\r\nhost: h\r\n", self.path).into_bytes();
        match self.chunk_size {
            None => {
                bytes.extend(format!("content-length: {}\r\n\r\n", self.body.len()).into_bytes());
                bytes.extend(&self.body);
            }
            Some(size) => {
                bytes.extend(b"transfer-encoding: chunked\r\n\r\n");
                for chunk in self.body.chunks(size) {
                    bytes.extend(format!("{:x}\r\n", chunk.len()).into_bytes());
                    bytes.extend(chunk);
                    bytes.extend(b"\r\n");
                }
                bytes.extend(b"0\r\n\r\n");
            }
        }
        bytes
    }
}

fn any_request() -> impl Strategy<Value = TestRequest> {
    (
        "/[a-z]{0,9}",
        vec(any::<u8>(), 0..300),
        proptest::option::of(1_usize..50),
    )
        .prop_map(|(path, body, chunk_size)| TestRequest {
            path,
            body,
            chunk_size,
        })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn calls_do_not_depend_on_packet_boundaries(
        requests in vec(any_request(), 1..4),
        cuts in vec(1_usize..60, 1..40),
    ) {
        runtime().block_on(async {
            let fixture = Fixture::new().await;
            let client = fixture.client().await;
            let bytes: Vec<u8> = requests.iter().flat_map(TestRequest::encode).collect();
            let (_reader, mut writer) = client.stream.into_split();
            let sending = tokio::spawn(async move {
                let mut rest = bytes.as_slice();
                for cut in cuts.iter().cycle() {
                    let (now, later) = rest.split_at((*cut).min(rest.len()));
                    writer.write_all(now).await.unwrap();
                    tokio::task::yield_now().await;
                    rest = later;
                    if rest.is_empty() {
                        break;
                    }
                }
                writer
            });
            let mut peer = fixture.dependency.accept().await;
            for request in &requests {
                let (head, body) = peer.read_message().await;
                assert!(head.starts_with(&format!("POST {} ", request.path)));
                assert_eq!(body, request.body);
                peer.send("HTTP/1.1 204 No Content\r\n\r\n").await;
            }
            let _writer = with_timeout(sending).await.unwrap();
            fixture.recorder.wait_for_count("after", requests.len()).await;
            let recorded: Vec<(String, Vec<u8>)> = fixture
                .recorder
                .requests()
                .into_iter()
                .map(|request| (request.path, request.body.to_vec()))
                .collect();
            let expected: Vec<(String, Vec<u8>)> =
                requests.into_iter().map(|request| (request.path, request.body)).collect();
            assert_eq!(recorded, expected);
        });
    }

    #[test]
    fn survives_garbage_from_client(
        start in prop_oneof![Just(""), Just("GET / HTTP/1.1\r\n"), Just("POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n")],
        garbage in vec(any::<u8>(), 0..400),
    ) {
        runtime().block_on(async {
            let fixture = Fixture::new().await;
            let mut client = fixture.client().await;
            // The proxy may reject the request before all of it is sent.
            let _ = client.stream.write_all(start.as_bytes()).await;
            let _ = client.stream.write_all(&garbage).await;
            let _ = client.stream.shutdown().await;
            // If the bytes happen to form a valid request, the dependency just closes the
            // connection.
            let accepting = async { loop { drop(fixture.dependency.accept().await) } };
            tokio::select! {
                rest = client.read_to_end() => drop(rest),
                () = accepting => unreachable!(),
            }
            drop(client);
            fixture.recorder.wait_for("disconnected").await;
        });
    }

    #[test]
    fn survives_garbage_from_dependency(
        start in prop_oneof![Just(""), Just("HTTP/1.1 200 OK\r\n"), Just("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")],
        garbage in vec(any::<u8>(), 0..400),
    ) {
        runtime().block_on(async {
            let fixture = Fixture::new().await;
            let mut client = fixture.client().await;
            client.send(crate::proxy_http::GET).await;
            let mut peer = fixture.dependency.accept().await;
            peer.read_message().await;
            let _ = peer.stream.write_all(start.as_bytes()).await;
            let _ = peer.stream.write_all(&garbage).await;
            drop(peer);
            let _ = client.read_to_end().await;
            drop(client);
            fixture.recorder.wait_for("disconnected").await;
            assert_eq!(fixture.recorder.replies().len(), 1);
        });
    }
}
