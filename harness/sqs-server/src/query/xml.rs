//! Renders XML responses for the query protocol.

use std::fmt::Write as _;

use serde_json::Value;

use super::super::api_error::ApiError;
use super::Reply;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";

/// Renders a successful response.
pub(crate) fn render(reply: &Reply, request_id: &str) -> String {
    let action = &reply.action;
    let mut xml = format!("<?xml version=\"1.0\"?><{action}Response xmlns=\"{NAMESPACE}\">");
    let mut members = String::new();
    write_members(&mut members, action, &reply.members);
    if !members.is_empty() {
        let _ = write!(xml, "<{action}Result>{members}</{action}Result>");
    }
    let _ = write!(
        xml,
        "<ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata></{action}Response>"
    );
    xml
}

/// Renders an error response.
pub(crate) fn error(error: &ApiError, request_id: &str) -> String {
    let mut xml = format!("<?xml version=\"1.0\"?><ErrorResponse xmlns=\"{NAMESPACE}\"><Error>");
    write_text(&mut xml, "Type", error.code.fault_type());
    write_text(&mut xml, "Code", error.code.query_code());
    write_text(&mut xml, "Message", &error.message);
    xml.push_str("<Detail/></Error>");
    write_text(&mut xml, "RequestId", request_id);
    xml.push_str("</ErrorResponse>");
    xml
}

/// Writes the fields of a JSON object. A list becomes repeated elements without a wrapper, and a
/// map becomes name-value pairs.
fn write_members(xml: &mut String, action: &str, members: &Value) {
    let Value::Object(members) = members else {
        return;
    };
    for (name, value) in members {
        match (name.as_str(), value) {
            ("Attributes", Value::Object(map)) => write_map(xml, "Attribute", "Name", action, map),
            ("MessageAttributes", Value::Object(map)) => {
                write_map(xml, "MessageAttribute", "Name", action, map);
            }
            ("Tags", Value::Object(map)) => write_map(xml, "Tag", "Key", action, map),
            (list, Value::Array(elements)) => {
                let element_name = match list {
                    "Messages" => "Message".to_owned(),
                    "QueueUrls" | "queueUrls" => "QueueUrl".to_owned(),
                    "Failed" => "BatchResultErrorEntry".to_owned(),
                    _ => format!("{action}ResultEntry"),
                };
                for element in elements {
                    write_value(xml, &element_name, action, element);
                }
            }
            (name, value) => write_value(xml, name, action, value),
        }
    }
}

fn write_map(
    xml: &mut String,
    entry: &str,
    key: &str,
    action: &str,
    map: &serde_json::Map<String, Value>,
) {
    for (name, value) in map {
        let _ = write!(xml, "<{entry}>");
        write_text(xml, key, name);
        write_value(xml, "Value", action, value);
        let _ = write!(xml, "</{entry}>");
    }
}

fn write_value(xml: &mut String, name: &str, action: &str, value: &Value) {
    match value {
        Value::String(text) => write_text(xml, name, text),
        Value::Object(_) => {
            let _ = write!(xml, "<{name}>");
            write_members(xml, action, value);
            let _ = write!(xml, "</{name}>");
        }
        other => write_text(xml, name, &other.to_string()),
    }
}

fn write_text(xml: &mut String, name: &str, text: &str) {
    let _ = write!(xml, "<{name}>");
    for c in text.chars() {
        match c {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            // XML parsers convert an unescaped carriage return to a line feed.
            '\r' => xml.push_str("&#xD;"),
            c => xml.push(c),
        }
    }
    let _ = write!(xml, "</{name}>");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_received_messages() {
        let reply = Reply {
            action: "ReceiveMessage".to_owned(),
            members: serde_json::json!({
                "Messages": [{ "Body": "a<b\r", "Attributes": { "SenderId": "1" } }]
            }),
        };
        let xml = render(&reply, "r");
        assert!(xml.contains("<ReceiveMessageResult><Message>"), "{xml}");
        assert!(xml.contains("<Body>a&lt;b&#xD;</Body>"), "{xml}");
        assert!(
            xml.contains("<Attribute><Name>SenderId</Name><Value>1</Value></Attribute>"),
            "{xml}"
        );
    }
}
