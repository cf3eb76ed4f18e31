//! Stands in for everything around the service in `docker/compose.yaml`.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::config::{Credentials, Region};
use aws_sdk_sqs::types::QueueAttributeName;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use clap::Parser;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Parser)]
enum Command {
    /// Create the job queue and its dead-letter queue on a local SQS server.
    CreateQueues { endpoint: String },
    /// Serve a document store in memory, and an external service that logs each notification.
    Serve { address: String },
}

/// The media type and content of each document, by name.
type Documents = Arc<Mutex<HashMap<String, (HeaderValue, Bytes)>>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_ansi(false).init();
    match Command::parse() {
        Command::CreateQueues { endpoint } => create_queues(&endpoint).await,
        Command::Serve { address } => serve(&address).await,
    }
}

async fn create_queues(endpoint: &str) -> Result<(), Box<dyn Error>> {
    // The server may still be starting.
    let retries = RetryConfig::standard()
        .with_max_attempts(60)
        .with_max_backoff(Duration::from_secs(1));
    let configuration = aws_sdk_sqs::Config::builder()
        .region(Region::new("us-east-1"))
        .endpoint_url(endpoint)
        .credentials_provider(Credentials::new("local", "local", None, None, "stand-in"))
        .retry_config(retries)
        .http_client(aws_smithy_http_client::Builder::new().build_http());
    let sqs = aws_sdk_sqs::Client::from_conf(configuration.build());
    sqs.create_queue().queue_name("jobs-dead").send().await?;
    let policy = json!({
        "deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:jobs-dead",
        "maxReceiveCount": 10,
    });
    sqs.create_queue()
        .queue_name("jobs")
        .attributes(QueueAttributeName::RedrivePolicy, policy.to_string())
        .send()
        .await?;
    Ok(())
}

async fn serve(address: &str) -> Result<(), Box<dyn Error>> {
    let routes = Router::new()
        .route("/documents/{name}", get(read).put(write))
        .route("/notifications", post(notify))
        .route("/healthz", get(async || StatusCode::OK))
        .with_state(Documents::default());
    let listener = tokio::net::TcpListener::bind(address).await?;
    // A container's first process ignores a signal that it does not handle.
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        served = axum::serve(listener, routes) => Ok(served?),
        _ = terminate.recv() => Ok(()),
    }
}

async fn read(State(documents): State<Documents>, Path(name): Path<String>) -> Response {
    let documents = documents.lock().expect("no handler panics");
    match documents.get(&name).cloned() {
        Some((media_type, content)) => ([(CONTENT_TYPE, media_type)], content).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn write(
    State(documents): State<Documents>,
    Path(name): Path<String>,
    headers: HeaderMap,
    content: Bytes,
) -> StatusCode {
    let Some(media_type) = headers.get(CONTENT_TYPE).cloned() else {
        return StatusCode::UNSUPPORTED_MEDIA_TYPE;
    };
    let mut documents = documents.lock().expect("no handler panics");
    documents.insert(name, (media_type, content));
    StatusCode::NO_CONTENT
}

async fn notify(body: String) -> StatusCode {
    tracing::info!("notification: {body}");
    StatusCode::ACCEPTED
}
