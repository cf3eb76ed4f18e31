//! The HTTP client for the external service. Each job sends the service one request that has a side
//! effect, called the *write*.
//!
//! The client never retries or follows redirects. It also opens a new connection for each request.
//! A reused connection could close mid-request and leave the write's outcome unknown.

use std::error::Error;
use std::io::ErrorKind;
use std::time::Duration;

use reqwest::header::HeaderName;
use serde_json::json;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::http;

/// The outcome of a request to the external service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    /// The write was performed.
    Performed(String),
    /// The write was not performed and can be retried.
    NotPerformed(String),
    /// The service rate-limited the request, and asks for this delay. This does not count toward
    /// the job's attempt limit.
    Throttled(String, Duration),
    /// The service rejected the request with a 4xx status.
    Rejected(String),
    /// The write may have been performed, so it must not be retried.
    Unknown(String),
}

/// A client for the external service.
pub(crate) struct ExternalService {
    client: reqwest::Client,
    url: reqwest::Url,
    not_performed: Vec<u16>,
    /// The header that carries the job ID as an idempotency key.
    idempotency_header: Option<HeaderName>,
}

impl ExternalService {
    /// Creates a client for the service at `url`. `not_performed` lists the status codes that
    /// guarantee that no write happened.
    pub(crate) fn new(
        url: &str,
        timeout: Duration,
        not_performed: &[u16],
        idempotency_header: &str,
    ) -> Result<Self, String> {
        let idempotency_header = match idempotency_header {
            "" => None,
            name => Some(
                HeaderName::try_from(name).map_err(|_| format!("invalid header name `{name}`"))?,
            ),
        };
        let mut url = http::parse_base_url(url)?;
        url.path_segments_mut()
            .expect("`parse_base_url` accepts only base URLs")
            .pop_if_empty()
            .push("notifications");
        let client = http::client(&[&url], timeout)
            .pool_max_idle_per_host(0)
            .build()
            .map_err(crate::error_chain)?;
        Ok(Self {
            client,
            url,
            not_performed: not_performed.to_vec(),
            idempotency_header,
        })
    }

    /// Notifies the service that the text of `job` has been extracted.
    pub(crate) async fn notify(
        &self,
        job: Uuid,
        document: &str,
        characters: usize,
    ) -> WriteOutcome {
        let mut request = self.client.post(self.url.clone());
        if let Some(header) = &self.idempotency_header {
            request = request.header(header, job.to_string());
        }
        let request =
            request.json(&json!({ "job_id": job, "document": document, "characters": characters }));
        match request.send().await {
            Ok(response) => {
                let delay = http::retry_after(response.headers(), OffsetDateTime::now_utc());
                classify(response.status().as_u16(), delay, &self.not_performed)
            }
            Err(error) if is_connection_refused(&error) => {
                WriteOutcome::NotPerformed("connection refused".into())
            }
            // The request is sent only after the handshake. Without this case, an expired
            // certificate would quarantine every job.
            Err(error) if error.is_connect() && http::uses_tls(&self.url) => {
                WriteOutcome::NotPerformed(crate::error_chain(error))
            }
            Err(error) => WriteOutcome::Unknown(crate::error_chain(error)),
        }
    }
}

/// Maps a status code to the outcome of the write.
fn classify(status: u16, retry_after: Duration, not_performed: &[u16]) -> WriteOutcome {
    let detail = format!("HTTP {status}");
    match status {
        200..=299 => WriteOutcome::Performed(detail),
        429 if not_performed.contains(&429) => WriteOutcome::Throttled(detail, retry_after),
        declared if not_performed.contains(&declared) => WriteOutcome::NotPerformed(detail),
        400..=499 => WriteOutcome::Rejected(detail),
        _ => WriteOutcome::Unknown(detail),
    }
}

/// Returns whether the connection was refused, in which case the request was never sent.
fn is_connection_refused(error: &reqwest::Error) -> bool {
    let mut cause = error.source();
    while let Some(inner) = cause {
        if let Some(io) = inner.downcast_ref::<std::io::Error>() {
            return io.kind() == ErrorKind::ConnectionRefused;
        }
        cause = inner.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOT_PERFORMED: [u16; 2] = [429, 503];

    fn classify(status: u16, not_performed: &[u16]) -> WriteOutcome {
        super::classify(status, Duration::ZERO, not_performed)
    }

    #[test]
    fn success_is_performed() {
        for status in [200, 201, 202, 204] {
            assert!(matches!(
                classify(status, &NOT_PERFORMED),
                WriteOutcome::Performed(_)
            ));
        }
    }

    #[test]
    fn declared_codes_are_not_performed() {
        assert!(matches!(
            classify(503, &NOT_PERFORMED),
            WriteOutcome::NotPerformed(_)
        ));
        assert!(matches!(
            classify(429, &NOT_PERFORMED),
            WriteOutcome::Throttled(..)
        ));
        assert!(matches!(
            classify(409, &[409]),
            WriteOutcome::NotPerformed(_)
        ));
    }

    #[test]
    fn other_client_errors_are_rejections() {
        for status in [400, 404, 409, 422] {
            assert!(matches!(
                classify(status, &NOT_PERFORMED),
                WriteOutcome::Rejected(_)
            ));
        }
        assert!(matches!(classify(429, &[503]), WriteOutcome::Rejected(_)));
    }

    #[test]
    fn everything_else_is_unknown() {
        for status in [302, 500, 502, 504, 599] {
            assert!(matches!(
                classify(status, &NOT_PERFORMED),
                WriteOutcome::Unknown(_)
            ));
        }
        assert!(matches!(classify(503, &[]), WriteOutcome::Unknown(_)));
    }

    fn client(address: &str, timeout: Duration) -> ExternalService {
        ExternalService::new(&format!("http://{address}"), timeout, &NOT_PERFORMED, "").unwrap()
    }

    #[tokio::test]
    async fn refused_connection_is_not_performed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let outcome = client(&address, Duration::from_secs(5))
            .notify(Uuid::nil(), "M1", 1)
            .await;
        assert!(
            matches!(outcome, WriteOutcome::NotPerformed(_)),
            "{outcome:?}"
        );
    }

    #[tokio::test]
    async fn failed_handshake_is_not_performed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let service = ExternalService::new(&url, Duration::from_secs(5), &[], "").unwrap();
        let hang_up = async { drop(listener.accept().await) };
        let (outcome, ()) = tokio::join!(service.notify(Uuid::nil(), "M1", 1), hang_up);
        assert!(
            matches!(outcome, WriteOutcome::NotPerformed(_)),
            "{outcome:?}"
        );
    }

    #[tokio::test]
    async fn closed_connection_is_unknown_and_not_retried() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let mut requests = 0;
            while let Ok(Ok((connection, _))) =
                tokio::time::timeout(Duration::from_millis(200), listener.accept()).await
            {
                requests += 1;
                connection.readable().await.unwrap();
            }
            requests
        });
        let outcome = client(&address, Duration::from_secs(5))
            .notify(Uuid::nil(), "M1", 1)
            .await;
        assert!(matches!(outcome, WriteOutcome::Unknown(_)), "{outcome:?}");
        assert_eq!(server.await.unwrap(), 1);
    }
}
