//! The SQS proxy, tested with the AWS SDK or a plain socket against a minimal server.
#![allow(
    clippy::unwrap_used,
    reason = "test helpers may panic"
)]

mod calls;
mod queue;

use std::sync::Arc;

use rehearsal_proxy::tap::{Recorder, Tap};
use rehearsal_sqs::proxy as sqs;
use rehearsal_sqs::proxy::SqsRequest;

use crate::tap_http::witness::context;
use queue::Queue;

/// A proxy in front of the minimal queue server.
struct Stand {
    witness: Arc<Recorder>,
    queue: Queue,
    tap: Tap,
}

impl Stand {
    async fn new() -> Self {
        let queue = Queue::start().await;
        let witness = Recorder::new();
        let tap = sqs::open(context(queue.address, &witness), Arc::default())
            .await
            .unwrap();
        Self {
            witness,
            queue,
            tap,
        }
    }

    fn sdk(&self) -> aws_sdk_sqs::Client {
        queue::sdk(self.tap.address())
    }

    /// Returns the queue URL that clients of the proxy see.
    fn url(&self) -> String {
        format!("http://{}/000000000000/jobs", self.tap.address())
    }

    fn requests(&self) -> Vec<SqsRequest> {
        requests(&self.witness)
    }
}

fn requests(witness: &Recorder) -> Vec<SqsRequest> {
    let request =
        |call: &Arc<rehearsal_proxy::tap::Call>| call.request.get::<SqsRequest>().unwrap().clone();
    witness.calls().iter().map(request).collect()
}
