//! How a mistake is mended, where that depends on its particulars.

use super::problem::{TOO_LARGE, yaml_message};
use crate::protocol::Protocol;
use crate::values::command_line::CommandLineFault;
use crate::values::noun::Noun;
use crate::values::pipeline::{DECODERS, PipelineFault};
use crate::values::route::RouteFault;
use crate::values::template::TemplateFault;

pub(crate) fn meant<S: AsRef<str>>(
    nearest: Option<&str>,
    known: &[S],
    introduction: &str,
) -> String {
    match nearest {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("{introduction}: {}", list(known, 16)),
    }
}

fn list<S: AsRef<str>>(names: &[S], most: usize) -> String {
    let shown: Vec<_> = names
        .iter()
        .take(most)
        .map(|name| format!("`{}`", name.as_ref()))
        .collect();
    let more = if names.len() > most { ", …" } else { "" };
    format!("{}{more}", shown.join(", "))
}

pub(crate) fn of_yaml(error: &serde_yaml::Error) -> &'static str {
    let said = yaml_message(error);
    if said == TOO_LARGE || said.contains("recursion limit") {
        "this is larger or deeper than a manifest can be; nest no more than 16 levels"
    } else if said.contains("multiple found") {
        "keep one of the parts that `---` divides"
    } else if said.contains("tabs") {
        "indent with blanks, not with tabs"
    } else {
        "look at the indentation, and put texts with `: `, ` #`, `{` or `}` in them in quotes"
    }
}

pub(crate) fn of_type(what: &str, expected: &str, found: &str) -> String {
    match (expected, found) {
        _ if what == "the manifest" => {
            "describe the system in it: `rehearse init` writes a first one, \
                                        `rehearse help manifest` explains each key"
                .to_owned()
        }
        (wanted, "a text") if wanted.starts_with("true or false") => {
            "write `true` or `false` without quotes".to_owned()
        }
        (wanted, "a number" | "a truth value") if wanted.starts_with("a text") => {
            "put it in quotes".to_owned()
        }
        ("a whole number", "a text") => "write a whole number, without quotes".to_owned(),
        (_, "nothing") => format!("write {expected} behind the colon"),
        _ => format!("write {expected}"),
    }
}

pub(crate) fn of_route(fault: &RouteFault) -> String {
    match fault {
        RouteFault::Shape => "write it like `GET /items/{message}`",
        RouteFault::Method(_) => "write the method in capitals: `GET`, `POST`",
        RouteFault::NotGet(_) => {
            "observe with a request that changes nothing: `GET /jobs/${message.job}`"
        }
        RouteFault::NoSlash => "begin the path with `/`",
        RouteFault::Query => "leave the query out",
        RouteFault::Segment(_) => "a whole segment can be `{message}`, `{job}` or `*`",
    }
    .to_owned()
}

pub(crate) fn of_pipeline(fault: &PipelineFault) -> String {
    match fault {
        PipelineFault::Empty => "take the `|` away, or name a decoder beside it".to_owned(),
        PipelineFault::Unknown { nearest, .. } => {
            meant(nearest.as_deref(), DECODERS, "decoders are")
        }
        PipelineFault::JsonPath { .. } => {
            "write it like `$.order.id`, or with decoders like `$.Message | json | $.id`".to_owned()
        }
        PipelineFault::NotJson { path, decoder } => {
            format!("read it as JSON first: `{decoder} | json | {path}`")
        }
        PipelineFault::Text { path } => format!("read it as JSON first: `| json | {path}`"),
        PipelineFault::Table { decoder } => {
            format!("name a field first: `form | $.id | {decoder}`")
        }
    }
}

pub(crate) fn of_attribute(name: &str, nearest: Option<&str>) -> String {
    match (name, nearest) {
        ("RedrivePolicy", _) => {
            "write it as `dead_letter: { queue: …, max_receives: … }` beside `attributes`"
                .to_owned()
        }
        (_, nearest) => meant(nearest, crate::protocol::sqs::QUEUE_ATTRIBUTES, "SQS has"),
    }
}

pub(crate) const OF_QUERY: &str =
    "write one statement of PostgreSQL that reads and gives what is asked for";

pub(crate) fn of_missing(key: &str) -> String {
    let value = if key == "version" { "1" } else { "…" };
    format!("add `{key}: {value}`")
}

pub(crate) fn of_name(noun: Noun, nearest: Option<&str>, known: &[String]) -> String {
    if known.is_empty() {
        return format!("the manifest has no {noun} yet: add it");
    }
    meant(nearest, known, "there are")
}

pub(crate) fn of_bad_name(blanks: bool) -> &'static str {
    if blanks {
        "use letters, digits, `-`, `_` and single blanks, with a letter or digit at both ends"
    } else {
        "use letters, digits, `-` and `_`, with a letter first"
    }
}

pub(crate) fn of_template(fault: TemplateFault) -> &'static str {
    match fault {
        TemplateFault::Unclosed => "close it with `}`, or write `$$` for a dollar",
        TemplateFault::Empty => "name a value between the braces",
        TemplateFault::LoneDollar => {
            "write `$$` for a dollar, or `${name}` for a value; there is no shell here"
        }
    }
}

pub(crate) fn of_placeholder(nearest: Option<&str>, known: &[String]) -> String {
    match nearest {
        Some(nearest) => format!("did you mean `${{{nearest}}}`?"),
        None if known.is_empty() => "no placeholder has a value here".to_owned(),
        None => format!("these have a value here: {}", list(known, 12)),
    }
}

pub(crate) fn of_command_line(fault: &CommandLineFault) -> &'static str {
    match fault {
        CommandLineFault::Empty => "write a program with its arguments",
        CommandLineFault::OpenQuote => "close the quote, or write `\\'` for the character",
        CommandLineFault::Shell(_) => {
            "write one command, or start a shell: `[sh, -c, \"first && second\"]`"
        }
    }
}

pub(crate) fn of_url(protocol: &dyn Protocol) -> String {
    format!("write it like `{}`", protocol.grammar().example_url)
}

pub(crate) fn of_capture(stage: &str, name: &str, captured: &[String]) -> String {
    if captured.is_empty() {
        return format!("add `capture: {{ {name}: … }}` to stage `{stage}`");
    }
    format!("it captures {}", list(captured, 12))
}
