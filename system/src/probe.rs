//! Health probes. A probe is a single GET request with no side effects.

use std::time::Duration;

use crate::http;
use crate::store::dependencies::Dependency;

/// A client for the health endpoints of the dependencies.
pub(crate) struct Probes {
    client: reqwest::Client,
    document_store: reqwest::Url,
    external: reqwest::Url,
}

impl Probes {
    /// Creates probes that request `path` from the document store and from the external service. A
    /// probe fails if it takes longer than `timeout`.
    pub(crate) fn new(
        document_store: &str,
        external: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<Self, String> {
        let probe_url = |url: &str| {
            let mut url = http::parse_base_url(url)?;
            let segments = path.split('/').filter(|segment| !segment.is_empty());
            url.path_segments_mut()
                .expect("`parse_base_url` accepts only base URLs")
                .pop_if_empty()
                .extend(segments);
            Ok::<_, String>(url)
        };
        let document_store = probe_url(document_store)?;
        let external = probe_url(external)?;
        let client = http::client(&[&document_store, &external], timeout)
            .pool_max_idle_per_host(0)
            .build()
            .map_err(crate::error_chain)?;
        Ok(Self {
            client,
            document_store,
            external,
        })
    }

    /// Returns whether the dependency responds with a 2xx status. A gateway in front of a service
    /// that is down may respond with any other.
    pub(crate) async fn is_healthy(&self, dependency: Dependency) -> bool {
        let url = match dependency {
            Dependency::DocumentStore => &self.document_store,
            Dependency::ExternalService => &self.external,
        };
        match self.client.get(url.clone()).send().await {
            Ok(response) => response.status().is_success(),
            Err(_) => false,
        }
    }
}
