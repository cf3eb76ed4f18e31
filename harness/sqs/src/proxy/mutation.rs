//! Protocol mutations for SQS: fake success replies and extended visibility timeouts.

use bytes::Bytes;
use rehearsal_proxy::call::Reply;
use rehearsal_sqs_server::md5_of;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{SqsReply, SqsRequest};

pub(super) fn fake_success_reply(request: &SqsRequest) -> Result<Reply, String> {
    let entries = request.body.get("Entries").and_then(Value::as_array);
    let entries = entries.map_or(&[][..], Vec::as_slice);
    let body = match request.action.as_str() {
        "DeleteMessage" | "ChangeMessageVisibility" => json!({}),
        "SendMessage" => send_result(&request.body),
        "ReceiveMessage" => json!({ "Messages": [] }),
        "DeleteMessageBatch" | "ChangeMessageVisibilityBatch" | "SendMessageBatch" => {
            let result = entries.iter().map(|entry| {
                let mut result = match entry.get("MessageBody") {
                    Some(_) => send_result(entry),
                    None => json!({}),
                };
                result["Id"] = entry.get("Id").cloned().unwrap_or_default();
                result
            });
            json!({ "Successful": result.collect::<Vec<_>>(), "Failed": [] })
        }
        other => {
            return Err(format!(
                "fake success replies are not supported for `{other}`"
            ));
        }
    };
    Ok(Reply::new(SqsReply {
        status: 200,
        error: None,
        body,
        deletions: Vec::new(),
    }))
}

/// Returns the result that a server sends for an accepted message.
fn send_result(entry: &Value) -> Value {
    let body = entry.get("MessageBody").and_then(Value::as_str);
    json!({
        "MessageId": Uuid::new_v4().to_string(),
        "MD5OfMessageBody": md5_of(body.unwrap_or_default().as_bytes()),
    })
}

/// Returns the body of a request with its visibility timeouts set to `seconds`.
pub(super) fn with_visibility_timeout(request: &SqsRequest, seconds: u64) -> Result<Bytes, String> {
    let mut body = request.body.clone();
    let set_timeout = |item: &mut Value| {
        if item.get("VisibilityTimeout").is_some() {
            item["VisibilityTimeout"] = json!(seconds);
        }
    };
    match request.action.as_str() {
        "ChangeMessageVisibility" => set_timeout(&mut body),
        "ChangeMessageVisibilityBatch" => {
            let entries = body.get_mut("Entries").and_then(Value::as_array_mut);
            entries.into_iter().flatten().for_each(set_timeout);
        }
        "ReceiveMessage" => body["VisibilityTimeout"] = json!(seconds),
        other => return Err(format!("`{other}` does not set a visibility timeout")),
    }
    Ok(Bytes::from(body.to_string()))
}
