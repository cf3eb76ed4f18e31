//! The SQS proxy, tested with the AWS SDK or a plain socket against a minimal server.

mod calls;
mod queue;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use rehearsal_core::ids::{Caller, Incarnation};
use rehearsal_proxy::intercept::{Gate, Proxy, ProxyContext, Recorder};
use rehearsal_proxy::tls::Tls;
use rehearsal_sqs::proxy as sqs;
use rehearsal_sqs::proxy::SqsRequest;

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

fn context(upstream: SocketAddr, recorder: &Arc<Recorder>) -> ProxyContext {
    ProxyContext {
        caller: Caller::Process(Incarnation {
            role: "worker".into(),
            instance: 1,
            start: 1,
        }),
        dependency: "service".into(),
        upstream,
        listen_ip: Ipv4Addr::LOCALHOST.into(),
        interceptor: recorder.clone(),
        gate: Arc::new(Gate::new()),
        tls: Tls::default(),
    }
}

fn requests(recorder: &Recorder) -> Vec<SqsRequest> {
    let request = |call: &Arc<rehearsal_proxy::intercept::Call>| {
        call.request.get::<SqsRequest>().unwrap().clone()
    };
    recorder.calls().iter().map(request).collect()
}
