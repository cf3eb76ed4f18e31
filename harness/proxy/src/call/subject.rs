//! A *subject* is a part of a call that belongs to at most one message. For example, a batch insert
//! has one subject for each row.

use std::collections::BTreeMap;
use std::sync::Arc;

/// One part of a call, such as a row or a batch entry, with the IDs that link it to a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Values that may identify a message: job IDs, queue message IDs and receipt handles.
    pub ids: Vec<IdCandidate>,
    /// IDs from the other statements or commands in the same transaction. They are used if `ids`
    /// identifies no message.
    pub inherited: Arc<[IdCandidate]>,
    /// The values that the stage's `capture` setting selects, by name.
    pub captured: BTreeMap<String, String>,
    pub effect: Effect,
    /// A description of the stored data after this write, or `None` if the write is not idempotent.
    /// If two writes have the same description, the second one changed nothing.
    pub idempotent_state: Option<Arc<str>>,
    /// Whether the same statement already wrote this row. A repeated row reaches the stage again
    /// only if `ids` identifies its message.
    pub is_repeated_row: bool,
}

/// What a call changed, according to the dependency's reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// The call took effect, as far as the protocol shows.
    #[default]
    Applied,
    /// The number of rows written.
    Rows(u64),
    /// The statement was committed, but the reply does not show which rows it wrote. Holds the
    /// statement's SQL.
    Unreported(Arc<str>),
}

impl Subject {
    /// Returns a subject that belongs to no message. The result has no IDs, and copies `captured`
    /// from the first entry in `subjects`.
    pub fn without_message(subjects: Vec<Self>) -> Self {
        let captured = subjects.into_iter().next().map(|subject| subject.captured);
        Self {
            captured: captured.unwrap_or_default(),
            ..Self::default()
        }
    }
}

/// A value in a call that may identify a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdCandidate {
    /// A whole value. It matches a known ID only if the two are equal.
    Exact(String),
    /// A text that may contain known IDs, plain or encoded.
    Text(String),
    /// Like `Text`, but small numbers in the text never match an ID. Such a number could be part of
    /// a date, or part of a name such as `worker-1`.
    TextWithoutSmallNumbers(String),
}

impl IdCandidate {
    /// Returns a [`Self::Text`] for content that may not be UTF-8.
    pub fn text(content: &[u8]) -> Self {
        Self::Text(readable(content))
    }

    /// Returns a [`Self::TextWithoutSmallNumbers`] for content in which the manifest does not locate
    /// the ID. Returns `None` if the content is too plain to identify anything.
    pub fn searched(content: &[u8]) -> Option<Self> {
        let text = readable(content);
        is_distinctive(&text).then_some(Self::TextWithoutSmallNumbers(text))
    }

    /// Returns an [`Self::Exact`] for each value.
    pub fn from_values(values: impl IntoIterator<Item = String>) -> Vec<Self> {
        values.into_iter().map(Self::Exact).collect()
    }

    /// Returns the value if this is an [`Self::Exact`].
    pub fn as_exact(&self) -> Option<&String> {
        match self {
            Self::Exact(value) => Some(value),
            Self::Text(_) | Self::TextWithoutSmallNumbers(_) => None,
        }
    }

    /// Returns the values of the [`Self::Exact`] candidates.
    pub fn exact_values(candidates: Vec<Self>) -> Vec<String> {
        let value = |candidate| match candidate {
            Self::Exact(value) => Some(value),
            Self::Text(_) | Self::TextWithoutSmallNumbers(_) => None,
        };
        candidates.into_iter().filter_map(value).collect()
    }
}

/// Converts content to text. Compressed data would not survive that, so it is decompressed first.
fn readable(content: &[u8]) -> String {
    let decompressed = rehearsal_manifest::lookup::decompress(content);
    let content = decompressed.as_ref().map_or(content, |(_, bytes)| bytes);
    String::from_utf8_lossy(content).into_owned()
}

/// Returns whether a value is unlikely to equal an ID by chance. This is true for everything except
/// numbers with fewer than six digits.
pub fn is_distinctive(value: &str) -> bool {
    value.len() >= 6 || !value.bytes().all(|byte| byte.is_ascii_digit())
}
