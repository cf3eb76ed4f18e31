//! Keeps the system to its own queues on an external server.
//!
//! SQS has no accounts that the harness could create. The proxy adds a prefix to each queue name, and
//! this module checks the result, because servers also accept spellings that are not rewritten.

use serde_json::Value;

/// Returns a reference to a queue without `prefix`, if the rewritten `body` has one.
pub(super) fn foreign_queue(body: &Value, prefix: &str) -> Option<String> {
    let policy = body["Attributes"]["RedrivePolicy"]
        .as_str()
        .unwrap_or_default();
    let policy: Value = serde_json::from_str(policy).unwrap_or_default();
    let references = [
        (&body["QueueUrl"], '/'),
        (&body["QueueName"], '/'),
        (&body["SourceArn"], ':'),
        (&body["DestinationArn"], ':'),
        (&policy["deadLetterTargetArn"], ':'),
    ];
    references.into_iter().find_map(|(reference, separator)| {
        let reference = reference.as_str().filter(|text| !text.is_empty())?;
        // A server ignores a query, so the name would not be the last part.
        let path = reference.split(['?', '#']).next()?;
        let name = path.rsplit(separator).next()?;
        (!name.starts_with(prefix)).then(|| reference.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_queues_without_the_prefix() {
        for body in [
            json!({ "QueueUrl": "orders" }),
            json!({ "QueueUrl": "http://h/1/orders?x=/run-a" }),
            json!({ "SourceArn": "arn:aws:sqs:r:1:run-a", "DestinationArn": "orders" }),
            json!({ "Attributes": { "RedrivePolicy": r#"{"deadLetterTargetArn":"a:b"}"# } }),
        ] {
            assert!(foreign_queue(&body, "run-").is_some(), "{body}");
        }
        let own = json!({ "QueueUrl": "http://h/1/run-a", "MessageBody": "orders" });
        assert_eq!(foreign_queue(&own, "run-"), None);
    }
}
