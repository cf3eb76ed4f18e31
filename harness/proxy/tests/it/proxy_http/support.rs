//! Builds a proxy's context, and extends `Recorder` with methods that return HTTP data.

use std::net::SocketAddr;
use std::sync::Arc;

use rehearsal_core::call::Side;
use rehearsal_core::ids::{Caller, Incarnation};
use rehearsal_proxy::http::HttpRequest;
use rehearsal_proxy::intercept::{Call, Gate, Interceptor, ProxyContext, Recorded, Recorder};
use rehearsal_proxy::tls::Tls;
pub(crate) use test_support::socket::{Dependency, Peer, with_timeout};

pub(crate) trait HttpRecorderExt {
    fn requests(&self) -> Vec<HttpRequest>;
    fn streams(&self) -> Vec<(Side, u64, Vec<u8>, bool)>;
    fn invalid_announcements(&self) -> Vec<String>;
}

impl HttpRecorderExt for Recorder {
    fn requests(&self) -> Vec<HttpRequest> {
        let request = |call: &Arc<Call>| call.request.get::<HttpRequest>().unwrap().clone();
        self.calls().iter().map(request).collect()
    }

    fn streams(&self) -> Vec<(Side, u64, Vec<u8>, bool)> {
        self.filter_events(|event| match event {
            Recorded::Streamed(side, len, sha256, complete) => Some((side, len, sha256, complete)),
            _ => None,
        })
    }

    fn invalid_announcements(&self) -> Vec<String> {
        self.filter_events(|event| match event {
            Recorded::InvalidAnnouncement(reason) => Some(reason),
            _ => None,
        })
    }
}

pub(crate) fn caller() -> Caller {
    Caller::Process(Incarnation {
        role: "worker".into(),
        instance: 1,
        start: 1,
    })
}

pub(crate) fn context(upstream: SocketAddr, interceptor: &Arc<Recorder>) -> ProxyContext {
    let interceptor: Arc<dyn Interceptor> = interceptor.clone();
    ProxyContext {
        caller: caller(),
        dependency: "service".into(),
        upstream,
        listen_ip: std::net::Ipv4Addr::LOCALHOST.into(),
        interceptor,
        gate: Arc::new(Gate::new()),
        tls: Tls::default(),
    }
}
