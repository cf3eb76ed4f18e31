//! Checks the content of requests and queue messages against a step's table and doc string.

use std::collections::BTreeMap;

use indexmap::IndexSet;
use rehearsal_core::ids::MessageName;
use rehearsal_core::redact::redactor;
use rehearsal_engine::rehearsal::message_placeholders;
use rehearsal_gherkin::{Argument, DocString, Inputs, Row, StepError, StepIssue, Table};
use rehearsal_manifest::lookup::{decoding, decompress, parse_form};
use rehearsal_manifest::{PathStep, parse_json_path};
use serde_json::Value;

use super::StepResult;
use super::phrase::{self, PRESENT, SAME, unquoted};

/// The longest value that a report shows in full, in characters.
const MAX_SHOWN: usize = 200;
const DIFFERENT: &str = "different for each message";
const ROWS_HELP: &str = "write a row such as `| header Accept | text/plain |`, `| $.amount | 100 |` or \
                         `| idempotency key | the same on every attempt |`";

/// A request or a queue message.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// The sequence number of its history entry.
    pub(super) entry: u64,
    pub(super) message: Option<MessageName>,
    /// The route or the queue. Those with the same destination and message are repeated attempts.
    pub(super) destination: String,
    pub(super) path: Option<String>,
    /// The headers or attributes, with names in lower case.
    pub(super) headers: Vec<(String, String)>,
    /// The names of the headers that can carry the idempotency key.
    pub(super) key_headers: Vec<String>,
    pub(super) body: Vec<u8>,
    /// Whether it is a request that only reads, and so needs neither a body nor an idempotency key.
    pub(super) is_read: bool,
}

impl Content {
    fn header(&self, name: &str) -> Option<String> {
        let found = self.headers.iter().find(|(own, _)| own == name);
        found.map(|(_, value)| value.clone())
    }

    pub(super) fn idempotency_key(&self) -> Option<String> {
        self.key_headers.iter().find_map(|name| self.header(name))
    }

    fn text(&self) -> String {
        let unpacked = decompress(&self.body).map(|(_, unpacked)| unpacked);
        String::from_utf8_lossy(unpacked.as_deref().unwrap_or(&self.body)).into_owned()
    }

    fn read(&self, part: &Part) -> Option<String> {
        match part {
            Part::Header(name) => self.header(name),
            Part::IdempotencyKey => self.idempotency_key(),
            Part::Path => self.path.clone(),
            Part::Body => Some(self.text()).filter(|text| !text.is_empty()),
            Part::Field(path) => {
                let text = self.text();
                let body =
                    serde_json::from_str(&text).unwrap_or_else(|_| parse_form(text.as_bytes()));
                let found = *decoding::lookup_all(&body, path).first()?;
                Some(
                    found
                        .as_str()
                        .map_or_else(|| found.to_string(), str::to_owned),
                )
            }
        }
    }

    fn can_have(&self, part: &Part) -> bool {
        match part {
            _ if !self.is_read => true,
            Part::Header(name) => !self.key_headers.contains(name),
            Part::Path => true,
            Part::IdempotencyKey | Part::Body | Part::Field(_) => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Part {
    Header(String),
    IdempotencyKey,
    Path,
    Body,
    Field(Vec<PathStep>),
}

#[derive(Clone, Debug, PartialEq)]
enum Expected {
    Value(String),
    Contains(String),
    Present,
    Absent,
    SameOnEveryAttempt,
    DifferentForEachMessage,
}

/// One row of a table: a part of the content, and what it must be.
#[derive(Clone, Debug)]
pub(super) struct Check {
    /// The first cell, as written.
    name: String,
    part: Part,
    expected: Expected,
    /// Whether the second cell is in quotes.
    is_quoted: bool,
}

/// The `{content}` parameter, as rows of a table.
pub(super) struct ContentRows(Vec<(String, String)>);

impl Argument for ContentRows {
    const KINDS: &[&str] = &["content"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        phrase::CONTENT.rows(inputs.text()?).map(Self)
    }
}

/// Reads the checks of a step. `other_row` can handle a row itself, and then returns `true`.
pub(super) fn read_checks(
    ContentRows(inline): ContentRows,
    table: Option<Table>,
    body: Option<DocString>,
    mut other_row: impl FnMut(&str, &str) -> bool,
) -> Result<Vec<Check>, Vec<StepIssue>> {
    let table = table.unwrap_or_default();
    let Some(rows) = table.pairs() else {
        let error = StepError::invalid("this table must have two columns");
        return Err(error.with_help(ROWS_HELP).into());
    };
    let inline = inline
        .iter()
        .map(|(name, value)| Check::new(name, value).map_err(StepIssue::from));
    let rows = (rows.into_iter().enumerate())
        .filter(|(_, (name, value))| !other_row(name, value))
        .map(|(row, (name, value))| {
            Check::new(name, value).map_err(|error| StepIssue::from(error).at_row(row))
        });
    let body = body.map(|body| {
        Check::new("body", &format!("\"{}\"", body.content.trim())).map_err(StepIssue::from)
    });
    let mut checks = Vec::new();
    let mut issues = Vec::new();
    for result in inline.chain(rows).chain(body) {
        match result {
            Ok(check) => checks.push(check),
            Err(issue) => issues.push(issue),
        }
    }
    if issues.is_empty() {
        Ok(checks)
    } else {
        Err(issues)
    }
}

impl Check {
    fn new(name: &str, value: &str) -> Result<Self, StepError> {
        let part = match (name, name.split_once(' ')) {
            ("idempotency key", _) => Part::IdempotencyKey,
            ("path", _) => Part::Path,
            ("body", _) => Part::Body,
            (_, Some(("header", header))) => Part::Header(unquoted(header).to_ascii_lowercase()),
            _ if name.starts_with('$') => Part::Field(parse_json_path(name).map_err(|error| {
                StepError::invalid(format!("invalid JSON path `{name}`: {error}"))
            })?),
            _ => {
                let help = format!(
                    "write `$.{name}` for a field of the body, or `header {name}` for a header; the \
                     other rows are `body`, `path` and `idempotency key`"
                );
                return Err(StepError::invalid(format!("unknown row `{name}`")).with_help(help));
            }
        };
        if let Part::Field(path) = &part
            && path.contains(&PathStep::Each)
        {
            let error = StepError::invalid(format!("`{name}` selects several values"));
            return Err(error.with_help("select one, as in `$.items[0]`"));
        }
        if with_placeholders(value, Some(&"M1".into())).contains("${") {
            let error = StepError::invalid(format!("unknown placeholder in `{value}`"));
            return Err(
                error.with_help("use `${message.key}`, `${message.name}` or `${message.uuid}`")
            );
        }
        let expected = match (value, value.strip_prefix("contains ")) {
            (SAME | "the same", _) => Expected::SameOnEveryAttempt,
            (DIFFERENT, _) => Expected::DifferentForEachMessage,
            (PRESENT, _) => Expected::Present,
            ("absent", _) => Expected::Absent,
            (_, Some(text)) => Expected::Contains(unquoted(text).to_owned()),
            (_, None) => Expected::Value(unquoted(value).to_owned()),
        };
        let name = name.to_owned();
        Ok(Self {
            name,
            part,
            expected,
            is_quoted: unquoted(value) != value,
        })
    }

    /// Checks all `contents`. `noun` is what they are, such as `request`.
    pub(super) fn verify(&self, contents: &[Content], noun: &str) -> StepResult {
        let name = &self.name;
        let contents: Vec<&Content> = (contents.iter())
            .filter(|content| content.can_have(&self.part))
            .collect();
        if contents.is_empty() {
            let reason = format!("cannot check `{name}`: every {noun} only reads");
            return Err(StepError::inconclusive(reason));
        }
        for content in &contents {
            let actual = content.read(&self.part);
            if let Err(expected) = self.accepts(actual.as_deref(), content.message.as_ref()) {
                let subject = (content.message.as_ref())
                    .map_or_else(String::new, |message| format!(" for {message}"));
                let expected = shown(&expected);
                let mut actual =
                    actual.map_or_else(|| "absent".to_owned(), |actual| shown(&actual));
                // Two secrets look the same once they are masked.
                if actual == expected {
                    actual.push_str(" (another value)");
                }
                let rows = vec![Row::new(name, expected, actual)];
                let error =
                    StepError::mismatch(format!("`{name}` differs in a {noun}{subject}"), rows);
                return Err(error.with_entries(vec![content.entry]));
            }
        }
        for content in &contents {
            self.verify_type(content, noun)?;
        }
        match self.expected {
            Expected::SameOnEveryAttempt => self.verify_same(&contents, noun),
            Expected::DifferentForEachMessage => self.verify_different(&contents),
            _ => Ok(()),
        }
    }

    /// Tells `5` from `"5"` in a JSON body. The fields of a form have no types.
    fn verify_type(&self, content: &Content, noun: &str) -> StepResult {
        let (Part::Field(path), Expected::Value(value)) = (&self.part, &self.expected) else {
            return Ok(());
        };
        let (Ok(body), Ok(Value::Number(_) | Value::Bool(_) | Value::Null)) = (
            serde_json::from_str(&content.text()),
            serde_json::from_str(value),
        ) else {
            return Ok(());
        };
        let found = decoding::lookup_all(&body, path);
        let Some(actual) = found
            .first()
            .filter(|actual| actual.is_string() != self.is_quoted)
        else {
            return Ok(());
        };
        let expected = if self.is_quoted {
            format!("\"{value}\"")
        } else {
            value.clone()
        };
        let rows = vec![Row::new(
            &self.name,
            shown(&expected),
            shown(&actual.to_string()),
        )];
        let error = StepError::mismatch(
            format!("`{}` has another type in a {noun}", self.name),
            rows,
        );
        Err(error.with_entries(vec![content.entry]))
    }

    /// Checks one value. The error describes the expected one.
    fn accepts(&self, actual: Option<&str>, message: Option<&MessageName>) -> Result<(), String> {
        let (is_met, expected) = match &self.expected {
            Expected::Value(value) => {
                let value = with_placeholders(value, message);
                (
                    actual.is_some_and(|actual| matches_value(actual, &value)),
                    value,
                )
            }
            Expected::Contains(text) => {
                let text = with_placeholders(text, message);
                let is_met = actual.is_some_and(|actual| actual.contains(&text));
                (is_met, format!("contains {text}"))
            }
            Expected::Absent => (actual.is_none(), "absent".to_owned()),
            _ => (actual.is_some(), PRESENT.to_owned()),
        };
        is_met.then_some(()).ok_or(expected)
    }

    fn verify_same(&self, contents: &[&Content], noun: &str) -> StepResult {
        let name = &self.name;
        let mut attempts: BTreeMap<(&MessageName, &str), Vec<&Content>> = BTreeMap::new();
        for content in contents {
            let Some(message) = &content.message else {
                let reason = format!("cannot compare `{name}`: a {noun} matches no message");
                return Err(StepError::inconclusive(reason));
            };
            let key = (message, content.destination.as_str());
            attempts.entry(key).or_default().push(content);
        }
        for ((message, _), attempts) in &attempts {
            let values: Vec<_> = attempts.iter().map(|one| one.read(&self.part)).collect();
            if values.iter().any(|value| *value != values[0]) {
                let values = describe_values(&values);
                let text = format!("`{name}` differs between the attempts for {message}: {values}");
                let entries = attempts.iter().map(|one| one.entry).collect();
                return Err(StepError::failed(text).with_entries(entries));
            }
        }
        if attempts.values().all(|attempts| attempts.len() < 2) {
            let reason =
                format!("cannot compare `{name}` between attempts: no {noun} was repeated");
            return Err(StepError::inconclusive(reason));
        }
        Ok(())
    }

    fn verify_different(&self, contents: &[&Content]) -> StepResult {
        let name = &self.name;
        let mut owners: BTreeMap<Option<String>, (&MessageName, u64)> = BTreeMap::new();
        let mut messages = IndexSet::new();
        for content in contents {
            let Some(message) = &content.message else {
                continue;
            };
            messages.insert(message);
            let owner = owners.entry(content.read(&self.part));
            let (first, entry) = *owner.or_insert((message, content.entry));
            if first != message {
                let error =
                    StepError::failed(format!("`{name}` is the same for {first} and {message}"));
                return Err(error.with_entries(vec![entry, content.entry]));
            }
        }
        if messages.len() < 2 {
            let reason = format!("cannot compare `{name}` between messages: there is only one");
            return Err(StepError::inconclusive(reason));
        }
        Ok(())
    }
}

fn with_placeholders(text: &str, message: Option<&MessageName>) -> String {
    let placeholders = message.into_iter().flat_map(message_placeholders);
    placeholders.fold(text.to_owned(), |text, (name, value)| {
        text.replace(&format!("${{{name}}}"), &value)
    })
}

/// Compares two texts. A JSON object may have more members than the expected one.
fn matches_value(actual: &str, expected: &str) -> bool {
    match (serde_json::from_str(actual), serde_json::from_str(expected)) {
        (Ok(actual), Ok(expected)) => includes(&actual, &expected),
        _ => actual == expected,
    }
}

fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, value)| actual.get(name).is_some_and(|own| includes(own, value))),
        (Value::Array(actual), Value::Array(expected)) => {
            let mut pairs = actual.iter().zip(expected);
            actual.len() == expected.len() && pairs.all(|(own, value)| includes(own, value))
        }
        _ => actual == expected,
    }
}

/// Returns `text` on one line of a limited length. Secrets are masked first, because a secret that
/// was cut in two would no longer be recognized.
pub(super) fn shown(text: &str) -> String {
    let masked = redactor().text(text);
    let line = masked.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_SHOWN) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Lists the values of several attempts. A value that cannot be shown in full gets a number, so that
/// two masked values can still be told apart.
pub(super) fn describe_values(values: &[Option<String>]) -> String {
    const MAX_LISTED: usize = 5;
    let distinct: IndexSet<&String> = values.iter().flatten().collect();
    let describe = |value: &Option<String>| {
        let Some(value) = value else {
            return "none".to_owned();
        };
        let text = shown(value);
        if text == *value {
            return format!("`{text}`");
        }
        let number = distinct.get_index_of(value).unwrap_or_default() + 1;
        format!("`{text}` (value {number})")
    };
    let mut listed: Vec<String> = values.iter().take(MAX_LISTED).map(describe).collect();
    listed
        .extend((values.len() > MAX_LISTED).then(|| format!("{} more", values.len() - MAX_LISTED)));
    listed.join(", then ")
}

#[cfg(test)]
mod tests {
    use rehearsal_gherkin::Evidence;
    use rehearsal_run::Exit;

    use super::*;

    fn request(message: &str, key: &str, body: &str) -> Content {
        Content {
            message: Some(message.into()),
            headers: vec![("x-key".to_owned(), key.to_owned())],
            key_headers: vec!["x-key".to_owned()],
            body: body.into(),
            ..Content::default()
        }
    }

    fn verdict(name: &str, value: &str, contents: &[Content]) -> Exit {
        let result = Check::new(name, value).and_then(|check| check.verify(contents, "request"));
        result.map_or_else(|error| Evidence::from(error).verdict, |()| Exit::Passed)
    }

    #[test]
    fn compares_headers_and_bodies() {
        let json = [request(
            "M1",
            "key-of-M1",
            r#"{"a": {"b": 5, "c": "x"}, "text": "5"}"#,
        )];
        for (name, value, expected) in [
            ("header X-Key", "${message.key}", Exit::Passed),
            ("header X-Key", "other", Exit::Failed),
            ("header Accept", "absent", Exit::Passed),
            ("header Accept", "present", Exit::Failed),
            ("$.a.b", "5", Exit::Passed),
            ("$.a.c", "\"x\"", Exit::Passed),
            ("$.a.d", "5", Exit::Failed),
            ("$.a.b", "\"5\"", Exit::Failed),
            ("$.text", "5", Exit::Failed),
            ("$.text", "\"5\"", Exit::Passed),
            ("body", r#"{"a": {"b": 5}}"#, Exit::Passed),
            ("body", r#"{"a": {"b": "5"}}"#, Exit::Failed),
            ("body", "contains 5", Exit::Passed),
            ("amount", "5", Exit::Invalid),
            ("body", "${message.id}", Exit::Invalid),
        ] {
            assert_eq!(verdict(name, value, &json), expected, "{name} {value}");
        }
        assert_eq!(
            verdict("$.a", "5", &[request("M1", "", "a=5&b=6")]),
            Exit::Passed
        );
    }

    #[test]
    fn compares_only_the_attempts_of_one_write() {
        let same = |contents: &[Content]| verdict("idempotency key", SAME, contents);
        let first = request("M1", "a", "");
        let other = request("M1", "b", "");
        let elsewhere = Content {
            destination: "POST /refunds".to_owned(),
            ..other.clone()
        };
        let read = Content {
            is_read: true,
            headers: Vec::new(),
            ..other.clone()
        };
        let second_message = request("M2", "c", "");
        assert_eq!(same(&[first.clone(), other]), Exit::Failed);
        assert_eq!(
            same(&[first.clone(), second_message.clone()]),
            Exit::Inconclusive
        );
        assert_eq!(
            same(&[first.clone(), read, elsewhere, second_message, first]),
            Exit::Passed
        );
    }

    #[test]
    fn finds_a_key_that_two_messages_share() {
        let different = |key| {
            let contents = [request("M1", "a", ""), request("M2", key, "")];
            verdict("idempotency key", DIFFERENT, &contents)
        };
        assert_eq!(
            [different("a"), different("b")],
            [Exit::Failed, Exit::Passed]
        );
    }

    #[test]
    fn tells_secret_values_apart_without_showing_them() {
        let secrets = ["qT7wz81LmXv4first", "qT7wz81LmXv4second"];
        for secret in secrets {
            redactor().add_password(secret);
        }
        let values = [secrets[0], secrets[1], secrets[0]].map(|value| Some(value.to_owned()));
        let text = describe_values(&values);
        assert!(!text.contains("qT7"), "{text}");
        assert_eq!(text.matches("(value 1)").count(), 2, "{text}");
        assert_eq!(text.matches("(value 2)").count(), 1, "{text}");
    }
}
