//! A YAML tree in which each value knows its location in the file. Duplicate keys do not stop the
//! parser. They stay in the tree, so that they can be reported together with the manifest's other
//! errors.

use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_yaml::Spanned;

use super::source::{Source, Span};

/// The maximum nesting depth. The limit is low because parsing each level uses tens of kilobytes of
/// stack in a debug build. A manifest needs at most seven levels, not counting the user's JSON in
/// `messages.submit.body`.
const MAX_DEPTH: usize = 16;

/// The maximum number of nodes after aliases are expanded.
const MAX_NODES: usize = 50_000;

/// A YAML value and its location.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) value: Value,
    /// The span of the value. For a YAML alias (`*name`), this is where the alias is used, not
    /// where the value is defined.
    pub(crate) span: Span,
    /// The span of the value's key, if the value is in a mapping.
    pub(crate) key: Option<Span>,
}

/// The type of a YAML value, for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    Null,
    Boolean,
    Number,
    String,
    List,
    Mapping,
}

impl fmt::Display for ValueKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => "no value",
            Self::Boolean => "a boolean",
            Self::Number => "a number",
            Self::String => "a string",
            Self::List => "a list",
            Self::Mapping => "a mapping",
        })
    }
}

/// A YAML value. Numbers and booleans keep their source text.
#[derive(Debug)]
pub(crate) enum Value {
    Null,
    Flag(bool, String),
    Number(String),
    Text(String),
    List(Vec<Node>),
    Table(Vec<(Node, Node)>),
}

impl Node {
    /// Returns the span to highlight in an error about the whole value. Prefers the span of its
    /// key.
    pub(crate) fn anchor(&self) -> Span {
        self.key.unwrap_or(self.span)
    }

    /// Returns the value if it is a string.
    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value of a key, if this is a mapping.
    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        let Value::Table(entries) = &self.value else {
            return None;
        };
        let entry = entries.iter().find(|(key, _)| key.text() == Some(name));
        entry.map(|(_, value)| value)
    }

    pub(crate) fn child_mut(&mut self, name: &str) -> Option<&mut Self> {
        let Value::Table(entries) = &mut self.value else {
            return None;
        };
        let entry = entries.iter_mut().find(|(key, _)| key.text() == Some(name));
        entry.map(|(_, value)| value)
    }

    pub(crate) fn kind(&self) -> ValueKind {
        match self.value {
            Value::Null => ValueKind::Null,
            Value::Flag(..) => ValueKind::Boolean,
            Value::Number(_) => ValueKind::Number,
            Value::Text(_) => ValueKind::String,
            Value::List(_) => ValueKind::List,
            Value::Table(_) => ValueKind::Mapping,
        }
    }

    /// Parses a whole file.
    pub(crate) fn parse(
        source: &Source<'_>,
        text: &str,
    ) -> Result<Self, (Span, Box<serde_yaml::Error>)> {
        let options = serde_yaml::options! {
            duplicate_keys: serde_yaml::DuplicateKeyPolicy::PassThrough,
            strict_booleans: true,
            reject_unsupported_tags: true,
            non_finite_float_policy: serde_yaml::NonFiniteFloatPolicy::AsString,
            with_snippet: false,
            budget: serde_yaml::budget! {
                max_depth: MAX_DEPTH,
                max_nodes: MAX_NODES,
                flow_nesting_limit: MAX_DEPTH,
            },
        };
        match serde_yaml::from_str_with_options::<Spanned<Raw>>(text, options) {
            Ok(raw) => Ok(Self::from_raw(raw, source, None)),
            Err(error) => {
                // Syntax errors have a line and column, but no byte offset.
                let span = error
                    .location()
                    .map(|location| match location.span().byte_offset() {
                        Some(_) => span(location.span()),
                        None => source.at(location.line(), location.column()),
                    });
                Err((span.unwrap_or_default(), Box::new(error)))
            }
        }
    }

    fn from_raw(raw: Spanned<Raw>, source: &Source<'_>, key: Option<Span>) -> Self {
        let written = source.slice(span(raw.defined.span()));
        let value = match raw.value {
            Raw::Null => Value::Null,
            Raw::Flag(flag) => Value::Flag(flag, source_text(written, || flag.to_string())),
            Raw::Number(number) => Value::Number(source_text(written, || number)),
            Raw::Text(text) => Value::Text(text),
            Raw::List(items) => Value::List(
                items
                    .into_iter()
                    .map(|item| Self::from_raw(item, source, None))
                    .collect(),
            ),
            Raw::Table(entries) => Value::Table(
                entries
                    .into_iter()
                    .map(|(key, value)| {
                        let key = Self::from_raw(key, source, None);
                        let value = Self::from_raw(value, source, Some(key.span));
                        (key, value)
                    })
                    .collect(),
            ),
        };
        Self {
            value,
            span: span(raw.referenced.span()),
            key,
        }
    }
}

/// Returns the text of a number or boolean as it was written, so that `1.10` does not become `1.1`.
/// If the text has quotes or a YAML tag, returns the result of `parsed` instead.
fn source_text(written: &str, parsed: impl FnOnce() -> String) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '+' | '-' | '_');
    if !written.is_empty() && written.chars().all(plain) {
        written.to_owned()
    } else {
        parsed()
    }
}

fn span(span: serde_yaml::Span) -> Span {
    let to_usize = |number: Option<u64>| number.and_then(|n| usize::try_from(n).ok());
    Span {
        offset: to_usize(span.byte_offset()).unwrap_or_default(),
        length: to_usize(span.byte_len()).unwrap_or_default(),
    }
}

/// The tree as deserialized by serde.
enum Raw {
    Null,
    Flag(bool),
    Number(String),
    Text(String),
    List(Vec<Spanned<Raw>>),
    Table(Vec<(Spanned<Raw>, Spanned<Raw>)>),
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(RawVisitor)
    }
}

struct RawVisitor;

impl<'de> Visitor<'de> for RawVisitor {
    type Value = Raw;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }

    fn visit_none<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Raw, E> {
        Ok(Raw::Flag(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Raw, E> {
        Ok(Raw::Number(number.to_string()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Raw, E> {
        Ok(Raw::Number(number.to_string()))
    }

    fn visit_i128<E>(self, number: i128) -> Result<Raw, E> {
        Ok(Raw::Number(number.to_string()))
    }

    fn visit_u128<E>(self, number: u128) -> Result<Raw, E> {
        Ok(Raw::Number(number.to_string()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Raw, E> {
        Ok(Raw::Number(number.to_string()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Raw, E> {
        Ok(Raw::Text(text.to_owned()))
    }

    fn visit_string<E>(self, text: String) -> Result<Raw, E> {
        Ok(Raw::Text(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Raw, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        Ok(Raw::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Raw, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = map.next_entry()? {
            entries.push(entry);
        }
        Ok(Raw::Table(entries))
    }
}
