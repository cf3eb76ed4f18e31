//! Measures the throughput of large HTTP uploads and downloads, with and without the proxy. Also
//! reports peak memory use. The client, the proxy and the server all run in this process, so that
//! number includes all three.
//!
//! `GIB=5 cargo bench --bench streams` sets the transfer size (default: 1 GiB).

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and may panic"
)]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use futures::future::BoxFuture;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};
use rehearsal_proxy::http;
use rehearsal_proxy::intercept::{
    Call, Gate, Interceptor, ProxyContext, ProxyEvent, Reply, ReplyAction, RequestAction,
};
use rehearsal_proxy::tls::Tls;

const CHUNK_SIZE: usize = 256 * 1024;

struct PassThrough(AtomicU64);

impl Interceptor for PassThrough {
    fn next_call_id(&self) -> CallId {
        CallId(self.0.fetch_add(1, Ordering::Relaxed))
    }
    fn on_connect(&self, _: &Caller, _: &DependencyName) -> ConnectionId {
        ConnectionId(1)
    }
    fn on_event(&self, _: ProxyEvent<'_>) {}

    fn before(&self, _: Arc<Call>) -> BoxFuture<'static, RequestAction> {
        Box::pin(async { RequestAction::Forward })
    }
    fn after(&self, _: Arc<Call>, _: Arc<Reply>, _: bool) -> BoxFuture<'static, ReplyAction> {
        Box::pin(async { ReplyAction::Deliver })
    }
    fn needs_request_bodies(&self, _: &DependencyName) -> bool {
        false
    }
}

fn main() {
    let gib: u64 = std::env::var("GIB").map_or(1, |gib| gib.parse().unwrap());
    let bytes = gib * 1024 * 1024 * 1024;
    let server = serve();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let proxy = runtime
        .block_on(http::open(ProxyContext {
            caller: Caller::Client,
            dependency: "service".into(),
            upstream: server,
            listen_ip: std::net::Ipv4Addr::LOCALHOST.into(),
            interceptor: Arc::new(PassThrough(AtomicU64::new(0))),
            gate: Arc::new(Gate::new()),
            tls: Tls::default(),
        }))
        .unwrap();
    for (direction, run) in [("up", upload as fn(SocketAddr, u64)), ("down", download)] {
        let rate = |address: SocketAddr| {
            let start = Instant::now();
            run(address, bytes);
            #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
            let mib = (bytes / 1024 / 1024) as f64;
            mib / start.elapsed().as_secs_f64()
        };
        let direct = rate(server);
        let proxied = rate(proxy.address());
        println!(
            "{gib} GiB {direction:<5} {direct:>7.0} MiB/s direct {proxied:>7.0} MiB/s proxied; peak \
             RSS {} MiB",
            peak_rss_kib() / 1024
        );
    }
    runtime.block_on(proxy.close());
}

/// Starts a server that discards the body of a `POST` and responds to `GET /N` with N bytes.
fn serve() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.unwrap();
            std::thread::spawn(move || handle_connection(stream));
        }
    });
    address
}

fn handle_connection(mut stream: TcpStream) {
    let head = head(&mut stream);
    let length = parse_number(&head, "content-length: ");
    if head.starts_with("POST") {
        discard_bytes(&mut stream, length);
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
        return;
    }
    let bytes = parse_number(&head, "get /");
    let _ = write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {bytes}\r\n\r\n");
    write_bytes(&mut stream, bytes);
}

fn upload(address: SocketAddr, bytes: u64) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "POST / HTTP/1.1\r\nhost: h\r\ncontent-length: {bytes}\r\n\r\n"
    )
    .unwrap();
    write_bytes(&mut stream, bytes);
    assert!(head(&mut stream).starts_with("HTTP/1.1 200"));
}

fn download(address: SocketAddr, bytes: u64) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET /{bytes} HTTP/1.1\r\nhost: h\r\n\r\n").unwrap();
    assert!(head(&mut stream).starts_with("HTTP/1.1 200"));
    discard_bytes(&mut stream, bytes);
}

fn head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    String::from_utf8(head).unwrap()
}

/// Parses the number that follows `prefix` in the request line or headers. Returns 0 if there is no
/// such number.
fn parse_number(head: &str, prefix: &str) -> u64 {
    let head = head.to_ascii_lowercase();
    let from = head.find(prefix).map_or(head.len(), |at| at + prefix.len());
    let digits: String = head[from..]
        .chars()
        .take_while(char::is_ascii_digit)
        .collect();
    digits.parse().unwrap_or(0)
}

fn write_bytes(stream: &mut TcpStream, bytes: u64) {
    let chunk = vec![7; CHUNK_SIZE];
    for _ in 0..bytes / CHUNK_SIZE as u64 {
        stream.write_all(&chunk).unwrap();
    }
}

fn discard_bytes(stream: &mut TcpStream, bytes: u64) {
    let mut chunk = vec![0; CHUNK_SIZE];
    let mut received = 0;
    while received < bytes {
        received += match stream.read(&mut chunk).unwrap() {
            0 => panic!("the stream ended after {received} of {bytes} bytes"),
            count => count as u64,
        };
    }
}

/// Returns the peak resident memory of this process, in KiB.
fn peak_rss_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let value = line.and_then(|line| line.split_whitespace().next());
    value.and_then(|count| count.parse().ok()).unwrap_or(0)
}
