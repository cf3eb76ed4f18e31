//! Parses and serializes the AWS JSON 1.0 protocol.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::api_error::{ApiError, ErrorCode};

/// Parses a request. An empty body counts as an empty object.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let body = if body.trim_ascii().is_empty() {
        b"{}"
    } else {
        body
    };
    serde_json::from_slice(body).map_err(|error| {
        ApiError::new(
            ErrorCode::MalformedRequest,
            format!("Cannot parse the request: {error}."),
        )
    })
}

pub(crate) fn render<T: Serialize>(reply: &T) -> Result<Vec<u8>, ApiError> {
    serde_json::to_vec(reply).map_err(|error| {
        ApiError::new(
            ErrorCode::InternalFailure,
            format!("Cannot serialize the response: {error}."),
        )
    })
}

/// Serializes an error response.
pub(crate) fn error(error: &ApiError) -> Vec<u8> {
    serde_json::json!({
        "__type": error.code.json_type(),
        "message": error.message,
    })
    .to_string()
    .into_bytes()
}
