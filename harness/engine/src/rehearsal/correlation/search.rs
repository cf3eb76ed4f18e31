//! Finds known IDs in uncorrelated content, and describes the structure of that content.
//!
//! The search decodes JSON, JSON nested in strings, base64, gzip, zlib and forms. An exact match
//! yields a selector that can be copied into the manifest. An ID that is embedded in other bytes,
//! such as a pickled body, is reported as an inexact match.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{PathStep, Pipeline, Reading};
use serde_json::Value;

use super::occurrences::occurrences;

/// The maximum number of nested encodings to decode.
const DEEPEST: usize = 8;
/// The maximum number of values to inspect in one piece of content.
const MOST_VALUES: usize = 20_000;
/// Shorter IDs can appear in binary data by chance.
const SHORTEST_WITHIN: usize = 6;

/// The message that each known ID identifies.
pub type KnownIds = BTreeMap<String, MessageName>;

/// The part of a request or queue message that is searched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Root {
    Body,
    /// A `header` or an `attribute`, with its name.
    Named(&'static str, String),
}

/// An occurrence of a known ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Find {
    /// The selector in manifest syntax, such as `{ body: $.job }`.
    pub place: String,
    pub id: String,
    pub message: MessageName,
    /// Whether the selected value is exactly the ID.
    pub exact: bool,
}

/// Returns every occurrence of a known ID in `content`.
pub fn find(known: &KnownIds, root: &Root, content: &[u8]) -> Vec<Find> {
    let mut search = Search {
        known,
        root,
        budget: MOST_VALUES,
        finds: Vec::new(),
    };
    search.open(content, &mut Vec::new());
    search.finds
}

/// Returns one match per selector, ordered by the number of messages that the selector identifies.
/// Inexact matches are returned only if no match is exact.
pub fn ranked(finds: Vec<Find>) -> Vec<Find> {
    let exact = finds.iter().any(|find| find.exact);
    let mut named: BTreeMap<String, BTreeSet<MessageName>> = BTreeMap::new();
    let mut first: Vec<Find> = Vec::new();
    for find in finds.into_iter().filter(|find| find.exact == exact) {
        let messages = named.entry(find.place.clone()).or_default();
        if messages.is_empty() {
            first.push(find.clone());
        }
        messages.insert(find.message);
    }
    // Break ties by ID length, because a long ID is unlikely to match by chance.
    first.sort_by_key(|find| {
        let messages = named[&find.place].len();
        (
            std::cmp::Reverse(messages),
            std::cmp::Reverse(find.id.len()),
            find.place.len(),
        )
    });
    first
}

struct Search<'k> {
    known: &'k KnownIds,
    root: &'k Root,
    budget: usize,
    finds: Vec<Find>,
}

impl Search<'_> {
    /// Searches the bytes that `pipeline` selects.
    fn open(&mut self, bytes: &[u8], trail: &mut Vec<Reading>) {
        if self.budget == 0 || trail.len() > DEEPEST {
            return;
        }
        self.budget -= 1;
        let text = std::str::from_utf8(bytes).ok().map(str::trim);
        if let Some(text) = text
            && self.note(text, trail)
        {
            return;
        }
        if let Ok(value @ (Value::Object(_) | Value::Array(_) | Value::String(_))) =
            serde_json::from_slice::<Value>(bytes)
        {
            // A path applies to the body directly, without a `json` step.
            let plain = self.root == &Root::Body && trail.is_empty();
            self.within(trail, (!plain).then_some(Reading::Json), |search, trail| {
                search.look(&value, &mut Vec::new(), trail);
            });
            return;
        }
        if let Some((reading, unpacked)) = lookup::unpack(bytes) {
            self.decoded(trail, reading, &unpacked);
            return;
        }
        if let Some(unpacked) = text.and_then(meaningful_base64) {
            self.decoded(trail, Reading::Base64, &unpacked);
        } else if let Some(fields) = text.and_then(as_form) {
            self.begin(trail, |search, trail| {
                search.within(trail, Some(Reading::Form), |search, trail| {
                    search.look(&fields, &mut Vec::new(), trail);
                });
            });
        }
        self.note_within(bytes, trail);
    }

    fn decoded(&mut self, trail: &mut Vec<Reading>, reading: Reading, bytes: &[u8]) {
        self.begin(trail, |search, trail| {
            search.within(trail, Some(reading), |search, trail| {
                search.open(bytes, trail);
            });
        });
    }

    /// Runs `f`, first adding the `$` path that a body pipeline must start with.
    fn begin(
        &mut self,
        trail: &mut Vec<Reading>,
        go_on: impl FnOnce(&mut Self, &mut Vec<Reading>),
    ) {
        let whole = self.root == &Root::Body && trail.is_empty();
        self.within(trail, whole.then(|| Reading::Select(Vec::new())), go_on);
    }

    fn within(
        &mut self,
        trail: &mut Vec<Reading>,
        reading: Option<Reading>,
        go_on: impl FnOnce(&mut Self, &mut Vec<Reading>),
    ) {
        let before = trail.len();
        trail.extend(reading);
        go_on(self, trail);
        trail.truncate(before);
    }

    fn look(&mut self, value: &Value, path: &mut Vec<PathStep>, trail: &mut Vec<Reading>) {
        if self.budget == 0 {
            return;
        }
        self.budget -= 1;
        match value {
            Value::Object(members) => {
                for (name, member) in members {
                    path.push(PathStep::Member(name.clone()));
                    self.look(member, path, trail);
                    path.pop();
                }
            }
            Value::Array(elements) => {
                for (index, element) in elements.iter().enumerate() {
                    path.push(PathStep::Element(index));
                    self.look(element, path, trail);
                    path.pop();
                }
            }
            Value::String(text) => {
                let select =
                    (!path.is_empty() || trail.is_empty()).then(|| Reading::Select(path.clone()));
                self.within(trail, select, |search, trail| {
                    search.open(text.as_bytes(), trail);
                });
            }
            Value::Number(number) => {
                let select = Some(Reading::Select(path.clone()));
                self.within(trail, select, |search, trail| {
                    search.note(&number.to_string(), trail);
                });
            }
            Value::Bool(_) | Value::Null => {}
        }
    }

    /// Records a match if the whole text is a known ID.
    fn note(&mut self, text: &str, trail: &[Reading]) -> bool {
        let Some(message) = self.known.get(text) else {
            return false;
        };
        self.finds.push(Find {
            place: self.place(trail),
            id: text.to_owned(),
            message: message.clone(),
            exact: true,
        });
        true
    }

    fn note_within(&mut self, bytes: &[u8], trail: &[Reading]) {
        for (id, message) in occurrences(self.known, bytes) {
            if id.len() >= SHORTEST_WITHIN {
                self.finds.push(Find {
                    place: self.place(trail),
                    id: id.clone(),
                    message: message.clone(),
                    exact: false,
                });
            }
        }
    }

    fn place(&self, trail: &[Reading]) -> String {
        let pipeline = Pipeline(trail.to_vec()).to_string();
        let (key, value) = match self.root {
            Root::Body if trail.is_empty() => ("body", "$".to_owned()),
            Root::Body => ("body", pipeline),
            Root::Named(key, name) if trail.is_empty() => (*key, name.clone()),
            Root::Named(key, name) => (*key, format!("{name} | {pipeline}")),
        };
        let plain = |c: char| c.is_ascii_alphanumeric() || "$._-".contains(c);
        if value.chars().all(plain) {
            format!("{{ {key}: {value} }}")
        } else {
            format!("{{ {key}: {} }}", Value::from(value))
        }
    }
}

/// Decodes base64 if the result looks like real data. Ordinary words are valid base64 too.
pub(super) fn meaningful_base64(text: &str) -> Option<Vec<u8>> {
    if text.len() < 8 {
        return None;
    }
    let bytes = lookup::unbase64(text.as_bytes())?;
    let printable = std::str::from_utf8(&bytes)
        .is_ok_and(|text| !text.chars().any(|c| c.is_control() && !c.is_whitespace()));
    // A pickle starts with 0x80 and its protocol version.
    let pickled = bytes.starts_with(&[0x80]) && bytes.get(1).is_some_and(|version| *version <= 5);
    (printable || pickled || lookup::unpack(&bytes).is_some()).then_some(bytes)
}

fn as_form(text: &str) -> Option<Value> {
    let field = |pair: &str| {
        pair.split_once('=')
            .is_some_and(|(name, _)| !name.is_empty() && !name.contains(char::is_whitespace))
    };
    let whole = !text.is_empty() && text.split('&').all(field);
    whole.then(|| lookup::form(text.as_bytes()))
}

/// Describes the structure of `content`. The only values that it reveals are known IDs.
pub fn shape(known: &KnownIds, content: &[u8]) -> String {
    let mut shape = shape_of(known, content, 0);
    if let Some((end, _)) = shape.char_indices().nth(300) {
        shape.truncate(end);
        shape.push('…');
    }
    shape
}

fn shape_of(known: &KnownIds, bytes: &[u8], depth: usize) -> String {
    let text = std::str::from_utf8(bytes).ok().map(str::trim);
    if let Some(text) = text
        && let Some(message) = known.get(text)
    {
        return format!("{text:?} ({message})");
    }
    if depth < DEEPEST {
        match serde_json::from_slice::<Value>(bytes) {
            Ok(value @ (Value::Object(_) | Value::Array(_))) => {
                let json = shape_of_json(known, &value, depth);
                return if depth == 0 {
                    json
                } else {
                    format!("JSON text {json}")
                };
            }
            Ok(Value::String(text)) if depth == 0 => {
                return format!("JSON string: {}", shape_of(known, text.as_bytes(), 1));
            }
            _ => {}
        }
        if let Some((reading, unpacked)) = lookup::unpack(bytes) {
            return format!("{reading} of {}", shape_of(known, &unpacked, depth + 1));
        }
        if let Some(unpacked) = text.and_then(meaningful_base64) {
            return format!("base64 of {}", shape_of(known, &unpacked, depth + 1));
        }
        if let Some(fields) = text.and_then(as_form) {
            return format!("form {}", shape_of_json(known, &fields, depth));
        }
    }
    match text {
        Some(text) => format!("text of {} characters", text.chars().count()),
        None => format!("{} bytes", bytes.len()),
    }
}

fn shape_of_json(known: &KnownIds, value: &Value, depth: usize) -> String {
    const MOST: usize = 12;
    if depth >= DEEPEST {
        return "…".to_owned();
    }
    let listed = |parts: Vec<String>, all: usize| {
        let more = if all > MOST { ", …" } else { "" };
        format!("{}{more}", parts.join(", "))
    };
    match value {
        Value::Object(members) => {
            let parts = members.iter().take(MOST).map(|(name, member)| {
                format!(
                    "{}: {}",
                    Value::from(name.as_str()),
                    shape_of_json(known, member, depth + 1)
                )
            });
            format!("{{{}}}", listed(parts.collect(), members.len()))
        }
        Value::Array(elements) => {
            let parts = elements
                .iter()
                .take(MOST)
                .map(|element| shape_of_json(known, element, depth + 1));
            format!("[{}]", listed(parts.collect(), elements.len()))
        }
        Value::String(text) => shape_of(known, text.as_bytes(), depth + 1),
        Value::Number(number) => match known.get(&number.to_string()) {
            Some(message) => format!("{number} ({message})"),
            None => "number".to_owned(),
        },
        Value::Bool(_) => "boolean".to_owned(),
        Value::Null => "null".to_owned(),
    }
}

#[cfg(test)]
mod tests;
