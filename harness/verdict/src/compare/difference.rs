//! One record that differs between a test and the fault-free runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::state::{StoreKind, describe_file_store};
use rehearsal_core::text::plural;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::filter::skeleton_address;
use super::item::{Item, State};

/// Longer values are shortened in a difference, because a record can hold a whole file.
const MAX_CHARS: usize = 300;
/// The part of an address that stands for all broadcasts through a server.
const BROADCASTS: &str = "(broadcasts)";

/// A JSON value in which more members than this differ counts as a whole. The stored state of a workflow can
/// have over a thousand.
pub(crate) const MAX_SEPARATE_VALUES: usize = 20;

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
    /// What else is known about a record that only the test has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extra: Option<Extra>,
    #[serde(skip)]
    pub(crate) content: Content,
}

/// What the judge needs to know about the record of a difference. No report has it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Content {
    /// All values of the record, by their paths.
    pub(crate) leaves: BTreeMap<String, Value>,
    /// The paths that identify the record.
    pub(crate) key: Vec<String>,
    /// Whether the work has created the record.
    pub(crate) is_new: bool,
    /// Whether another record of the test has all the same values, even the generated ones.
    pub(crate) is_identical: bool,
    /// For a key that expires: its remaining lifetime, and the time that the test has skipped.
    pub(crate) lifetime: Option<Duration>,
}

/// Two differences are equal if a report shows the same for both.
impl PartialEq for Content {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Content {}

impl Content {
    /// Returns the values that identify the record. Without a key, those are all of them.
    pub(crate) fn identity(&self) -> impl Iterator<Item = &Value> {
        let leaves = self.leaves.iter();
        let own = leaves.filter(|(path, _)| self.key.is_empty() || self.key.contains(path));
        own.map(|(_, value)| value)
    }
}

/// A special kind of record that the fault-free runs do not end with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Extra {
    /// It was there before the work, which should have deleted it.
    Undeleted,
    /// It is a new file or object whose name occurs in no other record.
    Orphan,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
    /// The record is a key that expires in the fault-free runs, but not in the test.
    MissingExpiry,
}

/// A column, field or JSON member whose value differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The path of the value inside its record, such as `body.lines[0].price`.
    pub path: String,
    /// The value in the fault-free runs.
    pub expected: Expectation,
    /// The value in the test, or `None` if its record has no such path.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub actual: Option<Value>,
    /// If a time is expected, how many seconds `actual` lies in the future.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_from_now: Option<i64>,
    /// Whether the value shows too little or too much work.
    pub direction: Direction,
    /// How many times a number has gained or lost the change that the workload makes to it. It is 1
    /// for any other value.
    pub amount: u32,
}

/// What the fault-free runs have at the path of a [`Change`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expectation {
    /// The record has no such path.
    Absent,
    /// This value in every run.
    Value(Value),
    /// A value that varies between runs but keeps this form, such as `"order <generated>"`.
    Form(String),
    /// A time at a fixed distance from the clock, such as `<now +60 s>`.
    Time { form: String, example: Value },
    /// The same generated value as other records have.
    Linked,
    /// Any value other than the one from before the workload.
    Replaced,
}

/// Keeps a JSON `null` apart from a missing field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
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
        let may_be_bookkeeping = !is_external(item)
            && !matches!(
                kind,
                DifferenceKind::Missing | DifferenceKind::MissingExpiry
            );
        let address = skeleton_address(&item.address(), &item.store);
        Self {
            kind,
            store_kind: item.store.kind,
            store: item.store.name.clone(),
            address: address.clone(),
            record: shorten(record),
            changes: Vec::new(),
            ignore: may_be_bookkeeping.then_some(address).into_iter().collect(),
            extra: None,
            content: Content {
                leaves: item.leaves.clone(),
                key: item.store.key.clone(),
                ..Content::default()
            },
        }
    }

    /// Describes a broadcast that `call` sends in the fault-free runs, and never in the test.
    pub(crate) fn unsent(call: &NormalizedCall) -> Self {
        Self {
            kind: DifferenceKind::Missing,
            store_kind: StoreKind::Requests,
            store: call.dependency.to_string(),
            address: format!("{}/{BROADCASTS}", call.dependency),
            record: call.to_string(),
            changes: Vec::new(),
            ignore: Vec::new(),
            extra: None,
            content: Content::default(),
        }
    }

    /// Returns whether this is the result of [`Self::unsent`].
    pub(crate) fn is_broadcast(&self) -> bool {
        self.address.ends_with(BROADCASTS)
    }

    /// Describes the changed values of `item`.
    pub(super) fn changed(item: &Item, mut changes: Vec<Change>) -> Self {
        // Only some changes can be bookkeeping. Missing work cannot, and neither can a value that
        // other systems see.
        let suspects = changes.iter();
        let suspects = suspects
            .filter(|change| change.direction != Direction::TooLittle && !is_external(item));
        let mut ignore: Vec<String> = suspects
            .map(|change| skeleton_address(&item.leaf_address(&change.path), &item.store))
            .collect();
        ignore.dedup();
        changes.iter_mut().for_each(Change::shorten);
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

    /// Suggests a wildcard for `explore.ignore` if only some of `runs` have the store. Its name is
    /// then generated, so the next run would not have it. For example, `import_a81f` gives
    /// `import_*`.
    pub(super) fn with_stable_ignore(mut self, runs: &[&State]) -> Self {
        let has_store = |run: &&State| run.stores.iter().any(|store| store.name == self.store);
        if !runs.iter().all(has_store)
            && let Some(digit @ 1..) = self.store.find(|c: char| c.is_ascii_digit())
        {
            let id = self.store[..digit].rfind('_').map_or(digit, |at| at + 1);
            self.ignore = vec![format!("{}*", &self.store[..id])];
        }
        self
    }

    /// Returns the changes of each column or field, with its name. Only one that holds JSON has several.
    pub(crate) fn columns(&self) -> impl Iterator<Item = (&str, &[Change])> {
        let columns = self
            .changes
            .chunk_by(|one, next| one.column() == next.column());
        columns.map(|changes| (changes[0].column(), changes))
    }

    /// Returns whether the difference shows too little or too much work.
    pub fn direction(&self) -> Direction {
        let all = |direction| {
            self.changes
                .iter()
                .all(|change| change.direction == direction)
        };
        match self.kind {
            DifferenceKind::Missing => Direction::TooLittle,
            DifferenceKind::Duplicate => Direction::TooMuch,
            DifferenceKind::Changed if all(Direction::TooLittle) => Direction::TooLittle,
            DifferenceKind::Changed if all(Direction::TooMuch) => Direction::TooMuch,
            DifferenceKind::Changed
            | DifferenceKind::Unexpected
            | DifferenceKind::MissingExpiry => Direction::Unknown,
        }
    }
}

/// Each change that is shown has its own line, unless the format is `{:#}`.
impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (store, noun) = match self.store_kind {
            StoreKind::Table => ("table", "row"),
            StoreKind::Schema => ("schema in", "object"),
            StoreKind::Keys => ("keys of", "value"),
            StoreKind::Queue => ("queue", "message"),
            StoreKind::Requests => ("requests to", "request"),
            StoreKind::Objects => ("objects in", "object"),
            StoreKind::Files => ("files in", "line"),
        };
        let kind = match self.kind {
            DifferenceKind::Missing => "missing",
            DifferenceKind::Duplicate => "duplicate",
            DifferenceKind::Unexpected => "unexpected",
            DifferenceKind::Changed => "changed",
            DifferenceKind::MissingExpiry => "no expiry on",
        };
        write!(
            f,
            "{store} {}: {kind} {noun}",
            describe_file_store(&self.store)
        )?;
        if !self.record.is_empty() {
            write!(f, " ({})", self.record)?;
        }
        let separator = if f.alternate() { ", " } else { "\n  " };
        self.columns().try_for_each(|(column, changes)| {
            let is_whole = changes.len() > MAX_SEPARATE_VALUES;
            let (shown, others) = changes.split_at(if is_whole { 1 } else { changes.len() });
            for change in shown {
                write!(f, "{separator}{change}")?;
            }
            if is_whole {
                write!(f, "{separator}and {} more values in {column}", others.len())?;
            }
            Ok(())
        })
    }
}

impl Change {
    fn column(&self) -> &str {
        self.path.split(['.', '[']).next().unwrap_or_default()
    }

    fn shorten(&mut self) {
        let expected = match &mut self.expected {
            Expectation::Value(Value::String(text)) | Expectation::Form(text) => Some(text),
            Expectation::Time { form, example } => {
                *form = shorten(form);
                as_text(example)
            }
            _ => None,
        };
        for text in expected
            .into_iter()
            .chain(self.actual.as_mut().and_then(as_text))
        {
            *text = shorten(text);
        }
    }
}

fn as_text(value: &mut Value) -> Option<&mut String> {
    match value {
        Value::String(text) => Some(text),
        _ => None,
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: expected {}, actual ", self.path, self.expected)?;
        match (&self.actual, self.seconds_from_now) {
            (None, _) => f.write_str("nothing"),
            (Some(value), None) => write!(f, "{value}"),
            (Some(value), Some(seconds)) => write!(f, "{value} (now {seconds:+} s)"),
        }
    }
}

impl Expectation {
    /// Returns whether this is the current time, without an offset.
    pub(crate) fn is_now(&self) -> bool {
        matches!(self, Self::Time { form, .. } if form == super::pattern::NOW)
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("nothing"),
            Self::Value(value) => write!(f, "{value}"),
            Self::Form(form) => f.write_str(form),
            Self::Time { form, example } => write!(f, "{form}, such as {example}"),
            Self::Linked => f.write_str("the generated value that other records have"),
            Self::Replaced => f.write_str("a new value"),
        }
    }
}

/// Returns whether others can see `item`, so that it cannot be private bookkeeping.
fn is_external(item: &Item) -> bool {
    matches!(item.store.kind, StoreKind::Requests | StoreKind::Queue)
}

/// Returns whether the name in an address suggests a record of the attempts, and not of the work.
/// Ignoring business data hides a bug, so the list has only words with little other use.
fn looks_like_bookkeeping(address: &str) -> bool {
    const WORDS: &str = "attempt attempts audit cache error errors heartbeat heartbeats hostname \
        log logs metrics pid retries retry stats temp tmp trace traceback tries worker";
    let mut words = address.split(|c: char| !c.is_alphanumeric());
    words.any(|word| {
        WORDS
            .split(' ')
            .any(|known| known.eq_ignore_ascii_case(word))
    })
}

/// Returns a line for each of `differences`, or for the first few.
pub fn describe_all(differences: &[Difference]) -> Vec<String> {
    /// More differences than this would push the advice and the rerun command off the screen.
    const MAX_DIFFERENCES: usize = 6;
    let shown = differences.iter().take(MAX_DIFFERENCES);
    let more = differences.len().saturating_sub(MAX_DIFFERENCES);
    let more = (more > 0).then(|| format!("and {}", plural(more, "more difference")));
    shown.map(ToString::to_string).chain(more).collect()
}

/// Returns the manifest line that accepts `differences`, if all of them look like bookkeeping.
pub fn ignore_hint(differences: &[Difference]) -> Option<String> {
    let is_bookkeeping = |difference: &Difference| {
        !difference.ignore.is_empty()
            && difference
                .ignore
                .iter()
                .all(|entry| looks_like_bookkeeping(entry))
    };
    if differences.is_empty() || !differences.iter().all(is_bookkeeping) {
        return None;
    }
    Some(ignore_line(
        differences
            .iter()
            .flat_map(|difference| &difference.ignore)
            .collect(),
    ))
}

/// Returns the advice to ignore these addresses.
pub fn ignore_line(entries: BTreeSet<&String>) -> String {
    let quote = |entry: &String| {
        if entry
            .chars()
            .all(|c| c.is_alphanumeric() || "_./".contains(c))
        {
            entry.clone()
        } else {
            Value::from(entry.as_str()).to_string()
        }
    };
    let entries: Vec<String> = entries.into_iter().map(quote).collect();
    format!(
        "if this is only a log, add `explore: {{ ignore: [{}] }}` to the manifest",
        entries.join(", ")
    )
}

fn shorten(text: &str) -> String {
    // Redact first, because a secret that is cut in half is no longer recognized.
    let text = rehearsal_core::redact::redactor().text(text);
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_ignoring_only_what_looks_like_bookkeeping() {
        let hint = |entries: &[&str]| {
            let differences = entries.iter().map(|entry| Difference {
                ignore: vec![(*entry).to_owned()],
                ..crate::for_tests::damaged(DifferenceKind::Unexpected, entry)
            });
            ignore_hint(&differences.collect::<Vec<_>>())
        };
        assert!(hint(&["attempt_log", "jobs.last_error"]).is_some());
        for entries in [
            &["refunds"][..],
            &["catalog"],
            &["jobs.tries", "redis/quota"],
            &[],
        ] {
            assert_eq!(hint(entries), None, "{entries:?}");
        }
    }

    #[test]
    fn saved_change_tells_null_from_a_missing_value() {
        for (actual, label) in [(None, "nothing"), (Some(Value::Null), "null")] {
            let change = Change {
                path: "note".to_owned(),
                expected: Expectation::Value("nothing".into()),
                actual,
                seconds_from_now: None,
                direction: Direction::Unknown,
                amount: 1,
            };
            let saved = serde_json::to_string(&change).unwrap();
            assert_eq!(serde_json::from_str::<Change>(&saved).unwrap(), change);
            assert_eq!(
                change.to_string(),
                format!("note: expected \"nothing\", actual {label}")
            );
        }
    }
}
