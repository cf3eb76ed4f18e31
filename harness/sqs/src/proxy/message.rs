//! Reads the JSON form of a sent or received message.

use rehearsal_manifest::Selector;
use rehearsal_manifest::lookup::{decode_base64, decoding};
use rehearsal_proxy::call::{Attribute, MessageContent};
use serde_json::Value;

pub(super) fn content(message: &Value) -> MessageContent {
    let attributes = message["MessageAttributes"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(name, fields)| {
            let (text, is_binary) = attribute(message, name)?;
            Some(Attribute {
                name: name.clone(),
                value: if is_binary {
                    decode_base64(text.as_bytes())?
                } else {
                    text.into()
                },
                data_type: fields["DataType"].as_str().map(str::to_owned),
            })
        });
    MessageContent {
        body: message_body(message).unwrap_or_default().to_owned(),
        attributes: attributes.collect(),
    }
}

/// Returns the values that a selector finds in the body or attributes of an SQS message.
pub(super) fn lookup_message(selector: &Selector, message: &Value) -> Vec<String> {
    match selector {
        Selector::Body(pipeline) => {
            message_body(message).map_or_default(|body| decoding::read(body.as_bytes(), pipeline))
        }
        Selector::Attribute(name, pipeline) => {
            attribute(message, name).map_or_default(|(value, binary)| {
                if binary {
                    decoding::read(
                        &decode_base64(value.as_bytes()).unwrap_or_default(),
                        pipeline,
                    )
                } else {
                    decoding::read_text(value, pipeline)
                }
            })
        }
        Selector::Header(..) | Selector::Path(_) | Selector::Key(_) => Vec::new(),
    }
}

/// Returns the body of an SQS message. The field is named `Body` in a received message and
/// `MessageBody` in a sent message.
pub(super) fn message_body(message: &Value) -> Option<&str> {
    let mut bodies = ["Body", "MessageBody"].iter();
    bodies.find_map(|member| message.get(member)?.as_str())
}

/// Returns an attribute's value and whether it is base64-encoded binary data.
///
/// Looks in the user-defined `MessageAttributes` first, and then in the attributes that SQS
/// defines, such as `MessageGroupId`.
fn attribute<'m>(message: &'m Value, name: &str) -> Option<(&'m str, bool)> {
    let custom = message
        .get("MessageAttributes")
        .and_then(|all| all.get(name));
    if let Some(custom) = custom {
        let text = custom.get("StringValue").and_then(Value::as_str);
        let bytes = || custom.get("BinaryValue").and_then(Value::as_str);
        return text
            .map(|text| (text, false))
            .or_else(|| bytes().map(|bytes| (bytes, true)));
    }
    let system = message.get("Attributes").and_then(|all| all.get(name));
    let sent = || message.get(name).filter(|_| name.starts_with("Message"));
    let text = system.or_else(sent)?.as_str()?;
    Some((text, false))
}

#[cfg(test)]
mod tests {
    use rehearsal_manifest::{PathStep, Pipeline, PipelineStep};
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_ids_in_body_and_attributes() {
        let bytes = |text: &str| base64::Engine::encode(&base64::prelude::BASE64_STANDARD, text);
        let message = json!({
            "Body": r#"{"job": 7}"#,
            "Attributes": {"MessageGroupId": "g"},
            "MessageAttributes": {
                "job": {"DataType": "String", "StringValue": "7"},
                "raw": {"DataType": "Binary", "BinaryValue": bytes("8")},
                "context": {"DataType": "String", "StringValue": r#"{"job": 9}"#},
            },
        });
        let raw = Attribute {
            name: "raw".to_owned(),
            value: b"8".into(),
            data_type: Some("Binary".to_owned()),
        };
        assert!(content(&message).attributes.contains(&raw));
        let find = |name: &str, steps: &[PipelineStep]| {
            let pipeline = Pipeline(steps.to_vec());
            lookup_message(&Selector::Attribute(name.to_owned(), pipeline), &message)
        };
        assert_eq!(find("job", &[]), ["7"]);
        assert_eq!(find("raw", &[]), ["8"]);
        let within = [
            PipelineStep::Json,
            PipelineStep::Select(vec![PathStep::Member("job".to_owned())]),
        ];
        assert_eq!(find("context", &within), ["9"]);
        assert_eq!(find("MessageGroupId", &[]), ["g"]);
        assert!(find("other", &[]).is_empty());
        let body = Selector::Body(Pipeline(vec![PipelineStep::Select(vec![
            PathStep::Member("job".to_owned()),
        ])]));
        assert_eq!(lookup_message(&body, &message), ["7"]);
        let sent = json!({"MessageBody": r#"{"job": 7}"#, "MessageGroupId": "g"});
        assert_eq!(lookup_message(&body, &sent), ["7"]);
    }
}
