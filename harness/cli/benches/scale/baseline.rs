//! Runs the reference system without the harness, as a point of comparison. The system uses the
//! same servers as in a rehearsal, and connects to them directly or through Toxiproxy. The system
//! does not report checkpoints here, so it makes two fewer calls per message than in a rehearsal.

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_sqs_server::{QueueOptions, QueueServer};
use serde_json::json;
use sqlx::{Connection as _, PgConnection};

use crate::proxies::Toxiproxy;
use crate::{Load, http};

const DOCUMENT: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\nconnection: close\r\n\
    content-length: 40\r\n\r\nNothing in this document harms a parser.";
const ACCEPTED: &[u8] = b"HTTP/1.1 202 Accepted\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
/// The number of messages to submit at once. The harness uses the same number when a scenario
/// submits many messages.
const SUBMIT_CONCURRENCY: usize = 16;

/// Returns how long the system takes to process the messages in `load`. Returns `None` if `proxied`
/// is true and Toxiproxy is not installed.
pub(crate) async fn measure(program: &Path, load: Load, proxied: bool) -> Option<Duration> {
    let Load { count, concurrency } = load;
    let mut toxiproxies = Vec::new();
    let mut route = |server: SocketAddr| {
        if !proxied {
            return Some(server);
        }
        toxiproxies.push(Toxiproxy::start(server)?);
        toxiproxies.last().map(|proxy| proxy.address)
    };
    let store = route(http::serve(DOCUMENT))?;
    let external = route(http::serve(ACCEPTED))?;
    let (_database, url, address) = start_database();
    let routed = url.replace(&address.to_string(), &route(address)?.to_string());
    let server = QueueServer::start(QueueOptions::default()).await.unwrap();
    let queue = route(server.address())?;
    let client = rehearsal_process::http_client().build().unwrap();
    let create = client.post(server.endpoint());
    let create = create.header("x-amz-target", "AmazonSQS.CreateQueue");
    let create = create.header("content-type", "application/x-amz-json-1.0");
    let created = create.body(r#"{"QueueName":"jobs"}"#).send().await;
    created.unwrap().error_for_status().unwrap();

    let free =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
    let api = free.unwrap();
    let environment = [
        ("DATABASE_URL", routed),
        ("LISTEN", api.to_string()),
        ("QUEUE_ENDPOINT", format!("http://{queue}")),
        ("QUEUE_URL", format!("http://{queue}/000000000000/jobs")),
        ("DOCUMENT_STORE_URL", format!("http://{store}")),
        ("EXTERNAL_URL", format!("http://{external}")),
        ("POLL_INTERVAL", "50ms".to_owned()),
        ("CONCURRENCY", concurrency.to_string()),
        ("WAIT_TIME", "1s".to_owned()),
        // Without these, the AWS SDK would search the machine for real ones.
        ("AWS_REGION", "us-east-1".to_owned()),
        ("AWS_ACCESS_KEY_ID", "benchmark".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "benchmark".to_owned()),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
    ];
    let start = |role| {
        let mut command = Command::new(program);
        let command = command.arg(role).envs(environment.clone());
        ChildGuard(
            command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        )
    };
    assert!(start("migrate").0.wait().unwrap().success());

    let started_at = Instant::now();
    let roles = ["api", "publisher", "worker"].map(start);
    wait_until(started_at, async || TcpStream::connect(api).is_ok()).await;
    submit(&client, route(api)?, count).await;
    let mut connection = PgConnection::connect(&url).await.unwrap();
    wait_until(started_at, async || {
        let done = sqlx::query_scalar::<_, bool>("select count(*) = $1 from results");
        let done = done.bind(i64::try_from(count).unwrap());
        done.fetch_one(&mut connection).await.unwrap()
    })
    .await;
    let elapsed = started_at.elapsed();
    drop(roles);
    server.stop().await;
    Some(elapsed)
}

async fn submit(client: &reqwest::Client, api: SocketAddr, count: usize) {
    let submit_one = async |number| {
        let post = client.post(format!("http://{api}/jobs"));
        let post = post.header("idempotency-key", format!("key-{number}"));
        let response = post
            .json(&json!({ "document": format!("M{number}") }))
            .send()
            .await;
        response.unwrap().error_for_status().unwrap();
    };
    let all = futures::stream::iter(0..count);
    all.for_each_concurrent(SUBMIT_CONCURRENCY, submit_one)
        .await;
}

async fn wait_until(started_at: Instant, mut condition: impl AsyncFnMut() -> bool) {
    while !condition().await {
        assert!(
            started_at.elapsed() < Duration::from_hours(1),
            "timed out after one hour"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts the embedded database server and returns it with its URL and address.
fn start_database() -> (ChildGuard, String, SocketAddr) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
    let command = command.args(["serve", "database", "--port", "0"]);
    let mut server = ChildGuard(command.stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(server.0.stdout.as_mut().unwrap()).lines();
    let mut lines = lines.map(Result::unwrap);
    let url = lines.find(|line| line.starts_with("postgres://")).unwrap();
    let address = url.split(['@', '/']).nth(3).unwrap().parse().unwrap();
    (server, url, address)
}

/// A child process that receives `SIGTERM` when this guard is dropped.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = kill(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGTERM);
            let _ = self.0.wait();
        }
    }
}
