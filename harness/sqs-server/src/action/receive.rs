//! `ReceiveMessage`, including the selection of attributes to return.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::outgoing::Value;
use super::{Client, check_range, queue_name_from_url};
use crate::api_error::{ApiError, ErrorCode};
use crate::broker::ReceiveOptions;
use crate::content::Attribute;
use crate::context::Shared;
use crate::json::render;
use crate::settings::MAX_VISIBILITY_SECONDS;
use crate::state::{Delivery, Message};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Receive {
    queue_url: Option<String>,
    max_number_of_messages: Option<i64>,
    visibility_timeout: Option<i64>,
    wait_time_seconds: Option<i64>,
    attribute_names: Option<Vec<String>>,
    message_system_attribute_names: Option<Vec<String>>,
    message_attribute_names: Option<Vec<String>>,
    /// An ID that lets a client retry a receive on a FIFO queue and get the same messages. Standard
    /// queues ignore it.
    #[serde(rename = "ReceiveRequestAttemptId")]
    attempt: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ReceiveResponse<'a> {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<ReceivedMessage<'a>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ReceivedMessage<'a> {
    message_id: Uuid,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_md5: &'a str,
    body: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(
        rename = "MD5OfMessageAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    attributes_md5: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: BTreeMap<&'a str, Value>,
}

/// The system attributes that a client can request. The last three are for FIFO queues, but
/// standard queues also support `MessageGroupId`.
const SYSTEM_ATTRIBUTES: [&str; 9] = [
    "AWSTraceHeader",
    "ApproximateFirstReceiveTimestamp",
    "ApproximateReceiveCount",
    "DeadLetterQueueSourceArn",
    "SenderId",
    "SentTimestamp",
    "MessageGroupId",
    "MessageDeduplicationId",
    "SequenceNumber",
];

pub(super) async fn receive(
    shared: &Shared,
    client: &Client,
    request: Receive,
) -> Result<Vec<u8>, ApiError> {
    let queue = queue_name_from_url(shared, request.queue_url.as_ref())?.to_owned();
    let max = check_range(
        "MaxNumberOfMessages",
        request.max_number_of_messages,
        1..=10,
    )?
    .unwrap_or(1);
    let options = ReceiveOptions {
        queue,
        max: max as usize,
        visibility: check_range(
            "VisibilityTimeout",
            request.visibility_timeout,
            0..=MAX_VISIBILITY_SECONDS,
        )?,
        wait: check_range("WaitTimeSeconds", request.wait_time_seconds, 0..=20)?,
        attempt: request.attempt,
    };
    // `AttributeNames` is the deprecated name for `MessageSystemAttributeNames`. A request may use
    // both.
    let system: Vec<String> = [
        request.attribute_names,
        request.message_system_attribute_names,
    ]
    .into_iter()
    .flatten()
    .flatten()
    .collect();
    for name in &system {
        if name != "All" && !SYSTEM_ATTRIBUTES.contains(&name.as_str()) {
            return Err(ApiError::new(
                ErrorCode::InvalidAttributeName,
                format!("Unknown Attribute {name}."),
            ));
        }
    }
    let custom = request.message_attribute_names.unwrap_or_default();
    let deliveries = shared
        .broker
        .receive(options, || client.probe.is_connected())
        .await?;
    let messages = deliveries
        .iter()
        .map(|delivery| render_message(delivery, shared, &system, &custom))
        .collect();
    render(&ReceiveResponse { messages })
}

fn render_message<'a>(
    delivery: &'a Delivery,
    shared: &Shared,
    system: &[String],
    custom: &[String],
) -> ReceivedMessage<'a> {
    let message = &delivery.message;
    let all = system.iter().any(|name| name == "All");
    let requested: BTreeMap<&str, &Attribute> = message
        .content
        .attributes
        .iter()
        .filter(|(name, _)| custom.iter().any(|pattern| matches(pattern, name)))
        .map(|(name, attribute)| (name.as_str(), attribute))
        .collect();
    ReceivedMessage {
        message_id: message.id,
        receipt_handle: delivery.receipt.to_string(),
        body_md5: &message.content.body_md5,
        body: &message.content.body,
        attributes: SYSTEM_ATTRIBUTES
            .into_iter()
            .filter(|name| all || system.iter().any(|requested| requested == name))
            .filter_map(|name| Some((name, system_value(message, shared, name)?)))
            .collect(),
        // The digest covers only the returned attributes, so that the client can verify it.
        attributes_md5: crate::content::attributes_md5(requested.clone()),
        message_attributes: requested
            .into_iter()
            .map(|(name, attribute)| (name, attribute.into()))
            .collect(),
    }
}

/// Returns whether an attribute name matches `pattern`. `All` and `.*` match every name, and
/// `prefix.*` matches names that start with `prefix`.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern {
        "All" | ".*" => true,
        _ => match pattern.strip_suffix(".*") {
            Some(prefix) => name.starts_with(prefix),
            None => pattern == name,
        },
    }
}

fn system_value(message: &Message, shared: &Shared, name: &str) -> Option<String> {
    match name {
        "AWSTraceHeader" => message.content.trace.clone(),
        "ApproximateFirstReceiveTimestamp" => {
            message.first_received.map(|at| at.millis().to_string())
        }
        "ApproximateReceiveCount" => Some(message.receives.to_string()),
        "DeadLetterQueueSourceArn" => message.source.clone(),
        "SenderId" => Some(shared.config.account.clone()),
        "SentTimestamp" => Some(message.sent.millis().to_string()),
        "MessageGroupId" => message.content.group.clone(),
        "MessageDeduplicationId" => message.deduplication.clone(),
        "SequenceNumber" => message.sequence.clone(),
        _ => None,
    }
}
