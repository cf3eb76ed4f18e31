//! The body and attributes of a message, validated against the limits that AWS specifies.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use md5::{Digest as _, Md5};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::api_error::{ApiError, ErrorCode};

/// The maximum size of a message or a batch, in bytes.
pub(crate) const MAX_SIZE: usize = 1_048_576;

const MAX_ATTRIBUTES: usize = 10;

/// The body and attributes of a message. They are immutable once sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Content {
    pub(crate) body: String,
    pub(crate) body_md5: String,
    pub(crate) attributes: BTreeMap<String, Attribute>,
    /// `AWSTraceHeader`, the only system attribute that a sender may set.
    pub(crate) trace: Option<String>,
    /// `MessageGroupId`. A standard queue accepts it (AWS uses it for fair queues), but it does not
    /// affect the order of messages there.
    pub(crate) group: Option<String>,
}

/// The value of a message attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attribute {
    /// `String`, `Number` or `Binary`, optionally followed by a custom label, as in `Binary.png`.
    pub(crate) data_type: String,
    pub(crate) payload: Payload,
}

/// The bytes of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Payload {
    Text(String),
    Binary(Vec<u8>),
}

impl Payload {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Binary(bytes) => bytes,
        }
    }
}

impl Content {
    /// Creates validated content. The size is not checked here, because the limit depends on the
    /// queue.
    pub(crate) fn new(
        body: String,
        attributes: BTreeMap<String, Attribute>,
        trace: Option<String>,
        group: Option<String>,
    ) -> Result<Self, ApiError> {
        if body.is_empty() {
            return Err(ApiError::missing_parameter("MessageBody"));
        }
        if let Some(bad) = find_invalid_char(&body) {
            return Err(ApiError::new(
                ErrorCode::InvalidMessageContents,
                format!(
                    "Invalid characters found: U+{:04X}. Valid are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF.",
                    u32::from(bad)
                ),
            ));
        }
        if attributes.len() > MAX_ATTRIBUTES {
            return Err(ApiError::invalid_parameter(format!(
                "Number of message attributes [{}] exceeds the allowed maximum [{MAX_ATTRIBUTES}].",
                attributes.len()
            )));
        }
        for (name, attribute) in &attributes {
            check_name(name)?;
            check_attribute(name, attribute)?;
        }
        Ok(Self {
            body_md5: body_md5(body.as_bytes()),
            body,
            attributes,
            trace,
            group,
        })
    }

    /// Returns the size that counts toward the limits: the body plus each attribute's name, type
    /// and value. System attributes do not count.
    pub(crate) fn size(&self) -> usize {
        let attributes: usize = self
            .attributes
            .iter()
            .map(|(name, attribute)| {
                name.len() + attribute.data_type.len() + attribute.payload.bytes().len()
            })
            .sum();
        self.body.len() + attributes
    }
}

fn find_invalid_char(text: &str) -> Option<char> {
    // Fast path: nearly every body is printable ASCII.
    if text
        .bytes()
        .all(|byte| matches!(byte, b'\t' | b'\n' | b'\r' | 0x20..=0x7f))
    {
        return None;
    }
    text.chars().find(|c| {
        !matches!(c, '\t' | '\n' | '\r' | '\u{20}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..='\u{10ffff}')
    })
}

fn check_name(name: &str) -> Result<(), ApiError> {
    let reserved = |prefix: &str| {
        name.get(..prefix.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    let has_valid_length = (1..=256).contains(&name.len());
    let has_valid_characters = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'));
    let has_stray_period = name.split('.').any(str::is_empty);
    let is_reserved = reserved("aws.") || reserved("amazon.");
    if has_valid_length && has_valid_characters && !has_stray_period && !is_reserved {
        return Ok(());
    }
    Err(ApiError::invalid_parameter(format!(
        "Message (user) attribute name '{name}' is invalid. A name must have 1 to 256 \
             letters, digits, underscores, hyphens or periods. It must not start or end with a \
             period, contain two periods in a row, or start with 'AWS.' or 'Amazon.'."
    )))
}

fn check_attribute(name: &str, attribute: &Attribute) -> Result<(), ApiError> {
    let invalid = |reason: &str| {
        Err(ApiError::invalid_parameter(format!(
            "The message attribute '{name}' {reason}."
        )))
    };
    let kind = attribute
        .data_type
        .split_once('.')
        .map_or(attribute.data_type.as_str(), |(kind, _)| kind);
    if attribute.data_type.is_empty() || attribute.data_type.len() > 256 {
        return invalid(
            "must contain a non-empty message attribute type of at most 256 characters",
        );
    }
    match (kind, &attribute.payload) {
        ("String" | "Number", Payload::Text(text)) => {
            if text.is_empty() {
                return invalid("must contain a non-empty value of its type");
            }
            if find_invalid_char(text).is_some() {
                return invalid("contains characters outside the allowed set");
            }
            if kind == "Number" && !is_number(text) {
                return invalid("cannot be cast to a number");
            }
            Ok(())
        }
        ("Binary", Payload::Binary(bytes)) if bytes.is_empty() => {
            invalid("must contain a non-empty value of its type")
        }
        ("Binary", Payload::Binary(_)) => Ok(()),
        ("String" | "Number" | "Binary", _) => invalid("must have a value that matches its type"),
        _ => invalid("has an invalid message attribute type; use String, Number or Binary"),
    }
}

/// Returns `true` if `text` is a valid SQS number. It may have up to 38 digits, and must be zero or
/// have a magnitude from 1e-128 to 1e126.
fn is_number(text: &str) -> bool {
    let text = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = || whole.bytes().chain(fraction.bytes());
    let well_formed = digits().next().is_some()
        && digits().all(|byte| byte.is_ascii_digit())
        && exponent.parse::<i32>().is_ok();
    let significant = digits().skip_while(|byte| *byte == b'0').count();
    let size: f64 = text.parse().unwrap_or(f64::INFINITY);
    well_formed && significant <= 38 && (size == 0.0 || (1e-128..=1e126).contains(&size))
}

/// Helpers for `#[serde(with)]` that serialize an `Arc<Content>` as if it were a plain `Content`.
pub(crate) mod shared {
    use super::{Arc, Content, Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        content: &Arc<Content>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        content.as_ref().serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Arc<Content>, D::Error> {
        Content::deserialize(deserializer).map(Arc::new)
    }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// Returns the content-based deduplication ID of a body.
pub(crate) fn body_sha256(bytes: &[u8]) -> String {
    hex(&sha2::Sha256::digest(bytes))
}

/// Returns the MD5 digest of a body.
pub(crate) fn body_md5(bytes: &[u8]) -> String {
    hex(&Md5::digest(bytes))
}

/// Returns the MD5 digest of message attributes, as SQS computes it.
///
/// Attributes are hashed in name order. The name, type and value are each prefixed with their
/// length. An extra byte between the type and the value says whether the value is text or binary.
pub(crate) fn attributes_md5<'a>(
    attributes: impl IntoIterator<Item = (&'a str, &'a Attribute)>,
) -> Option<String> {
    let sorted: BTreeMap<_, _> = attributes.into_iter().collect();
    if sorted.is_empty() {
        return None;
    }
    let mut digest = Md5::new();
    for (name, attribute) in sorted {
        update(&mut digest, name.as_bytes());
        update(&mut digest, attribute.data_type.as_bytes());
        digest.update([match attribute.payload {
            Payload::Text(_) => 1,
            Payload::Binary(_) => 2,
        }]);
        update(&mut digest, attribute.payload.bytes());
    }
    Some(hex(&digest.finalize()))
}

fn update(digest: &mut Md5, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    digest.update(length.to_be_bytes());
    digest.update(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(text: &str) -> Result<Content, ApiError> {
        Content::new(text.to_owned(), BTreeMap::new(), None, None)
    }

    fn with_attribute(name: &str, data_type: &str, payload: Payload) -> Result<Content, ApiError> {
        let attribute = Attribute {
            data_type: data_type.to_owned(),
            payload,
        };
        Content::new(
            "body".to_owned(),
            BTreeMap::from([(name.to_owned(), attribute)]),
            None,
            None,
        )
    }

    #[test]
    fn rejects_invalid_body_characters() {
        for good in ["x", "\t\n\r ~\u{7f}", "\u{85}ü\u{fffd}\u{10ffff}"] {
            assert!(body(good).is_ok(), "{good:?}");
        }
        for bad in ["a\u{0}", "\u{8}", "\u{1f}", "ü\u{fffe}", "\u{ffff}"] {
            assert_eq!(
                body(bad).unwrap_err().code,
                ErrorCode::InvalidMessageContents,
                "{bad:?}"
            );
        }
        assert_eq!(body("").unwrap_err().code, ErrorCode::MissingParameter);
    }

    #[test]
    fn attributes_count_toward_the_size() {
        let content = with_attribute("name", "String", Payload::Text("value".into())).unwrap();
        assert_eq!(content.size(), 4 + 4 + 6 + 5);
    }

    #[test]
    fn validates_attribute_names_and_types() {
        let text = || Payload::Text("1".into());
        for name in ["a", "A-b_c.d", "aws", "AWSome"] {
            assert!(with_attribute(name, "String", text()).is_ok(), "{name}");
        }
        for name in ["", ".a", "a.", "a..b", "aws.x", "Amazon.x", "sp ace", "ü"] {
            assert!(with_attribute(name, "String", text()).is_err(), "{name}");
        }
        for kind in ["String", "String.custom", "Number", "Number.int"] {
            assert!(with_attribute("a", kind, text()).is_ok(), "{kind}");
        }
        for kind in ["", "string", "Float", "Binary"] {
            assert!(with_attribute("a", kind, text()).is_err(), "{kind}");
        }
        assert!(with_attribute("a", "Binary.png", Payload::Binary(vec![0])).is_ok());
        assert!(with_attribute("a", "Binary", Payload::Binary(vec![])).is_err());
    }

    #[test]
    fn validates_numbers() {
        for good in ["0", "-1", "+1.5", "1e10", ".5", "1E-100"] {
            assert!(is_number(good), "{good}");
        }
        for bad in [
            "",
            "one",
            "1e",
            "0x10",
            "1e200",
            "NaN",
            "inf",
            "1 ",
            &"9".repeat(39),
        ] {
            assert!(!is_number(bad), "{bad}");
        }
    }
}

#[cfg(test)]
mod digest_tests {
    use super::*;

    #[test]
    fn body_digest_matches_known_value() {
        assert_eq!(
            body_md5(b"This is a test message"),
            "fafb00f5732ab283681e124bf8747ed1"
        );
    }

    #[test]
    fn empty_attributes_have_no_digest() {
        assert_eq!(attributes_md5([]), None);
    }
}
