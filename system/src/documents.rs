//! The HTTP client for the document store.

use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use time::OffsetDateTime;

use crate::{config, http};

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
    /// A 429 response, with the delay that it asks for. It does not count toward the job's attempt limit.
    #[error("the document store is rate limiting requests")]
    Throttled(Duration),
    /// Any other unsuccessful response, such as 404.
    #[error("the document store returned HTTP {0}")]
    Rejected(u16),
    /// The document has more than this number of bytes.
    #[error("the document is larger than the limit of {0} bytes")]
    TooLarge(usize),
}

/// A client for the document store.
pub(crate) struct DocumentStore {
    client: reqwest::Client,
    base: reqwest::Url,
    max_bytes: usize,
}

impl DocumentStore {
    pub(crate) fn new(settings: &config::Documents) -> Result<Self, String> {
        let base = http::parse_base_url(&settings.document_store_url)?;
        let client = http::client(&[&base], settings.document_timeout)
            .build()
            .map_err(crate::error_chain)?;
        Ok(Self {
            client,
            base,
            max_bytes: settings.max_document_bytes,
        })
    }

    pub(crate) async fn read(&self, reference: &str) -> Result<Document, DocumentError> {
        let mut url = self.base.clone();
        url.path_segments_mut()
            .expect("`parse_base_url` accepts only base URLs")
            .pop_if_empty()
            .extend(["documents", reference]);
        let unavailable =
            |error: reqwest::Error| DocumentError::Unavailable(crate::error_chain(error));
        let mut response = self.client.get(url).send().await.map_err(unavailable)?;
        let status = response.status();
        if status.as_u16() == 429 {
            let delay = http::retry_after(response.headers(), OffsetDateTime::now_utc());
            return Err(DocumentError::Throttled(delay));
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
        // Count the bytes as they arrive, because a response need not declare its length.
        let mut content = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unavailable)? {
            if content.len() + chunk.len() > self.max_bytes {
                return Err(DocumentError::TooLarge(self.max_bytes));
            }
            content.extend_from_slice(&chunk);
        }
        Ok(Document {
            media_type,
            content,
        })
    }
}
