//! Corrupts a payload by changing one letter. The length stays the same and JSON stays valid.

use serde_json::Value;
use uuid::Uuid;

/// The minimum length of a string to corrupt. Shorter strings are usually names or status values.
const MIN_TEXT_LEN: usize = 8;

/// Changes one letter in `content`. If `content` is JSON, the letter is in its longest string.
/// Returns `None` if there is no suitable text, for example if every string is short or is a UUID.
pub fn corrupt(content: &[u8]) -> Option<Vec<u8>> {
    // PostgreSQL's binary `jsonb` format starts with a version byte.
    let json = content.strip_prefix(&[1]).unwrap_or(content);
    let at = if let Ok(value) = serde_json::from_slice::<Value>(json) {
        let mut texts = Vec::new();
        collect_strings(&value, &mut texts);
        let longest = texts
            .into_iter()
            .filter(|text| text.len() >= MIN_TEXT_LEN && Uuid::parse_str(text).is_err())
            .max_by_key(String::len)?;
        // Search for the serialized form, because the string may contain escapes.
        let serialized = serde_json::to_string(&longest).ok()?;
        let inner = serialized.trim_matches('"').as_bytes();
        let start = content
            .windows(inner.len())
            .position(|window| window == inner)?;
        middle_letter(content, start..start + inner.len())?
    } else {
        let text = String::from_utf8_lossy(content);
        // UUIDs, timestamps and intervals have these lengths in PostgreSQL's binary format.
        let is_printable = |byte: &u8| (b' '..=b'~').contains(byte);
        let is_binary_value = matches!(content.len(), 8 | 16) && !content.iter().all(is_printable);
        if content.len() < MIN_TEXT_LEN || is_binary_value || Uuid::parse_str(&text).is_ok() {
            return None;
        }
        middle_letter(content, 0..content.len())?
    };
    let mut corrupted = content.to_vec();
    corrupted[at] = match corrupted[at] {
        b'z' => b'a',
        b'Z' => b'A',
        other => other + 1,
    };
    Some(corrupted)
}

fn collect_strings(value: &Value, texts: &mut Vec<String>) {
    match value {
        Value::String(text) => texts.push(text.clone()),
        Value::Array(items) => items.iter().for_each(|item| collect_strings(item, texts)),
        Value::Object(members) => members
            .values()
            .for_each(|item| collect_strings(item, texts)),
        _ => {}
    }
}

/// Returns the position of the letter closest to the middle of `within`. Letters in escape
/// sequences are skipped.
fn middle_letter(content: &[u8], within: std::ops::Range<usize>) -> Option<usize> {
    let middle = within.start + within.len() / 2;
    let is_letter = |at: &usize| {
        let escaped = content[within.start..*at].iter().rev();
        let is_in_escape = escaped.take(5).any(|byte| *byte == b'\\');
        content[*at].is_ascii_alphabetic() && !is_in_escape
    };
    within
        .clone()
        .filter(is_letter)
        .min_by_key(|at| at.abs_diff(middle))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn corrupt_text(content: &str) -> Option<String> {
        corrupt(content.as_bytes()).map(|corrupted| String::from_utf8(corrupted).unwrap())
    }

    #[test]
    fn changes_one_letter_of_longest_string() {
        assert_eq!(corrupt_text("some content").unwrap(), "some cpntent");
        assert_eq!(
            corrupt_text(r#"{"kind":"drawings","text":"a longer text"}"#).unwrap(),
            r#"{"kind":"drawings","text":"a longfr text"}"#
        );
        let binary = corrupt(b"\x01{\"text\": \"a longer text\"}").unwrap();
        assert_eq!(binary, b"\x01{\"text\": \"a longfr text\"}");
    }

    #[test]
    fn skips_ids_and_short_strings() {
        assert_eq!(corrupt_text("ready"), None);
        assert_eq!(corrupt_text("0a63e4b3-1a3c-4c71-b6e6-5e17ac1e3b5f"), None);
        let only_ids = r#"{"job_id":"0a63e4b3-1a3c-4c71-b6e6-5e17ac1e3b5f"}"#;
        assert_eq!(corrupt_text(only_ids), None);
        assert_eq!(corrupt_text("1234567890"), None);
        let five_seconds = b"\0\0\0\0\0LK@\0\0\0\0\0\0\0\0";
        assert_eq!(corrupt(five_seconds), None);
    }

    #[test]
    fn preserves_escapes() {
        let escaped = r#"{"text":"\u00e4\u00e4 a text"}"#;
        let corrupted = corrupt_text(escaped);
        let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        if let Some(corrupted) = corrupted {
            assert_ne!(parsed(&corrupted), parsed(escaped));
        }
        let bytes = b"\xff\xfe\x00 bytes and words";
        assert_eq!(changed_bytes(bytes), 1);
    }

    fn changed_bytes(content: &[u8]) -> usize {
        let corrupted = corrupt(content).unwrap();
        content
            .iter()
            .zip(&corrupted)
            .filter(|(a, b)| a != b)
            .count()
    }
}
