//! Validates a message that a client sends, alone or in a batch.
//!
//! Error messages imitate the wording of AWS.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::check_range;
use crate::api_error::{ApiError, ErrorCode};
use crate::content::{Attribute, Content, MAX_SIZE, Payload};
use crate::settings::Settings;
use crate::state::{Outgoing, Sent};

/// The fields that `SendMessage` and a `SendMessageBatch` entry have in common.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MessageInput {
    message_body: Option<String>,
    delay_seconds: Option<i64>,
    message_attributes: Option<BTreeMap<String, Value>>,
    message_system_attributes: Option<BTreeMap<String, Value>>,
    message_group_id: Option<String>,
    message_deduplication_id: Option<String>,
}

/// An attribute value in JSON requests and responses.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
#[expect(
    clippy::struct_field_names,
    reason = "the protocol defines these names"
)]
pub(super) struct Value {
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    string_list_values: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_list_values: Option<Vec<String>>,
    data_type: Option<String>,
}

impl From<&Attribute> for Value {
    fn from(attribute: &Attribute) -> Self {
        let (string_value, binary_value) = match &attribute.payload {
            Payload::Text(text) => (Some(text.clone()), None),
            Payload::Binary(bytes) => (None, Some(STANDARD.encode(bytes))),
        };
        Self {
            string_value,
            binary_value,
            string_list_values: None,
            binary_list_values: None,
            data_type: Some(attribute.data_type.clone()),
        }
    }
}

impl Value {
    fn into_attribute(self, name: &str) -> Result<Attribute, ApiError> {
        let invalid = |reason: &str| {
            ApiError::invalid_parameter(format!("The message attribute '{name}' {reason}."))
        };
        if self.string_list_values.is_some_and(|list| !list.is_empty())
            || self.binary_list_values.is_some_and(|list| !list.is_empty())
        {
            return Err(ApiError::new(
                ErrorCode::UnsupportedOperation,
                "Message attribute lists in SendMessage operations are not supported.",
            ));
        }
        let data_type = self
            .data_type
            .ok_or_else(|| invalid("must contain a message attribute type"))?;
        let payload = match (self.string_value, self.binary_value) {
            (Some(text), None) => Payload::Text(text),
            (None, Some(encoded)) => Payload::Binary(
                STANDARD
                    .decode(encoded)
                    .map_err(|_| invalid("must be base64 in BinaryValue"))?,
            ),
            (Some(_), Some(_)) => return Err(invalid("has more than one value")),
            (None, None) => return Err(invalid("must contain a non-empty value of its type")),
        };
        Ok(Attribute { data_type, payload })
    }
}

/// A message that passed validation, except for the checks that depend on the queue's settings.
#[derive(Debug)]
pub(super) struct ValidatedMessage {
    pub(super) outgoing: Outgoing,
    pub(super) result: SendResult,
}

/// The response fields for an accepted message.
#[derive(Clone, Debug, Serialize)]
pub(super) struct SendResult {
    #[serde(rename = "MessageId")]
    id: Uuid,
    #[serde(rename = "MD5OfMessageBody")]
    body: String,
    #[serde(
        rename = "MD5OfMessageAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    attributes: Option<String>,
    #[serde(
        rename = "MD5OfMessageSystemAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    system: Option<String>,
    #[serde(rename = "SequenceNumber", skip_serializing_if = "Option::is_none")]
    sequence: Option<String>,
}

impl SendResult {
    /// Sets the ID and sequence number that the queue assigned.
    pub(super) fn with_assigned_ids(self, sent: Sent) -> Self {
        Self {
            id: sent.id,
            sequence: sent.sequence,
            ..self
        }
    }
}

impl MessageInput {
    /// Estimates how many bytes this message counts toward the batch size limit. The message does
    /// not have to be validated first.
    pub(super) fn estimated_size(&self) -> usize {
        let attributes = self.message_attributes.iter().flatten();
        let attributes: usize = attributes
            .map(|(name, value)| {
                let text = value.string_value.as_ref().map_or(0, String::len);
                let binary = value
                    .binary_value
                    .as_ref()
                    .map_or(0, |encoded| encoded.trim_end_matches('=').len() * 3 / 4);
                let data_type = value.data_type.as_ref().map_or(0, String::len);
                name.len() + data_type + text + binary
            })
            .sum();
        self.message_body.as_ref().map_or(0, String::len) + attributes
    }

    pub(super) fn check(self) -> Result<ValidatedMessage, ApiError> {
        let delay = check_range("DelaySeconds", self.delay_seconds, 0..=900)?;
        check_identifier(
            "MessageDeduplicationId",
            self.message_deduplication_id.as_ref(),
        )?;
        check_identifier("MessageGroupId", self.message_group_id.as_ref())?;
        let body = self
            .message_body
            .ok_or_else(|| ApiError::missing_parameter("MessageBody"))?;
        let attributes = self
            .message_attributes
            .unwrap_or_default()
            .into_iter()
            .map(|(name, value)| {
                let attribute = value.into_attribute(&name)?;
                Ok((name, attribute))
            })
            .collect::<Result<BTreeMap<_, _>, ApiError>>()?;
        let (trace, system) = trace(self.message_system_attributes.unwrap_or_default())?;
        let content = Content::new(body, attributes, trace, self.message_group_id)?;
        let id = Uuid::new_v4();
        let result = SendResult {
            id,
            body: content.body_md5.clone(),
            attributes: crate::content::attributes_md5(
                content
                    .attributes
                    .iter()
                    .map(|(name, attribute)| (name.as_str(), attribute)),
            ),
            system,
            sequence: None,
        };
        Ok(ValidatedMessage {
            outgoing: Outgoing {
                id,
                content: Arc::new(content),
                delay,
                deduplication: self.message_deduplication_id,
            },
            result,
        })
    }
}

const TRACE_HEADER: &str = "AWSTraceHeader";

/// Returns the trace header and the MD5 digest of the system attributes. The trace header is the
/// only system attribute that can be sent.
fn trace(
    mut attributes: BTreeMap<String, Value>,
) -> Result<(Option<String>, Option<String>), ApiError> {
    let Some(value) = attributes.remove(TRACE_HEADER) else {
        return match attributes.keys().next() {
            None => Ok((None, None)),
            Some(name) => Err(not_a_system_attribute(name)),
        };
    };
    if let Some(name) = attributes.keys().next() {
        return Err(not_a_system_attribute(name));
    }
    let attribute = value.into_attribute(TRACE_HEADER)?;
    let digest = crate::content::attributes_md5([(TRACE_HEADER, &attribute)]);
    match (attribute.data_type.as_str(), attribute.payload) {
        ("String", Payload::Text(text)) if !text.is_empty() => Ok((Some(text), digest)),
        _ => Err(ApiError::invalid_parameter(
            "AWSTraceHeader must be a non-empty String.",
        )),
    }
}

fn not_a_system_attribute(name: &str) -> ApiError {
    ApiError::invalid_parameter(format!(
        "Message system attribute name '{name}' is invalid; only AWSTraceHeader can be sent."
    ))
}

fn check_identifier(parameter: &str, value: Option<&String>) -> Result<(), ApiError> {
    match value {
        Some(value)
            if !((1..=128).contains(&value.len())
                && value.bytes().all(|byte| byte.is_ascii_graphic())) =>
        {
            let reason = format!(
                "{parameter} can only include alphanumeric and punctuation characters. 1 to 128 in length."
            );
            Err(ApiError::invalid_value(value, parameter, &reason))
        }
        _ => Ok(()),
    }
}

/// Validates a message against a queue's settings, and fills in its deduplication ID if necessary.
pub(super) fn prepare_for_queue(
    outgoing: &mut Outgoing,
    settings: &Settings,
) -> Result<(), ApiError> {
    let limit = MAX_SIZE.min(settings.max_size as usize);
    if outgoing.content.size() > limit {
        return Err(ApiError::invalid_parameter(format!(
            "One or more parameters are invalid. Reason: Message must be shorter than {limit} bytes."
        )));
    }
    // The grammar mistake is intentional: this is the exact text that AWS returns.
    let wrong_queue_type = "The request include parameter that is not valid for this queue type.";
    let Some(fifo) = settings.fifo else {
        return match &outgoing.deduplication {
            Some(id) => Err(ApiError::invalid_value(
                id,
                "MessageDeduplicationId",
                wrong_queue_type,
            )),
            None => Ok(()),
        };
    };
    if let Some(delay) = outgoing.delay.take_if(|delay| *delay > 0) {
        return Err(ApiError::invalid_value(
            delay,
            "DelaySeconds",
            wrong_queue_type,
        ));
    }
    // A zero delay is treated as unset.
    outgoing.delay = None;
    if outgoing.content.group.is_none() {
        return Err(ApiError::missing_parameter("MessageGroupId"));
    }
    if outgoing.deduplication.is_none() && !fifo.content_based {
        return Err(ApiError::invalid_parameter(
            "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly",
        ));
    }
    let body = outgoing.content.body.as_bytes();
    outgoing
        .deduplication
        .get_or_insert_with(|| crate::content::body_sha256(body));
    Ok(())
}
