//! The admin endpoints under `/_rehearsal/`, and other server behavior that the harness relies on.

use rehearsal_sqs_server::QueueServer;
use serde::Serialize;
use serde::de::DeserializeOwned;
use test_support::sqs::{TIMEOUT, counts, queue, sdk};

use super::server;

fn client() -> reqwest::Client {
    rehearsal_process::http_client().build().unwrap()
}

async fn get<T: DeserializeOwned>(server: &QueueServer, endpoint: &str) -> T {
    let url = format!("{}/_rehearsal/{endpoint}", server.endpoint());
    client()
        .get(url)
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap()
}

async fn post(server: &QueueServer, endpoint: &str, request: &impl Serialize) -> reqwest::Response {
    let url = format!("{}/_rehearsal/{endpoint}", server.endpoint());
    let client = client();
    client.post(url).json(request).send().await.unwrap()
}

#[tokio::test]
async fn expired_receipt_wakes_long_poll() {
    let server = server().await;
    let client = sdk(&server.endpoint());
    let url = queue(&client, "jobs").await;
    let send = client.send_message().queue_url(&url).message_body("x");
    send.send().await.unwrap();
    let receive = client.receive_message().queue_url(&url);
    let first = receive.send().await.unwrap().messages.unwrap().remove(0);
    let poll = client
        .receive_message()
        .queue_url(&url)
        .wait_time_seconds(20)
        .send();
    let poll = tokio::spawn(poll);
    let handle = first.receipt_handle.unwrap();
    let expire = || {
        let change = client.change_message_visibility().queue_url(&url);
        change.receipt_handle(&handle).visibility_timeout(0).send()
    };
    expire().await.unwrap();
    let second = tokio::time::timeout(TIMEOUT, poll).await;
    let second = second
        .expect("the poll should have returned")
        .unwrap()
        .unwrap();
    assert_eq!(second.messages()[0].message_id, first.message_id);
    // The message has been delivered again, so the first receipt handle can no longer change its
    // visibility.
    expire().await.unwrap_err();
    assert_eq!(counts(&client, &url).await, (0, 1, 0));
    server.stop().await;
}

#[tokio::test]
async fn invalid_request_gets_error_message() {
    let server = server().await;
    for (endpoint, request, status) in [
        ("due", serde_json::json!({ "message_id": "x" }), 400),
        ("release", serde_json::json!({ "queues": "x" }), 400),
        ("release", serde_json::json!({ "queue": "none" }), 404),
        (
            "forget",
            serde_json::json!({ "message_id": uuid::Uuid::nil() }),
            404,
        ),
        ("nonsense", serde_json::json!({}), 404),
    ] {
        let response = post(&server, endpoint, &request).await;
        assert_eq!(response.status(), status, "{endpoint} {request}");
        let body: serde_json::Value = response.json().await.unwrap();
        assert!(!body["error"].as_str().unwrap().is_empty());
    }
    server.stop().await;
}

#[tokio::test]
async fn lists_callers_per_queue_excluding_harness() {
    use aws_sdk_sqs::config::AppName;
    use rehearsal_sqs_server::OWN_APPLICATION;
    use rehearsal_sqs_server::admin::Ports;

    let server = server().await;
    let external = sdk(&server.endpoint());
    let harness = external.config().to_builder();
    let harness = harness
        .app_name(AppName::new(OWN_APPLICATION).unwrap())
        .build();
    let harness = aws_sdk_sqs::Client::from_conf(harness);
    let used = queue(&harness, "used").await;
    let unused = queue(&harness, "unused").await;
    for url in [&used, &unused] {
        harness
            .send_message()
            .queue_url(url)
            .message_body("x")
            .send()
            .await
            .unwrap();
    }
    external
        .receive_message()
        .queue_url(&used)
        .send()
        .await
        .unwrap();
    let used_callers: Ports = get(&server, "callers?queue=used").await;
    assert_eq!(used_callers.ports.len(), 1);
    let unused_callers: Ports = get(&server, "callers?queue=unused").await;
    assert!(unused_callers.ports.is_empty(), "{unused_callers:?}");
    server.stop().await;
}
