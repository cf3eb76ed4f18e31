//! Flattens the records of a deployment into *items*. An item maps the path of each scalar, such
//! as `body.lines[0].price`, to its value. Such a scalar is called a *leaf*.
//!
//! A `State` holds all items of a deployment at one moment, and the `Period` in which it ran.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use regex::Regex;
use rehearsal_core::evidence::interned;
use rehearsal_core::evidence::is_default;
use rehearsal_core::redact::{Redactor, redactor};
use rehearsal_core::state::{MAX_CACHE_LIFETIME, Record, Store, StoreKind, is_file_address};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::digests::{Links, find_links};
use super::pattern::words;

/// A shorter generated name is more likely a serial number or a date than a random ID.
const MIN_RANDOM_LEN: usize = 16;

/// The leaf for the remaining lifetime of a key that holds data, rounded to whole days.
const LIFETIME: &str = "expires_in_days";
const DAY: u64 = 86_400;

/// Matches a recent time in words. It changes its form within a second, so no pattern of two runs covers it.
static AGE: LazyLock<Regex> = LazyLock::new(|| {
    let amount = r"(\d+|an?|a few|less than a|about an?|about \d+)\s(second|minute|hour)s?";
    Regex::new(&format!(
        r"(?-u:\b)(just now|{amount}(,\s{amount})?\sago)(?-u:\b)"
    ))
    .expect("the regex is valid")
});

/// The field of a request or a queue message that holds its headers.
pub(super) const HEADERS: &str = "headers";

/// The leaf that marks a tombstone.
const REMOVED: &str = "(removed)";

/// A system may write a time that it has read this many seconds before or after a new call, such
/// as the time of its last heartbeat.
const AROUND_WORK: f64 = 60.0;

/// The time that a deployment has run, in seconds since the Unix epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Period {
    range: RangeInclusive<f64>,
    /// The skipped parts in which the system did no work.
    silences: Vec<Range<f64>>,
    /// The length of the silences before the first message. On reused processes, it includes the earlier tests.
    #[serde(default, skip_serializing_if = "is_default")]
    skipped_earlier: f64,
}

impl Period {
    pub(super) fn start(&self) -> f64 {
        *self.range.start()
    }

    pub(super) fn end(&self) -> f64 {
        *self.range.end()
    }

    /// Returns whether the system did no work around any of `times`.
    pub(super) fn was_silent(&self, times: &RangeInclusive<f64>) -> bool {
        let mut silences = self.silences.iter();
        silences.any(|silence| {
            silence.start + AROUND_WORK < *times.start() && *times.end() < silence.end - AROUND_WORK
        })
    }

    pub(super) fn skipped_since_message(&self) -> Duration {
        Duration::from_secs_f64((self.skipped() - self.skipped_earlier).max(0.0))
    }

    pub(super) fn skipped(&self) -> f64 {
        self.silences
            .iter()
            .map(|silence| silence.end - silence.start)
            .sum()
    }
}

/// The description of a store, without its records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct StoreId {
    pub(crate) kind: StoreKind,
    pub(crate) name: String,
    /// The leaves that identify a record.
    pub(super) key: Vec<String>,
    pub(super) columns: Vec<String>,
}

/// One flattened record.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Item {
    #[serde(with = "interned")]
    pub(super) store: Arc<StoreId>,
    #[serde(serialize_with = "serialize_masked")]
    pub(super) leaves: BTreeMap<String, Value>,
}

fn serialize_masked<S: Serializer>(
    leaves: &BTreeMap<String, Value>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(
        leaves
            .iter()
            .map(|(path, value)| (path, masked(redactor(), path, value))),
    )
}

/// Masks a leaf. A short secret, or a number, can be recognized only beside its name.
fn masked(redactor: &Redactor, path: &str, value: &Value) -> Value {
    let mut names = path.split(['.', '[']).filter(|name| !name.ends_with(']'));
    let masked = names.find_map(|name| {
        let member = format!("{{{}:{value}}}", Value::from(name));
        let masked = redactor.text(&member);
        (masked != member).then(|| masked.into_owned())
    });
    let Some(member) = masked else {
        return value.clone();
    };
    let parsed = serde_json::from_str::<BTreeMap<String, Value>>(&member).ok();
    parsed
        .and_then(|parsed| parsed.into_values().next())
        .unwrap_or(member.into())
}

/// The leaves of one array element: their paths inside the element, and their values as JSON.
pub(super) type Element<'i> = Vec<(&'i str, String)>;

/// Returns `element` without its IDs and times, so that it is the same in every run.
pub(super) fn without_generated<'i>(element: &Element<'i>) -> Element<'i> {
    let strip = |(path, value): &(&'i str, String)| {
        let tokens = value.split(|c: char| !c.is_alphanumeric() && c != '-');
        let kept: Vec<&str> = tokens.filter(|token| !is_generated(token)).collect();
        (*path, kept.join(" "))
    };
    element.iter().map(strip).collect()
}

/// All durable state of a deployment at one moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    #[serde(with = "interned")]
    pub(crate) stores: Vec<Arc<StoreId>>,
    #[serde(
        with = "interned::each",
        default,
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(super) items: Vec<Item>,
    /// The Redis keys that expire within [`MAX_CACHE_LIFETIME`].
    #[serde(
        with = "interned::each",
        default,
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(super) expiring: Vec<Item>,
    /// The key and the headers of each request and queue message. Its other values are among `items`.
    #[serde(
        with = "interned::each",
        default,
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(super) headers: Vec<Item>,
    /// The rows from `prepare` that have been changed or deleted.
    #[serde(
        with = "interned::each",
        default,
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(super) removed: Vec<Item>,
    /// The items that existed before the first message was submitted, if they are known.
    #[serde(
        with = "interned::each",
        default,
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(super) initial: Vec<Item>,
    /// The longest remaining lifetime of each key in `expiring`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) lifetimes: BTreeMap<String, Duration>,
    /// The addresses of the files that were opened for writing, even if they are unchanged or gone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) written: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) links: Links,
    /// The time from the start of the deployment until the state was read.
    pub(super) period: Period,
}

impl State {
    /// Returns the number of records that do not expire.
    pub fn record_count(&self) -> usize {
        self.items.len()
    }

    /// Returns the number of records at these addresses that did not exist before the first message.
    pub fn count_new(&self, addresses: &[String]) -> usize {
        let is_listed = |item: &&Item| {
            let mut listed = addresses.iter();
            listed.any(|address| item.store.name == *address || item.address() == *address)
        };
        let count = |items: &[Item]| items.iter().filter(is_listed).count();
        count(&self.items).saturating_sub(count(&self.initial))
    }

    /// Returns this state with the initial records of an `earlier` one from the same test.
    #[must_use]
    pub fn continuing(mut self, earlier: &Self) -> Self {
        self.initial.clone_from(&earlier.initial);
        self.period.skipped_earlier = earlier.period.skipped_earlier;
        self
    }

    /// Flattens `stores`, which were read at `now` from a deployment that started at `started`.
    pub fn new(stores: Vec<Store>, started: SystemTime, now: SystemTime) -> Self {
        let mut state = Self {
            stores: Vec::new(),
            items: Vec::new(),
            expiring: Vec::new(),
            headers: Vec::new(),
            removed: Vec::new(),
            initial: Vec::new(),
            lifetimes: BTreeMap::new(),
            written: BTreeSet::new(),
            links: Links::new(),
            period: Period {
                range: seconds(started)..=seconds(now),
                silences: Vec::new(),
                skipped_earlier: 0.0,
            },
        };
        for store in stores {
            let id = Arc::new(StoreId {
                key: match store.kind {
                    StoreKind::Requests => vec!["method".to_owned(), "path".to_owned()],
                    StoreKind::Files | StoreKind::Objects => vec!["path".to_owned()],
                    _ => store.key,
                },
                kind: store.kind,
                name: store.name,
                columns: store.columns,
            });
            for record in store.records {
                let mut item = Item::new(&id, &record);
                if matches!(id.kind, StoreKind::Requests | StoreKind::Queue) {
                    state.headers.extend(item.take_headers());
                }
                match record.expires_in {
                    _ if id.kind == StoreKind::Files && !record.fields.contains_key("line") => {
                        state.written.insert(item.address());
                    }
                    Some(lifetime) if lifetime <= MAX_CACHE_LIFETIME => {
                        state.lifetimes.insert(item.address(), lifetime);
                        state.expiring.push(item);
                    }
                    Some(lifetime) => {
                        // The remaining lifetime depends on when it is read, so it is rounded to
                        // days.
                        let days = (lifetime.as_secs() + DAY / 2) / DAY;
                        item.leaves.insert(LIFETIME.to_owned(), days.into());
                        state.items.push(item);
                    }
                    None => state.items.push(item),
                }
            }
            let removed = store.removed.iter().map(|record| Item::new(&id, record));
            state.removed.extend(removed);
            state.stores.push(id);
        }
        state.links = find_links(&state.items);
        state
    }

    /// Records when time was skipped, so that the tolerance for times does not grow with it.
    #[must_use]
    pub fn with_silences(mut self, silences: &[Range<SystemTime>]) -> Self {
        self.period.silences = silences
            .iter()
            .map(|silence| seconds(silence.start)..seconds(silence.end))
            .collect();
        self
    }

    /// Records the state from before the first message was submitted.
    #[must_use]
    pub fn since(mut self, initial: &Self) -> Self {
        self.initial.clone_from(&initial.items);
        self.period.skipped_earlier = initial.period.skipped();
        self
    }

    /// Returns the items, including those rows of `prepared` that are still unchanged.
    pub(super) fn items_with(&self, prepared: &[Item]) -> Vec<Item> {
        let mut items = subtract(prepared, &self.removed);
        items.extend(self.items.iter().cloned());
        items
    }

    /// Returns the addresses of the changed files and directories, apart from SQLite files.
    pub(crate) fn files(&self) -> BTreeSet<String> {
        let items = self.items.iter().chain(&self.removed);
        items
            .filter(|item| item.store.kind == StoreKind::Files)
            .map(Item::address)
            .collect()
    }
}

impl StoreId {
    /// Returns whether the records are in files, which change without any call.
    pub(super) fn is_in_files(&self) -> bool {
        self.kind == StoreKind::Files || is_file_address(&self.name)
    }
}

impl Item {
    fn new(store: &Arc<StoreId>, record: &Record) -> Self {
        let mut leaves = BTreeMap::new();
        for (name, value) in &record.fields {
            if store.key.contains(name) {
                leaves.insert(name.clone(), value.clone());
            } else if store.kind == StoreKind::Requests
                && let Some(form) = value.as_str().and_then(parse_form)
            {
                flatten(name.clone(), &form, &mut leaves);
            } else {
                flatten(name.clone(), value, &mut leaves);
            }
        }
        for value in leaves.values_mut() {
            if let Value::String(text) = value
                && let Cow::Owned(without_age) = AGE.replace_all(text, "now")
            {
                *text = without_age;
            }
        }
        Self {
            store: Arc::clone(store),
            leaves,
        }
    }

    /// Moves the headers to an item with the same key.
    fn take_headers(&mut self) -> Option<Self> {
        let headers = self
            .leaves
            .extract_if(.., |path, _| path.starts_with(HEADERS));
        let mut leaves: BTreeMap<_, _> = headers.collect();
        if leaves.is_empty() {
            return None;
        }
        let key = self
            .leaves
            .iter()
            .filter(|(path, _)| self.store.key.contains(path));
        leaves.extend(key.map(|(path, value)| (path.clone(), value.clone())));
        let store = Arc::clone(&self.store);
        Some(Self { store, leaves })
    }

    /// Returns an item that stands for the removal of this one.
    pub(super) fn tombstone(mut self) -> Self {
        self.leaves.insert(REMOVED.to_owned(), true.into());
        self
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.leaves.contains_key(REMOVED)
    }

    /// Returns the elements of each array in their order, by the path of the array.
    pub(super) fn arrays(&self) -> BTreeMap<&str, Vec<Element<'_>>> {
        let mut arrays: BTreeMap<&str, Vec<Element<'_>>> = BTreeMap::new();
        for (path, value) in &self.leaves {
            for (start, _) in path.match_indices('[') {
                if let Some((index, rest)) = path[start + 1..].split_once(']')
                    && let Ok(index) = index.parse::<usize>()
                    && index < self.leaves.len()
                {
                    let elements = arrays.entry(&path[..start]).or_default();
                    elements.resize(elements.len().max(index + 1), Vec::new());
                    elements[index].push((rest, value.to_string()));
                }
            }
        }
        arrays
    }

    /// Sorts the elements of the array at `path`, if the item has one.
    pub(super) fn sort_array(&mut self, path: &str) {
        let elements = self.arrays().remove(path).unwrap_or_default();
        let mut elements: Vec<_> = elements.into_iter().zip(0_usize..).collect();
        elements.sort_by_cached_key(|(element, _)| (without_generated(element), element.clone()));
        let mut moves = Vec::new();
        for (new, (element, old)) in elements.iter().enumerate() {
            let at = |index: &usize, rest| format!("{path}[{index}]{rest}");
            moves.extend(
                element
                    .iter()
                    .map(|(rest, _)| (at(old, rest), at(&new, rest))),
            );
        }
        let take = |(old, new)| Some((new, self.leaves.remove(&old)?));
        let leaves: Vec<_> = moves.into_iter().filter_map(take).collect();
        self.leaves.extend(leaves);
    }

    /// Returns the values of the leaves that identify the item.
    pub(super) fn key(&self) -> Vec<Option<&Value>> {
        let names = self.store.key.iter();
        names.map(|name| self.leaves.get(name)).collect()
    }

    /// Returns the name by which `explore.ignore` refers to the item. Examples are `orders` for a
    /// row, `redis/user:1.name` for a field of a hash, and `payments/charges` for a request.
    pub(super) fn address(&self) -> String {
        let leaf = |name: &str| {
            self.leaves
                .get(name)
                .filter(|value| !value.is_null())
                .map(text)
        };
        let name = &self.store.name;
        match self.store.kind {
            StoreKind::Table | StoreKind::Queue => name.clone(),
            StoreKind::Schema => format!("{name}/{}", leaf("name").unwrap_or_default()),
            StoreKind::Keys => {
                let key = leaf("key").unwrap_or_default();
                let field = leaf("field").map(|field| format!(".{field}"));
                format!("{name}/{key}{}", field.unwrap_or_default())
            }
            StoreKind::Requests | StoreKind::Files | StoreKind::Objects => {
                let path = leaf("path").unwrap_or_default();
                format!("{name}/{}", path.trim_start_matches('/'))
            }
        }
    }

    /// Returns the name by which `explore.ignore` refers to one leaf of the item.
    pub(super) fn leaf_address(&self, path: &str) -> String {
        match (self.store.kind, path.strip_prefix("value")) {
            (StoreKind::Keys, Some(member)) => format!("{}{member}", self.address()),
            _ => format!("{}.{path}", self.address()),
        }
    }

    /// Formats the leaves that `is_shown` selects, as `name = value`.
    pub(super) fn describe(&self, is_shown: impl Fn(&String) -> bool) -> String {
        let mut leaves: Vec<_> = self.leaves.iter().collect();
        leaves.retain(|(path, value)| is_shown(path) && !self.is_blank(value));
        leaves.sort_by_key(|(path, _)| !self.store.key.contains(path));
        let leaves = leaves.into_iter();
        let leaves: Vec<String> = leaves
            .map(|(path, value)| format!("{path} = {value}"))
            .collect();
        join_leaves(leaves)
    }

    /// Returns whether `value` is not worth showing. A mail has fields for parts that it lacks.
    pub(super) fn is_blank(&self, value: &Value) -> bool {
        let is_empty = value == "" || value.as_array().is_some_and(Vec::is_empty);
        value.is_null() || is_empty && self.store.kind == StoreKind::Requests
    }
}

/// Joins the descriptions of leaves. The result may be cut short, so a long value such as the HTML of
/// a mail comes last, where it cannot push out the subject.
pub(super) fn join_leaves(mut leaves: Vec<String>) -> String {
    const LONG: usize = 100;
    leaves.sort_by_key(|leaf| leaf.len() > LONG);
    leaves.join(", ")
}

/// Returns the text of a leaf, without the quotes of a JSON string.
pub(super) fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns `items` without one occurrence of each item in `others`.
pub(super) fn subtract(items: &[Item], others: &[Item]) -> Vec<Item> {
    let mut counts = std::collections::HashMap::<&Item, usize>::new();
    for other in others {
        *counts.entry(other).or_default() += 1;
    }
    let remaining = items.iter().filter(|item| match counts.get_mut(item) {
        Some(count @ 1..) => {
            *count -= 1;
            false
        }
        _ => true,
    });
    remaining.cloned().collect()
}

/// Returns the rows from `prepare` that any of `states` has changed or deleted.
pub(super) fn prepared_rows<'s>(states: impl IntoIterator<Item = &'s State>) -> Vec<Item> {
    let mut rows = Vec::new();
    for state in states {
        rows.extend(subtract(&state.removed, &rows));
    }
    rows
}

fn seconds(time: SystemTime) -> f64 {
    let elapsed = time.duration_since(UNIX_EPOCH);
    elapsed.unwrap_or_default().as_secs_f64()
}

/// Adds the scalars in `value` to `leaves`, under paths that start with `path`. A string that holds
/// a JSON object or array is flattened too. A member with a generated name becomes an array element
/// with a `name` and a `value`, so that the paths are the same in every run.
fn flatten(path: String, value: &Value, leaves: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(members) if !members.is_empty() => {
            // A generated member name is data, so it becomes a leaf that can be masked.
            let (mut generated, named): (Vec<_>, Vec<_>) =
                members.iter().partition(|(name, _)| is_generated(name));
            // Random names sort differently in each run, so the values decide the order.
            if generated
                .iter()
                .all(|(name, _)| name.len() >= MIN_RANDOM_LEN)
            {
                generated.sort_by_cached_key(|(_, member)| {
                    let text = member.to_string();
                    words(&text)
                        .into_iter()
                        .filter(|word| !is_generated(word))
                        .collect::<String>()
                });
            }
            for (name, member) in named {
                flatten(format!("{path}.{name}"), member, leaves);
            }
            for (index, (name, member)) in generated.into_iter().enumerate() {
                leaves.insert(format!("{path}[{index}].name"), name.as_str().into());
                flatten(format!("{path}[{index}].value"), member, leaves);
            }
        }
        Value::Array(elements) if !elements.is_empty() => {
            for (index, element) in elements.iter().enumerate() {
                flatten(format!("{path}[{index}]"), element, leaves);
            }
        }
        Value::String(text)
            if text.starts_with(['{', '['])
                && let Ok(json) = serde_json::from_str::<Value>(text) =>
        {
            flatten(path, &json, leaves);
        }
        Value::String(hex) if let Some(text) = text_in_bytes(hex) => {
            flatten(path, &text.into(), leaves);
        }
        _ => _ = leaves.insert(path, value.clone()),
    }
}

/// Returns the text that a binary column holds. A database prints such a value as `\x` and hexadecimal digits.
fn text_in_bytes(printed: &str) -> Option<String> {
    let digits = printed
        .strip_prefix(r"\x")
        .filter(|digits| !digits.is_empty())?;
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte).collect();
    let text = String::from_utf8(bytes?).ok()?;
    text.chars()
        .all(|c| !c.is_control() || c.is_whitespace())
        .then_some(text)
}

/// Parses a query or a URL-encoded body. A name that occurs several times gets an array of values.
fn parse_form(text: &str) -> Option<Value> {
    // Base64 text has equals signs too, but only at its end.
    if text.contains([' ', '\n', '"', '<']) || !text.trim_end_matches('=').contains('=') {
        return None;
    }
    // Decoding binary data or a field without a value would make different texts equal.
    let is_lossless = text.split('&').all(|field| field.contains('='))
        && !rehearsal_core::url::decode(text).contains(char::REPLACEMENT_CHARACTER);
    is_lossless.then(|| rehearsal_manifest::lookup::parse_form(text.as_bytes()))
}

/// Guesses whether `name` is an ID or a time. A name such as `sha256` has too few digits to count.
fn is_generated(name: &str) -> bool {
    name.chars().filter(char::is_ascii_digit).count() >= 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recent_time_in_words_is_now() {
        for age in [
            "just now",
            "a second ago",
            "2\u{a0}seconds ago",
            "2 hours, 1 minute ago",
        ] {
            assert_eq!(AGE.replace_all(&format!("seen {age}."), "now"), "seen now.");
        }
        assert!(!AGE.is_match("due 3 days ago, in 2 hours"));
    }

    #[test]
    fn nothing_is_written_in_the_middle_of_skipped_time() {
        let period = Period {
            range: 0.0..=4000.0,
            silences: vec![10.0..3600.0, 3610.0..4000.0],
            skipped_earlier: 0.0,
        };
        let was_silent = |time: f64| period.was_silent(&(time..=time + 2.0));
        assert!(was_silent(1800.0));
        assert!(!was_silent(5.0) && !was_silent(3605.0));
        // The last heartbeat before the work is recent enough.
        assert!(!was_silent(3570.0));
    }

    #[test]
    fn a_saved_leaf_has_no_sensitive_value_however_short() {
        let redactor = Redactor::default();
        redactor.add_name(rehearsal_core::redact::Source::Column, "cards.pin");
        let saved = |path, value: Value| masked(&redactor, path, &value);
        assert!(text(&saved("pin", 1234.into())).starts_with("digest:"));
        assert!(text(&saved("body.pin[0].old", "12".into())).starts_with("digest:"));
        assert_ne!(saved("pin", 1234.into()), saved("pin", 1235.into()));
        assert_eq!(saved("amount", 1234.into()), 1234);
    }
}
