//! The legacy AWS query protocol, which uses form-encoded requests and XML responses. Each request
//! is converted to the equivalent JSON request.

mod xml;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::action::{self, Client};
use crate::api_error::{ApiError, ErrorCode};
use crate::context::Shared;

pub(crate) use self::xml::{error, render};

/// A response before it is rendered as XML.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(super) action: String,
    pub(super) members: Value,
}

/// Performs the action that a form-encoded body or a query string describes.
pub(crate) async fn handle(
    shared: &Shared,
    client: &Client,
    parameters: &str,
    body: &[u8],
) -> Result<Reply, ApiError> {
    let mut form = Form::default();
    form.read(parameters.as_bytes())?;
    form.read(body)?;
    let action = form
        .take("Action")
        .ok_or_else(|| ApiError::missing_parameter("Action"))?;
    let mut request = form.into_request();
    // In this protocol, the request path can also name the queue.
    if !request.contains_key("QueueUrl") && client.path.trim_matches('/').contains('/') {
        let url = format!("{}{}", client.base, client.path);
        request.insert("QueueUrl".to_owned(), Value::String(url));
    }
    let request = Value::Object(request).to_string();
    let reply = action::perform(shared, client, &action, request.as_bytes()).await?;
    let members = serde_json::from_slice(&reply.body).map_err(|error| {
        ApiError::new(
            ErrorCode::InternalFailure,
            format!("Cannot convert the response to XML: {error}."),
        )
    })?;
    Ok(Reply { action, members })
}

/// The parameters of a form, stored as a tree. For example, `Tag.1.Key` is the path `Tag`, `1`,
/// `Key`.
#[derive(Debug, Default)]
struct Form(Node);

#[derive(Debug, Default)]
struct Node {
    value: Option<String>,
    /// The children, keyed by `(number, name)` so that `10` sorts after `9`. The number is 0 if the
    /// name is not numeric.
    children: BTreeMap<(u32, String), Node>,
}

impl Form {
    fn read(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
        for pair in bytes.split(|byte| *byte == b'&') {
            let mut halves = pair.splitn(2, |byte| *byte == b'=');
            let name = decode(halves.next().unwrap_or_default())?;
            let value = decode(halves.next().unwrap_or_default())?;
            // Limit the depth to guard against malicious input. No SQS parameter has more than six
            // levels.
            if name.is_empty() || name.split('.').count() > 8 {
                continue;
            }
            let mut node = &mut self.0;
            for part in name.split('.') {
                let number = part.parse().unwrap_or(0);
                node = node.children.entry((number, part.to_owned())).or_default();
            }
            node.value = Some(value);
        }
        Ok(())
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.0.children.remove(&(0, name.to_owned()))?.value
    }

    fn into_request(self) -> Map<String, Value> {
        self.0.into_members()
    }
}

/// Parameters that are numbers in JSON.
const NUMERIC_PARAMETERS: [&str; 6] = [
    "DelaySeconds",
    "MaxNumberOfMessages",
    "MaxNumberOfMessagesPerSecond",
    "MaxResults",
    "VisibilityTimeout",
    "WaitTimeSeconds",
];

impl Node {
    fn into_members(self) -> Map<String, Value> {
        let mut members = Map::new();
        for ((_, name), node) in self.children {
            let (name, value) = match name.as_str() {
                "Attribute" => ("Attributes", node.into_map("Name", Self::into_text)),
                "Tag" => ("Tags", node.into_map("Key", Self::into_text)),
                "MessageAttribute" => (
                    "MessageAttributes",
                    node.into_map("Name", Self::into_object),
                ),
                "MessageSystemAttribute" => (
                    "MessageSystemAttributes",
                    node.into_map("Name", Self::into_object),
                ),
                "AttributeName" => ("AttributeNames", node.into_list(Self::into_text)),
                "MessageAttributeName" => {
                    ("MessageAttributeNames", node.into_list(Self::into_text))
                }
                "MessageSystemAttributeName" => (
                    "MessageSystemAttributeNames",
                    node.into_list(Self::into_text),
                ),
                "TagKey" => ("TagKeys", node.into_list(Self::into_text)),
                "SendMessageBatchRequestEntry"
                | "DeleteMessageBatchRequestEntry"
                | "ChangeMessageVisibilityBatchRequestEntry" => {
                    ("Entries", node.into_list(Self::into_object))
                }
                "Version" => continue,
                plain if NUMERIC_PARAMETERS.contains(&plain) => (plain, node.into_number()),
                plain => (plain, node.into_text()),
            };
            members.insert(name.to_owned(), value);
        }
        members
    }

    fn into_text(self) -> Value {
        Value::String(self.value.unwrap_or_default())
    }

    fn into_object(self) -> Value {
        Value::Object(self.into_members())
    }

    /// Converts the value to a number. Any other text stays a string, which the request parser then
    /// rejects.
    fn into_number(self) -> Value {
        let text = self.value.unwrap_or_default();
        text.parse::<i64>().map_or(Value::String(text), Value::from)
    }

    fn into_list(self, element: impl Fn(Self) -> Value) -> Value {
        Value::Array(self.children.into_values().map(element).collect())
    }

    /// Converts `X.1.Name=a&X.1.Value=b` to `{a: b}`.
    fn into_map(self, key: &str, value: impl Fn(Self) -> Value) -> Value {
        let entries = self.children.into_values().filter_map(|mut entry| {
            let key = entry.children.remove(&(0, key.to_owned()))?.value?;
            let value_node = entry
                .children
                .remove(&(0, "Value".to_owned()))
                .unwrap_or_default();
            Some((key, value(value_node)))
        });
        Value::Object(entries.collect())
    }
}

fn decode(bytes: &[u8]) -> Result<String, ApiError> {
    let malformed = || {
        ApiError::new(
            ErrorCode::MalformedRequest,
            "The form is not percent-encoded UTF-8.",
        )
    };
    let digit = |byte: Option<&u8>| {
        byte.and_then(|byte| char::from(*byte).to_digit(16))
            .and_then(|digit| u8::try_from(digit).ok())
            .ok_or_else(malformed)
    };
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut rest = bytes.iter();
    while let Some(byte) = rest.next() {
        decoded.push(match byte {
            b'+' => b' ',
            b'%' => digit(rest.next())? * 16 + digit(rest.next())?,
            plain => *plain,
        });
    }
    String::from_utf8(decoded).map_err(|_| malformed())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(form: &str) -> Value {
        let mut parsed = Form::default();
        parsed.read(form.as_bytes()).unwrap();
        Value::Object(parsed.into_request())
    }

    #[test]
    fn converts_form_to_json() {
        assert_eq!(
            request(
                "QueueName=q&Attribute.1.Name=DelaySeconds&Attribute.1.Value=5&Tag.1.Key=a&Tag.1.Value=b%20c"
            ),
            serde_json::json!({
                "QueueName": "q",
                "Attributes": { "DelaySeconds": "5" },
                "Tags": { "a": "b c" },
            })
        );
        assert_eq!(
            request("MaxNumberOfMessages=10&AttributeName.1=All&MessageAttributeName.1=x.*"),
            serde_json::json!({
                "MaxNumberOfMessages": 10,
                "AttributeNames": ["All"],
                "MessageAttributeNames": ["x.*"],
            })
        );
    }

    #[test]
    fn sorts_batch_entries_numerically() {
        let form: Vec<String> = (1..=10)
            .map(|n| format!("SendMessageBatchRequestEntry.{n}.Id=e{n}"))
            .collect();
        let request = request(&form.join("&"));
        let ids: Vec<_> = request["Entries"]
            .as_array()
            .unwrap()
            .iter()
            .map(|entry| entry["Id"].as_str().unwrap().to_owned())
            .collect();
        assert_eq!(ids.last().map(String::as_str), Some("e10"));
    }

    #[test]
    fn rejects_invalid_percent_encoding() {
        for bad in ["a=%", "a=%zz", "a=%ff"] {
            assert!(Form::default().read(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
