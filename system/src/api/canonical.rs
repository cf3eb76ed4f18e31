//! Hashes a JSON request independently of its formatting.

use serde_json::Value;
use sha2::{Digest, Sha256};

/// Returns the SHA-256 digest of `request`, ignoring whitespace and the order of object keys.
pub(super) fn digest(request: &Value) -> Vec<u8> {
    let mut text = String::new();
    write(request, &mut text);
    Sha256::digest(text.as_bytes()).to_vec()
}

fn write(value: &Value, text: &mut String) {
    match value {
        Value::Object(members) => {
            let mut names: Vec<&String> = members.keys().collect();
            names.sort();
            text.push('{');
            for (index, name) in names.into_iter().enumerate() {
                separate(index, text);
                write(&Value::String(name.clone()), text);
                text.push(':');
                write(&members[name], text);
            }
            text.push('}');
        }
        Value::Array(elements) => {
            text.push('[');
            for (index, element) in elements.iter().enumerate() {
                separate(index, text);
                write(element, text);
            }
            text.push(']');
        }
        scalar => text.push_str(&scalar.to_string()),
    }
}

fn separate(index: usize, text: &mut String) {
    if index > 0 {
        text.push(',');
    }
}

/// Returns whether any string or key contains a NUL, which PostgreSQL cannot store in text.
pub(super) fn contains_nul(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains('\0'),
        Value::Array(elements) => elements.iter().any(contains_nul),
        Value::Object(members) => members
            .iter()
            .any(|(name, member)| name.contains('\0') || contains_nul(member)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_of(text: &str) -> Vec<u8> {
        digest(&serde_json::from_str(text).unwrap())
    }

    #[test]
    fn ignores_key_order_and_whitespace() {
        assert_eq!(
            digest_of(r#"{"document":"a","metadata":{"x":1,"y":[true,null]}}"#),
            digest_of(r#"{ "metadata": {"y": [true, null], "x": 1}, "document": "a" }"#),
        );
    }

    #[test]
    fn depends_on_values_and_array_order() {
        assert_ne!(
            digest_of(r#"{"document":"a"}"#),
            digest_of(r#"{"document":"b"}"#)
        );
        assert_ne!(digest_of("[1,2]"), digest_of("[2,1]"));
        assert_ne!(digest_of(r#"["1"]"#), digest_of("[1]"));
    }

    #[test]
    fn finds_nested_nul() {
        assert!(contains_nul(&serde_json::json!({"a": [{"b\u{0}": 1}]})));
        assert!(!contains_nul(&serde_json::json!({"a": ["b"]})));
    }
}
