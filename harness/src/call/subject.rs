//! Whom a part of a call is about, as far as the ids in it tell.

use std::collections::BTreeMap;
use std::sync::Arc;

/// What one part of a call says about whom it concerns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Ids that may name a message: job ids, message ids, receipts.
    pub ids: Vec<String>,
    /// Ids in the rest of the transaction, which count where `ids` name no message.
    pub inherited: Arc<[String]>,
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
    pub(crate) fn of_nobody(subjects: Vec<Self>) -> Self {
        let captured = subjects.into_iter().next().map(|subject| subject.captured);
        Self {
            captured: captured.unwrap_or_default(),
            ..Self::default()
        }
    }
}

/// What stands before a text that is no id by itself, but may have known ids in it.
pub(crate) const WITHIN: char = '\0';

/// A text in which known ids are sought.
pub(crate) fn text_with_ids(text: &[u8]) -> String {
    format!("{WITHIN}{}", String::from_utf8_lossy(text))
}

/// Behind [`WITHIN`]: small numbers in this text are no ids.
pub(crate) const TELLING: char = '\u{e000}';

/// A text in which only [telling](is_telling) ids are sought. It may be a date or `worker-1`.
pub(crate) fn text_with_telling_ids(text: &str) -> String {
    format!("{WITHIN}{TELLING}{text}")
}

/// Whether a value that is a known id is so hardly by chance: it is no small number.
pub(crate) fn is_telling(value: &str) -> bool {
    value.len() >= 6 || !value.bytes().all(|byte| byte.is_ascii_digit())
}
