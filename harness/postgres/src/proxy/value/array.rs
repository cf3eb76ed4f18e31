//! Converts binary arrays to PostgreSQL's text format.

use std::fmt::Write as _;

use super::{fixed, from_binary, oid};

/// The maximum number of elements to decode. Larger arrays are kept as raw bytes.
const MAX_ELEMENTS: usize = 100_000;

/// Formats a binary array. Returns `None` if the array is malformed or too large, or if its
/// elements cannot be decoded.
pub(super) fn text(bytes: &[u8]) -> Option<String> {
    let mut reader = ArrayReader(bytes);
    let dimensions = usize::try_from(reader.number()?).ok()?;
    let _has_nulls = reader.number()?;
    let oid = reader.number()?.cast_unsigned();
    if dimensions == 0 {
        return Some("{}".to_owned());
    }
    if dimensions > 6 {
        return None;
    }
    let mut lengths = Vec::with_capacity(dimensions);
    let mut lower_bounds = String::new();
    let mut has_default_bounds = true;
    for _ in 0..dimensions {
        let length = reader.number()?;
        let lower = reader.number()?;
        let upper = lower.checked_add(length)?.checked_sub(1)?;
        has_default_bounds &= lower == 1;
        let _ = write!(lower_bounds, "[{lower}:{upper}]");
        lengths.push(usize::try_from(length).ok()?);
    }
    let count = lengths
        .iter()
        .try_fold(1_usize, |count, length| count.checked_mul(*length))?;
    if !(1..=MAX_ELEMENTS).contains(&count) {
        return None;
    }
    let mut text = if has_default_bounds {
        String::new()
    } else {
        format!("{lower_bounds}=")
    };
    text.reserve(bytes.len());
    reader.nested(&lengths, oid, &mut text)?;
    reader.0.is_empty().then_some(text)
}

struct ArrayReader<'a>(&'a [u8]);

impl ArrayReader<'_> {
    fn number(&mut self) -> Option<i32> {
        let (number, rest) = self.0.split_at_checked(4)?;
        self.0 = rest;
        Some(i32::from_be_bytes(fixed(number)?))
    }

    fn nested(&mut self, lengths: &[usize], oid: u32, text: &mut String) -> Option<()> {
        let Some((length, inner)) = lengths.split_first() else {
            return self.element(oid, text);
        };
        text.push('{');
        for position in 0..*length {
            if position > 0 {
                text.push(',');
            }
            self.nested(inner, oid, text)?;
        }
        text.push('}');
        Some(())
    }

    fn element(&mut self, oid: u32, text: &mut String) -> Option<()> {
        let length = self.number()?;
        if length == -1 {
            text.push_str("NULL");
            return Some(());
        }
        let (element, rest) = self.0.split_at_checked(usize::try_from(length).ok()?)?;
        self.0 = rest;
        if oid::TEXT_TYPES.contains(&oid) {
            push_quoted(std::str::from_utf8(element).ok()?, text);
        } else {
            push_quoted(&from_binary(oid, element)?, text);
        }
        Some(())
    }
}

/// Appends an element, with quotes if it could be mistaken for array syntax.
fn push_quoted(element: &str, text: &mut String) {
    let is_escaped = |byte: u8| matches!(byte, b'"' | b'\\');
    let is_special = |byte: u8| byte.is_ascii_whitespace() || matches!(byte, b'{' | b'}' | b',');
    if element.bytes().any(is_escaped) {
        text.push('"');
        text.push_str(&element.replace('\\', "\\\\").replace('"', "\\\""));
    } else if element.is_empty()
        || element.eq_ignore_ascii_case("NULL")
        || element.bytes().any(is_special)
    {
        text.push('"');
        text.push_str(element);
    } else {
        return text.push_str(element);
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(dimensions: &[(i32, i32)], oid: i32, elements: &[Option<&[u8]>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let number = |number: i32| number.to_be_bytes();
        bytes.extend(number(i32::try_from(dimensions.len()).unwrap()));
        bytes.extend(number(0));
        bytes.extend(number(oid));
        for (length, lower) in dimensions {
            bytes.extend(number(*length));
            bytes.extend(number(*lower));
        }
        for element in elements {
            match element {
                None => bytes.extend(number(-1)),
                Some(element) => {
                    bytes.extend(number(i32::try_from(element.len()).unwrap()));
                    bytes.extend_from_slice(element);
                }
            }
        }
        bytes
    }

    #[test]
    fn quotes_elements_when_needed() {
        let bytes = encode(
            &[(4, 1)],
            25,
            &[Some(b"a"), None, Some(b"null"), Some(b"x \"y\"")],
        );
        assert_eq!(
            text(&bytes).as_deref(),
            Some("{a,NULL,\"null\",\"x \\\"y\\\"\"}")
        );
    }

    #[test]
    fn formats_dimensions_and_bounds() {
        let one = 1_i32.to_be_bytes();
        let bytes = encode(&[(2, 1), (1, 1)], 23, &[Some(&one), Some(&one)]);
        assert_eq!(text(&bytes).as_deref(), Some("{{1},{1}}"));
        let bytes = encode(&[(1, 0)], 23, &[Some(&one)]);
        assert_eq!(text(&bytes).as_deref(), Some("[0:0]={1}"));
        assert_eq!(text(&encode(&[], 23, &[])).as_deref(), Some("{}"));
    }

    #[test]
    fn unknown_element_type_stays_opaque() {
        assert_eq!(text(&encode(&[(1, 1)], 600, &[Some(b"a")])), None);
        assert_eq!(text(&encode(&[(1, 1)], 16_500, &[Some(b"\0\x01")])), None);
    }

    #[test]
    fn reads_enum_labels() {
        let labels = text(&encode(&[(1, 1)], 16_500, &[Some(b"a")]));
        assert_eq!(labels.as_deref(), Some("{a}"));
    }
}
