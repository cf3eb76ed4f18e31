//! Builds the hints that depend on the details of an error.

use super::problem::{Expected, TOO_LARGE, yaml_message};
use crate::protocol::Protocol;
use crate::suggestion::any_of;
use crate::values::command_line::CommandLineError;
use crate::values::noun::Noun;
use crate::values::pipeline::{DECODERS, PipelineError};
use crate::values::route::RouteError;
use crate::values::template::TemplateError;
use crate::yaml::node::ValueKind;
use rehearsal_core::duration::DurationError;

pub(crate) fn suggest<S: AsRef<str>>(
    nearest: Option<&str>,
    known: &[S],
    introduction: &str,
) -> String {
    match nearest {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("{introduction}: {}", list(known, 16)),
    }
}

fn list<S: AsRef<str>>(names: &[S], max: usize) -> String {
    let shown: Vec<_> = names
        .iter()
        .take(max)
        .map(|name| format!("`{}`", name.as_ref()))
        .collect();
    let more = if names.len() > max { ", …" } else { "" };
    format!("{}{more}", shown.join(", "))
}

pub(crate) fn for_yaml(error: &serde_yaml::Error) -> &'static str {
    let message = yaml_message(error);
    if message == TOO_LARGE || message.contains("recursion limit") {
        "make the file smaller, and nest values at most 16 levels deep"
    } else if message.contains("multiple found") {
        "remove the `---` separator, or move the text after it to another file"
    } else if message.contains("tabs") {
        "indent with spaces instead of tabs"
    } else {
        "check the indentation, and quote any string that contains `: `, ` #`, `{` or `}`"
    }
}

pub(crate) fn for_type(expected: Expected, found: ValueKind) -> String {
    match (expected, found) {
        (Expected::Boolean, ValueKind::String) => {
            "write `true` or `false` without quotes".to_owned()
        }
        (Expected::String, ValueKind::Number | ValueKind::Boolean) => {
            "put the value in quotes".to_owned()
        }
        (Expected::Integer, ValueKind::String) => "write an integer without quotes".to_owned(),
        (_, ValueKind::Null) => "add a value after the colon".to_owned(),
        _ => format!("change the value to {expected}"),
    }
}

pub(crate) fn duration_reason(error: DurationError) -> &'static str {
    match error {
        DurationError::NoUnit | DurationError::UnknownUnit => {
            "expected a unit such as `ms`, `s` or `m`"
        }
        DurationError::NoNumber => "expected a number followed by a unit",
        DurationError::Zero => "it must be greater than zero",
        DurationError::TooLong => "it must be at most one year",
    }
}

pub(crate) fn for_route(error: &RouteError) -> String {
    match error {
        RouteError::Format => "use a request such as `GET /items/{message}`",
        RouteError::Method(_) => "use an uppercase method, such as `GET` or `POST`",
        RouteError::NotGet(_) => "use a read-only request, such as `GET /jobs/${message.job}`",
        RouteError::NoSlash => "add `/` at the start of the path",
        RouteError::Query => "remove the `?` or `#` and everything after it",
        RouteError::Segment(_) => "a wildcard must be a whole segment: `{message}`, `{job}` or `*`",
    }
    .to_owned()
}

pub(crate) fn for_pipeline(error: &PipelineError) -> String {
    match error {
        PipelineError::Empty => "remove the extra `|`, or add a decoder next to it".to_owned(),
        PipelineError::Unknown { nearest, .. } => {
            suggest(nearest.as_deref(), DECODERS, "available decoders")
        }
        PipelineError::JsonPath { .. } => {
            "use a path such as `$.order.id`, or add decoders as in `$.Message | json | $.id`"
                .to_owned()
        }
        PipelineError::NotJson { path, decoder } => {
            format!("parse the bytes as JSON first: `{decoder} | json | {path}`")
        }
        PipelineError::Text { path } => {
            format!("parse the string as JSON first: `| json | {path}`")
        }
        PipelineError::Table { decoder } => {
            format!("select a field first: `form | $.id | {decoder}`")
        }
    }
}

pub(crate) fn for_attribute(name: &str, nearest: Option<&str>) -> String {
    match (name, nearest) {
        ("RedrivePolicy", _) => {
            "use `dead_letter: { queue: …, max_receives: … }` next to `attributes` instead"
                .to_owned()
        }
        (_, nearest) => suggest(
            nearest,
            crate::protocol::sqs::QUEUE_ATTRIBUTES,
            "valid attributes",
        ),
    }
}

pub(crate) const FOR_QUERY: &str =
    "use a single read-only PostgreSQL statement, such as `select count(*) from jobs`";

pub(crate) fn for_missing_key(key: &str) -> String {
    let value = if key == "version" { "1" } else { "…" };
    format!("add `{key}: {value}`")
}

pub(crate) fn for_unknown_name(noun: Noun, nearest: Option<&str>, known: &[String]) -> String {
    if known.is_empty() {
        return format!("no {noun} is defined in the manifest; add one");
    }
    suggest(nearest, known, "expected one of")
}

pub(crate) fn for_unknown_preset(nearest: Option<&str>, known: &[&str]) -> String {
    match nearest {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!(
            "use {}, or the path of your own `.yaml` file",
            any_of(known)
        ),
    }
}

pub(crate) fn for_invalid_name(allows_spaces: bool) -> &'static str {
    if allows_spaces {
        "use letters, digits, `-`, `_` and single spaces; start and end with a letter or digit"
    } else {
        "use letters, digits, `-` and `_`; start with a letter"
    }
}

pub(crate) fn for_template(error: TemplateError) -> &'static str {
    match error {
        TemplateError::Unclosed => "add the closing `}`, or write `$$` for a literal `$`",
        TemplateError::Empty => "put a name between the braces, as in `${root}`",
        TemplateError::LoneDollar => {
            "write `${name}` for a placeholder or `$$` for a literal `$`; shell variables are \
             not expanded"
        }
    }
}

pub(crate) fn for_placeholder(nearest: Option<&str>, known: &[String]) -> String {
    match nearest {
        Some(nearest) => format!("did you mean `${{{nearest}}}`?"),
        None if known.is_empty() => "placeholders are not supported in this value".to_owned(),
        None => format!("available placeholders: {}", list(known, 12)),
    }
}

pub(crate) fn for_command_line(error: &CommandLineError) -> &'static str {
    match error {
        CommandLineError::Empty => "give a program and its arguments",
        CommandLineError::UnclosedQuote => "close the quote, or write `\\'` for a literal quote",
        CommandLineError::Shell(_) => {
            "use a single command, or run a shell explicitly: `[sh, -c, \"first && second\"]`"
        }
    }
}

pub(crate) fn for_url(protocol: &dyn Protocol) -> String {
    format!("use a URL such as `{}`", protocol.syntax().example_url)
}

pub(crate) fn for_capture(stage: &str, name: &str, captured: &[String]) -> String {
    if captured.is_empty() {
        return format!("add `capture: {{ {name}: … }}` to stage `{stage}`");
    }
    format!("the stage captures {}", list(captured, 12))
}
