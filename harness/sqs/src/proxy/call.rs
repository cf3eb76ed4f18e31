//! SQS requests and replies as the proxy records them.

use bytes::Bytes;
use rehearsal_core::call::Payload;
use rehearsal_core::redact::Redactor;
use rehearsal_proxy::call::{Batch, ProtocolRequest, ProtocolResponse};
use rehearsal_proxy::intercept::Reply;
use rehearsal_proxy::protocol::INJECTED_ERROR_TEXT;
use serde_json::Value;

/// An SQS request.
#[derive(Clone, Debug)]
pub struct SqsRequest {
    /// The action name, such as `ReceiveMessage`.
    pub action: String,
    /// The name of the queue that the action refers to, if any. This is the last segment of the
    /// queue URL.
    pub queue: Option<String>,
    /// The JSON body. Its queue URL has already been rewritten for the server.
    pub body: Value,
    /// `amz-sdk-invocation-id`, which is the same for every retry of one SDK call.
    pub invocation: Option<String>,
    /// The attempt number within one SDK call, starting at 1.
    pub attempt: u32,
}

/// The reply to an SQS request.
#[derive(Clone, Debug)]
pub struct SqsReply {
    /// The HTTP status code.
    pub status: u16,
    /// The short name of the error, such as `QueueDoesNotExist`.
    pub error: Option<String>,
    /// The JSON body as the server sent it, before queue URLs are rewritten for the system.
    pub body: Value,
    /// The actual outcome of each deletion that the reply lists as successful. Empty if the server
    /// does not provide this information.
    pub deletions: Vec<Deletion>,
}

/// The actual outcome of a deletion. SQS reports success in all cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The message was deleted.
    Deleted,
    /// The message still exists, because the receipt was stale or the message moved to another
    /// queue.
    Kept,
    /// The message was already deleted or had expired.
    Gone,
}

/// Returns `true` for SQS error codes that indicate a server error instead of a client error.
pub(super) fn is_server_error(code: &str) -> bool {
    ["InternalError", "InternalFailure", "ServiceUnavailable"].contains(&code)
}

impl ProtocolRequest for SqsRequest {
    fn describe(&self) -> String {
        match &self.queue {
            Some(queue) => format!("{} {queue}", self.action),
            None => self.action.clone(),
        }
    }

    fn actions(&self) -> Vec<String> {
        vec![self.action.clone()]
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        let entries = self.body.get("Entries").and_then(Value::as_array);
        let messages = std::iter::once(&self.body).chain(entries.into_iter().flatten());
        let attributes =
            messages.filter_map(|message| message.get("MessageAttributes")?.as_object());
        for (name, attribute) in attributes.flatten() {
            let value = attribute
                .get("StringValue")
                .or(attribute.get("BinaryValue"));
            redactor.observe_header(name, value.and_then(Value::as_str).unwrap_or_default());
        }
    }

    fn payload(&self) -> Payload {
        Payload {
            statements: None,
            content: self.body.to_string().into_bytes(),
        }
    }

    fn receipts(&self) -> Vec<String> {
        let entries = self.body.get("Entries").and_then(Value::as_array);
        std::iter::once(&self.body)
            .chain(entries.into_iter().flatten())
            .filter_map(|item| item.get("ReceiptHandle")?.as_str())
            .map(str::to_owned)
            .collect()
    }

    fn matches_filter(&self, filter: &str) -> bool {
        self.action == filter || self.action.strip_suffix("Batch") == Some(filter)
    }

    /// Builds an error reply. `code` is either an SQS error name or an HTTP status. A status of 500
    /// or above becomes `InternalFailure`, and any other status becomes `RequestThrottled`.
    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        let (status, error) = match (code.parse::<u16>(), code) {
            (Ok(status), _) if status >= 500 => (status, "InternalFailure"),
            (Ok(status), _) => (status, "RequestThrottled"),
            (_, "ServiceUnavailable") => (503, code),
            (_, code) if is_server_error(code) => (500, code),
            (_, code) => (400, code),
        };
        Ok(Reply::new(SqsReply {
            status,
            error: Some(error.to_owned()),
            body: serde_json::json!({ "message": format!("{INJECTED_ERROR_TEXT} {code}") }),
            deletions: Vec::new(),
        }))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        vec![self.body.to_string().into()]
    }

    fn invocation_id(&self) -> Option<&str> {
        self.invocation.as_deref()
    }

    fn visibility_timeout(&self) -> Option<u64> {
        self.body["VisibilityTimeout"].as_u64()
    }

    fn may_show_delivery_count(&self) -> bool {
        let lists = ["AttributeNames", "MessageSystemAttributeNames"]
            .map(|name| self.body[name].as_array());
        let mut names = lists.into_iter().flatten().flatten();
        names.any(|name| name == "All" || name == "ApproximateReceiveCount")
    }

    fn may_change_state(&self) -> bool {
        !self.action.starts_with("Get") && !self.action.starts_with("List")
    }

    fn batch(&self) -> Option<&dyn Batch> {
        Some(self)
    }
}

impl SqsReply {
    /// Returns `true` if the body only describes sent or delivered messages. The history records
    /// those messages separately.
    fn has_only_message_fields(&self) -> bool {
        const MESSAGE_FIELDS: [&str; 5] = [
            "Messages",
            "MessageId",
            "MD5OfMessageBody",
            "MD5OfMessageAttributes",
            "SequenceNumber",
        ];
        match &self.body {
            Value::Object(members) => members
                .keys()
                .all(|name| MESSAGE_FIELDS.contains(&name.as_str())),
            body => body.is_null(),
        }
    }
}

impl ProtocolResponse for SqsReply {
    fn describe(&self) -> String {
        let messages = self.body.get("Messages").and_then(Value::as_array);
        match (&self.error, messages) {
            (Some(error), _) => format!("{} {error}", self.status),
            (None, Some(messages)) => format!("{} ({} messages)", self.status, messages.len()),
            (None, None) => self.status.to_string(),
        }
    }

    fn status(&self) -> Option<u16> {
        Some(self.status)
    }

    fn content(&self) -> Vec<u8> {
        if self.is_success() && self.has_only_message_fields() {
            return Vec::new();
        }
        self.body.to_string().into_bytes()
    }

    fn is_success(&self) -> bool {
        self.error.is_none() && self.status < 300
    }

    fn is_empty(&self) -> bool {
        let is_empty = |field: &Value| field.as_array().is_some_and(Vec::is_empty);
        let mut fields = self.body.as_object().into_iter().flatten();
        fields.all(|(_, field)| is_empty(field))
    }
}
