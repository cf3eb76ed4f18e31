//! Searches for known IDs that the manifest's selectors missed. Also describes the structure of the
//! searched content.
//!
//! The search decodes JSON, JSON nested in strings, base64, gzip, zlib and URL-encoded forms. A
//! match is *exact* if a whole value equals the ID. It then comes with a selector that can be
//! copied into the manifest. A match is *inexact* if the ID is embedded in other bytes, such as a
//! Python pickle.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{PathStep, Pipeline, PipelineStep};
use serde_json::Value;

use super::occurrences::occurrences;

/// The maximum number of nested encodings to decode.
const MAX_DEPTH: usize = 8;
/// The maximum number of values to inspect in one piece of content.
const MAX_VALUES: usize = 20_000;
/// The minimum length of an ID to search for inside other data. A shorter ID could appear by
/// chance.
const MIN_EMBEDDED_LEN: usize = 6;

/// An ID with at least this many characters is assumed never to appear in unrelated text by chance.
pub(super) const MIN_UNIQUE_LEN: usize = 16;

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
pub struct IdMatch {
    /// The selector in manifest syntax, such as `{ body: $.job }`.
    pub selector: String,
    pub id: String,
    pub message: MessageName,
    /// Whether the selected value is exactly the ID.
    pub exact: bool,
}

/// Returns every occurrence of a known ID in `content`.
pub fn find(known: &KnownIds, root: &Root, content: &[u8]) -> Vec<IdMatch> {
    let mut search = Search {
        known,
        root,
        budget: MAX_VALUES,
        matches: Vec::new(),
    };
    search.search_bytes(content, &mut Vec::new());
    search.matches
}

/// Returns one match per selector. The selector that identifies the most messages comes first.
/// Inexact matches are returned only if no match is exact.
pub fn rank(matches: Vec<IdMatch>) -> Vec<IdMatch> {
    let exact = matches.iter().any(|found| found.exact);
    let mut messages_by_selector: BTreeMap<String, BTreeSet<MessageName>> = BTreeMap::new();
    let mut first: Vec<IdMatch> = Vec::new();
    for found in matches.into_iter().filter(|found| found.exact == exact) {
        let messages = messages_by_selector
            .entry(found.selector.clone())
            .or_default();
        if messages.is_empty() {
            first.push(found.clone());
        }
        messages.insert(found.message);
    }
    // Break ties by ID length, because a long ID is unlikely to match by chance.
    first.sort_by_key(|found| {
        let messages = messages_by_selector[&found.selector].len();
        (
            std::cmp::Reverse(messages),
            std::cmp::Reverse(found.id.len()),
            found.selector.len(),
        )
    });
    first
}

struct Search<'k> {
    known: &'k KnownIds,
    root: &'k Root,
    /// How many more values may be inspected.
    budget: usize,
    matches: Vec<IdMatch>,
}

impl Search<'_> {
    /// Searches `bytes`. `pipeline` lists the selector steps that led from the root to these bytes.
    ///
    /// The search stops at the first of these that fits: a whole ID, JSON, or compressed data.
    /// Other bytes are decoded if possible and also scanned for embedded IDs, because base64, a
    /// form or a signed value can be recognized only by guessing.
    fn search_bytes(&mut self, bytes: &[u8], pipeline: &mut Vec<PipelineStep>) {
        if self.budget == 0 || pipeline.len() > MAX_DEPTH {
            return;
        }
        self.budget -= 1;
        let text = std::str::from_utf8(bytes).ok().map(str::trim);
        if let Some(text) = text
            && self.record_exact(text, pipeline)
        {
            return;
        }
        if has_too_many_values(bytes) {
            self.record_embedded(bytes, pipeline);
            return;
        }
        if let Ok(value @ (Value::Object(_) | Value::Array(_) | Value::String(_))) =
            serde_json::from_slice::<Value>(bytes)
        {
            // In a selector, a JSON path can be applied to the body directly. Any other value needs
            // a `json` step first.
            let plain = self.root == &Root::Body && pipeline.is_empty();
            self.with_step(
                pipeline,
                (!plain).then_some(PipelineStep::Json),
                |search, pipeline| {
                    search.search_json(&value, &mut Vec::new(), pipeline);
                },
            );
            return;
        }
        if let Some((step, unpacked)) = lookup::decompress(bytes) {
            self.search_decoded(pipeline, step, &unpacked);
            return;
        }
        if let Some(unpacked) = text.and_then(decode_likely_base64) {
            self.search_decoded(pipeline, PipelineStep::Base64, &unpacked);
        } else if let Some(fields) = text.and_then(as_form) {
            self.with_root(pipeline, |search, pipeline| {
                search.with_step(pipeline, Some(PipelineStep::Form), |search, pipeline| {
                    search.search_json(&fields, &mut Vec::new(), pipeline);
                });
            });
        } else if let Some(text) = text {
            self.search_segments(text, pipeline);
        }
        self.record_embedded(bytes, pipeline);
    }

    /// Searches the base64 segments of a signed value, such as `payload:time:signature` or a JWT.
    /// No selector can read a segment, so the matches are inexact.
    fn search_segments(&mut self, text: &str, pipeline: &mut Vec<PipelineStep>) {
        let first = self.matches.len();
        let segments = text
            .split([':', '.'])
            .filter(|segment| segment.len() < text.len());
        for decoded in segments.filter_map(decode_likely_base64) {
            self.search_decoded(pipeline, PipelineStep::Base64, &decoded);
        }
        for found in &mut self.matches[first..] {
            found.exact = false;
        }
    }

    fn search_decoded(
        &mut self,
        pipeline: &mut Vec<PipelineStep>,
        step: PipelineStep,
        bytes: &[u8],
    ) {
        self.with_root(pipeline, |search, pipeline| {
            search.with_step(pipeline, Some(step), |search, pipeline| {
                search.search_bytes(bytes, pipeline);
            });
        });
    }

    /// Runs `f`, and prepends the path `$` if `pipeline` is empty and the root is the body. A
    /// selector for a body must start with a path, as in `$ | base64`.
    fn with_root(
        &mut self,
        pipeline: &mut Vec<PipelineStep>,
        f: impl FnOnce(&mut Self, &mut Vec<PipelineStep>),
    ) {
        let whole = self.root == &Root::Body && pipeline.is_empty();
        self.with_step(pipeline, whole.then(|| PipelineStep::Select(Vec::new())), f);
    }

    fn with_step(
        &mut self,
        pipeline: &mut Vec<PipelineStep>,
        step: Option<PipelineStep>,
        f: impl FnOnce(&mut Self, &mut Vec<PipelineStep>),
    ) {
        let before = pipeline.len();
        pipeline.extend(step);
        f(self, pipeline);
        pipeline.truncate(before);
    }

    fn search_json(
        &mut self,
        value: &Value,
        path: &mut Vec<PathStep>,
        pipeline: &mut Vec<PipelineStep>,
    ) {
        if self.budget == 0 {
            return;
        }
        self.budget -= 1;
        match value {
            Value::Object(members) => {
                for (name, member) in members {
                    path.push(PathStep::Member(name.clone()));
                    self.search_json(member, path, pipeline);
                    path.pop();
                }
            }
            Value::Array(elements) => {
                for (index, element) in elements.iter().enumerate() {
                    path.push(PathStep::Element(index));
                    self.search_json(element, path, pipeline);
                    path.pop();
                }
            }
            Value::String(text) => {
                // JSON that is only a string needs no path, unless the selector would
                // otherwise be empty.
                let select = (!path.is_empty() || pipeline.is_empty())
                    .then(|| PipelineStep::Select(path.clone()));
                self.with_step(pipeline, select, |search, pipeline| {
                    search.search_bytes(text.as_bytes(), pipeline);
                });
            }
            Value::Number(number) => {
                let select = Some(PipelineStep::Select(path.clone()));
                self.with_step(pipeline, select, |search, pipeline| {
                    search.record_exact(&number.to_string(), pipeline);
                });
            }
            Value::Bool(_) | Value::Null => {}
        }
    }

    /// Records a match if the whole text is a known ID.
    fn record_exact(&mut self, text: &str, pipeline: &[PipelineStep]) -> bool {
        let Some(message) = self.known.get(text) else {
            return false;
        };
        self.matches.push(IdMatch {
            selector: self.selector(pipeline),
            id: text.to_owned(),
            message: message.clone(),
            exact: true,
        });
        true
    }

    fn record_embedded(&mut self, bytes: &[u8], pipeline: &[PipelineStep]) {
        for (id, message) in occurrences(self.known, bytes) {
            if id.len() >= MIN_EMBEDDED_LEN && is_delimited(bytes, id) {
                self.matches.push(IdMatch {
                    selector: self.selector(pipeline),
                    id: id.clone(),
                    message: message.clone(),
                    exact: false,
                });
            }
        }
    }

    fn selector(&self, pipeline: &[PipelineStep]) -> String {
        let steps = Pipeline(pipeline.to_vec()).to_string();
        let (key, value) = match self.root {
            Root::Body if pipeline.is_empty() => ("body", "$".to_owned()),
            Root::Body => ("body", steps),
            Root::Named(key, name) if pipeline.is_empty() => (*key, name.clone()),
            Root::Named(key, name) => (*key, format!("{name} | {steps}")),
        };
        let plain = |c: char| c.is_ascii_alphanumeric() || "$._-".contains(c);
        if value.chars().all(plain) {
            format!("{{ {key}: {value} }}")
        } else {
            format!("{{ {key}: {} }}", Value::from(value))
        }
    }
}

/// Returns whether `bytes` look like JSON with more than [`MAX_VALUES`] values. A parsed value takes about
/// thirty times the memory of its text, and the search could not inspect all of it.
fn has_too_many_values(bytes: &[u8]) -> bool {
    let mut separators = bytes.iter().filter(|byte| **byte == b',');
    matches!(bytes.trim_ascii_start(), [b'[' | b'{', ..]) && separators.nth(MAX_VALUES).is_some()
}

/// Returns whether `id` occurs in `bytes` on its own, and not only as a part of a longer ID.
///
/// - A number must have no digit or letter on either side: `123456` is not in `a1234567`.
/// - Any other ID must not be followed by a digit: `job-12` is not in `job-123`. A letter may
///   follow, because binary formats put other bytes directly after a string.
/// - An ID with at least `MIN_UNIQUE_LEN` characters always counts.
fn is_delimited(bytes: &[u8], id: &str) -> bool {
    let is_number = id.bytes().all(|byte| byte.is_ascii_digit());
    let extends = |byte: &u8| byte.is_ascii_digit() || is_number && byte.is_ascii_alphabetic();
    let mut windows = bytes.windows(id.len()).enumerate();
    id.len() >= MIN_UNIQUE_LEN
        || windows.any(|(at, window)| {
            window == id.as_bytes()
                && !(is_number && bytes[..at].last().is_some_and(extends))
                && !bytes.get(at + id.len()).is_some_and(extends)
        })
}

/// Decodes base64, but only if the result looks like real data. The check is needed because
/// ordinary words are valid base64 too.
pub(super) fn decode_likely_base64(text: &str) -> Option<Vec<u8>> {
    if text.len() < 8 {
        return None;
    }
    let bytes = lookup::decode_base64(text.as_bytes())?;
    let printable = std::str::from_utf8(&bytes)
        .is_ok_and(|text| !text.chars().any(|c| c.is_control() && !c.is_whitespace()));
    // A Python pickle starts with the byte 0x80, followed by the version of the pickle format.
    let pickled = bytes.starts_with(&[0x80]) && bytes.get(1).is_some_and(|version| *version <= 5);
    (printable || pickled || lookup::decompress(&bytes).is_some()).then_some(bytes)
}

fn as_form(text: &str) -> Option<Value> {
    let field = |pair: &str| {
        pair.split_once('=')
            .is_some_and(|(name, _)| !name.is_empty() && !name.contains(char::is_whitespace))
    };
    let whole = !text.is_empty() && text.split('&').all(field);
    whole.then(|| lookup::parse_form(text.as_bytes()))
}

/// Describes the structure of `content`. Values are omitted unless they are known IDs.
pub fn describe_structure(known: &KnownIds, content: &[u8]) -> String {
    let mut description = describe_bytes(known, content, 0);
    if let Some((end, _)) = description.char_indices().nth(300) {
        description.truncate(end);
        description.push('…');
    }
    description
}

fn describe_bytes(known: &KnownIds, bytes: &[u8], depth: usize) -> String {
    let text = std::str::from_utf8(bytes).ok().map(str::trim);
    if let Some(text) = text
        && let Some(message) = known.get(text)
    {
        return format!("{text:?} ({message})");
    }
    if depth < MAX_DEPTH && !has_too_many_values(bytes) {
        match serde_json::from_slice::<Value>(bytes) {
            Ok(value @ (Value::Object(_) | Value::Array(_))) => {
                let json = describe_json(known, &value, depth);
                return if depth == 0 {
                    json
                } else {
                    format!("JSON text {json}")
                };
            }
            Ok(Value::String(text)) if depth == 0 => {
                return format!("JSON string: {}", describe_bytes(known, text.as_bytes(), 1));
            }
            _ => {}
        }
        if let Some((step, unpacked)) = lookup::decompress(bytes) {
            return format!("{step} of {}", describe_bytes(known, &unpacked, depth + 1));
        }
        if let Some(unpacked) = text.and_then(decode_likely_base64) {
            return format!("base64 of {}", describe_bytes(known, &unpacked, depth + 1));
        }
        if let Some(fields) = text.and_then(as_form) {
            return format!("form {}", describe_json(known, &fields, depth));
        }
    }
    match text {
        Some(text) => format!("<string, {} characters>", text.chars().count()),
        None => format!("{} bytes", bytes.len()),
    }
}

fn describe_json(known: &KnownIds, value: &Value, depth: usize) -> String {
    const MAX_ITEMS: usize = 12;
    if depth >= MAX_DEPTH {
        return "…".to_owned();
    }
    let join = |parts: Vec<String>, all: usize| {
        let more = if all > MAX_ITEMS { ", …" } else { "" };
        format!("{}{more}", parts.join(", "))
    };
    match value {
        Value::Object(members) => {
            let parts = members.iter().take(MAX_ITEMS).map(|(name, member)| {
                format!(
                    "{}: {}",
                    Value::from(name.as_str()),
                    describe_json(known, member, depth + 1)
                )
            });
            format!("{{{}}}", join(parts.collect(), members.len()))
        }
        Value::Array(elements) => {
            let parts = elements
                .iter()
                .take(MAX_ITEMS)
                .map(|element| describe_json(known, element, depth + 1));
            format!("[{}]", join(parts.collect(), elements.len()))
        }
        Value::String(text) => describe_bytes(known, text.as_bytes(), depth + 1),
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
