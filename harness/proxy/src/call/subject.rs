//! Whom a part of a call is about, as far as the ids in it tell.

use std::collections::BTreeMap;
use std::sync::Arc;

/// What one part of a call says about whom it concerns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Ids that may name a message: job ids, message ids, receipts.
    pub ids: Vec<IdCandidate>,
    /// Ids in the rest of the transaction, which count where `ids` name no message.
    pub inherited: Arc<[IdCandidate]>,
    /// Values picked for the stage.
    pub captured: BTreeMap<String, String>,
    /// What the dependency told of the effect.
    pub effect: Effect,
    /// What it made of something, whatever that was before: doing the same again changes
    /// nothing.
    pub settles: Option<Arc<str>>,
    /// Whether it is a row that its statement wrote before, too: a further passage of whom its
    /// own ids name, and else none.
    pub repeats_row: bool,
}

/// What a dependency told of the effect of a call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// It took place, as far as its protocol tells.
    #[default]
    Whole,
    /// So many rows were written.
    Rows(u64),
    /// A transaction with this statement is durable, and nothing tells whether it wrote, or
    /// which of its rows.
    Untold(Arc<str>),
}

impl Subject {
    /// What a passage without a message keeps of what it might have been about.
    pub fn of_nobody(subjects: Vec<Self>) -> Self {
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
    /// A text in which small numbers do not count as IDs, because it may be a date or `worker-1`.
    TextWithoutSmallNumbers(String),
}

impl IdCandidate {
    /// Returns a [`Self::Text`] for content that may not be UTF-8.
    pub fn text(content: &[u8]) -> Self {
        Self::Text(String::from_utf8_lossy(content).into_owned())
    }

    /// Returns an [`Self::Exact`] for each value.
    pub fn each(values: impl IntoIterator<Item = String>) -> Vec<Self> {
        values.into_iter().map(Self::Exact).collect()
    }

    /// Returns the value, unless this is a text to search.
    pub fn as_exact(&self) -> Option<&String> {
        match self {
            Self::Exact(value) => Some(value),
            Self::Text(_) | Self::TextWithoutSmallNumbers(_) => None,
        }
    }

    /// Returns the whole values and drops the texts.
    pub fn exact_values(candidates: Vec<Self>) -> Vec<String> {
        let value = |candidate| match candidate {
            Self::Exact(value) => Some(value),
            Self::Text(_) | Self::TextWithoutSmallNumbers(_) => None,
        };
        candidates.into_iter().filter_map(value).collect()
    }
}

/// Whether a value that is a known id is so hardly by chance: it is no small number.
pub fn is_telling(value: &str) -> bool {
    value.len() >= 6 || !value.bytes().all(|byte| byte.is_ascii_digit())
}
