//! Reading plain values: texts, numbers, lists, and tables whose keys are free.

use indexmap::IndexMap;

use super::context::Context;
use super::placeholders::Placeholders;
use crate::error::problem::Defect;
use crate::suggestion::nearest;
use crate::values::json_path::{JsonPathFault, PathStep, parse_json_path};
use crate::values::noun::Noun;
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// The entries of a table whose keys are free. Repeated keys are reported and passed over.
pub(crate) fn named<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<Vec<(&'n str, Span, &'n Node)>> {
    let Value::Table(entries) = &node.value else {
        return wrong_type(cx, node, title.to_owned(), "a table of keys");
    };
    let mut seen: IndexMap<&str, Span> = IndexMap::new();
    let mut result = Vec::new();
    for (key, value) in entries {
        let (Value::Text(name) | Value::Number(name) | Value::Flag(_, name)) = &key.value else {
            wrong_type::<()>(cx, key, format!("a key of {title}"), "a text");
            continue;
        };
        if let Some(&earlier) = seen.get(name.as_str()) {
            let (name, table) = (name.clone(), title.to_owned());
            cx.report_clash(key.span, earlier, Defect::DuplicateKey { key: name, table });
            continue;
        }
        seen.insert(name, key.span);
        result.push((name.as_str(), key.span, value));
    }
    Some(result)
}

/// The entries of a table whose keys name things of one kind.
pub(crate) fn named_things<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    noun: Noun,
    reserved: &[&str],
) -> Option<Vec<(&'n str, &'n Node)>> {
    let entries = named(cx, node, title)?;
    for &(name, span, _) in &entries {
        if reserved.contains(&name) {
            cx.report(
                span,
                Defect::ReservedName {
                    name: name.to_owned(),
                    noun,
                },
            );
        } else if !is_name(stem(name, noun), noun) {
            let blanks = noun.has_blanks();
            cx.report(
                span,
                Defect::BadName {
                    name: name.to_owned(),
                    noun,
                    blanks,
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

/// A name without the end that FIFO queues have.
fn stem(name: &str, noun: Noun) -> &str {
    match name.strip_suffix(".fifo") {
        Some(stem) if noun == Noun::Queue => stem,
        _ => name,
    }
}

fn is_name(name: &str, noun: Noun) -> bool {
    let blanks = noun.has_blanks();
    // A stage may be called after a request.
    let path = noun == Noun::Stage;
    let inside = |c: char| {
        c.is_alphanumeric() || c == '-' || c == '_' || (blanks && c == ' ') || (path && c == '/')
    };
    let allowed = name.chars().all(inside) && !name.contains("  ");
    let (first, last) = (name.chars().next(), name.chars().next_back());
    allowed
        && if blanks {
            first.is_some_and(char::is_alphanumeric) && last.is_some_and(char::is_alphanumeric)
        } else {
            // Names of processes and queues become parts of files' and queues' names.
            name.is_ascii() && first.is_some_and(char::is_alphabetic)
        }
}

/// Reports a value of another type.
pub(crate) fn wrong_type<T>(
    cx: &mut Context<'_>,
    node: &Node,
    what: String,
    expected: &'static str,
) -> Option<T> {
    let span = match node.value {
        Value::Null => node.anchor(),
        _ => node.span,
    };
    cx.report(
        span,
        Defect::WrongType {
            what,
            expected,
            found: node.found(),
        },
    );
    None
}

/// A text that is not empty.
pub(crate) fn text<'n>(cx: &mut Context<'n>, node: &'n Node, what: &str) -> Option<&'n str> {
    match &node.value {
        Value::Text(text) if text.trim().is_empty() => {
            cx.report(
                node.span,
                Defect::Empty {
                    what: what.to_owned(),
                },
            );
            None
        }
        Value::Text(text) => Some(text),
        _ => wrong_type(cx, node, what.to_owned(), "a text"),
    }
}

/// A text, number or truth value, as written. Texts may be empty.
pub(crate) fn scalar<'t>(cx: &mut Context<'_>, node: &'t Node, what: &str) -> Option<&'t str> {
    match &node.value {
        Value::Text(text) | Value::Number(text) | Value::Flag(_, text) => Some(text),
        _ => wrong_type(
            cx,
            node,
            what.to_owned(),
            "a text, a number, or true or false",
        ),
    }
}

/// A text, number or truth value as a template.
pub(crate) fn template(
    cx: &mut Context<'_>,
    node: &Node,
    what: &str,
    placeholders: &Placeholders,
) -> Option<Template> {
    let written = scalar(cx, node, what)?;
    cx.template(node.span, written, placeholders)
}

/// A whole number in a range.
pub(crate) fn number(
    cx: &mut Context<'_>,
    node: &Node,
    what: String,
    (least, most): (u64, u64),
) -> Option<u64> {
    let Value::Number(written) = &node.value else {
        return wrong_type(cx, node, what, "a whole number");
    };
    match written.parse() {
        Ok(number) if (least..=most).contains(&number) => Some(number),
        _ => {
            let written = written.clone();
            cx.report(
                node.span,
                Defect::OutOfRange {
                    what,
                    written,
                    least,
                    most,
                },
            );
            None
        }
    }
}

/// The items of a list.
pub(crate) fn list<'n>(cx: &mut Context<'n>, node: &'n Node, what: &str) -> Option<&'n [Node]> {
    match &node.value {
        Value::List(items) => Some(items),
        _ => wrong_type(cx, node, what.to_owned(), "a list"),
    }
}

/// A JSON path to one value.
pub(crate) fn json_path(cx: &mut Context<'_>, span: Span, written: &str) -> Option<Vec<PathStep>> {
    let single = |steps: Vec<PathStep>| {
        let several = steps.contains(&PathStep::Each);
        if several {
            Err(JsonPathFault::Several)
        } else {
            Ok(steps)
        }
    };
    match parse_json_path(written).and_then(single) {
        Ok(steps) => Some(steps),
        Err(fault) => {
            cx.report(
                span,
                Defect::JsonPath {
                    written: written.to_owned(),
                    fault,
                },
            );
            None
        }
    }
}

/// One word of a few.
pub(crate) fn choice(
    cx: &mut Context<'_>,
    span: Span,
    what: String,
    written: &str,
    known: &[&'static str],
) -> Option<&'static str> {
    let found = known.iter().copied().find(|&known| known == written);
    if found.is_none() {
        let nearest = nearest(written, known.iter().copied());
        let written = written.to_owned();
        cx.report(
            span,
            Defect::UnknownChoice {
                what,
                written,
                nearest,
                known: known.to_vec(),
            },
        );
    }
    found
}
