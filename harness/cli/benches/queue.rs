//! Measures how many messages per second the embedded SQS server can send, receive and delete:
//! `cargo bench --bench queue`.
//!
//! The client speaks raw HTTP over persistent connections and has its own thread, so SDK overhead
//! does not affect the results.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark prints its results and may panic"
)]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rehearsal_sqs_server::{QueueOptions, QueueServer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Use the same allocator as the `rehearse` binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const RUN_TIME: Duration = Duration::from_secs(4);

fn main() {
    let server_runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let journal = tempfile::tempdir().unwrap();
    println!("send+receive+delete cycles per second");
    for (label, data) in [
        ("in memory", None),
        ("with a journal", Some(journal.path().to_owned())),
    ] {
        let server = server_runtime
            .block_on(QueueServer::start(QueueOptions {
                data,
                ..QueueOptions::default()
            }))
            .unwrap();
        let address = server.address();
        let loads = [(1, 0), (8, 0), (8, 5_000)];
        for (index, (clients, backlog)) in loads.into_iter().enumerate() {
            let queue = format!("q{index}");
            let rate =
                std::thread::spawn(move || measure_throughput(address, &queue, clients, backlog))
                    .join()
                    .unwrap();
            println!("{label:>15}  {clients} clients  backlog {backlog:>5}  {rate:>8.0}");
        }
        server_runtime.block_on(server.stop());
    }
    let server = server_runtime.block_on(QueueServer::start(QueueOptions::default()));
    let server = server.unwrap();
    let address = server.address();
    println!("with long polls");
    let before = rss_kb();
    let send_times = std::thread::spawn(move || measure_with_long_polls(address))
        .join()
        .unwrap();
    for (label, micros) in send_times {
        println!("{label:>40}  {micros:>8.1} us per send");
    }
    println!(
        "{:>40}  {:>8} kB",
        "memory retained after deleting queues",
        rss_kb().saturating_sub(before)
    );
    server_runtime.block_on(server.stop());
}

/// The number of queues to create. Each queue receives one long-polling request.
const POLLED_QUEUES: usize = 10_000;
/// The number of long polls that are open at once.
const OPEN_POLLS: usize = 500;
const SENDS: u32 = 2_000;

/// Measures how long it takes to send a message in four situations:
///
/// - before any long poll has started;
/// - while long polls are waiting on other queues;
/// - after all long polls have ended;
/// - after the polled queues have been deleted.
fn measure_with_long_polls(address: SocketAddr) -> Vec<(String, f64)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut client = Client::connect(address).await;
        client.call("CreateQueue", r#"{"QueueName":"own"}"#).await;
        let url = |name: &str| format!("http://{address}/000000000000/{name}");
        let send = format!(r#"{{"QueueUrl":"{}","MessageBody":"x"}}"#, url("own"));
        let mut results = vec![("no long polls".to_owned(), client.time_sends(&send).await)];
        for round in 0..POLLED_QUEUES / OPEN_POLLS {
            let mut polls = Vec::new();
            for index in 0..OPEN_POLLS {
                let name = format!("p{}", round * OPEN_POLLS + index);
                let create = format!(r#"{{"QueueName":"{name}"}}"#);
                client.call("CreateQueue", &create).await;
                let body = format!(r#"{{"QueueUrl":"{}","WaitTimeSeconds":20}}"#, url(&name));
                let mut poll = Client::connect(address).await;
                poll.send_request("ReceiveMessage", &body).await;
                polls.push(poll);
            }
            if round == 0 {
                let label = format!("{OPEN_POLLS} long polls open");
                results.push((label, client.time_sends(&send).await));
            }
        }
        results.push((
            format!("after {POLLED_QUEUES} long polls"),
            client.time_sends(&send).await,
        ));
        for index in 0..POLLED_QUEUES {
            let delete = format!(r#"{{"QueueUrl":"{}"}}"#, url(&format!("p{index}")));
            client.call("DeleteQueue", &delete).await;
        }
        results.push((
            "after deleting the polled queues".to_owned(),
            client.time_sends(&send).await,
        ));
        client
            .call("PurgeQueue", &format!(r#"{{"QueueUrl":"{}"}}"#, url("own")))
            .await;
        results
    })
}

/// Returns the resident memory of this process, in kB.
fn rss_kb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.unwrap()
        .trim()
        .trim_end_matches(" kB")
        .parse()
        .unwrap()
}

fn measure_throughput(address: SocketAddr, queue: &str, clients: usize, backlog: usize) -> f64 {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(async {
            let url = format!("http://{address}/000000000000/{queue}");
            let mut first = Client::connect(address).await;
            let create = format!(r#"{{"QueueName":"{queue}"}}"#);
            first.call("CreateQueue", &create).await;
            let send = format!(
                r#"{{"QueueUrl":"{url}","MessageBody":"{}"}}"#,
                "x".repeat(200)
            );
            for _ in 0..backlog {
                first.call("SendMessage", &send).await;
            }
            let start = Instant::now();
            let mut tasks = JoinSet::new();
            for _ in 0..clients {
                let mut client = Client::connect(address).await;
                let url = url.clone();
                let send = send.clone();
                tasks.spawn(async move {
                    let mut cycles = 0_u32;
                    while start.elapsed() < RUN_TIME {
                        cycles += u32::from(client.cycle(&url, &send).await);
                    }
                    cycles
                });
            }
            let cycles: u32 = tasks.join_all().await.into_iter().sum();
            f64::from(cycles) / start.elapsed().as_secs_f64()
        })
}

struct Client {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Client {
    async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self {
            stream,
            buffer: Vec::new(),
        }
    }

    /// Sends, receives and deletes one message. Returns `false` if there was nothing to receive
    /// because another client took the message first.
    async fn cycle(&mut self, url: &str, send: &str) -> bool {
        self.call("SendMessage", send).await;
        let receive = format!(r#"{{"QueueUrl":"{url}"}}"#);
        let reply = self.call("ReceiveMessage", &receive).await;
        let Some((_, rest)) = reply.split_once(r#""ReceiptHandle":""#) else {
            return false;
        };
        let handle = rest.split_once('"').unwrap().0;
        let delete = format!(r#"{{"QueueUrl":"{url}","ReceiptHandle":"{handle}"}}"#);
        self.call("DeleteMessage", &delete).await;
        true
    }

    /// Sends `SENDS` messages and returns the mean time per message, in microseconds.
    async fn time_sends(&mut self, send: &str) -> f64 {
        let start = Instant::now();
        for _ in 0..SENDS {
            self.call("SendMessage", send).await;
        }
        start.elapsed().as_secs_f64() * 1e6 / f64::from(SENDS)
    }

    async fn call(&mut self, action: &str, body: &str) -> String {
        self.send_request(action, body).await;
        self.read_response().await
    }

    async fn send_request(&mut self, action: &str, body: &str) {
        let request = format!(
            "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.{action}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.stream.write_all(request.as_bytes()).await.unwrap();
    }

    async fn read_response(&mut self) -> String {
        self.buffer.clear();
        loop {
            let read = self.stream.read_buf(&mut self.buffer).await.unwrap();
            assert!(read > 0, "the server closed the connection");
            let text = std::str::from_utf8(&self.buffer).unwrap();
            let Some((head, body)) = text.split_once("\r\n\r\n") else {
                continue;
            };
            assert!(head.starts_with("HTTP/1.1 200"), "{text}");
            let length: usize = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: "))
                .unwrap()
                .parse()
                .unwrap();
            if body.len() == length {
                return body.to_owned();
            }
        }
    }
}
