//! Raw HTTP requests, including malformed ones that an SDK would not send.

use rehearsal_sqs_server::{QueueError, QueueOptions, QueueServer};
use serde_json::{Value, json};
use test_support::sqs::{call, exchange, read_response, request};
use test_support::wording::assert_wording;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::server;

#[tokio::test]
async fn queue_urls_use_host_header() {
    let server = server().await;
    let request = request("CreateQueue", r#"{"QueueName":"jobs"}"#)
        .replace("Host: localhost", "Host: proxy.test:4242");
    let (_, _, body) = exchange(server.address(), request.as_bytes()).await;
    let body: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(body["QueueUrl"], "http://proxy.test:4242/000000000000/jobs");
    // The server ignores the host in a queue URL.
    let send = json!({ "QueueUrl": "http://elsewhere/000000000000/jobs", "MessageBody": "x" });
    let (status, _) = call(server.address(), "SendMessage", &send).await;
    assert_eq!(status, 200);
    server.stop().await;
}

#[tokio::test]
async fn bad_requests_get_aws_errors() {
    let server = server().await;
    let address = server.address();
    call(address, "CreateQueue", &json!({ "QueueName": "jobs" })).await;
    let url = format!("http://{address}/000000000000/jobs");
    let deep = "[".repeat(100_000);
    let bodies = [
        ("CreateQueue", "{".to_owned(), "SerializationException"),
        ("CreateQueue", deep, "SerializationException"),
        (
            "CreateQueue",
            r#"{"QueueName":7}"#.to_owned(),
            "SerializationException",
        ),
        (
            "CreateQueue",
            r#"{"QueueName":"\ud800"}"#.to_owned(),
            "SerializationException",
        ),
        ("CreateQueue", "[]".to_owned(), "SerializationException"),
        (
            "CreateQueue",
            String::new(),
            "MissingRequiredParameterException",
        ),
        (
            "SendMessage",
            "{}".to_owned(),
            "MissingRequiredParameterException",
        ),
        (
            "SendMessage",
            json!({ "QueueUrl": url, "MessageBody": null }).to_string(),
            "MissingRequiredParameterException",
        ),
        (
            "ReceiveMessage",
            json!({ "QueueUrl": url, "WaitTimeSeconds": 1e99 }).to_string(),
            "SerializationException",
        ),
        (
            "ReceiveMessage",
            json!({ "QueueUrl": url, "MaxNumberOfMessages": -9_223_372_036_854_775_808_i64 })
                .to_string(),
            "InvalidParameterValueException",
        ),
        (
            "SendMessage",
            json!({ "QueueUrl": "no/queue", "MessageBody": "x" }).to_string(),
            "InvalidAddress",
        ),
        ("MakeCoffee", "{}".to_owned(), "UnknownOperationException"),
        ("", "{}".to_owned(), "UnknownOperationException"),
        ("AddPermission", "{}".to_owned(), "UnsupportedOperation"),
    ];
    for (action, body, expected) in bodies {
        let (status, head, response) = exchange(address, request(action, &body).as_bytes()).await;
        let start = &body[..body.len().min(60)];
        assert_eq!(status, 400, "{action} {start}: {response}");
        let response: Value = serde_json::from_str(&response).unwrap();
        let error_type = response["__type"].as_str().unwrap();
        assert!(
            error_type.ends_with(expected),
            "{action} {start}: {response}"
        );
        assert!(head.contains("x-amzn-query-error: "), "{head}");
        assert!(head.contains("x-amzn-requestid: "), "{head}");
    }
    let (status, _) = call(address, "GetQueueUrl", &json!({ "QueueName": "jobs" })).await;
    assert_eq!(status, 200);
    server.stop().await;
}

#[tokio::test]
async fn rejects_oversized_request_without_reading_it() {
    let server = server().await;
    let head = "POST / HTTP/1.1\r\nHost: h\r\nX-Amz-Target: AmazonSQS.SendMessage\r\nContent-Length: 99999999999\r\n\r\n";
    let (status, _, body) = exchange(server.address(), head.as_bytes()).await;
    assert_eq!(status, 413, "{body}");
    server.stop().await;
}

#[tokio::test]
async fn stalled_client_does_not_block_others() {
    let server = server().await;
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    let head = "POST / HTTP/1.1\r\nHost: h\r\nX-Amz-Target: AmazonSQS.ListQueues\r\nContent-Length: 10\r\n\r\n{";
    stream.write_all(head.as_bytes()).await.unwrap();
    let (status, _) = call(server.address(), "ListQueues", &json!({})).await;
    assert_eq!(status, 200);
    stream.write_all(b"        }").await.unwrap();
    assert_eq!(read_response(&mut stream).await.0, 200);
    server.stop().await;
}

#[tokio::test]
async fn serves_home_page() {
    let server = server().await;
    let (status, _, body) = exchange(server.address(), b"GET / HTTP/1.1\r\nHost: h\r\n\r\n").await;
    assert_eq!(status, 200);
    let page = body.replace(env!("CARGO_PKG_VERSION"), "VERSION");
    assert_wording("queue_server_home_page", &page);
    server.stop().await;
}

#[tokio::test]
async fn answers_no_other_get_with_success() {
    let server = server().await;
    let signed = "Authorization: AWS4-HMAC-SHA256 Credential=k/20270101/r/s3/aws4_request\r\n";
    for (path, headers, expected) in [
        ("/", signed, "for S3"),
        ("/uploads/a.csv", "", "for S3"),
        ("/?Action=Publish&Version=2010-03-31", "", "for SNS"),
        ("/a.csv", "", "UnknownOperationException"),
    ] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: h\r\n{headers}\r\n");
        let (status, _, body) = exchange(server.address(), request.as_bytes()).await;
        assert_eq!(status, 400, "{path}");
        assert!(body.contains(expected), "{body}");
    }
    server.stop().await;
}

#[tokio::test]
async fn query_protocol_is_rejected_in_xml() {
    let server = server().await;
    let body = "Action=CreateQueue&QueueName=jobs";
    let request = format!(
        "POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (status, head, response) = exchange(server.address(), request.as_bytes()).await;
    assert_eq!(status, 400);
    assert!(head.contains("content-type: text/xml"), "{head}");
    assert!(
        response.contains("<Code>UnsupportedOperation</Code>"),
        "{response}"
    );
    let get = "GET /?Action=ListQueues HTTP/1.1\r\nHost: h\r\n\r\n";
    let (status, _, response) = exchange(server.address(), get.as_bytes()).await;
    assert_eq!(status, 400);
    assert!(response.contains("<ErrorResponse>"), "{response}");
    server.stop().await;
}

#[tokio::test]
async fn listens_only_on_free_loopback_address() {
    let server = server().await;
    let start = |listen: std::net::SocketAddr| {
        QueueServer::start(QueueOptions {
            listen,
            ..QueueOptions::default()
        })
    };
    let taken = start(server.address()).await.unwrap_err();
    assert!(matches!(taken, QueueError::Listen { .. }), "{taken}");
    let open = start("0.0.0.0:0".parse().unwrap()).await.unwrap_err();
    assert!(matches!(open, QueueError::NotLoopback { .. }), "{open}");
    server.stop().await;
}
