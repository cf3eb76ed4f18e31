//! Tests the proxy against a real server, using the raw bytes that a client library would send.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::call::Extent;
use rehearsal_core::ids::{CallId, Caller};
use rehearsal_proxy::intercept::{
    CloseMode, Gate, Proxy, ProxyContext, Recorded, Recorder, Reply, ReplyAction, RequestAction,
};
use rehearsal_proxy::tls::Tls;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::{RedisReply, describe, open_with_view};

/// Formats the recorded events as lines. Omits `Forwarded` events unless the request was only
/// partly forwarded.
fn lines(events: &[Recorded]) -> Vec<String> {
    let commands = |id: &CallId| {
        let call = events.iter().find_map(|event| match event {
            Recorded::Before(call) if call.id == *id => call.request.get(),
            _ => None,
        });
        describe::request(call.unwrap())
    };
    let line = |event: &Recorded| {
        Some(match event {
            Recorded::Disconnected(_, reason) => format!("closed: {reason}"),
            Recorded::Before(call) => format!("before {}", commands(&call.id)),
            Recorded::Forwarded(id, extent) if *extent != Extent::Full => {
                format!("{extent:?} of {}", commands(id))
            }
            Recorded::After(_, reply, delivered) => format!(
                "after {}{}",
                reply.describe(),
                if *delivered { "" } else { " (lost)" }
            ),
            Recorded::Delayed(id) => format!("delayed {}", commands(id)),
            Recorded::Abandoned(id, side) => format!("abandoned {} {side:?}", commands(id)),
            _ => return None,
        })
    };
    events.iter().filter_map(line).collect()
}

struct Fixture {
    recorder: Arc<Recorder>,
    gate: Arc<Gate>,
    proxy: Proxy,
    server: SocketAddr,
    _child: Child,
    _home: TempDir,
}

impl Fixture {
    /// Starts a server and a proxy. Returns `None` if `redis-server` is not installed.
    async fn new() -> Option<Self> {
        let home = TempDir::new().unwrap();
        let port = rehearsal_process::free_port().unwrap();
        let started = Command::new("redis-server")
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
            let required = required.split(',').any(|name| name.trim() == "redis");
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
        let recorder = Recorder::new();
        let gate = Arc::new(Gate::new());
        let context = ProxyContext {
            caller: Caller::Client,
            dependency: "redis".into(),
            upstream: server,
            listen_ip: server.ip(),
            interceptor: recorder.clone(),
            gate: gate.clone(),
            tls: Tls::default(),
        };
        let proxy = open_with_view(context, Arc::default(), None, None)
            .await
            .unwrap();
        Some(Self {
            recorder,
            gate,
            proxy,
            server,
            _child: child,
            _home: home,
        })
    }

    async fn client(&self) -> TcpStream {
        TcpStream::connect(self.proxy.address()).await.unwrap()
    }

    fn decide_before(&self, before: RequestAction) {
        self.recorder.decide_before(before);
    }

    fn decide_after(&self, after: ReplyAction) {
        self.recorder.decide_after(after);
    }

    /// Sends a command directly to the server, bypassing the proxy.
    async fn query_directly(&self, line: &str) -> String {
        let mut direct = TcpStream::connect(self.server).await.unwrap();
        exchange(
            &mut direct,
            &format!("{line}\r\nECHO end\r\n"),
            "$3\r\nend\r\n",
        )
        .await
    }

    fn events(&self) -> Vec<String> {
        lines(&self.recorder.events())
    }

    async fn wait_for(&self, expected: &str) {
        let seen = |events: &[Recorded]| lines(events).into_iter().find(|line| line == expected);
        self.recorder.wait_until(seen).await;
    }
}

/// Sends a request and reads until the reply ends with `end`.
async fn exchange(stream: &mut TcpStream, request: &str, end: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut received = Vec::new();
    let read_reply = async {
        while !String::from_utf8_lossy(&received).ends_with(end) {
            if stream.read_buf(&mut received).await.unwrap_or(0) == 0 {
                break;
            }
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(20), read_reply).await;
    let received = String::from_utf8_lossy(&received).into_owned();
    assert!(
        result.is_ok(),
        "timed out after sending {request:?}; received {received:?}"
    );
    received
}

#[tokio::test]
async fn pipeline_is_forwarded_as_separate_calls() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let sent = "LPUSH jobs a b\r\n*2\r\n$4\r\nLLEN\r\n$4\r\njobs\r\nLRANGE jobs 0 -1\r\nNOSUCH\r\nECHO z\r\n";
    let proxied_reply = exchange(&mut fixture.client().await, sent, "$1\r\nz\r\n").await;
    fixture.query_directly("FLUSHALL").await;
    let mut direct = TcpStream::connect(fixture.server).await.unwrap();
    assert_eq!(
        proxied_reply,
        exchange(&mut direct, sent, "$1\r\nz\r\n").await
    );
    let seen = fixture.events();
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
async fn transaction_is_one_call_at_exec() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut client = fixture.client().await;
    let sent = "MULTI\r\nLPUSH jobs a\r\nSET k v\r\nEXEC\r\n";
    let reply = exchange(&mut client, sent, "*2\r\n:1\r\n+OK\r\n").await;
    assert_eq!(reply, "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n+OK\r\n");
    assert_eq!(
        fixture.events(),
        ["before LPUSH jobs; SET k", "after 1; OK"]
    );
    // If the proxy injects an error in place of `EXEC`, it also discards the transaction on the
    // server.
    fixture.decide_before(RequestAction::Respond(Reply::new(RedisReply::failed(
        "LOADING rehearsal injected error LOADING",
    ))));
    let reply = exchange(&mut client, sent, "LOADING\r\n").await;
    assert!(
        reply.ends_with("+QUEUED\r\n-LOADING rehearsal injected error LOADING\r\n"),
        "{reply}"
    );
    assert_eq!(
        exchange(&mut client, "LLEN jobs\r\n", ":1\r\n").await,
        ":1\r\n"
    );
    // A duplicated transaction runs twice, but the client gets one reply.
    fixture.decide_before(RequestAction::ForwardTwice);
    let reply = exchange(&mut client, sent, ":3\r\n+OK\r\n").await;
    assert_eq!(reply, "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:3\r\n+OK\r\n");
    assert_eq!(
        exchange(&mut client, "LLEN jobs\r\n", ":3\r\n")
            .await
            .matches(":3")
            .count(),
        1
    );
    // Nothing is executed if a watched key has changed.
    exchange(&mut client, "WATCH k\r\n", "+OK\r\n").await;
    fixture.query_directly("SET k w").await;
    assert!(
        exchange(&mut client, sent, "*-1\r\n")
            .await
            .ends_with("*-1\r\n")
    );
    assert!(
        fixture
            .events()
            .contains(&"after nothing executed".to_owned())
    );
}

#[tokio::test]
async fn lost_reply_takes_effect_but_lost_request_does_not() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.decide_after(ReplyAction::Disconnect(CloseMode::Reset));
    assert_eq!(
        exchange(&mut fixture.client().await, "LPUSH jobs a\r\n", "never").await,
        ""
    );
    assert!(fixture.query_directly("LLEN jobs").await.starts_with(":1"));
    fixture.decide_before(RequestAction::Disconnect(CloseMode::Close));
    assert_eq!(
        exchange(&mut fixture.client().await, "LPUSH jobs a\r\n", "never").await,
        ""
    );
    assert!(fixture.query_directly("LLEN jobs").await.starts_with(":1"));
    fixture.decide_after(ReplyAction::Replace(Reply::new(RedisReply::failed(
        "OOM rehearsal injected error OOM",
    ))));
    let mut client = fixture.client().await;
    assert_eq!(
        exchange(&mut client, "INCR n\r\n", "\r\n").await,
        "-OOM rehearsal injected error OOM\r\n"
    );
    assert_eq!(exchange(&mut client, "INCR n\r\n", "\r\n").await, ":2\r\n");
}

#[tokio::test]
async fn blocked_pop_is_canceled_on_disconnect() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut client = fixture.client().await;
    client.write_all(b"BLPOP jobs 0\r\n").await.unwrap();
    fixture.wait_for("before BLPOP jobs").await;
    drop(client);
    fixture
        .wait_for("closed: the client closed its connection")
        .await;
    fixture.wait_for("abandoned BLPOP jobs After").await;
    assert!(
        fixture
            .query_directly("LPUSH jobs a")
            .await
            .starts_with(":1")
    );
    assert!(fixture.query_directly("LLEN jobs").await.starts_with(":1"));
    // A client that is still connected receives the element.
    let mut client = fixture.client().await;
    let popped = exchange(&mut client, "BLPOP jobs 0\r\n", "a\r\n").await;
    assert_eq!(popped, "*2\r\n$4\r\njobs\r\n$1\r\na\r\n");
}

#[tokio::test]
async fn delayed_call_is_forwarded_after_disconnect() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let release = fixture.recorder.hold_before();
    fixture.recorder.delay_held_calls();
    let mut client = fixture.client().await;
    client.write_all(b"LPUSH jobs a\r\n").await.unwrap();
    fixture.wait_for("before LPUSH jobs").await;
    drop(client);
    fixture.wait_for("delayed LPUSH jobs").await;
    release.send(RequestAction::Forward).unwrap();
    fixture.wait_for("after 1 (lost)").await;
    assert!(fixture.query_directly("LLEN jobs").await.starts_with(":1"));
}

#[tokio::test]
async fn closed_gate_blocks_traffic() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut client = fixture.client().await;
    exchange(&mut client, "PING\r\n", "+PONG\r\n").await;
    fixture.gate.close().await;
    client.write_all(b"LPUSH jobs a\r\n").await.unwrap();
    drop(client);
    fixture.proxy.drain().await;
    assert!(fixture.query_directly("LLEN jobs").await.starts_with(":0"));
    assert_eq!(
        fixture.events().last().unwrap(),
        "closed: the proxy was blocking traffic"
    );
}

#[tokio::test]
async fn connection_is_usable_after_pub_sub() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    for version in ["2", "3"] {
        let mut client = fixture.client().await;
        let hello = exchange(&mut client, &format!("HELLO {version}\r\n"), "\r\n").await;
        assert!(
            hello.contains("redis") || hello.contains("valkey"),
            "{hello}"
        );
        let mut rest = hello;
        while !rest.contains("modules") {
            rest.push_str(&exchange(&mut client, "", "\r\n").await);
        }
        exchange(&mut client, "SUBSCRIBE c\r\n", ":1\r\n").await;
        fixture.query_directly("PUBLISH c text").await;
        assert!(
            exchange(&mut client, "", "text\r\n")
                .await
                .contains("message")
        );
        exchange(&mut client, "UNSUBSCRIBE c\r\n", ":0\r\n").await;
        assert_eq!(
            exchange(&mut client, "GET none\r\n", "\r\n").await.len(),
            if version == "3" { 3 } else { 5 }
        );
        fixture.wait_for("after nothing").await;
    }
}

#[tokio::test]
async fn rejects_unsupported_commands_and_tls() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut client = fixture.client().await;
    assert!(
        exchange(&mut client, "MONITOR\r\n", "\r\n")
            .await
            .starts_with("-ERR the rehearse proxy")
    );
    assert!(
        exchange(&mut client, "CLIENT REPLY OFF\r\n", "\r\n")
            .await
            .starts_with("-ERR the rehearse proxy")
    );
    assert_eq!(exchange(&mut client, "PING\r\n", "\r\n").await, "+PONG\r\n");
    let mut tls = fixture.client().await;
    assert!(
        exchange(&mut tls, "\u{16}\u{3}\u{1}", "\r\n")
            .await
            .contains("TLS")
    );
}

#[tokio::test]
async fn a_rejected_script_is_loaded_but_not_run() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut client = fixture.client().await;
    fixture.decide_before(RequestAction::Respond(Reply::new(RedisReply::failed(
        "LOADING",
    ))));
    let first = "MULTI\r\nEVAL \"return redis.call('INCR','n')\" 0\r\nEXEC\r\n";
    exchange(&mut client, first, "LOADING\r\n").await;
    let second = "EVALSHA 2d452bbd35305f600c4e55e73454366909f17829 0\r\n";
    assert_eq!(exchange(&mut client, second, "\r\n").await, ":1\r\n");
}
