//! The SQS proxy, tested with the AWS SDK or a plain socket against a minimal server.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod calls;
mod queue;

use std::sync::Arc;

use rehearsal_proxy::intercept::{Proxy, Recorder};
use rehearsal_sqs::proxy as sqs;
use rehearsal_sqs::proxy::SqsRequest;

use crate::proxy_http::support::context;
use queue::Queue;

/// A proxy in front of the minimal queue server.
struct Fixture {
    recorder: Arc<Recorder>,
    queue: Queue,
    proxy: Proxy,
}

impl Fixture {
    async fn new() -> Self {
        let queue = Queue::start().await;
        let recorder = Recorder::new();
        let proxy = sqs::open(context(queue.address, &recorder), Arc::default())
            .await
            .unwrap();
        Self {
            recorder,
            queue,
            proxy,
        }
    }

    fn sdk(&self) -> aws_sdk_sqs::Client {
        queue::sdk(self.proxy.address())
    }

    /// Returns the queue URL that clients of the proxy see.
    fn url(&self) -> String {
        format!("http://{}/000000000000/jobs", self.proxy.address())
    }

    fn requests(&self) -> Vec<SqsRequest> {
        requests(&self.recorder)
    }
}

fn requests(recorder: &Recorder) -> Vec<SqsRequest> {
    let request = |call: &Arc<rehearsal_proxy::intercept::Call>| {
        call.request.get::<SqsRequest>().unwrap().clone()
    };
    recorder.calls().iter().map(request).collect()
}
