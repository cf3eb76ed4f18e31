//! Reads and builds errors in the SQS JSON protocol.

use rehearsal_proxy::http::dialect::Rejection;
use rehearsal_proxy::http::message::ResponseMessage;
use rehearsal_sqs_server::OtherService;
use serde_json::{Map, Value, json};

use super::SqsReply;

/// The legacy error codes for the `x-amzn-query-error` header. SDKs that migrated from the query
/// protocol check this header before the body.
const LEGACY_CODES: [(&str, &str); 12] = [
    (
        "BatchEntryIdsNotDistinct",
        "AWS.SimpleQueueService.BatchEntryIdsNotDistinct",
    ),
    (
        "BatchRequestTooLong",
        "AWS.SimpleQueueService.BatchRequestTooLong",
    ),
    (
        "EmptyBatchRequest",
        "AWS.SimpleQueueService.EmptyBatchRequest",
    ),
    (
        "InvalidBatchEntryId",
        "AWS.SimpleQueueService.InvalidBatchEntryId",
    ),
    (
        "MessageNotInflight",
        "AWS.SimpleQueueService.MessageNotInflight",
    ),
    (
        "PurgeQueueInProgress",
        "AWS.SimpleQueueService.PurgeQueueInProgress",
    ),
    (
        "QueueDeletedRecently",
        "AWS.SimpleQueueService.QueueDeletedRecently",
    ),
    (
        "QueueDoesNotExist",
        "AWS.SimpleQueueService.NonExistentQueue",
    ),
    ("QueueNameExists", "QueueAlreadyExists"),
    (
        "TooManyEntriesInBatchRequest",
        "AWS.SimpleQueueService.TooManyEntriesInBatchRequest",
    ),
    (
        "UnsupportedOperation",
        "AWS.SimpleQueueService.UnsupportedOperation",
    ),
    ("KmsThrottled", "KMS.ThrottlingException"),
];

/// Returns the short name of an error. The name comes from `__type` in the body, or else from the
/// `x-amzn-query-error` header.
pub(super) fn name(message: &ResponseMessage, body: &Value) -> Option<String> {
    if message.status < 400 {
        return None;
    }
    let error_type = body.get("__type").and_then(Value::as_str);
    let error_type =
        error_type.map(|error_type| error_type.rsplit('#').next().unwrap_or(error_type));
    let header = message.headers.get("x-amzn-query-error");
    let legacy = header.map(|header| header.split(';').next().unwrap_or(header));
    error_type.or(legacy).map(str::to_owned)
}

/// Returns the body and the `x-amzn-query-error` header for an injected error.
pub(super) fn body_and_header(name: &str, reply: &SqsReply) -> (String, Option<String>) {
    let mut members = match &reply.body {
        Value::Object(members) => members.clone(),
        _ => Map::new(),
    };
    members
        .entry("__type")
        .or_insert_with(|| json!(format!("com.amazonaws.sqs#{name}")));
    members.entry("message").or_insert_with(|| json!(name));
    let legacy = LEGACY_CODES
        .iter()
        .find(|(error_type, _)| *error_type == name)
        .map_or(name, |(_, legacy)| legacy);
    let at_fault = if reply.status >= 500 {
        "Receiver"
    } else {
        "Sender"
    };
    (
        Value::Object(members).to_string(),
        Some(format!("{legacy};{at_fault}")),
    )
}

/// Rejects a request that uses the legacy query protocol. The error is formatted as XML, so that
/// the client can parse it.
pub(super) fn query_protocol() -> Rejection {
    let text = "the proxy only supports the SQS JSON protocol; use an SDK from 2024 or later";
    let body = format!(
        "<?xml version=\"1.0\"?>\n<ErrorResponse><Error><Type>Sender</Type>\
         <Code>UnsupportedOperation</Code><Message>{text}</Message></Error></ErrorResponse>\n"
    );
    let reason = "rejected a request in the SQS query protocol";
    reject("text/xml", body, reason.to_owned())
}

/// Rejects a request for another AWS service, in the format that its client can parse.
pub(super) fn other_service(service: &OtherService) -> Rejection {
    let (media_type, body) = service.error();
    let reason = format!("rejected a request for {}", service.name());
    reject(media_type, body, reason)
}

/// Rejects a request whose `x-amz-target` is not an SQS action.
pub(super) fn unknown_target(target: &str) -> Rejection {
    rejection(
        "UnknownOperationException",
        &format!("`{target}` is not an SQS action"),
    )
}

/// Rejects a request whose body is not JSON.
pub(super) fn invalid_json(action: &str, error: &serde_json::Error) -> Rejection {
    rejection(
        "SerializationException",
        &format!("the body of this {action} request is not valid JSON: {error}"),
    )
}

/// Rejects a request that reaches beyond the run's queues.
pub(super) fn denied(reason: &str) -> Rejection {
    rejection("AccessDeniedException", reason)
}

fn rejection(name: &str, text: &str) -> Rejection {
    let body = json!({"__type": format!("com.amazon.coral.service#{name}"), "message": text});
    let reason = format!("rejected a request: {text}");
    reject(super::MEDIA_TYPE, body.to_string(), reason)
}

fn reject(media_type: &str, body: String, reason: String) -> Rejection {
    Rejection {
        response: Box::new(ResponseMessage {
            keep_alive: false,
            ..ResponseMessage::new(400, media_type, body)
        }),
        reason,
    }
}
