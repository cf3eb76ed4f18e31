//! Derives the queue effects that an SQS reply confirms. Failed batch entries have no effects.

use rehearsal_proxy::call::{IdCandidate, ProvenEffect};
use serde_json::Value;

use super::{Deletion, SqsReply, SqsRequest};

/// Returns the effects that `reply` confirms. `ids` extracts the candidate IDs from a message.
pub(super) fn proven(
    request: &SqsRequest,
    answer: &SqsReply,
    ids: impl Fn(&Value) -> Vec<IdCandidate>,
) -> Vec<ProvenEffect> {
    if answer.error.is_some() || answer.status >= 300 {
        return Vec::new();
    }
    let queue = request.queue.clone().unwrap_or_default();

    let text =
        |item: &Value, member: &str| item.get(member).and_then(Value::as_str).map(str::to_owned);
    match request.action.as_str() {
        "SendMessage" => text(&answer.body, "MessageId")
            .map(|message_id| ProvenEffect::Sent {
                queue: queue.clone(),
                message_id,
                ids: ids(&request.body),
                item: request.body.clone(),
            })
            .into_iter()
            .chain(placed(&queue, &request.body, &answer.body))
            .collect(),
        "SendMessageBatch" => accepted(&request.body, &answer.body)
            .flat_map(|(entry, result)| {
                let sent = text(result, "MessageId").map(|message_id| ProvenEffect::Sent {
                    queue: queue.clone(),
                    message_id,
                    ids: ids(entry),
                    item: entry.clone(),
                });
                sent.into_iter().chain(placed(&queue, entry, result))
            })
            .collect(),
        "ReceiveMessage" => items(&answer.body, "Messages")
            .filter_map(|message| {
                Some(ProvenEffect::Delivered {
                    queue: queue.clone(),
                    message_id: text(message, "MessageId")?,
                    receipt: text(message, "ReceiptHandle")?,
                    ids: ids(message),
                    item: message.clone(),
                })
            })
            .collect(),
        "DeleteMessage" => text(&request.body, "ReceiptHandle")
            .map(|receipt| ProvenEffect::Deleted {
                receipt,
                message_id: None,
                kept: kept(answer, 0),
            })
            .into_iter()
            .collect(),
        "DeleteMessageBatch" => accepted(&request.body, &answer.body)
            .enumerate()
            .filter_map(|(place, (entry, _))| {
                Some(ProvenEffect::Deleted {
                    receipt: text(entry, "ReceiptHandle")?,
                    message_id: None,
                    kept: kept(answer, place),
                })
            })
            .collect(),
        "ChangeMessageVisibility" => visibility(&request.body).into_iter().collect(),
        "ChangeMessageVisibilityBatch" => accepted(&request.body, &answer.body)
            .filter_map(|(entry, _)| visibility(entry))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns whether a message survived a successful deletion, or `None` if that is unknown.
fn kept(answer: &SqsReply, place: usize) -> Option<bool> {
    match answer.deletions.get(place)? {
        Deletion::Deleted => Some(false),
        Deletion::Kept => Some(true),
        // The message may have been deleted by an earlier call whose reply was lost.
        Deletion::Gone => None,
    }
}

/// Returns the position of a sent message in its group. Only FIFO queues return a sequence number.
fn placed(queue: &str, sent: &Value, result: &Value) -> Option<ProvenEffect> {
    let text = |item: &Value, member: &str| Some(item.get(member)?.as_str()?.to_owned());
    Some(ProvenEffect::Placed {
        queue: queue.to_owned(),
        message_id: text(result, "MessageId")?,
        group: text(sent, "MessageGroupId")?,
        sequence: text(result, "SequenceNumber")?,
    })
}

fn visibility(item: &Value) -> Option<ProvenEffect> {
    Some(ProvenEffect::VisibilityChanged {
        receipt: item.get("ReceiptHandle")?.as_str()?.to_owned(),
        seconds: item.get("VisibilityTimeout")?.as_i64()?,
    })
}

fn items<'v>(body: &'v Value, member: &str) -> impl Iterator<Item = &'v Value> {
    body.get(member)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Returns the successful entries of a batch, each with its result.
fn accepted<'v>(
    request: &'v Value,
    answer: &'v Value,
) -> impl Iterator<Item = (&'v Value, &'v Value)> {
    items(answer, "Successful").filter_map(move |result| {
        let id = result.get("Id")?;
        let entry = items(request, "Entries").find(|entry| entry.get("Id") == Some(id))?;
        Some((entry, result))
    })
}
