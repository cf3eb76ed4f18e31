//! The content of a message as a queue delivered it.

use serde_json::{Map, Value};

/// The body and attributes of a delivered message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeliveredMessage {
    pub(crate) body: String,
    /// The message attributes that were delivered. A queue delivers only those that the consumer
    /// requests.
    pub(crate) attributes: Map<String, Value>,
}

impl DeliveredMessage {
    /// Creates a `DeliveredMessage` from `body` and the attributes in `item`. `item` is one of the
    /// messages in the queue's reply.
    pub(crate) fn from_item(body: &str, item: &Value) -> Self {
        let attributes = item.get("MessageAttributes").and_then(Value::as_object);
        Self {
            body: body.to_owned(),
            attributes: attributes.cloned().unwrap_or_default(),
        }
    }
}
