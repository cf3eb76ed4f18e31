//! One record that differs between a test and the fault-free runs.

use std::fmt;

use rehearsal_core::state::StoreKind;
use serde::{Deserialize, Serialize};

use super::filter::skeleton_address;
use super::item::{Item, State};

/// Longer values are shortened in a difference.
const MAX_CHARS: usize = 300;

/// A record that is missing, extra or changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub kind: DifferenceKind,
    pub store_kind: StoreKind,
    /// The name of the table, queue or dependency.
    pub store: String,
    /// The name of the record in the syntax of `explore.ignore`, with `*` in place of IDs.
    pub address: String,
    /// The record's key if it was changed, and all of its values otherwise.
    pub record: String,
    /// The values that differ. Empty unless `kind` is [`DifferenceKind::Changed`].
    pub changes: Vec<Change>,
    /// The entries of `explore.ignore` that would accept the difference. Empty if the difference
    /// cannot be bookkeeping.
    pub ignore: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DifferenceKind {
    /// Only the fault-free runs have the record.
    Missing,
    /// The test has the record more often than the fault-free runs.
    Duplicate,
    /// Only the test has such a record.
    Unexpected,
    /// Both have the record, with different values.
    Changed,
}

/// A column, field or JSON member whose value differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub path: String,
    pub expected: String,
    pub actual: String,
    pub direction: Direction,
}

/// Whether a difference means that too little or too much work was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// The value is where it started, or has moved less far than expected.
    TooLittle,
    /// The value has moved further than expected.
    TooMuch,
    Unknown,
}

impl Difference {
    /// Describes a whole record. `record` is its text.
    pub(super) fn new(kind: DifferenceKind, item: &Item, record: &str) -> Self {
        let may_be_bookkeeping = kind != DifferenceKind::Missing
            && !matches!(item.store.kind, StoreKind::Requests | StoreKind::Queue);
        let address = skeleton_address(&item.address(), &item.store);
        Self {
            kind,
            store_kind: item.store.kind,
            store: item.store.name.clone(),
            address: address.clone(),
            record: shorten(record),
            changes: Vec::new(),
            ignore: may_be_bookkeeping.then_some(address).into_iter().collect(),
        }
    }

    /// Describes the changed values of `item`.
    pub(super) fn changed(item: &Item, mut changes: Vec<Change>) -> Self {
        let suspects = changes.iter();
        let suspects = suspects.filter(|change| change.direction != Direction::TooLittle);
        let mut ignore: Vec<String> = suspects
            .map(|change| skeleton_address(&item.leaf_address(&change.path), &item.store))
            .collect();
        ignore.dedup();
        for change in &mut changes {
            (change.expected, change.actual) = (shorten(&change.expected), shorten(&change.actual));
        }
        let is_unchanged = |path: &String| changes.iter().all(|change| change.path != *path);
        let record = item.describe(|path| {
            if item.store.key.is_empty() {
                is_unchanged(path)
            } else {
                item.store.key.contains(path)
            }
        });
        Self {
            changes,
            ignore,
            ..Self::new(DifferenceKind::Changed, item, &record)
        }
    }

    /// Suggests a wildcard if only some of `runs` have the store. Its name is then generated, so
    /// the next run would not have it.
    pub(super) fn with_stable_ignore(mut self, runs: &[&State]) -> Self {
        let has_store = |run: &&State| run.stores.iter().any(|it| it.name == self.store);
        if !runs.iter().all(has_store)
            && let Some(digit @ 1..) = self.store.find(|c: char| c.is_ascii_digit())
        {
            let id = self.store[..digit].rfind('_').map_or(digit, |at| at + 1);
            self.ignore = vec![format!("{}*", &self.store[..id])];
        }
        self
    }

    /// Returns whether the difference shows too little or too much work.
    pub fn direction(&self) -> Direction {
        let all = |direction| self.changes.iter().all(|it| it.direction == direction);
        match self.kind {
            DifferenceKind::Missing => Direction::TooLittle,
            DifferenceKind::Duplicate => Direction::TooMuch,
            DifferenceKind::Changed if all(Direction::TooLittle) => Direction::TooLittle,
            DifferenceKind::Changed if all(Direction::TooMuch) => Direction::TooMuch,
            DifferenceKind::Changed | DifferenceKind::Unexpected => Direction::Unknown,
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (store, noun) = match self.store_kind {
            StoreKind::Table => ("table", "row"),
            StoreKind::Schema => ("schema in", "object"),
            StoreKind::Keys => ("keys of", "value"),
            StoreKind::Queue => ("queue", "message"),
            StoreKind::Requests => ("requests to", "request"),
            StoreKind::Files => ("files in", "line"),
        };
        let kind = match self.kind {
            DifferenceKind::Missing => "missing",
            DifferenceKind::Duplicate => "duplicate",
            DifferenceKind::Unexpected => "unexpected",
            DifferenceKind::Changed => "changed",
        };
        write!(f, "{store} {}: {kind} {noun}", self.store)?;
        if !self.record.is_empty() {
            write!(f, " ({})", self.record)?;
        }
        for change in &self.changes {
            let Change {
                path,
                expected,
                actual,
                ..
            } = change;
            write!(f, "\n  {path}: expected {expected}, actual {actual}")?;
        }
        Ok(())
    }
}

fn shorten(text: &str) -> String {
    // Redact first, because a secret that is cut in half is no longer recognized.
    let text = rehearsal_core::redact::redactor().text(text);
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}
