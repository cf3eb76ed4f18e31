//! Extracts job IDs and message names from the bodies and attributes of messages. Encoded content,
//! such as base64, is decoded first.

pub mod decoding;

use serde_json::Value;

pub use self::decoding::{decode_base64, decompress, parse_form};

use crate::{PathStep, Selector};

/// Returns the value at `path` as text. Returns `None` unless the value is a string, a number or a
/// boolean.
pub fn lookup_body(body: &Value, path: &[PathStep]) -> Option<String> {
    let found = decoding::lookup_all(body, path).into_iter().next();
    found.and_then(decoding::scalar)
}

/// Returns the values that a selector finds in the body or attributes of an SQS message.
pub fn lookup_message(selector: &Selector, message: &Value) -> Vec<String> {
    match selector {
        Selector::Body(pipeline) => message_body(message)
            .map(|body| decoding::read(body.as_bytes(), pipeline))
            .unwrap_or_default(),
        Selector::Attribute(name, pipeline) => attribute(message, name)
            .map(|(value, binary)| {
                if binary {
                    decoding::read(
                        &decode_base64(value.as_bytes()).unwrap_or_default(),
                        pipeline,
                    )
                } else {
                    decoding::read_text(value, pipeline)
                }
            })
            .unwrap_or_default(),
        Selector::Header(..) | Selector::Path(_) | Selector::Key(_) => Vec::new(),
    }
}

/// Returns the values that a selector finds in raw content, such as a Redis list element or hash
/// field.
pub fn lookup_content(selector: &Selector, content: &[u8]) -> Vec<String> {
    match selector {
        Selector::Attribute(_, pipeline) if pipeline.0.is_empty() => {
            vec![String::from_utf8_lossy(content).into_owned()]
        }
        Selector::Body(pipeline) | Selector::Attribute(_, pipeline) => {
            decoding::read(content, pipeline)
        }
        Selector::Header(..) | Selector::Path(_) | Selector::Key(_) => Vec::new(),
    }
}

/// Returns the body of an SQS message. The field is named `Body` in a received message and
/// `MessageBody` in a sent message.
pub fn message_body(message: &Value) -> Option<&str> {
    let mut bodies = ["Body", "MessageBody"].iter();
    bodies.find_map(|member| message.get(member)?.as_str())
}

/// Returns the name and decoded bytes of each message attribute.
pub fn attributes(message: &Value) -> Vec<(&str, Vec<u8>)> {
    let all = message.get("MessageAttributes").and_then(Value::as_object);
    let names = all.into_iter().flat_map(|all| all.keys());
    names
        .filter_map(|name| {
            let (value, binary) = attribute(message, name)?;
            let bytes = if binary {
                decode_base64(value.as_bytes())?
            } else {
                value.as_bytes().to_vec()
            };
            Some((name.as_str(), bytes))
        })
        .collect()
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

    use serde_json::json;

    use super::*;
    use crate::{Pipeline, PipelineStep};

    fn member(name: &str) -> PathStep {
        PathStep::Member(name.to_owned())
    }

    #[test]
    fn json_path_finds_scalars() {
        let body = json!({"job": {"ids": ["a", 12, true, null]}});
        let at = |index| vec![member("job"), member("ids"), PathStep::Element(index)];
        assert_eq!(lookup_body(&body, &at(0)).as_deref(), Some("a"));
        assert_eq!(lookup_body(&body, &at(1)).as_deref(), Some("12"));
        assert_eq!(lookup_body(&body, &at(2)).as_deref(), Some("true"));
        assert_eq!(lookup_body(&body, &at(3)), None);
        assert_eq!(lookup_body(&body, &at(4)), None);
        assert_eq!(lookup_body(&body, &[member("job")]), None);
        assert_eq!(lookup_body(&json!("whole"), &[]).as_deref(), Some("whole"));
    }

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
        let find = |name: &str, steps: &[PipelineStep]| {
            let pipeline = Pipeline(steps.to_vec());
            lookup_message(&Selector::Attribute(name.to_owned(), pipeline), &message)
        };
        assert_eq!(find("job", &[]), ["7"]);
        assert_eq!(find("raw", &[]), ["8"]);
        let within = [
            PipelineStep::Json,
            PipelineStep::Select(vec![member("job")]),
        ];
        assert_eq!(find("context", &within), ["9"]);
        assert_eq!(find("MessageGroupId", &[]), ["g"]);
        assert!(find("other", &[]).is_empty());
        let body = Selector::Body(Pipeline(vec![PipelineStep::Select(vec![member("job")])]));
        assert_eq!(lookup_message(&body, &message), ["7"]);
        let sent = json!({"MessageBody": r#"{"job": 7}"#, "MessageGroupId": "g"});
        assert_eq!(lookup_message(&body, &sent), ["7"]);
    }
}
