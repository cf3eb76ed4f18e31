//! Handles `POST /jobs`, which creates a job.

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Api, Unavailable, canonical, problem};
use crate::store::jobs::Submitted;

const MAX_KEY_LEN: usize = 255;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    /// The name under which the document is kept in the document store.
    document: String,
    /// Arbitrary client data, returned with the job's status.
    #[serde(default)]
    metadata: Option<Value>,
}

/// Creates a job and returns the job ID after the transaction commits.
///
/// Repeating a request with the same idempotency key returns the same job.
pub(super) async fn submit(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Unavailable> {
    let key = headers
        .get("idempotency-key")
        .and_then(|value| value.to_str().ok());
    let Some(key) = key.filter(|key| !key.is_empty() && key.len() <= MAX_KEY_LEN) else {
        return Ok(problem(
            StatusCode::BAD_REQUEST,
            "the `Idempotency-Key` header is required and must be 1 to 255 ASCII characters",
        ));
    };
    let (request, json) = match parse_request(&body) {
        Ok(parsed) => parsed,
        Err(reason) => return Ok(problem(StatusCode::BAD_REQUEST, &reason)),
    };
    let digest = canonical::digest(&json);
    let submitted = api
        .store
        .submit(key, &digest, &request.document, request.metadata.as_ref())
        .await?;
    Ok(match submitted {
        Submitted::New(job) | Submitted::Existing(job) => (
            StatusCode::ACCEPTED,
            Json(json!({ "job_id": job, "state_url": format!("/jobs/{job}") })),
        )
            .into_response(),
        Submitted::Conflict => problem(
            StatusCode::UNPROCESSABLE_ENTITY,
            "this `Idempotency-Key` was already used for a different request",
        ),
    })
}

fn parse_request(body: &[u8]) -> Result<(Request, Value), String> {
    let json: Value = serde_json::from_slice(body)
        .map_err(|error| format!("the body is not valid JSON: {error}"))?;
    if canonical::contains_nul(&json) {
        return Err("the body contains a NUL character".into());
    }
    let request =
        Request::deserialize(&json).map_err(|error| format!("invalid request body: {error}"))?;
    if request.document.is_empty() {
        return Err("`document` must not be empty".into());
    }
    Ok((request, json))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_document_with_metadata() {
        let (request, _) = parse_request(br#"{"document":"M1","metadata":{"page":1}}"#).unwrap();
        assert_eq!(request.document, "M1");
        assert!(request.metadata.is_some());
    }

    #[test]
    fn rejects_invalid_bodies() {
        let bodies: [&[u8]; 5] = [
            b"",
            b"{}",
            br#"{"document":""}"#,
            br#"{"document":"M1","x":1}"#,
            br#"{"document":"\u0000"}"#,
        ];
        for body in bodies {
            assert!(
                parse_request(body).is_err(),
                "{}",
                String::from_utf8_lossy(body)
            );
        }
    }
}
