//! The SQS tap between a real SDK (or a plain socket) and a server that speaks just
//! enough of the protocol.
#![allow(
    clippy::unwrap_used,
    reason = "all of this is tests, not only what is marked so"
)]

mod calls;
mod queue;

use std::sync::Arc;

use rehearsal_proxy::tap::{Recorder, Tap};
use rehearsal_sqs::proxy as sqs;
use rehearsal_sqs::proxy::SqsRequest;

use crate::tap_http::witness::context;
use queue::Queue;

/// A tap in front of a small queue server.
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

    /// The queue's URL as clients of the tap know it.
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
