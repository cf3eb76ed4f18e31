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

#[cfg(test)]
mod tests {

    use serde_json::json;

    use super::*;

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
}
