//! The HTTP client for the document store.

use std::time::Duration;

use reqwest::header::CONTENT_TYPE;

use crate::http;

/// A document's media type and raw bytes.
#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) media_type: String,
    pub(crate) content: Vec<u8>,
}

/// An error reading a document.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DocumentError {
    /// A network error or a 5xx response. A retry may succeed.
    #[error("the document store is unavailable: {0}")]
    Unavailable(String),
    /// A 429 response. It does not count toward the job's attempt limit.
    #[error("the document store is rate limiting requests")]
    Throttled,
    /// Any other unsuccessful response, such as 404.
    #[error("the document store returned HTTP {0}")]
    Rejected(u16),
}

/// A client for the document store.
pub(crate) struct DocumentStore {
    client: reqwest::Client,
    base: reqwest::Url,
}

impl DocumentStore {
    /// Creates a client for the store at `url`. `timeout` applies to each read.
    pub(crate) fn new(url: &str, timeout: Duration) -> Result<Self, String> {
        let base = http::parse_base_url(url)?;
        let client = http::client(&[&base], timeout)
            .build()
            .map_err(crate::error_chain)?;
        Ok(Self { client, base })
    }

    pub(crate) async fn read(&self, reference: &str) -> Result<Document, DocumentError> {
        let mut url = self.base.clone();
        url.path_segments_mut()
            .expect("`parse_base_url` accepts only base URLs")
            .pop_if_empty()
            .extend(["documents", reference]);
        let unavailable =
            |error: reqwest::Error| DocumentError::Unavailable(crate::error_chain(error));
        let response = self.client.get(url).send().await.map_err(unavailable)?;
        let status = response.status();
        if status.as_u16() == 429 {
            return Err(DocumentError::Throttled);
        }
        if status.is_server_error() {
            return Err(DocumentError::Unavailable(format!("HTTP {status}")));
        }
        if !status.is_success() {
            return Err(DocumentError::Rejected(status.as_u16()));
        }
        let media_type = response
            .headers()
            .get(CONTENT_TYPE)
            .and_then(|value| value.to_str().ok())
            .unwrap_or("application/octet-stream")
            .to_owned();
        let content = response.bytes().await.map_err(unavailable)?.to_vec();
        Ok(Document {
            media_type,
            content,
        })
    }
}
