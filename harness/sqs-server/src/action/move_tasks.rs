//! Actions that start, list and cancel message move tasks.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{check_range, require};
use crate::api_error::{ApiError, ErrorCode};
use crate::context::Shared;
use crate::journal::Record;
use crate::state::Status;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Start {
    source_arn: Option<String>,
    destination_arn: Option<String>,
    max_number_of_messages_per_second: Option<i64>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Started {
    task_handle: String,
}

pub(super) fn start(shared: &Shared, request: Start) -> Result<Started, ApiError> {
    let source = require("SourceArn", request.source_arn.as_ref())?.clone();
    let destination = request.destination_arn;
    let rate = check_range(
        "MaxNumberOfMessagesPerSecond",
        request.max_number_of_messages_per_second,
        1..=500,
    )?;
    let id = Uuid::new_v4();
    shared.broker.update(|state, now| {
        state.start_move_task(id, &source, destination.as_deref(), rate, now)?;
        let record = Record::StartTransfer {
            id,
            source,
            destination,
            rate,
        };
        Ok(((), Some(record)))
    })?;
    Ok(Started {
        task_handle: handle(id),
    })
}

fn handle(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id.as_bytes())
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Cancel {
    task_handle: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Cancelled {
    approximate_number_of_messages_moved: u64,
}

pub(super) fn cancel(shared: &Shared, request: &Cancel) -> Result<Cancelled, ApiError> {
    let handle = require("TaskHandle", request.task_handle.as_ref())?;
    let id = URL_SAFE_NO_PAD
        .decode(handle)
        .ok()
        .and_then(|bytes| Uuid::from_slice(&bytes).ok())
        .ok_or_else(|| ApiError::new(ErrorCode::ResourceNotFound, "Task does not exist."))?;
    shared.broker.update(|state, now| {
        let moved = state.cancel_move_task(id, now)?;
        let reply = Cancelled {
            approximate_number_of_messages_moved: moved,
        };
        Ok((reply, Some(Record::CancelTransfer { id })))
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListTasks {
    source_arn: Option<String>,
    max_results: Option<i64>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedTasks {
    results: Vec<Task>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
#[expect(
    clippy::struct_field_names,
    reason = "the protocol defines these names"
)]
struct Task {
    #[serde(skip_serializing_if = "Option::is_none")]
    task_handle: Option<String>,
    status: &'static str,
    source_arn: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    destination_arn: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_number_of_messages_per_second: Option<u32>,
    approximate_number_of_messages_moved: u64,
    approximate_number_of_messages_to_move: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_reason: Option<String>,
    started_timestamp: u64,
}

pub(super) fn list(shared: &Shared, request: &ListTasks) -> Result<ListedTasks, ApiError> {
    let source = require("SourceArn", request.source_arn.as_ref())?;
    let count = check_range("MaxResults", request.max_results, 1..=10)?.unwrap_or(1);
    shared.broker.read(|state, now| {
        state.advance_all(now);
        let results = state
            .move_tasks_for(source)?
            .into_iter()
            .take(count as usize)
            .map(|task| Task {
                // Only running tasks have a handle, because other tasks cannot be canceled.
                task_handle: (task.status == Status::Running).then(|| handle(task.id)),
                status: task.status.as_str(),
                source_arn: source.clone(),
                destination_arn: task.destination.as_ref().map(|name| state.config.arn(name)),
                max_number_of_messages_per_second: task.rate,
                approximate_number_of_messages_moved: task.moved,
                approximate_number_of_messages_to_move: task.to_move,
                failure_reason: task.failure.clone(),
                started_timestamp: task.started.millis(),
            })
            .collect();
        Ok(ListedTasks { results })
    })
}
