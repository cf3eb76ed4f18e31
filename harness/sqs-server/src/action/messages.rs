//! `SendMessage`, `DeleteMessage` and `ChangeMessageVisibility`.

use serde::Deserialize;

use super::outgoing::{MessageInput, SendResult, prepare_for_queue};
use super::{DeleteResponse, Empty, check_range, queue_name_from_url, require};
use crate::api_error::ApiError;
use crate::context::Shared;
use crate::journal::Record;
use crate::receipt::Receipt;
use crate::settings::MAX_VISIBILITY_SECONDS;

#[derive(Debug, Deserialize)]
pub(super) struct SendRequest {
    #[serde(rename = "QueueUrl")]
    queue_url: Option<String>,
    #[serde(flatten)]
    message: MessageInput,
}

pub(super) fn send(shared: &Shared, request: SendRequest) -> Result<SendResult, ApiError> {
    let queue = queue_name_from_url(shared, request.queue_url.as_ref())?.to_owned();
    let checked = request.message.check()?;
    let mut message = checked.outgoing;
    let result = checked.result;
    let mut sent = shared.broker.update(|state, now| {
        prepare_for_queue(&mut message, &state.queue(&queue)?.settings)?;
        let messages = vec![message];
        let sent = state.send(&queue, &messages, now)?;
        Ok((sent, Some(Record::Send { queue, messages })))
    })?;
    Ok(match sent.pop() {
        Some(sent) => result.with_assigned_ids(sent),
        None => result,
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct DeleteRequest {
    queue_url: Option<String>,
    receipt_handle: Option<String>,
}

pub(super) fn delete(
    shared: &Shared,
    request: &DeleteRequest,
) -> Result<DeleteResponse<Empty>, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    let handle = require("ReceiptHandle", request.receipt_handle.as_ref())?;
    shared.broker.update(|state, now| {
        // An unknown queue is reported before an invalid handle.
        state.queue(name)?;
        let receipt = Receipt::parse(handle).ok_or_else(ApiError::invalid_handle)?;
        let outcomes = vec![state.delete(name, receipt, now)?];
        let record = Record::Delete {
            queue: name.to_owned(),
            receipts: vec![receipt],
        };
        let deleted = DeleteResponse {
            reply: Empty {},
            outcomes,
        };
        Ok((deleted, Some(record)))
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ChangeVisibilityRequest {
    queue_url: Option<String>,
    receipt_handle: Option<String>,
    visibility_timeout: Option<i64>,
}

pub(super) fn change_visibility(
    shared: &Shared,
    request: &ChangeVisibilityRequest,
) -> Result<Empty, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    let handle = require("ReceiptHandle", request.receipt_handle.as_ref())?;
    let seconds = check_range(
        "VisibilityTimeout",
        request.visibility_timeout,
        0..=MAX_VISIBILITY_SECONDS,
    )?
    .ok_or_else(|| ApiError::missing_parameter("VisibilityTimeout"))?;
    shared.broker.update(|state, now| {
        // An unknown queue is reported before an invalid handle.
        state.queue(name)?;
        let receipt = Receipt::parse(handle).ok_or_else(ApiError::invalid_handle)?;
        state.change_visibility(name, receipt, seconds, now)?;
        let record = Record::ChangeVisibility {
            queue: name.to_owned(),
            receipts: vec![(receipt, seconds)],
        };
        Ok((Empty {}, Some(record)))
    })
}
