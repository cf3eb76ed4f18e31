//! Tests how HTTP stubs reply to requests and record them.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use rehearsal_manifest::protocol::http::{ReplyBody, Route, RouteReply};
use rehearsal_manifest::{PathStep, Pipeline, PipelineStep, Selector, Template};
use rehearsal_proxy::dependency::stub::{
    ContentSource, HandledRequest, RouteError, Stub, StubContent, StubRoute,
};
use test_support::mentions::assert_mentions;

fn client() -> reqwest::Client {
    rehearsal_process::http_client().build().unwrap()
}

struct TestContents;

impl ContentSource for TestContents {
    fn for_message(&self, name: &str) -> Option<StubContent> {
        (name == "M3").then(|| StubContent {
            bytes: Bytes::from_static(b"\0\xff poison"),
            media_type: "application/x-poison".to_owned(),
        })
    }

    fn for_job(&self, job: &str) -> Option<StubContent> {
        (job == "j-3").then(|| self.for_message("M3"))?
    }
}

fn route(method: &str, path: &str, status: u16, reply: ReplyBody) -> Route {
    let method = method.to_owned();
    let path = path.to_owned();
    Route {
        method,
        path,
        write: Some(false),
        store: false,
        job: None,
        group: None,
        key_header: None,
        replies: vec![RouteReply {
            status,
            headers: Vec::new(),
            body: reply,
        }],
    }
}

type Log = Arc<Mutex<Vec<HandledRequest>>>;

async fn stub() -> (Stub, Log) {
    stub_with_key_header("Idempotency-Key").await
}

/// Starts a stub whose payment route reads idempotency keys from `header`. If `header` is empty,
/// the route does not use idempotency keys.
async fn stub_with_key_header(header: &str) -> (Stub, Log) {
    let path = vec![PathStep::Member("job_id".to_owned())];
    let job = Selector::Body(Pipeline(vec![PipelineStep::Select(path)]));
    let routes = vec![
        route("GET", "/files/{message}", 200, ReplyBody::Message),
        route("GET", "/by-job/{job}", 200, ReplyBody::Message),
        Route {
            write: Some(true),
            job: Some(job),
            ..route(
                "POST",
                "/mails",
                202,
                ReplyBody::Text(r#"{"ok":true}"#.to_owned()),
            )
        },
        route("DELETE", "/mails/*", 204, ReplyBody::Empty),
        Route {
            write: Some(true),
            key_header: Some(Template::parse("${setting.header}").unwrap()),
            ..route(
                "POST",
                "/payments/{job}",
                201,
                ReplyBody::Text("paid".to_owned()),
            )
        },
    ];
    let settings = |name: &str| (name == "setting.header").then(|| header.to_owned());
    let routes = routes
        .into_iter()
        .map(|route| StubRoute::new(route, &settings).unwrap())
        .collect();
    let log = Log::default();
    let sink = Arc::clone(&log);
    let record = move |handled: &HandledRequest| sink.lock().unwrap().push(handled.clone());
    (
        Stub::start(routes, Arc::new(TestContents), record)
            .await
            .unwrap(),
        log,
    )
}

#[tokio::test]
async fn serves_content_by_message_or_job() {
    let (stub, log) = stub().await;
    for path in ["files/M3", "by-job/j-3"] {
        let reply = client()
            .get(format!("http://{}/{path}", stub.address()))
            .send()
            .await
            .unwrap();
        assert_eq!(reply.status(), 200);
        assert_eq!(reply.headers()["content-type"], "application/x-poison");
        assert_eq!(reply.bytes().await.unwrap(), &b"\0\xff poison"[..]);
    }
    let log = log.lock().unwrap();
    assert_eq!(log[0].message.as_deref(), Some("M3"));
    assert_eq!(log[1].job.as_deref(), Some("j-3"));
    assert!(log.iter().all(|handled| !handled.is_write));
    assert_eq!(stub.writes(), 0);
}

#[tokio::test]
async fn long_upload_is_logged_as_its_digest_and_stored_whole() {
    const LEN: usize = 65 << 20;
    let upload = |path, store| Route {
        store,
        ..route("*", path, 200, ReplyBody::Empty)
    };
    let routes = [upload("/exports", false), upload("/files/{job}", true)];
    let routes = routes.map(|route| StubRoute::new(route, &|_| None).unwrap());
    let log = Log::default();
    let sink = Arc::clone(&log);
    let record = move |handled: &HandledRequest| sink.lock().unwrap().push(handled.clone());
    let stub = Stub::start(routes.into(), Arc::new(TestContents), record);
    let stub = stub.await.unwrap();
    let url = |path| format!("http://{}/{path}", stub.address());
    for path in ["exports", "files/a"] {
        let reply = client().put(url(path)).body(vec![0; LEN]).send();
        assert_eq!(reply.await.unwrap().status(), 200);
    }
    let stored = client().get(url("files/a")).send().await.unwrap();
    assert_eq!(stored.bytes().await.unwrap().len(), LEN);
    let digest = rehearsal_core::state::digest(&vec![0; LEN][..]).unwrap();
    for handled in &log.lock().unwrap()[..2] {
        assert!(handled.request.body.starts_with(digest.as_bytes()));
    }
}

#[tokio::test]
async fn records_writes_per_job_before_replying() {
    let (stub, log) = stub().await;
    let url = format!("http://{}/mails", stub.address());
    for job in ["j-1", "j-2", "j-1"] {
        let body = serde_json::json!({ "job_id": job });
        let reply = client().post(&url).json(&body).send().await.unwrap();
        assert_eq!(reply.status(), 202);
        assert_eq!(reply.headers()["content-type"], "application/json");
        assert_eq!(
            log.lock().unwrap().last().unwrap().job.as_deref(),
            Some(job)
        );
        assert_eq!(reply.text().await.unwrap(), r#"{"ok":true}"#);
    }
    assert_eq!(
        (
            stub.writes(),
            stub.writes_for("j-1"),
            stub.writes_for("j-2")
        ),
        (3, 2, 1)
    );
    let log = log.lock().unwrap();
    let sequence_numbers: Vec<u64> = log.iter().map(|handled| handled.sequence).collect();
    assert_eq!(sequence_numbers, [1, 2, 3]);
    let request = &log[0].request;
    assert_eq!(
        (request.method.as_str(), request.path.as_str()),
        ("POST", "/mails")
    );
    assert_eq!(&request.body[..], br#"{"job_id":"j-1"}"#);
}

/// Posts a payment and returns the reply's status and body. If `key` is empty, no `Idempotency-Key`
/// header is sent.
async fn pay(stub: &Stub, job: &str, key: &str, body: &'static str) -> (u16, String) {
    let url = format!("http://{}/payments/{job}", stub.address());
    let mut request = client().post(url).body(body);
    if !key.is_empty() {
        request = request.header("idempotency-key", key);
    }
    let reply = request.send().await.unwrap();
    (reply.status().as_u16(), reply.text().await.unwrap())
}

#[tokio::test]
async fn idempotency_key_deduplicates_writes() {
    let (stub, log) = stub().await;
    for _ in 0..3 {
        let reply = pay(&stub, "j-1", "k-1", "ten").await;
        assert_eq!(reply, (201, "paid".to_owned()));
    }
    assert_eq!(
        pay(&stub, "j-2", "k-2", "ten").await,
        (201, "paid".to_owned())
    );
    assert_eq!((stub.writes(), stub.writes_for("j-1")), (2, 1));
    let log = log.lock().unwrap();
    let flags: Vec<_> = log
        .iter()
        .map(|request| (request.is_write, request.is_deduplicated))
        .collect();
    assert_eq!(
        flags,
        [(true, false), (false, true), (false, true), (true, false)]
    );
    assert!(
        log[..3]
            .iter()
            .all(|request| request.job.as_deref() == Some("j-1"))
    );
}

#[tokio::test]
async fn idempotency_key_deduplicates_concurrent_writes() {
    let (stub, _) = stub().await;
    let racing = (0..20).map(|_| pay(&stub, "j-1", "k-1", "ten"));
    for reply in futures::future::join_all(racing).await {
        assert_eq!(reply, (201, "paid".to_owned()));
    }
    assert_eq!(stub.writes(), 1);
}

#[tokio::test]
async fn rejects_key_reused_for_different_request() {
    let (stub, log) = stub().await;
    assert_eq!(pay(&stub, "j-1", "k-1", "ten").await.0, 201);
    for (job, body) in [("j-1", "eleven"), ("j-2", "ten")] {
        let reply = pay(&stub, job, "k-1", body).await;
        assert_eq!(reply.0, 422);
        assert_mentions(&reply.1, &["k-1"]);
    }
    assert_eq!(pay(&stub, "j-1", "k-1", "ten").await.0, 201);
    assert_eq!((stub.writes(), stub.writes_for("j-2")), (1, 0));
    let log = log.lock().unwrap();
    let rejected = log.iter().filter(|entry| entry.status == 422);
    assert!(
        rejected
            .clone()
            .all(|entry| !entry.is_write && !entry.is_deduplicated)
    );
    assert_eq!(rejected.count(), 2);
}

#[tokio::test]
async fn writes_without_key_are_not_deduplicated() {
    let (stub, log) = stub().await;
    pay(&stub, "j-1", "", "ten").await;
    pay(&stub, "j-1", "", "ten").await;
    assert_eq!(stub.writes(), 2);
    assert!(log.lock().unwrap().iter().all(|entry| entry.is_write));

    let (stub, _) = stub_with_key_header("").await;
    pay(&stub, "j-1", "k-1", "ten").await;
    pay(&stub, "j-1", "k-1", "ten").await;
    assert_eq!(stub.writes(), 2);
}

#[test]
fn rejects_invalid_key_header() {
    let keyed = Route {
        key_header: Some(Template::parse("${setting.header}").unwrap()),
        ..route("POST", "/payments", 201, ReplyBody::Empty)
    };
    let error = StubRoute::new(keyed.clone(), &|_| Some("a key".to_owned())).unwrap_err();
    assert!(matches!(error, RouteError::KeyHeader { .. }));
    assert_mentions(&error.to_string(), &["POST /payments", "`a key`"]);
    let error = StubRoute::new(keyed, &|_| None).unwrap_err();
    assert!(matches!(error, RouteError::Placeholder { .. }));
    assert_mentions(&error.to_string(), &["POST /payments", "${setting.header}"]);
}

#[tokio::test]
async fn unmatched_request_gets_404_with_routes() {
    let (stub, log) = stub().await;
    let url = |path: &str| format!("http://{}{path}", stub.address());
    let reply = client().put(url("/mails")).send().await.unwrap();
    assert_eq!(reply.status(), 404);
    let text = reply.text().await.unwrap();
    assert_mentions(&text, &["PUT /mails", "GET /files/{message}"]);

    let reply = client().get(url("/files/M9")).send().await.unwrap();
    assert_eq!(reply.status(), 404);
    assert_mentions(&reply.text().await.unwrap(), &["`M9`"]);

    let statuses: Vec<u16> = log
        .lock()
        .unwrap()
        .iter()
        .map(|entry| entry.status)
        .collect();
    assert_eq!(statuses, [404, 404]);
}

#[tokio::test]
async fn stop_closes_all_connections() {
    let (stub, log) = stub().await;
    let client = client();
    let url = format!("http://{}/mails/7", stub.address());
    assert_eq!(client.delete(&url).send().await.unwrap().status(), 204);
    stub.stop().await;
    assert!(client.delete(&url).send().await.is_err());
    assert_eq!(log.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn records_port_of_every_client() {
    let (stub, _) = stub().await;
    assert!(stub.client_ports().is_empty());
    let stream = tokio::net::TcpStream::connect(stub.address())
        .await
        .unwrap();
    let port = stream.local_addr().unwrap().port();
    let reply = client()
        .get(format!("http://{}/files/M3", stub.address()))
        .send()
        .await;
    assert_eq!(reply.unwrap().status(), 200);
    let ports = stub.client_ports();
    assert!(ports.contains(&port) && ports.len() == 2, "{ports:?}");
}

async fn start_stub(routes: Vec<Route>) -> (Stub, Log) {
    let routes = routes
        .into_iter()
        .map(|route| StubRoute::new(route, &|_: &str| None).unwrap())
        .collect();
    let log = Log::default();
    let sink = Arc::clone(&log);
    let record = move |handled: &HandledRequest| sink.lock().unwrap().push(handled.clone());
    let stub = Stub::start(routes, Arc::new(TestContents), record)
        .await
        .unwrap();
    (stub, log)
}

#[tokio::test]
async fn store_supports_get_put_and_delete() {
    let stored = |method: &str, status| Route {
        store: true,
        write: None,
        ..route(method, "/blobs/{message}", status, ReplyBody::Empty)
    };
    // Setting `store` on one route enables it for all routes with the same path.
    let delete = Route {
        store: false,
        ..stored("DELETE", 204)
    };
    let (stub, log) = start_stub(vec![stored("GET", 200), stored("PUT", 201), delete]).await;
    let client = client();
    let url = |key: &str| format!("http://{}/blobs/{key}", stub.address());
    let get = async |key: &str| {
        let reply = client.get(url(key)).send().await.unwrap();
        (reply.status().as_u16(), reply.bytes().await.unwrap())
    };
    assert_eq!(
        get("M3").await,
        (200, Bytes::from_static(b"\0\xff poison")),
        "declared content should be available from the start"
    );
    assert_eq!(get("M9").await.0, 404);
    let put = client.put(url("M9")).body("data").send().await.unwrap();
    assert_eq!(put.status(), 201);
    assert_eq!(get("M9").await, (200, Bytes::from_static(b"data")));
    for key in ["M3", "M9", "M9"] {
        assert_eq!(client.delete(url(key)).send().await.unwrap().status(), 204);
        assert_eq!(get(key).await.0, 404);
    }
    client.put(url("M3")).body("again").send().await.unwrap();
    assert_eq!(get("M3").await.1, "again");
    let writes = log
        .lock()
        .unwrap()
        .iter()
        .filter(|entry| entry.is_write)
        .count();
    assert_eq!(writes, 0, "storing content is not an external write");
}

#[tokio::test]
async fn store_by_job_starts_empty_if_it_has_put_route() {
    let stored = |method: &str, status| Route {
        store: true,
        write: None,
        ..route(method, "/shelf/{job}", status, ReplyBody::Empty)
    };
    for (routes, initial_status) in [
        (vec![stored("GET", 200), stored("PUT", 201)], 404),
        (vec![stored("GET", 200), stored("DELETE", 204)], 200),
    ] {
        let (stub, _) = start_stub(routes).await;
        let client = client();
        let url = format!("http://{}/shelf/j-3", stub.address());
        let get = async || client.get(&url).send().await.unwrap().status().as_u16();
        assert_eq!(get().await, initial_status);
        client.put(&url).body("data").send().await.unwrap();
        assert_eq!(get().await, 200);
    }
}

#[tokio::test]
async fn scripted_replies_come_in_order_and_errors_are_not_writes() {
    let reply = |status| RouteReply {
        status,
        headers: Vec::new(),
        body: ReplyBody::Empty,
    };
    let scripted = Route {
        write: None,
        replies: vec![reply(503), reply(201)],
        ..route("POST", "/mails/{job}", 200, ReplyBody::Empty)
    };
    let (stub, log) = start_stub(vec![scripted]).await;
    let url = format!("http://{}/mails/j-1", stub.address());
    for expected in [503, 201, 201] {
        let reply = client().post(&url).send().await.unwrap();
        assert_eq!(reply.status().as_u16(), expected);
    }
    let written: Vec<bool> = log
        .lock()
        .unwrap()
        .iter()
        .map(|entry| entry.is_write)
        .collect();
    assert_eq!(
        written,
        [false, true, true],
        "a POST should count as a write by default"
    );
}
