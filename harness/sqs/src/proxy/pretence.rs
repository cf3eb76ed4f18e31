//! Protocol mutations for SQS: fake success replies and extended visibility timeouts.

use bytes::Bytes;
use rehearsal_proxy::call::Reply;
use rehearsal_sqs_server::md5_of;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{SqsReply, SqsRequest};

pub(super) fn pretended(request: &SqsRequest) -> Result<Reply, String> {
    let entries = request.body.get("Entries").and_then(Value::as_array);
    let entries = entries.map_or(&[][..], Vec::as_slice);
    let body = match request.action.as_str() {
        "DeleteMessage" | "ChangeMessageVisibility" => json!({}),
        "SendMessage" => taken(&request.body),
        "ReceiveMessage" => json!({ "Messages": [] }),
        "DeleteMessageBatch" | "ChangeMessageVisibilityBatch" | "SendMessageBatch" => {
            let done = entries.iter().map(|entry| {
                let mut done = match entry.get("MessageBody") {
                    Some(_) => taken(entry),
                    None => json!({}),
                };
                done["Id"] = entry.get("Id").cloned().unwrap_or_default();
                done
            });
            json!({ "Successful": done.collect::<Vec<_>>(), "Failed": [] })
        }
        other => return Err(format!("cannot fake a success reply to `{other}`")),
    };
    Ok(Reply::new(SqsReply {
        status: 200,
        error: None,
        body,
        deletions: Vec::new(),
    }))
}

/// Returns the result that a server sends for an accepted message.
fn taken(entry: &Value) -> Value {
    let body = entry.get("MessageBody").and_then(Value::as_str);
    json!({
        "MessageId": Uuid::new_v4().to_string(),
        "MD5OfMessageBody": md5_of(body.unwrap_or_default().as_bytes()),
    })
}

/// Returns the body of a request with its visibility timeouts set to `seconds`.
pub(super) fn lengthened(request: &SqsRequest, seconds: u64) -> Result<Bytes, String> {
    let mut body = request.body.clone();
    let hides = |item: &mut Value| {
        if item.get("VisibilityTimeout").is_some() {
            item["VisibilityTimeout"] = json!(seconds);
        }
    };
    match request.action.as_str() {
        "ChangeMessageVisibility" => hides(&mut body),
        "ChangeMessageVisibilityBatch" => {
            let entries = body.get_mut("Entries").and_then(Value::as_array_mut);
            entries.into_iter().flatten().for_each(hides);
        }
        "ReceiveMessage" => body["VisibilityTimeout"] = json!(seconds),
        other => return Err(format!("`{other}` does not set a visibility timeout")),
    }
    Ok(Bytes::from(body.to_string()))
}
