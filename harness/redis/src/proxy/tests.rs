//! Tests the proxy against a real server, using the raw bytes that a client library would send.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::boundary::Extent;
use rehearsal_core::ids::{Author, CallId};
use rehearsal_proxy::tap::{After, Before, Discard, Gate, Recorder, Reply, Tap, TapContext, Told};
use rehearsal_proxy::tls::Tls;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command as Program};

use super::{RedisReply, describe, open_before};

/// Formats the recorded events as lines. Forwarding events appear only if they were incomplete.
fn lines(events: &[Told]) -> Vec<String> {
    let commands = |id: &CallId| {
        let call = events.iter().find_map(|told| match told {
            Told::Before(call) if call.id == *id => call.request.get(),
            _ => None,
        });
        describe::request(call.unwrap())
    };
    let line = |told: &Told| {
        Some(match told {
            Told::Disconnected(_, reason) => format!("closed: {reason}"),
            Told::Before(call) => format!("before {}", commands(&call.id)),
            Told::Forwarded(id, extent) if *extent != Extent::Whole => {
                format!("{extent:?} of {}", commands(id))
            }
            Told::After(_, reply, got) => format!(
                "after {}{}",
                reply.describe(),
                if *got { "" } else { " (lost)" }
            ),
            Told::Late(id) => format!("late {}", commands(id)),
            Told::Abandoned(id, side) => format!("abandoned {} {side:?}", commands(id)),
            _ => return None,
        })
    };
    events.iter().filter_map(line).collect()
}

struct Bench {
    recorder: Arc<Recorder>,
    gate: Arc<Gate>,
    tap: Tap,
    server: SocketAddr,
    _child: Child,
    _home: TempDir,
}

impl Bench {
    /// Starts a server and a proxy. Returns `None` if `redis-server` is not installed.
    async fn new() -> Option<Self> {
        let home = TempDir::new().unwrap();
        let port = rehearsal_process::free_port().unwrap();
        let started = Program::new("redis-server")
            .args([
                "--port",
                &port.to_string(),
                "--save",
                "",
                "--bind",
                "127.0.0.1",
            ])
            .current_dir(home.path())
            .stdout(std::process::Stdio::null())
            .kill_on_drop(true)
            .spawn();
        let Ok(child) = started else {
            let required = std::env::var("REHEARSE_REQUIRE").unwrap_or_default();
            let required = required.split(',').any(|wanted| wanted.trim() == "redis");
            assert!(
                !required,
                "REHEARSE_REQUIRE includes redis, but redis-server is not installed"
            );
            let _ = std::io::Write::write_all(
                &mut std::io::stderr(),
                b"SKIPPED: no redis-server on this machine\n",
            );
            return None;
        };
        let server: SocketAddr = ([127, 0, 0, 1], port).into();
        while TcpStream::connect(server).await.is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let (recorder, gate) = (Recorder::new(), Arc::new(Gate::new()));
        let context = TapContext {
            author: Author::Client,
            dependency: "redis".into(),
            upstream: server,
            near_side: server.ip(),
            director: recorder.clone(),
            gate: gate.clone(),
            tls: Tls::default(),
        };
        let tap = open_before(context, Arc::default(), None).await.unwrap();
        Some(Self {
            recorder,
            gate,
            tap,
            server,
            _child: child,
            _home: home,
        })
    }

    async fn client(&self) -> TcpStream {
        TcpStream::connect(self.tap.address()).await.unwrap()
    }

    fn decide(&self, before: Before) {
        self.recorder.decide_before(before);
    }

    fn decide_after(&self, after: After) {
        self.recorder.decide_after(after);
    }

    /// Sends a command directly to the server, bypassing the proxy.
    async fn asked(&self, line: &str) -> String {
        let mut direct = TcpStream::connect(self.server).await.unwrap();
        says(
            &mut direct,
            &format!("{line}\r\nECHO end\r\n"),
            "$3\r\nend\r\n",
        )
        .await
    }

    fn seen(&self) -> Vec<String> {
        lines(&self.recorder.events())
    }

    async fn sees(&self, what: &str) {
        let seen = |events: &[Told]| lines(events).into_iter().find(|line| line == what);
        self.recorder.until(seen).await;
    }
}

/// Sends `sent` and reads until the reply ends with `end`.
async fn says(stream: &mut TcpStream, sent: &str, end: &str) -> String {
    stream.write_all(sent.as_bytes()).await.unwrap();
    let mut seen = Vec::new();
    let reading = async {
        while !String::from_utf8_lossy(&seen).ends_with(end) {
            if stream.read_buf(&mut seen).await.unwrap_or(0) == 0 {
                break;
            }
        }
    };
    let done = tokio::time::timeout(Duration::from_secs(20), reading).await;
    let seen = String::from_utf8_lossy(&seen).into_owned();
    assert!(done.is_ok(), "timed out after sending {sent:?}; received {seen:?}");
    seen
}

#[tokio::test]
async fn a_pipeline_passes_unchanged_and_each_command_is_a_call() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    let sent = "LPUSH jobs a b\r\n*2\r\n$4\r\nLLEN\r\n$4\r\njobs\r\nLRANGE jobs 0 -1\r\nNOSUCH\r\nECHO z\r\n";
    let through = says(&mut bench.client().await, sent, "$1\r\nz\r\n").await;
    bench.asked("FLUSHALL").await;
    let mut direct = TcpStream::connect(bench.server).await.unwrap();
    assert_eq!(through, says(&mut direct, sent, "$1\r\nz\r\n").await);
    let seen = bench.seen();
    let expected = [
        "before LPUSH jobs",
        "after 2",
        "before LLEN jobs",
        "after 2",
        "before LRANGE jobs",
        "after a list of 2",
        "before NOSUCH",
    ];
    assert_eq!(seen[..7], expected);
    assert_eq!(seen[8..10], ["before ECHO", "after 1 bytes"]);
}

#[tokio::test]
async fn a_transaction_is_one_call_at_exec() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    let mut client = bench.client().await;
    let sent = "MULTI\r\nLPUSH jobs a\r\nSET k v\r\nEXEC\r\n";
    let answer = says(&mut client, sent, "*2\r\n:1\r\n+OK\r\n").await;
    assert_eq!(answer, "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n+OK\r\n");
    assert_eq!(bench.seen(), ["before LPUSH jobs; SET k", "after 1; OK"]);
    // A rejected transaction is discarded on the server.
    bench.decide(Before::Answer(Reply::new(RedisReply::failed(
        "LOADING rehearsal answers LOADING",
    ))));
    let answer = says(&mut client, sent, "LOADING\r\n").await;
    assert!(
        answer.ends_with("+QUEUED\r\n-LOADING rehearsal answers LOADING\r\n"),
        "{answer}"
    );
    assert_eq!(says(&mut client, "LLEN jobs\r\n", ":1\r\n").await, ":1\r\n");
    // A duplicated transaction runs twice, but the client gets one reply.
    bench.decide(Before::ForwardTwice);
    let answer = says(&mut client, sent, ":3\r\n+OK\r\n").await;
    assert_eq!(answer, "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:3\r\n+OK\r\n");
    assert_eq!(
        says(&mut client, "LLEN jobs\r\n", ":3\r\n")
            .await
            .matches(":3")
            .count(),
        1
    );
    // Nothing is executed if a watched key has changed.
    says(&mut client, "WATCH k\r\n", "+OK\r\n").await;
    bench.asked("SET k w").await;
    assert!(
        says(&mut client, sent, "*-1\r\n")
            .await
            .ends_with("*-1\r\n")
    );
    assert!(bench.seen().contains(&"after nothing executed".to_owned()));
}

#[tokio::test]
async fn a_lost_reply_took_effect_and_a_lost_request_did_not() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    bench.decide_after(After::Discard(Discard::Reset));
    assert_eq!(
        says(&mut bench.client().await, "LPUSH jobs a\r\n", "never").await,
        ""
    );
    assert!(bench.asked("LLEN jobs").await.starts_with(":1"));
    bench.decide(Before::Discard(Discard::Close));
    assert_eq!(
        says(&mut bench.client().await, "LPUSH jobs a\r\n", "never").await,
        ""
    );
    assert!(bench.asked("LLEN jobs").await.starts_with(":1"));
    bench.decide_after(After::Replace(Reply::new(RedisReply::failed(
        "OOM rehearsal answers OOM",
    ))));
    let mut client = bench.client().await;
    assert_eq!(
        says(&mut client, "INCR n\r\n", "\r\n").await,
        "-OOM rehearsal answers OOM\r\n"
    );
    assert_eq!(says(&mut client, "INCR n\r\n", "\r\n").await, ":2\r\n");
}

#[tokio::test]
async fn a_pop_that_waits_takes_nothing_once_its_client_is_gone() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    let mut client = bench.client().await;
    client.write_all(b"BLPOP jobs 0\r\n").await.unwrap();
    bench.sees("before BLPOP jobs").await;
    drop(client);
    bench.sees("closed: the client closed its connection").await;
    bench.sees("abandoned BLPOP jobs After").await;
    assert!(bench.asked("LPUSH jobs a").await.starts_with(":1"));
    assert!(bench.asked("LLEN jobs").await.starts_with(":1"));
    // A client that is still connected receives the element.
    let mut client = bench.client().await;
    let popped = says(&mut client, "BLPOP jobs 0\r\n", "a\r\n").await;
    assert_eq!(popped, "*2\r\n$4\r\njobs\r\n$1\r\na\r\n");
}

#[tokio::test]
async fn a_late_call_reaches_its_dependency_though_its_client_left() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    let release = bench.recorder.hold_before();
    bench.recorder.be_late();
    let mut client = bench.client().await;
    client.write_all(b"LPUSH jobs a\r\n").await.unwrap();
    bench.sees("before LPUSH jobs").await;
    drop(client);
    bench.sees("late LPUSH jobs").await;
    release.send(Before::Forward).unwrap();
    bench.sees("after 1 (lost)").await;
    assert!(bench.asked("LLEN jobs").await.starts_with(":1"));
}

#[tokio::test]
async fn nothing_passes_a_closed_gate() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    let mut client = bench.client().await;
    says(&mut client, "PING\r\n", "+PONG\r\n").await;
    bench.gate.close().await;
    client.write_all(b"LPUSH jobs a\r\n").await.unwrap();
    drop(client);
    bench.tap.drain().await;
    assert!(bench.asked("LLEN jobs").await.starts_with(":0"));
    assert_eq!(bench.seen().last().unwrap(), "closed: the gate was closed");
}

#[tokio::test]
async fn channels_go_by_and_the_connection_serves_on() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    for version in ["2", "3"] {
        let mut client = bench.client().await;
        let hello = says(&mut client, &format!("HELLO {version}\r\n"), "\r\n").await;
        assert!(
            hello.contains("redis") || hello.contains("valkey"),
            "{hello}"
        );
        let mut rest = hello;
        while !rest.contains("modules") {
            rest.push_str(&says(&mut client, "", "\r\n").await);
        }
        says(&mut client, "SUBSCRIBE c\r\n", ":1\r\n").await;
        bench.asked("PUBLISH c text").await;
        assert!(says(&mut client, "", "text\r\n").await.contains("message"));
        says(&mut client, "UNSUBSCRIBE c\r\n", ":0\r\n").await;
        assert_eq!(
            says(&mut client, "GET none\r\n", "\r\n").await.len(),
            if version == "3" { 3 } else { 5 }
        );
        bench.sees("after nothing").await;
    }
}

#[tokio::test]
async fn what_would_hide_the_replies_is_refused() {
    let Some(bench) = Bench::new().await else {
        return;
    };
    let mut client = bench.client().await;
    assert!(
        says(&mut client, "MONITOR\r\n", "\r\n")
            .await
            .starts_with("-ERR the rehearse proxy")
    );
    assert!(
        says(&mut client, "CLIENT REPLY OFF\r\n", "\r\n")
            .await
            .starts_with("-ERR the rehearse proxy")
    );
    assert_eq!(says(&mut client, "PING\r\n", "\r\n").await, "+PONG\r\n");
    let mut tls = bench.client().await;
    assert!(
        says(&mut tls, "\u{16}\u{3}\u{1}", "\r\n")
            .await
            .contains("TLS")
    );
}
