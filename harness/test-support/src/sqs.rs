//! Clients for an SQS server: the AWS SDK and raw HTTP.

use std::net::SocketAddr;
use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::config::{BehaviorVersion, Credentials, Region};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Timeout for operations that should take milliseconds.
pub const TIMEOUT: Duration = Duration::from_secs(10);

pub fn sdk(endpoint: &str) -> Client {
    let config = aws_sdk_sqs::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .endpoint_url(endpoint)
        .region(Region::new("us-east-1"))
        .credentials_provider(Credentials::new("test", "test", None, None, "test"))
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .retry_config(RetryConfig::disabled())
        .build();
    Client::from_conf(config)
}

pub async fn queue(client: &Client, name: &str) -> String {
    let created = client.create_queue().queue_name(name).send().await.unwrap();
    created.queue_url.unwrap()
}

/// Returns the number of visible, in-flight and delayed messages.
pub async fn counts(client: &Client, url: &str) -> (u64, u64, u64) {
    use aws_sdk_sqs::types::QueueAttributeName as Name;
    let attributes = client
        .get_queue_attributes()
        .queue_url(url)
        .attribute_names(Name::All)
        .send()
        .await
        .unwrap()
        .attributes
        .unwrap();
    let count = |name: Name| attributes[&name].parse().unwrap();
    (
        count(Name::ApproximateNumberOfMessages),
        count(Name::ApproximateNumberOfMessagesNotVisible),
        count(Name::ApproximateNumberOfMessagesDelayed),
    )
}

/// Builds the HTTP request for an SQS call in the JSON protocol.
pub fn request(action: &str, body: &str) -> String {
    format!(
        "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.{action}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Sends `request` on a new connection and returns the response's status, head and body.
pub async fn exchange(address: SocketAddr, request: &[u8]) -> (u16, String, String) {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request).await.unwrap();
        read_response(&mut stream).await
    };
    tokio::time::timeout(TIMEOUT, exchange)
        .await
        .expect("timed out waiting for a response")
}

/// Reads one response and returns its status, head and body.
pub async fn read_response(stream: &mut TcpStream) -> (u16, String, String) {
    let mut buffer = Vec::new();
    let mut parsed_head = None;
    loop {
        let read = stream.read_buf(&mut buffer).await.unwrap();
        assert!(
            read > 0,
            "the connection closed in the middle of a response"
        );
        if parsed_head.is_none()
            && let Some(end) = buffer.windows(4).position(|window| window == b"\r\n\r\n")
        {
            let head = String::from_utf8(buffer[..end].to_vec()).unwrap();
            let length: usize = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: "))
                .unwrap()
                .parse()
                .unwrap();
            parsed_head = Some((head, end + 4, end + 4 + length));
        }
        if let Some((head, start, end)) = &parsed_head
            && buffer.len() >= *end
        {
            let status = head.split(' ').nth(1).unwrap().parse().unwrap();
            let body = String::from_utf8(buffer[*start..*end].to_vec()).unwrap();
            return (status, head.clone(), body);
        }
    }
}

/// Makes a JSON protocol call without the SDK.
pub async fn call(address: SocketAddr, action: &str, body: &Value) -> (u16, Value) {
    let (status, _, body) = exchange(address, request(action, &body.to_string()).as_bytes()).await;
    (status, serde_json::from_str(&body).unwrap())
}
