//! Finds the sends, deliveries, deletions and visibility changes that an SQS reply confirms. Failed
//! batch entries are ignored.

use rehearsal_proxy::call::{ConfirmedEffect, IdCandidate, QueueMessage};
use serde_json::Value;

use super::message::content;
use super::{Deletion, SqsReply, SqsRequest};

/// Returns the queue changes that `reply` confirms. `ids` extracts the candidate IDs from a
/// message.
pub(super) fn confirmed_effects(
    request: &SqsRequest,
    reply: &SqsReply,
    ids: impl Fn(&Value) -> Vec<IdCandidate>,
) -> Vec<ConfirmedEffect> {
    if reply.error.is_some() || reply.status >= 300 {
        return Vec::new();
    }
    let queue = request.queue.clone().unwrap_or_default();

    let text =
        |item: &Value, member: &str| item.get(member).and_then(Value::as_str).map(str::to_owned);
    let queued = |message_id, item: &Value| QueueMessage {
        queue: queue.clone(),
        message_id,
        ids: ids(item),
        content: content(item),
    };
    match request.action.as_str() {
        "SendMessage" => text(&reply.body, "MessageId")
            .map(|id| ConfirmedEffect::Sent(queued(id, &request.body)))
            .into_iter()
            .chain(fifo_position(&queue, &request.body, &reply.body))
            .collect(),
        "SendMessageBatch" => successful_entries(&request.body, &reply.body)
            .flat_map(|(entry, result)| {
                let sent =
                    text(result, "MessageId").map(|id| ConfirmedEffect::Sent(queued(id, entry)));
                sent.into_iter().chain(fifo_position(&queue, entry, result))
            })
            .collect(),
        "ReceiveMessage" => items(&reply.body, "Messages")
            .filter_map(|message| {
                let delivered = queued(text(message, "MessageId")?, message);
                let receipt = text(message, "ReceiptHandle")?;
                Some(ConfirmedEffect::Delivered(delivered, receipt))
            })
            .collect(),
        "DeleteMessage" => text(&request.body, "ReceiptHandle")
            .map(|receipt| ConfirmedEffect::Deleted {
                receipt,
                message_id: None,
                kept: was_kept(reply, 0),
            })
            .into_iter()
            .collect(),
        "DeleteMessageBatch" => successful_entries(&request.body, &reply.body)
            .enumerate()
            .filter_map(|(index, (entry, _))| {
                Some(ConfirmedEffect::Deleted {
                    receipt: text(entry, "ReceiptHandle")?,
                    message_id: None,
                    kept: was_kept(reply, index),
                })
            })
            .collect(),
        "ChangeMessageVisibility" => visibility(&request.body).into_iter().collect(),
        "ChangeMessageVisibilityBatch" => successful_entries(&request.body, &reply.body)
            .filter_map(|(entry, _)| visibility(entry))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns whether a message still exists although its deletion was reported as successful. Returns
/// `None` if that is unknown.
fn was_kept(reply: &SqsReply, index: usize) -> Option<bool> {
    match reply.deletions.get(index)? {
        Deletion::Deleted => Some(false),
        Deletion::Kept => Some(true),
        // The outcome is unknown. An earlier call may have deleted the message and lost its reply.
        Deletion::Gone => None,
    }
}

/// Returns the position of a sent message in its group. Only FIFO queues return a sequence number.
fn fifo_position(queue: &str, sent: &Value, result: &Value) -> Option<ConfirmedEffect> {
    let text = |item: &Value, member: &str| Some(item.get(member)?.as_str()?.to_owned());
    Some(ConfirmedEffect::Sequenced {
        queue: queue.to_owned(),
        message_id: text(result, "MessageId")?,
        group: text(sent, "MessageGroupId")?,
        sequence: text(result, "SequenceNumber")?,
    })
}

fn visibility(item: &Value) -> Option<ConfirmedEffect> {
    let receipt = item.get("ReceiptHandle")?.as_str()?.to_owned();
    Some(match item.get("VisibilityTimeout")?.as_i64()? {
        0 => ConfirmedEffect::Released { receipt },
        seconds => ConfirmedEffect::VisibilityChanged { receipt, seconds },
    })
}

fn items<'v>(body: &'v Value, member: &str) -> impl Iterator<Item = &'v Value> {
    body.get(member)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Returns the successful entries of a batch, each with its result.
fn successful_entries<'v>(
    request: &'v Value,
    reply: &'v Value,
) -> impl Iterator<Item = (&'v Value, &'v Value)> {
    items(reply, "Successful").filter_map(move |result| {
        let id = result.get("Id")?;
        let entry = items(request, "Entries").find(|entry| entry.get("Id") == Some(id))?;
        Some((entry, result))
    })
}
