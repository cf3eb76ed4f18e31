//! Reads YAML values: scalars, lists, and mappings whose keys the user chooses.
//!
//! A reader that returns `None` has already reported the problem to `cx`, so its caller can go on
//! and find more problems. `title` and `key_path` name the value in those reports.

use indexmap::IndexMap;

use super::context::Context;
use super::placeholders::Placeholders;
use crate::error::problem::{Expected, ManifestErrorKind};
use crate::suggestion::nearest;
use crate::values::json_path::{JsonPathError, PathStep, parse_json_path};
use crate::values::noun::Noun;
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// Returns the path of `key` inside `parent`, as shown in error messages.
///
/// Paths are enclosed in backticks. If `parent` has no backticks, it is a description of the whole
/// file, such as "the manifest". The result then contains only `key`.
pub(crate) fn child_path(parent: &str, key: &str) -> String {
    match parent.strip_suffix('`') {
        Some(parent) => format!("{parent}.{key}`"),
        None => format!("`{key}`"),
    }
}

/// Returns the path of a list item, as shown in error messages. `index` starts at 0.
pub(crate) fn item_path(list: &str, index: usize) -> String {
    format!("{}[{index}]`", list.trim_end_matches('`'))
}

/// Reads a mapping with user-defined keys. Duplicate keys are reported and skipped.
pub(crate) fn mapping<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<Vec<(&'n str, Span, &'n Node)>> {
    let Value::Table(entries) = &node.value else {
        return wrong_type(cx, node, title.to_owned(), "a mapping");
    };
    let mut seen: IndexMap<&str, Span> = IndexMap::new();
    let mut result = Vec::new();
    for (key, value) in entries {
        let (Value::Text(name) | Value::Number(name) | Value::Flag(_, name)) = &key.value else {
            wrong_type::<()>(cx, key, format!("a key in {title}"), Expected::String);
            continue;
        };
        if let Some(&earlier) = seen.get(name.as_str()) {
            let name = name.clone();
            let table = title.to_owned();
            cx.report_conflict(
                key.span,
                earlier,
                ManifestErrorKind::DuplicateKey { key: name, table },
            );
            continue;
        }
        seen.insert(name, key.span);
        result.push((name.as_str(), key.span, value));
    }
    Some(result)
}

/// Reads a mapping whose keys are user-chosen names, and validates each name. `noun` says what is
/// being named, such as a process.
pub(crate) fn named_entries<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    noun: Noun,
    reserved: &[&str],
) -> Option<Vec<(&'n str, &'n Node)>> {
    let entries = mapping(cx, node, title)?;
    for &(name, span, _) in &entries {
        if reserved.contains(&name) {
            cx.report(
                span,
                ManifestErrorKind::ReservedName {
                    name: name.to_owned(),
                    noun,
                },
            );
        } else if !is_valid_name(stem(name, noun), noun) {
            let allows_spaces = noun.allows_spaces();
            cx.report(
                span,
                ManifestErrorKind::InvalidName {
                    name: name.to_owned(),
                    noun,
                    allows_spaces,
                },
            );
        }
    }
    Some(
        entries
            .into_iter()
            .map(|(name, _, node)| (name, node))
            .collect(),
    )
}

/// Removes the `.fifo` suffix from a queue name.
fn stem(name: &str, noun: Noun) -> &str {
    match name.strip_suffix(".fifo") {
        Some(stem) if noun == Noun::Queue => stem,
        _ => name,
    }
}

fn is_valid_name(name: &str, noun: Noun) -> bool {
    let allows_spaces = noun.allows_spaces();
    // Allow `/` in stage names, because a stage's name can include the path of an HTTP request.
    let allows_slash = noun == Noun::Stage;
    let is_allowed = |c: char| {
        c.is_alphanumeric()
            || c == '-'
            || c == '_'
            || (allows_spaces && c == ' ')
            || (allows_slash && c == '/')
    };
    let allowed = name.chars().all(is_allowed) && !name.contains("  ");
    let first = name.chars().next();
    let last = name.chars().next_back();
    allowed
        && if allows_spaces {
            first.is_some_and(char::is_alphanumeric) && last.is_some_and(char::is_alphanumeric)
        } else {
            // These names also appear in file names and queue names, so they must be ASCII and
            // start with a letter.
            name.is_ascii() && first.is_some_and(char::is_alphabetic)
        }
}

/// Reports that a value has the wrong type, and returns `None`.
pub(crate) fn wrong_type<T>(
    cx: &mut Context<'_>,
    node: &Node,
    key_path: String,
    expected: impl Into<Expected>,
) -> Option<T> {
    let span = match node.value {
        // An omitted value has no text to highlight, so point at its key.
        Value::Null => node.anchor(),
        _ => node.span,
    };
    let kind = ManifestErrorKind::WrongType {
        key_path,
        expected: expected.into(),
        found: node.kind(),
    };
    cx.fail(span, kind)
}

/// Reads a non-empty string.
pub(crate) fn text<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<&'n str> {
    match &node.value {
        Value::Text(text) if text.trim().is_empty() => cx.fail_empty(node.span, key_path),
        Value::Text(text) => Some(text),
        _ => wrong_type(cx, node, key_path.to_owned(), Expected::String),
    }
}

/// Reads a string, number or boolean as text. The string may be empty.
pub(crate) fn scalar<'t>(cx: &mut Context<'_>, node: &'t Node, key_path: &str) -> Option<&'t str> {
    match &node.value {
        Value::Text(text) | Value::Number(text) | Value::Flag(_, text) => Some(text),
        _ => wrong_type(cx, node, key_path.to_owned(), "a string, number or boolean"),
    }
}

/// Reads a scalar as a template.
pub(crate) fn template(
    cx: &mut Context<'_>,
    node: &Node,
    key_path: &str,
    placeholders: &Placeholders,
) -> Option<Template> {
    let written = scalar(cx, node, key_path)?;
    cx.template(node.span, written, placeholders)
}

/// Reads an integer in an inclusive range.
pub(crate) fn number(
    cx: &mut Context<'_>,
    node: &Node,
    key_path: String,
    (min, max): (u64, u64),
) -> Option<u64> {
    let Value::Number(written) = &node.value else {
        return wrong_type(cx, node, key_path, Expected::Integer);
    };
    match written.parse() {
        Ok(number) if (min..=max).contains(&number) => Some(number),
        _ => {
            let written = written.clone();
            let kind = ManifestErrorKind::OutOfRange {
                key_path,
                written,
                min,
                max,
            };
            cx.fail(node.span, kind)
        }
    }
}

pub(crate) fn list<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<&'n [Node]> {
    match &node.value {
        Value::List(items) => Some(items),
        _ => wrong_type(cx, node, key_path.to_owned(), "a list"),
    }
}

/// Returns the items of a list. Any other value counts as a list with one item.
pub(crate) fn one_or_many(node: &Node) -> &[Node] {
    match &node.value {
        Value::List(items) => items,
        _ => std::slice::from_ref(node),
    }
}

/// Reads every item, and returns `None` if any of them is invalid. Unlike `collect`, this continues
/// after an invalid item, so that the errors of all items are reported.
pub(crate) fn read_each<I: IntoIterator, T, C: FromIterator<T>>(
    items: I,
    read: impl FnMut(I::Item) -> Option<T>,
) -> Option<C> {
    let results: Vec<_> = items.into_iter().map(read).collect();
    results.into_iter().collect()
}

/// Parses a JSON path that selects a single value.
pub(crate) fn json_path(cx: &mut Context<'_>, span: Span, written: &str) -> Option<Vec<PathStep>> {
    let single = |steps: Vec<PathStep>| {
        let several = steps.contains(&PathStep::Each);
        if several {
            Err(JsonPathError::Wildcard)
        } else {
            Ok(steps)
        }
    };
    match parse_json_path(written).and_then(single) {
        Ok(steps) => Some(steps),
        Err(error) => {
            let kind = ManifestErrorKind::JsonPath {
                written: written.to_owned(),
                error,
            };
            cx.fail(span, kind)
        }
    }
}

/// Checks that a string is one of the `known` values.
pub(crate) fn choice(
    cx: &mut Context<'_>,
    span: Span,
    key_path: String,
    written: &str,
    known: &[&'static str],
) -> Option<&'static str> {
    let found = known.iter().copied().find(|&known| known == written);
    if found.is_none() {
        let nearest = nearest(written, known.iter().copied());
        let written = written.to_owned();
        cx.report(
            span,
            ManifestErrorKind::UnknownChoice {
                key_path,
                written,
                nearest,
                known: known.to_vec(),
            },
        );
    }
    found
}
