//! SQS actions, queue URL rewriting, retries, errors and long polls.

use std::sync::Arc;

use aws_sdk_sqs::types::SendMessageBatchRequestEntry;
use rehearsal_proxy::http::HttpRequest;
use rehearsal_proxy::intercept::{CloseMode, Recorder, Reply, ReplyAction, RequestAction};
use rehearsal_sqs::proxy as sqs;
use rehearsal_sqs::proxy::SqsReply;
use serde_json::{Value, json};
use test_support::socket::{Dependency, Peer, with_timeout};
use test_support::wording::assert_wording;

use crate::proxy_sqs::{Fixture, context, requests};

#[tokio::test]
async fn rewrites_queue_urls_in_both_directions() {
    let fixture = Fixture::new().await;
    let sdk = fixture.sdk();
    let url = sdk
        .get_queue_url()
        .queue_name("jobs")
        .send()
        .await
        .unwrap()
        .queue_url
        .unwrap();
    assert_eq!(url, fixture.url());
    assert_eq!(
        sdk.list_queues().send().await.unwrap().queue_urls(),
        [fixture.url()]
    );
    let sent = sdk
        .send_message()
        .queue_url(&url)
        .message_body("a")
        .send()
        .await
        .unwrap();
    assert!(sent.message_id.is_some());

    let upstream_url = json!(fixture.queue.url());
    assert_eq!(fixture.queue.bodies()[2]["QueueUrl"], upstream_url);
    let requests = fixture.requests();
    let actions: Vec<_> = requests
        .iter()
        .map(|request| request.action.as_str())
        .collect();
    assert_eq!(actions, ["GetQueueUrl", "ListQueues", "SendMessage"]);
    let queues: Vec<_> = requests
        .iter()
        .map(|request| request.queue.as_deref())
        .collect();
    assert_eq!(queues, [Some("jobs"), None, Some("jobs")]);
    assert_eq!(requests[2].body["QueueUrl"], upstream_url);
    let replies = fixture.recorder.replies();
    let reply = replies[0].get::<SqsReply>().unwrap();
    assert_eq!((reply.status, &reply.error), (200, &None));
    assert_eq!(reply.body["QueueUrl"], upstream_url);
}

#[tokio::test]
async fn accepts_upstream_queue_url() {
    let fixture = Fixture::new().await;
    let url = fixture.queue.url();
    fixture
        .sdk()
        .send_message()
        .queue_url(&url)
        .message_body("a")
        .send()
        .await
        .unwrap();
    assert_eq!(fixture.queue.bodies()[0]["QueueUrl"], json!(url));
    assert_eq!(fixture.requests()[0].queue.as_deref(), Some("jobs"));
}

#[tokio::test]
async fn message_bodies_are_unchanged() {
    let fixture = Fixture::new().await;
    let mut client = Peer::connect(fixture.proxy.address()).await;
    let body = r#"{ "MessageBody" : "{\"a\" : \"\u00e4\\ud800\"}",  "Depth":[ 1.0 ]  }"#;
    client.send(post("SendMessage", body)).await;
    client.read_message().await;
    assert_eq!(fixture.queue.received.lock().unwrap()[0].1, body.as_bytes());

    // The SDK verifies the checksum of each message, so this call would fail if the proxy rewrote
    // the URL in the message body.
    let received = fixture
        .sdk()
        .receive_message()
        .queue_url(fixture.url())
        .send()
        .await
        .unwrap();
    let text = received.messages()[0].body().unwrap();
    assert!(text.contains("http://elsewhere/1/q"), "{text}");
}

#[tokio::test]
async fn retries_share_invocation_id() {
    let fixture = Fixture::new().await;
    fixture
        .recorder
        .decide_after(ReplyAction::Disconnect(CloseMode::Reset));
    let sdk = fixture.sdk();
    sdk.send_message()
        .queue_url(fixture.url())
        .message_body("a")
        .send()
        .await
        .unwrap();
    sdk.send_message()
        .queue_url(fixture.url())
        .message_body("b")
        .send()
        .await
        .unwrap();
    let requests = fixture.requests();
    let attempts: Vec<_> = requests.iter().map(|request| request.attempt).collect();
    assert_eq!(attempts, [1, 2, 1]);
    assert!(requests[0].invocation.is_some());
    assert_eq!(requests[0].invocation, requests[1].invocation);
    assert_ne!(requests[1].invocation, requests[2].invocation);
}

#[tokio::test]
async fn sdk_recognizes_injected_error() {
    let fixture = Fixture::new().await;
    let error = |name: &str, status| {
        RequestAction::Respond(Reply::new(SqsReply {
            status,
            error: Some(name.to_owned()),
            body: Value::Null,
            deletions: Vec::new(),
        }))
    };
    fixture
        .recorder
        .decide_before(error("QueueDoesNotExist", 400));
    let failure = fixture
        .sdk()
        .send_message()
        .queue_url(fixture.url())
        .message_body("a")
        .send()
        .await
        .unwrap_err()
        .into_service_error();
    assert!(failure.is_queue_does_not_exist(), "{failure:?}");
    assert!(
        failure.meta().extra("aws_request_id").is_some(),
        "{failure:?}"
    );
    assert!(fixture.queue.bodies().is_empty());

    // The SDK retries a server error, and the retry succeeds.
    fixture.recorder.decide_before(error("InternalError", 500));
    fixture
        .sdk()
        .receive_message()
        .queue_url(fixture.url())
        .send()
        .await
        .unwrap();
    assert_eq!(fixture.queue.bodies().len(), 1);
}

#[tokio::test]
async fn records_error_by_short_name() {
    let fixture = Fixture::new().await;
    let url = format!("http://{}/000000000000/other", fixture.proxy.address());
    let failure = fixture
        .sdk()
        .receive_message()
        .queue_url(url)
        .send()
        .await
        .unwrap_err()
        .into_service_error();
    assert!(failure.is_queue_does_not_exist(), "{failure:?}");
    let replies = fixture.recorder.replies();
    let reply = replies[0].get::<SqsReply>().unwrap();
    assert_eq!(
        (reply.status, reply.error.as_deref()),
        (400, Some("QueueDoesNotExist"))
    );
}

#[tokio::test]
async fn can_fail_one_batch_entry() {
    let fixture = Fixture::new().await;
    let release = fixture.recorder.hold_after();
    let entry = |id: &str| {
        SendMessageBatchRequestEntry::builder()
            .id(id)
            .message_body(id)
            .build()
            .unwrap()
    };
    let sdk = fixture.sdk();
    let sending = sdk
        .send_message_batch()
        .queue_url(fixture.url())
        .entries(entry("a"))
        .entries(entry("b"))
        .send();
    let deciding = async {
        fixture.recorder.wait_for("after").await;
        let mut reply = fixture.recorder.replies()[0]
            .get::<SqsReply>()
            .unwrap()
            .clone();
        reply.body["Successful"].as_array_mut().unwrap().pop();
        reply.body["Failed"] = json!([{"Id": "b", "Code": "InternalError", "SenderFault": false}]);
        release
            .send(ReplyAction::Replace(Reply::new(reply)))
            .unwrap();
    };
    let (sent, ()) = with_timeout(futures::future::join(sending, deciding)).await;
    let sent = sent.unwrap();
    assert_eq!(sent.successful()[0].id(), "a");
    assert_eq!(sent.failed()[0].id(), "b");
}

#[tokio::test]
async fn reports_message_received_by_disconnected_poll() {
    let dependency = Dependency::start().await;
    let recorder = Recorder::new();
    let proxy = sqs::open(context(dependency.address(), &recorder), Arc::default())
        .await
        .unwrap();
    let mut client = Peer::connect(proxy.address()).await;
    client
        .send(post("ReceiveMessage", r#"{"QueueUrl":"http://x/1/jobs"}"#))
        .await;
    let mut peer = dependency.accept().await;
    peer.read_message().await;
    drop(client);
    // The queue server sees the disconnect, but replies with a message anyway. A real server does
    // this if it chose the message just before the disconnect.
    peer.assert_closed().await;
    let delivered = r#"{"Messages":[{"ReceiptHandle":"r-1"}]}"#;
    peer.send(format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{delivered}",
        delivered.len()
    ))
    .await;
    recorder.wait_for("after undeliverable").await;
    let replies = recorder.replies();
    let reply = replies[0].get::<SqsReply>().unwrap();
    assert_eq!(reply.body["Messages"][0]["ReceiptHandle"], "r-1");
    // `drain` completes only after the queue server closes its end of the connection.
    let mut draining = std::pin::pin!(proxy.drain());
    assert!(futures::poll!(&mut draining).is_pending());
    drop(peer);
    with_timeout(draining).await;
    assert_eq!(
        recorder.labels(),
        [
            "connected",
            "before",
            "forwarded Full",
            "abandoned After",
            "after undeliverable",
            "disconnected"
        ]
    );
    assert_eq!(requests(&recorder)[0].queue.as_deref(), Some("jobs"));
}

#[tokio::test]
async fn rejects_unsupported_protocols() {
    let form = "Action=ReceiveMessage&QueueUrl=x";
    let query = format!(
        "POST / HTTP/1.1\r\nhost: h\r\ncontent-type: application/x-www-form-urlencoded\r\n\
         content-length: {}\r\n\r\n{form}",
        form.len()
    );
    for (request, snapshot) in [
        (query.into_bytes(), "sqs_query_protocol_post"),
        (
            b"GET /?Version=1&Action=ListQueues HTTP/1.1\r\nhost: h\r\n\r\n".to_vec(),
            "sqs_query_protocol_get",
        ),
        (post("SendMessage", "{").into_bytes(), "sqs_invalid_json"),
        (
            b"POST / HTTP/1.1\r\nhost: h\r\nx-amz-target: DynamoDB.Get\r\n\r\n".to_vec(),
            "sqs_other_service",
        ),
    ] {
        let fixture = Fixture::new().await;
        let mut client = Peer::connect(fixture.proxy.address()).await;
        client.send(request).await;
        let reply = String::from_utf8(client.read_to_end().await.unwrap()).unwrap();
        assert!(reply.starts_with("HTTP/1.1 400 "), "{reply}");
        drop(client);
        fixture.recorder.wait_for("disconnected").await;
        assert_eq!(fixture.recorder.labels(), ["connected", "disconnected"]);
        let (_, body) = reply.split_once("\r\n\r\n").unwrap();
        let reasons = fixture.recorder.disconnect_reasons();
        assert_wording(
            snapshot,
            &format!("reply: {}\nreason: {}", body.trim_end(), reasons[0]),
        );
    }
}

#[tokio::test]
async fn forwards_health_check_as_plain_http() {
    let fixture = Fixture::new().await;
    let mut client = Peer::connect(fixture.proxy.address()).await;
    client.send("GET /health HTTP/1.1\r\nhost: h\r\n\r\n").await;
    assert_eq!(client.read_message().await.1, b"healthy");
    assert!(
        matches!(fixture.recorder.calls()[0].request.get::<HttpRequest>(), Some(request) if request.path == "/health")
    );
}

fn post(action: &str, body: &str) -> String {
    format!(
        "POST / HTTP/1.1\r\nhost: h\r\nx-amz-target: AmazonSQS.{action}\r\n\
         content-type: application/x-amz-json-1.0\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}
