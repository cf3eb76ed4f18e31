//! The SQS actions. Each one parses and validates a request, calls the state machine, and builds
//! the response.

mod attributes;
mod batches;
mod messages;
mod move_tasks;
mod outgoing;
mod queues;
mod receive;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::api_error::{ApiError, ErrorCode};
use crate::context::{Probe, Shared};
use crate::json::{parse, render};
use crate::state::Deletion;

/// The client that sent a request.
#[derive(Debug)]
pub(crate) struct Client {
    /// The scheme and host that queue URLs start with for this client.
    pub(crate) base: String,
    /// A probe that detects whether the client is still connected.
    pub(crate) probe: Arc<Probe>,
}

impl Client {
    /// Returns the URL of a queue for this client.
    fn url(&self, shared: &Shared, name: &str) -> String {
        format!("{}/{}/{name}", self.base, shared.config.account)
    }
}

/// The response to an action, with metadata that SQS does not expose.
#[derive(Debug)]
pub(crate) struct ActionResponse {
    /// The JSON body.
    pub(crate) body: Vec<u8>,
    /// The real outcomes of the successful deletions in `body`, separated by commas. As in SQS, a
    /// successful deletion may delete nothing.
    pub(crate) deletions: Option<String>,
}

impl From<Vec<u8>> for ActionResponse {
    fn from(body: Vec<u8>) -> Self {
        Self {
            body,
            deletions: None,
        }
    }
}

/// The response to a deletion, together with the actual outcomes. The client sees every outcome as
/// success, even if the message was not deleted.
#[derive(Debug)]
struct DeleteResponse<R> {
    reply: R,
    outcomes: Vec<Deletion>,
}

impl<R: serde::Serialize> DeleteResponse<R> {
    fn to_response(&self) -> Result<ActionResponse, ApiError> {
        let outcomes: Vec<&str> = self
            .outcomes
            .iter()
            .map(|outcome| outcome.as_str())
            .collect();
        Ok(ActionResponse {
            body: render(&self.reply)?,
            deletions: Some(outcomes.join(", ")),
        })
    }
}

/// Performs one action on a JSON request and returns the JSON response.
pub(crate) async fn perform(
    shared: &Shared,
    client: &Client,
    action: &str,
    body: &[u8],
) -> Result<ActionResponse, ApiError> {
    let body = match action {
        "DeleteMessage" => return messages::delete(shared, &parse(body)?)?.to_response(),
        "DeleteMessageBatch" => return batches::delete(shared, &parse(body)?)?.to_response(),
        "SendMessage" => render(&messages::send(shared, parse(body)?)?),
        "ReceiveMessage" => receive::receive(shared, client, parse(body)?).await,
        "ChangeMessageVisibility" => render(&messages::change_visibility(shared, &parse(body)?)?),
        "SendMessageBatch" => render(&batches::send(shared, parse(body)?)?),
        "ChangeMessageVisibilityBatch" => {
            render(&batches::change_visibility(shared, &parse(body)?)?)
        }
        "CreateQueue" => render(&queues::create(shared, client, parse(body)?)?),
        "GetQueueUrl" => render(&queues::get_url(shared, client, &parse(body)?)?),
        "ListQueues" => render(&queues::list(shared, client, &parse(body)?)?),
        "ListDeadLetterSourceQueues" => render(&queues::list_dead_letter_sources(
            shared,
            client,
            &parse(body)?,
        )?),
        "DeleteQueue" => render(&queues::delete(shared, &parse(body)?)?),
        "PurgeQueue" => render(&queues::purge(shared, &parse(body)?)?),
        "GetQueueAttributes" => render(&attributes::get(shared, &parse(body)?)?),
        "SetQueueAttributes" => render(&attributes::set(shared, parse(body)?)?),
        "TagQueue" => render(&queues::tag(shared, parse(body)?)?),
        "UntagQueue" => render(&queues::untag(shared, parse(body)?)?),
        "ListQueueTags" => render(&queues::list_tags(shared, &parse(body)?)?),
        "StartMessageMoveTask" => render(&move_tasks::start(shared, parse(body)?)?),
        "CancelMessageMoveTask" => render(&move_tasks::cancel(shared, &parse(body)?)?),
        "ListMessageMoveTasks" => render(&move_tasks::list(shared, &parse(body)?)?),
        "AddPermission" | "RemovePermission" => Err(ApiError::new(
            ErrorCode::UnsupportedOperation,
            format!(
                "The rehearsal queue server does not check permissions, so it does not support \
                 {action}. Set the Policy attribute instead."
            ),
        )),
        _ => Err(ApiError::new(
            ErrorCode::InvalidAction,
            format!("The rehearsal queue server does not support the action {action}."),
        )),
    };
    body.map(ActionResponse::from)
}

/// A response without any fields.
#[derive(Debug, serde::Serialize)]
struct Empty {}

/// Returns a required parameter, or an error if it is missing.
fn require<'a, T>(name: &str, value: Option<&'a T>) -> Result<&'a T, ApiError> {
    value.ok_or_else(|| ApiError::missing_parameter(name))
}

/// Returns the queue name in a queue URL. The host is ignored, because a queue can be reached
/// through many hosts.
///
/// The URL must end in `/ACCOUNT/NAME`, or be only the name. If it has another account's ID (12 digits), the queue is
/// not found. On success, this function also records the client's port as a caller of the queue.
fn queue_name_from_url<'a>(shared: &Shared, url: Option<&'a String>) -> Result<&'a str, ApiError> {
    let url = require("QueueUrl", url)?;
    let path = url
        .split_once("://")
        .map_or(url.as_str(), |(_, rest)| rest)
        .trim_end_matches('/');
    let mut parts = path.rsplit('/');
    let name = parts.next().unwrap_or_default();
    match parts.next() {
        account
            if account.is_none_or(|account| account == shared.config.account)
                && !name.is_empty() =>
        {
            shared.callers.record(name);
            Ok(name)
        }
        Some(account) if account.len() == 12 && account.bytes().all(|b| b.is_ascii_digit()) => {
            Err(ApiError::queue_not_found())
        }
        _ => Err(ApiError::new(
            ErrorCode::InvalidAddress,
            format!(
                "The address {url} is not valid for this endpoint; a queue URL ends in /{}/<name>.",
                shared.config.account
            ),
        )),
    }
}

/// Checks that an optional integer is within the range that AWS specifies.
fn check_range(
    name: &str,
    value: Option<i64>,
    range: std::ops::RangeInclusive<u32>,
) -> Result<Option<u32>, ApiError> {
    let Some(value) = value else {
        return Ok(None);
    };
    u32::try_from(value)
        .ok()
        .filter(|value| range.contains(value))
        .map(Some)
        .ok_or_else(|| {
            ApiError::invalid_value(
                value,
                name,
                &format!(
                    "Must be between {} and {}, if provided.",
                    range.start(),
                    range.end()
                ),
            )
        })
}

/// Returns one page of names and the token for the next page. As in SQS, the token is `None` unless
/// the request specified a page size.
fn page<'a>(
    names: impl Iterator<Item = &'a str>,
    size: Option<u32>,
) -> (Vec<&'a str>, Option<String>) {
    let length = size.unwrap_or(1_000) as usize;
    let mut page: Vec<&str> = names.take(length + 1).collect();
    let more = page.len() > length;
    page.truncate(length);
    let token = page
        .last()
        .filter(|_| more && size.is_some())
        .map(|last| URL_SAFE_NO_PAD.encode(last));
    (page, token)
}

/// Decodes a page token. Returns the last name of the previous page.
fn page_start(token: Option<&str>) -> Result<String, ApiError> {
    let Some(token) = token else {
        return Ok(String::new());
    };
    URL_SAFE_NO_PAD
        .decode(token)
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .ok_or_else(|| {
            ApiError::invalid_value(
                token,
                "NextToken",
                "The token was not returned by this server.",
            )
        })
}
