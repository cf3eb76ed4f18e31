//! Handles `GET /jobs/{id}`, which reports the status of a job.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use uuid::Uuid;

use super::{Api, Unavailable, problem};

/// Returns the job's current status from the database.
pub(super) async fn status(
    State(api): State<Api>,
    Path(job): Path<String>,
) -> Result<Response, Unavailable> {
    let not_found = || problem(StatusCode::NOT_FOUND, "job not found");
    let Ok(job) = Uuid::parse_str(&job) else {
        return Ok(not_found());
    };
    let Some(status) = api.store.status(job).await? else {
        return Ok(not_found());
    };
    let mut response = json!({ "job_id": job, "state": status.state });
    if let Some(label) = status.label {
        response["label"] = label.into();
    }
    if let Some(text) = status.text {
        response["text"] = text.into();
    }
    if let Some(error) = status.error {
        response["error"] = error.into();
    }
    if let Some(metadata) = status.metadata {
        response["metadata"] = metadata;
    }
    Ok(Json(response).into_response())
}
