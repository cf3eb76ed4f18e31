//! Batch actions. A batch has up to ten entries, which succeed or fail independently.
//!
//! Error messages imitate the wording of AWS.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::outgoing::{MessageInput, SendResult, prepare_for_queue};
use super::{DeleteResponse, check_range, queue_name_from_url, require};
use crate::api_error::{ApiError, ErrorCode};
use crate::content::MAX_SIZE;
use crate::context::Shared;
use crate::journal::Record;
use crate::receipt::Receipt;
use crate::settings::MAX_VISIBILITY_SECONDS;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Batch<E> {
    queue_url: Option<String>,
    entries: Option<Vec<E>>,
}

/// The result of each entry in a batch.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct BatchResponse<S> {
    successful: Vec<S>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failed: Vec<Failed>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Failed {
    id: String,
    sender_fault: bool,
    code: &'static str,
    message: String,
}

impl Failed {
    fn new(id: String, error: ApiError) -> Self {
        Self {
            id,
            sender_fault: error.code.fault_type() == "Sender",
            code: error.code.query_code(),
            message: error.message,
        }
    }
}

/// A successful entry that has no result data.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Succeeded {
    id: String,
}

impl<S> BatchResponse<S> {
    fn new() -> Self {
        Self {
            successful: Vec::new(),
            failed: Vec::new(),
        }
    }
}

/// Validates the number of entries and their IDs. An error fails the whole batch.
fn check_ids<'a>(ids: impl ExactSizeIterator<Item = &'a Option<String>>) -> Result<(), ApiError> {
    let count = ids.len();
    if count == 0 {
        return Err(ApiError::new(
            ErrorCode::EmptyBatchRequest,
            "There should be at least one entry in the request.",
        ));
    }
    if count > 10 {
        return Err(ApiError::new(
            ErrorCode::TooManyEntriesInBatchRequest,
            format!("Maximum number of entries per request are 10. You have sent {count}."),
        ));
    }
    let mut seen = BTreeSet::new();
    for id in ids {
        let id = require("Id", id.as_ref())?;
        let well_formed = (1..=80).contains(&id.len())
            && id
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
        if !well_formed {
            return Err(ApiError::new(
                ErrorCode::InvalidBatchEntryId,
                "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at most 80 letters long.",
            ));
        }
        if !seen.insert(id) {
            return Err(ApiError::new(
                ErrorCode::BatchEntryIdsNotDistinct,
                format!("Id {id} repeated."),
            ));
        }
    }
    Ok(())
}

#[derive(Debug, Deserialize)]
pub(super) struct SendEntry {
    #[serde(rename = "Id")]
    id: Option<String>,
    #[serde(flatten)]
    message: MessageInput,
}

#[derive(Debug, Serialize)]
pub(super) struct SentEntry {
    #[serde(rename = "Id")]
    id: String,
    #[serde(flatten)]
    result: SendResult,
}

pub(super) fn send(
    shared: &Shared,
    request: Batch<SendEntry>,
) -> Result<BatchResponse<SentEntry>, ApiError> {
    let queue = queue_name_from_url(shared, request.queue_url.as_ref())?.to_owned();
    let entries = request.entries.unwrap_or_default();
    check_ids(entries.iter().map(|entry| &entry.id))?;
    let size: usize = entries
        .iter()
        .map(|entry| entry.message.estimated_size())
        .sum();
    if size > MAX_SIZE {
        return Err(ApiError::new(
            ErrorCode::BatchRequestTooLong,
            format!(
                "Batch requests cannot be longer than {MAX_SIZE} bytes. You have sent {size} bytes."
            ),
        ));
    }
    let checked: Vec<_> = entries
        .into_iter()
        .map(|entry| (entry.id.unwrap_or_default(), entry.message.check()))
        .collect();
    shared.broker.update(|state, now| {
        let settings = &state.queue(&queue)?.settings;
        let mut response = BatchResponse::new();
        let mut messages = Vec::new();
        let mut accepted = Vec::new();
        for (id, checked) in checked {
            let validated = checked.and_then(|mut checked| {
                prepare_for_queue(&mut checked.outgoing, settings)?;
                Ok(checked)
            });
            match validated {
                Ok(checked) => {
                    messages.push(checked.outgoing);
                    accepted.push((id, checked.result));
                }
                Err(error) => response.failed.push(Failed::new(id, error)),
            }
        }
        let sent = state.send(&queue, &messages, now)?;
        let results = accepted
            .into_iter()
            .zip(sent)
            .map(|((id, result), sent)| SentEntry {
                id,
                result: result.with_assigned_ids(sent),
            });
        response.successful.extend(results);
        let record = (!messages.is_empty()).then_some(Record::Send { queue, messages });
        Ok((response, record))
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ReceiptEntry {
    id: Option<String>,
    receipt_handle: Option<String>,
    visibility_timeout: Option<i64>,
}

impl ReceiptEntry {
    fn receipt(&self) -> Result<Receipt, ApiError> {
        let handle = require("ReceiptHandle", self.receipt_handle.as_ref())?;
        Receipt::parse(handle).ok_or_else(ApiError::invalid_handle)
    }
}

/// Applies `act` to each entry. Returns the batch response and the successful results, which the
/// caller writes to the journal.
fn for_each_entry<D>(
    entries: &[ReceiptEntry],
    mut act: impl FnMut(&ReceiptEntry) -> Result<D, ApiError>,
) -> (BatchResponse<Succeeded>, Vec<D>) {
    let mut response = BatchResponse::new();
    let mut done = Vec::new();
    for entry in entries {
        let id = entry.id.clone().unwrap_or_default();
        match act(entry) {
            Ok(value) => {
                done.push(value);
                response.successful.push(Succeeded { id });
            }
            Err(error) => response.failed.push(Failed::new(id, error)),
        }
    }
    (response, done)
}

pub(super) fn delete(
    shared: &Shared,
    request: &Batch<ReceiptEntry>,
) -> Result<DeleteResponse<BatchResponse<Succeeded>>, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    let entries = request.entries.as_deref().unwrap_or_default();
    check_ids(entries.iter().map(|entry| &entry.id))?;
    shared.broker.update(|state, now| {
        state.queue(name)?;
        let (reply, done) = for_each_entry(entries, |entry| {
            let receipt = entry.receipt()?;
            Ok((receipt, state.delete(name, receipt, now)?))
        });
        let (receipts, outcomes): (Vec<_>, Vec<_>) = done.into_iter().unzip();
        let queue = name.to_owned();
        let record = (!receipts.is_empty()).then_some(Record::Delete { queue, receipts });
        Ok((DeleteResponse { reply, outcomes }, record))
    })
}

pub(super) fn change_visibility(
    shared: &Shared,
    request: &Batch<ReceiptEntry>,
) -> Result<BatchResponse<Succeeded>, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    let entries = request.entries.as_deref().unwrap_or_default();
    check_ids(entries.iter().map(|entry| &entry.id))?;
    shared.broker.update(|state, now| {
        state.queue(name)?;
        let (response, receipts) = for_each_entry(entries, |entry| {
            let receipt = entry.receipt()?;
            let seconds = check_range(
                "VisibilityTimeout",
                entry.visibility_timeout,
                0..=MAX_VISIBILITY_SECONDS,
            )?
            .ok_or_else(|| ApiError::missing_parameter("VisibilityTimeout"))?;
            state.change_visibility(name, receipt, seconds, now)?;
            Ok((receipt, seconds))
        });
        let queue = name.to_owned();
        let record = (!receipts.is_empty()).then_some(Record::ChangeVisibility { queue, receipts });
        Ok((response, record))
    })
}
