//! The content of a message as a queue delivered it.

use std::collections::HashMap;

use aws_sdk_sqs::primitives::Blob;
use aws_sdk_sqs::types::MessageAttributeValue;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

/// The body and attributes of a delivered message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeliveredMessage {
    pub(crate) body: String,
    attributes: Map<String, Value>,
}

impl DeliveredMessage {
    /// Builds the content from an item in the reply to a receive.
    pub(crate) fn of(body: &str, item: &Value) -> Self {
        let attributes = item.get("MessageAttributes").and_then(Value::as_object);
        Self {
            body: body.to_owned(),
            attributes: attributes.cloned().unwrap_or_default(),
        }
    }

    /// Returns the attributes that the receiver asked for.
    pub(crate) fn attributes(&self) -> Option<HashMap<String, MessageAttributeValue>> {
        let of = |(name, value): (&String, &Value)| {
            let text = |member: &str| value.get(member)?.as_str().map(str::to_owned);
            let bytes = text("BinaryValue").and_then(|text| STANDARD.decode(text).ok());
            let built = MessageAttributeValue::builder()
                .set_data_type(text("DataType"))
                .set_string_value(text("StringValue"))
                .set_binary_value(bytes.map(Blob::new))
                .build();
            Some((name.clone(), built.ok()?))
        };
        let attributes: HashMap<_, _> = self.attributes.iter().filter_map(of).collect();
        (!attributes.is_empty()).then_some(attributes)
    }
}
