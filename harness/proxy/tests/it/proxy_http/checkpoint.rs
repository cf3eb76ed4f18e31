//! Tests how the checkpoint endpoint holds, releases, discards and rejects requests.

use std::sync::Arc;

use rehearsal_core::call::CHECKPOINT as DEPENDENCY;
use rehearsal_proxy::call::ProtocolRequest as _;
use rehearsal_proxy::checkpoint::Checkpoint;
use rehearsal_proxy::intercept::{CloseMode, Gate, Interceptor, Recorder, RequestAction};
use test_support::wording::assert_wording;

use crate::proxy_http::support::{HttpRecorderExt, Peer, caller, with_timeout};

struct Fixture {
    recorder: Arc<Recorder>,
    gate: Arc<Gate>,
    checkpoint: Checkpoint,
}

impl Fixture {
    async fn new() -> Self {
        let recorder = Recorder::new();
        let gate = Arc::new(Gate::new());
        let interceptor: Arc<dyn Interceptor> = recorder.clone();
        let checkpoint = Checkpoint::open(caller(), interceptor, Arc::clone(&gate))
            .await
            .unwrap();
        Self {
            recorder,
            gate,
            checkpoint,
        }
    }

    /// Opens a connection. Also returns the `/TOKEN` prefix that every request path needs.
    async fn client(&self) -> (Peer, String) {
        let url = self.checkpoint.url();
        let (address, token) = url
            .strip_prefix("http://")
            .unwrap()
            .split_once('/')
            .unwrap();
        (
            Peer::connect(address.parse().unwrap()).await,
            format!("/{token}"),
        )
    }
}

fn post(path: &str, body: &str) -> String {
    let length = body.len();
    format!("POST {path} HTTP/1.1\r\nhost: h\r\ncontent-length: {length}\r\n\r\n{body}")
}

#[tokio::test]
async fn announcement_is_held_until_released() {
    let fixture = Fixture::new().await;
    let (mut client, path) = fixture.client().await;
    let release = fixture.recorder.hold_before();
    client
        .send(post(
            &format!("{path}/parsing"),
            r#"{"job":"j-1","message_id":"m-1"}"#,
        ))
        .await;
    fixture.recorder.wait_for("before").await;
    assert!(client.is_silent());
    release.send(RequestAction::Forward).unwrap();
    assert_eq!(
        client.read_until("\r\n\r\n").await,
        "HTTP/1.1 204 No Content\r\n\r\n"
    );
    assert_eq!(
        fixture.recorder.labels(),
        ["connected", "before", "forwarded Full"]
    );

    assert_eq!(fixture.recorder.calls()[0].dependency.as_str(), DEPENDENCY);
    let request = &fixture.recorder.requests()[0];
    assert_eq!(
        request.path, "/parsing",
        "the recorded path should not contain the token"
    );
    let announcement = request.announcement().unwrap();
    assert_eq!(announcement.stage, "parsing");
    assert_eq!(announcement.job.as_deref(), Some("j-1"));
    assert_eq!(announcement.message_id.as_deref(), Some("m-1"));

    client
        .send(post(&format!("{path}/parsed?job=j-2"), ""))
        .await;
    client.read_until("\r\n\r\n").await;
    assert_eq!(
        fixture.recorder.requests()[1]
            .announcement()
            .unwrap()
            .job
            .as_deref(),
        Some("j-2")
    );
}

#[tokio::test]
async fn discarded_announcement_closes_connection() {
    let fixture = Fixture::new().await;
    fixture
        .recorder
        .decide_before(RequestAction::Disconnect(CloseMode::Close));
    let (mut client, path) = fixture.client().await;
    client.send(post(&format!("{path}/parsing"), "")).await;
    client.assert_closed().await;
    drop(client);
    with_timeout(fixture.checkpoint.drain()).await;
}

#[tokio::test]
async fn reports_disconnect_during_hold() {
    let fixture = Fixture::new().await;
    let mut release = fixture.recorder.hold_before();
    let (mut client, path) = fixture.client().await;
    client.send(post(&format!("{path}/parsing"), "")).await;
    fixture.recorder.wait_for("before").await;
    drop(client);
    with_timeout(release.closed()).await;
    fixture.recorder.wait_for("disconnected").await;
    assert_eq!(
        fixture.recorder.labels(),
        ["connected", "before", "abandoned Before", "disconnected"]
    );
}

#[tokio::test]
async fn closed_gate_blocks_announcements() {
    let fixture = Fixture::new().await;
    let (mut client, path) = fixture.client().await;
    fixture.recorder.wait_for("connected").await;
    fixture.gate.close().await;
    client.send(post(&format!("{path}/parsing"), "")).await;
    drop(client);
    with_timeout(fixture.checkpoint.drain()).await;
    assert_eq!(fixture.recorder.labels(), ["connected", "disconnected"]);
}

#[tokio::test]
async fn rejects_and_records_invalid_announcements() {
    for (request, status, snapshot) in [
        (post("/guess/parsing", ""), 403, "checkpoint_wrong_token"),
        (post("/", ""), 403, "checkpoint_no_token"),
        (post("TOKEN/", ""), 404, "checkpoint_no_stage"),
        (post("TOKENx/parsing", ""), 403, "checkpoint_longer_token"),
        (post("TOKEN/parsing", "{"), 400, "checkpoint_invalid_json"),
        (
            "GET TOKEN/parsing HTTP/1.1\r\nhost: h\r\n\r\n".to_owned(),
            405,
            "checkpoint_wrong_method",
        ),
    ] {
        let fixture = Fixture::new().await;
        let (mut client, path) = fixture.client().await;
        client.send(request.replace("TOKEN", &path)).await;
        let reply = String::from_utf8(client.read_to_end().await.unwrap()).unwrap();
        assert!(
            reply.starts_with(&format!("HTTP/1.1 {status} ")),
            "{request}: {reply}"
        );
        drop(client);
        fixture.recorder.wait_for("disconnected").await;
        assert_eq!(
            fixture.recorder.labels(),
            ["connected", "invalid announcement", "disconnected"]
        );
        let reasons = fixture.recorder.disconnect_reasons();
        assert_wording(snapshot, &reasons[0]);
        assert_eq!(fixture.recorder.invalid_announcements(), reasons);
        assert!(
            !reasons[0].contains(path.trim_start_matches('/')),
            "{reasons:?}"
        );
    }
}
