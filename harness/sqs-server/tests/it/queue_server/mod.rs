//! The embedded SQS server, tested through the SDK and raw sockets.

mod admin;
mod disconnect;
mod journal;
mod raw_http;
mod sdk;

use rehearsal_sqs_server::{QueueOptions, QueueServer};

async fn server() -> QueueServer {
    QueueServer::start(QueueOptions::default()).await.unwrap()
}
