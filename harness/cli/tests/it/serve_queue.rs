//! Tests `rehearse serve queue`, both inside the test process and as a separate process.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use rehearsal::internal::serve_queue;
use serde_json::json;
use test_support::sqs::{call, counts, queue, read_response, request, sdk};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command as Program};
use tokio::task::JoinSet;

#[tokio::test]
async fn prints_address_and_serves_until_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let mut options = serve_queue::options(0, false);
    options.data = Some(directory.path().to_owned());
    let (line_tx, line_rx) = tokio::sync::oneshot::channel();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(serve_queue::run(
        options,
        |line| line_tx.send(line.to_owned()).unwrap(),
        async {
            let _ = stopped.await;
        },
    ));
    let line = line_rx.await.unwrap();
    let endpoint = line.strip_prefix("queue server ready: ").unwrap();
    let listed = sdk(endpoint).list_queues().send().await.unwrap();
    assert!(listed.queue_urls().is_empty());
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
    assert!(sdk(endpoint).list_queues().send().await.is_err());
}

/// Starts a server by running the shell command `line`, in which `$0` is the `rehearse` binary.
async fn spawn_server(line: &str) -> (Child, SocketAddr) {
    let mut child = Program::new("sh")
        .args(["-c", line, env!("CARGO_BIN_EXE_rehearse")])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    let line = lines.next_line().await.unwrap().unwrap();
    let address = line.strip_prefix("queue server ready: http://").unwrap();
    let address: SocketAddr = address.parse().unwrap();
    assert!(address.ip().is_loopback(), "{line}");
    (child, address)
}

#[tokio::test]
async fn delete_and_purge_free_memory() {
    let (child, address) = spawn_server("exec \"$0\" serve queue --port 0").await;
    let megabytes = || {
        let status = format!("/proc/{}/status", child.id().unwrap());
        let status = std::fs::read_to_string(status).unwrap();
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"));
        let kilobytes = line.unwrap().trim().trim_end_matches(" kB");
        kilobytes.parse::<u32>().unwrap() / 1000
    };
    let client = sdk(&format!("http://{address}"));
    let entry = |id: u8| json!({ "Id": id.to_string(), "MessageBody": "x".repeat(8_000) });
    for action in ["DeleteQueue", "PurgeQueue"] {
        let url = queue(&client, action).await;
        let batch = json!({ "QueueUrl": url, "Entries": (0..10).map(entry).collect::<Vec<_>>() });
        for _ in 0..1_000 {
            assert_eq!(call(address, "SendMessageBatch", &batch).await.0, 200);
        }
        assert!(megabytes() >= 80);
        assert_eq!(
            call(address, action, &json!({ "QueueUrl": url })).await.0,
            200
        );
        let remaining = megabytes();
        assert!(remaining < 40, "{remaining} MB after {action}");
    }
}

/// The server starts with a soft limit of 256 open files. It must raise that limit to accept all
/// the connections.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handles_thousand_idle_long_polls() {
    const POLLS: usize = 1_000;
    let (_, hard_limit) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard_limit, hard_limit).unwrap();
    let serve = "ulimit -Sn 256; exec \"$0\" serve queue --port 0";
    let (_child, address) = spawn_server(serve).await;
    let client = sdk(&format!("http://{address}"));
    let url = queue(&client, "jobs").await;
    let poll = json!({ "QueueUrl": url, "WaitTimeSeconds": 20 }).to_string();
    let mut polls = JoinSet::new();
    for _ in 0..POLLS {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let receive = request("ReceiveMessage", &poll);
        stream.write_all(receive.as_bytes()).await.unwrap();
        polls.spawn(async move { read_response(&mut stream).await });
    }
    let send = json!({ "QueueUrl": url, "MessageBody": "x" });
    assert_eq!(call(address, "SendMessage", &send).await.0, 200);
    let first = tokio::time::timeout(Duration::from_mins(1), polls.join_next());
    let (status, _, body) = first.await.unwrap().unwrap().unwrap();
    assert_eq!(status, 200);
    assert!(body.contains("\"Body\":\"x\""), "{body}");
    assert_eq!(counts(&client, &url).await, (0, 1, 0));
    // The server keeps working after the other clients disconnect.
    polls.shutdown().await;
    assert_eq!(call(address, "SendMessage", &send).await.0, 200);
    assert_eq!(counts(&client, &url).await, (1, 1, 0));
}
