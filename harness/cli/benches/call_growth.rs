//! Measures call latency inside a real rehearsal after 1,000, 10,000 and 100,000 calls:
//! `cargo bench --bench call_growth`.
//!
//! This program is also the worker under test. For each message, the worker makes 40 PostgreSQL
//! calls that contain no job ID. When it reaches each of the three call counts above, it times
//! 1,000 more calls. It alternates these with calls that go to PostgreSQL directly or through
//! Toxiproxy, so that machine load affects all three routes equally.

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and may panic"
)]

mod database;
#[path = "round_trip/http.rs"]
#[expect(dead_code, reason = "shared with other benchmarks")]
mod http;
#[path = "round_trip/proxies.rs"]
#[expect(dead_code, reason = "shared with other benchmarks")]
mod proxies;

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use aws_sdk_sqs::config::{BehaviorVersion, Credentials, Region};

const MILESTONES: [usize; 3] = [1_000, 10_000, 100_000];
const CALLS_PER_MESSAGE: usize = 40;

const MANIFEST: &str = r#"
version: 1
name: growth
dependencies:
  database: { protocol: postgres, provide: external, url: "DATABASE" }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
  external: { protocol: http, provide: stub, routes: [{ on: POST /done, job: { body: $.job } }] }
processes:
  worker:
    command: ["PROGRAM", work, "${root}", "${database.url}", "${queue.url}", "${queue.jobs.url}", "${external.url}"]
    consumes: queue/jobs
messages:
  submit: { queue: queue/jobs, body: { job: "${message.uuid}" } }
  correlate: { queue: [{ body: $.job }], external: [{ body: $.job }], database: any-bind }
stages: { done: { process: worker, after: { dependency: external, request: POST /done } } }
terminal: { completed: { stage: done } }
totals: { completed: { observed: { add: [done], distinct: true } } }
limits: { step: 20m, scenario: 30m, idle: 10m }
"#;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [role, root, database, endpoint, queue, external] if role == "work" => {
            run_worker(Path::new(root), database, (endpoint, queue), external);
        }
        _ => rehearse(),
    }
}

fn rehearse() {
    let Some(server) = database::server() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    let toxiproxy = proxies::Toxiproxy::start(server.address);
    let mut routes = vec![format!("direct {}", server.address)];
    routes.extend(
        toxiproxy
            .iter()
            .map(|toxiproxy| format!("toxiproxy {}", toxiproxy.address)),
    );
    write("routes", &routes.join("\n"));
    let program = std::env::current_exe().unwrap();
    let manifest = MANIFEST
        .replace("DATABASE", &database::url(server.address))
        .replace("PROGRAM", program.to_str().unwrap());
    write("rehearsal.yaml", &manifest);
    let count = MILESTONES[MILESTONES.len() - 1] / CALLS_PER_MESSAGE;
    let feature = format!(
        "Feature: Growth\n\n  Scenario: calls\n    Given the messages M1 to M{count}\n    When all messages are submitted\n    Then the totals are\n      | completed | {count} |\n"
    );
    write("growth.feature", &feature);
    let run = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("growth.feature")
        .current_dir(&directory)
        .output()
        .unwrap();
    let output = [run.stdout, run.stderr].concat();
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&output));
    println!("after calls  route        p50 µs    p99 µs     vs direct");
    let results = fs::read_to_string(directory.path().join("results"));
    print!("{}", results.unwrap());
}

fn run_worker(root: &Path, proxied_url: &str, (endpoint, queue): (&str, &str), external: &str) {
    let baselines = fs::read_to_string(root.join("routes")).unwrap();
    let baselines = baselines.lines().map(|line| line.split_once(' ').unwrap());
    let mut routes: Vec<_> = baselines
        .map(|(name, address)| (name, database::url(address.parse().unwrap())))
        .chain([("rehearsal", proxied_url.to_owned())])
        .map(|(name, url)| (name, database::select_client(&url)))
        .collect();
    let external: SocketAddr = external.trim_start_matches("http://").parse().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let client = client(endpoint);
    let mut results = fs::File::create(root.join("results")).unwrap();
    let mut calls = 0;
    loop {
        let receive = client.receive_message().queue_url(queue);
        let received = runtime.block_on(receive.wait_time_seconds(1).send());
        for message in received.unwrap().messages() {
            for _ in 0..CALLS_PER_MESSAGE {
                routes.last_mut().unwrap().1();
                calls += 1;
                if MILESTONES.contains(&calls) {
                    measure(calls, &mut routes, &mut results);
                }
            }
            let body = message.body().unwrap();
            let request = format!(
                "POST /done HTTP/1.1\r\nhost: external\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            http::connect(external, request.as_bytes())();
            let delete = client.delete_message().queue_url(queue);
            let delete = delete.receipt_handle(message.receipt_handle().unwrap());
            runtime.block_on(delete.send()).unwrap();
        }
    }
}

fn client(endpoint: &str) -> aws_sdk_sqs::Client {
    let configuration = aws_sdk_sqs::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("us-east-1"))
        .endpoint_url(endpoint)
        .credentials_provider(Credentials::new("bench", "bench", None, None, "bench"))
        .http_client(aws_smithy_http_client::Builder::new().build_http());
    aws_sdk_sqs::Client::from_conf(configuration.build())
}

/// Times a query over each route to the database, and writes one line per route to `results`. The
/// first route must be the direct connection.
fn measure(calls: usize, routes: &mut [(&str, impl FnMut())], results: &mut fs::File) {
    let mut times = vec![Vec::<Duration>::new(); routes.len()];
    for _ in 0..20 {
        for ((_, call), times) in routes.iter_mut().zip(&mut times) {
            times.extend((0..50).map(|_| {
                let start = Instant::now();
                call();
                start.elapsed()
            }));
        }
    }
    let mut direct = None;
    for ((name, _), times) in routes.iter().zip(&mut times) {
        times.sort_unstable();
        let [p50, p99] = [50, 99].map(|p| times[times.len() * p / 100].as_secs_f64() * 1e6);
        let ratio = p50 / *direct.get_or_insert(p50);
        let line = format!("{calls:>11}  {name:<9}{p50:>10.1}{p99:>10.1}{ratio:>14.2}");
        writeln!(results, "{line}").unwrap();
    }
}
