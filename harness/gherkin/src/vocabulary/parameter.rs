//! The values that phrases can take: `{int}`, `{duration}`, `{signal}`, `{messages}`,
//! and names that the manifest gives, such as `{stage}`.
//!
//! Every parameter has a strict pattern. Those with a form of their own also have a
//! lenient one, that only serves to tell a wrong value from an unknown phrase.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{MessageName, RoleName};

/// The kinds of parameter that phrases may use: those built in, further [`Form`]s, and kinds
/// of names, such as `stage` for the manifest's stages. `process` is the one kind of name that
/// also takes an instance (`worker-2`).
#[derive(Clone, Debug, Default)]
pub struct Parameters {
    forms: Vec<Form>,
    kinds: BTreeMap<String, Vec<String>>,
    /// What some of them mean, by kind and name.
    docs: BTreeMap<(String, String), String>,
}

impl Parameters {
    /// Only what is built in.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a kind with the names it may take. A phrase writes it as `{kind}`.
    #[must_use]
    pub fn with<N: ToString>(
        mut self,
        kind: impl Into<String>,
        names: impl IntoIterator<Item = N>,
    ) -> Self {
        let names = names.into_iter().map(|name| name.to_string());
        self.kinds.entry(kind.into()).or_default().extend(names);
        self
    }

    /// Adds kinds that have a form of their own.
    #[must_use]
    pub fn with_forms(mut self, forms: impl IntoIterator<Item = Form>) -> Self {
        self.forms.extend(forms);
        self
    }

    /// Says what a name means.
    #[must_use]
    pub fn meaning(mut self, kind: &str, name: &str, doc: &str) -> Self {
        let key = (kind.to_owned(), name.to_owned());
        self.docs.insert(key, doc.to_owned());
        self
    }

    /// What a name means, if that was said.
    pub fn doc(&self, kind: &str, name: &str) -> Option<&str> {
        let key = (kind.to_owned(), name.to_owned());
        self.docs.get(&key).map(String::as_str)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.kinds
            .iter()
            .map(|(kind, names)| (kind.as_str(), names.as_slice()))
    }

    /// The names of one kind.
    pub fn of(&self, kind: &str) -> Option<&[String]> {
        self.kinds.get(kind).map(Vec::as_slice)
    }
}

/// A process as a phrase names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessRef {
    pub role: RoleName,
    /// Which instance, from 1, if one was named.
    pub instance: Option<u32>,
}

/// A value that stood in a step.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `{int}`
    Int(i64),
    /// `{float}`
    Float(f64),
    /// `{word}` and `{string}`, without their quotes
    Text(String),
    /// `{duration}`
    Duration(Duration),
    /// `{signal}`
    Signal(Signal),
    /// `{message}` and `{messages}`
    Messages(Vec<MessageName>),
    /// `{process}`
    Process(ProcessRef),
    /// A name of any other kind.
    Name(String),
}

/// Why a text is not a value of its kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotAValue {
    /// It should be one of these names.
    Unknown {
        nearest: Option<String>,
        known: Vec<String>,
    },
    /// It should look like this.
    Form(&'static str),
}

const ANYTHING: &str = ".+?";
const NOTHING: &str = r"[^\s\S]";
const MESSAGE: &str = r"M\d+";
/// The pattern of `{messages}`.
pub const MESSAGES: &str = r"M\d+(?: to M\d+)?(?:, M\d+(?: to M\d+)?)*(?: and M\d+(?: to M\d+)?)?";
const DURATION: &str = r"\d+(?:\.\d+)? ?(?:ms|milliseconds?|s|seconds?|m|minutes?|h|hours?)";

/// A kind of parameter whose values are told by how they are written.
#[derive(Clone, Debug)]
pub struct Form {
    /// What a phrase writes between the braces.
    pub kind: &'static str,
    /// How it is called in a report.
    pub called: &'static str,
    /// The pattern of its values, without a capturing group.
    pub pattern: String,
    /// How a value is written, for whoever wrote none.
    pub expected: &'static str,
    /// Reads any text, also one that the pattern does not take.
    pub read: fn(&str) -> Option<Value>,
}

/// Kinds whose patterns take all that could be meant as one of their values.
const SELF_EVIDENT: [&str; 4] = ["int", "float", "word", "string"];

fn built_in() -> [Form; 7] {
    [
        Form {
            kind: "int",
            called: "whole number",
            pattern: r"-?\d+".to_owned(),
            expected: "a whole number from 0 that fits in 64 bits",
            read: |text| text.parse().ok().filter(|it| *it >= 0).map(Value::Int),
        },
        Form {
            kind: "float",
            called: "number",
            pattern: r"-?\d+(?:\.\d+)?".to_owned(),
            expected: "a number: 0.5",
            read: |text| text.parse().ok().map(Value::Float),
        },
        Form {
            kind: "word",
            called: "word",
            pattern: r#"(?:"[^"]*"|'[^']*'|\S+)"#.to_owned(),
            expected: "a word",
            read: |text| Some(Value::Text(unquoted(text).to_owned())),
        },
        Form {
            kind: "string",
            called: "quoted text",
            pattern: r#""[^"]*"|'[^']*'"#.to_owned(),
            expected: "a text in quotes",
            read: |text| Some(Value::Text(unquoted(text).to_owned())),
        },
        Form {
            kind: "duration",
            called: "duration",
            pattern: DURATION.to_owned(),
            expected: "a duration: `2s`, `150 ms` or `2 seconds`",
            read: |text| {
                rehearsal_core::duration::parse(text)
                    .ok()
                    .map(Value::Duration)
            },
        },
        Form {
            kind: "message",
            called: "message",
            pattern: MESSAGE.to_owned(),
            expected: "a message: `M3`",
            read: |text| {
                read_messages(text)
                    .filter(|it| it.len() == 1)
                    .map(Value::Messages)
            },
        },
        Form {
            kind: "messages",
            called: "list of messages",
            pattern: MESSAGES.to_owned(),
            expected: "messages: `M1`, `M1 to M5` or `M1, M2 and M4`, each once and at most 10000 in a row",
            read: |text| read_messages(text).map(Value::Messages),
        },
    ]
}

/// One parameter of a phrase.
#[derive(Clone, Debug)]
pub(super) enum Parameter {
    Form(Form),
    Signal,
    Name { kind: String, known: Vec<String> },
}

impl Parameter {
    pub(super) fn of(kind: &str, parameters: &Parameters) -> Option<Self> {
        let mut forms = built_in()
            .into_iter()
            .chain(parameters.forms.iter().cloned());
        Some(match forms.find(|form| form.kind == kind) {
            Some(form) => Self::Form(form),
            None if kind == "signal" => Self::Signal,
            None => Self::Name {
                kind: kind.to_owned(),
                known: parameters.of(kind)?.to_vec(),
            },
        })
    }

    /// What a phrase writes between the braces.
    pub(super) fn kind(&self) -> &str {
        match self {
            Self::Form(form) => form.kind,
            Self::Signal => "signal",
            Self::Name { kind, .. } => kind,
        }
    }

    /// How it is called in a report.
    pub(super) fn called(&self) -> &str {
        match self {
            Self::Form(form) => form.called,
            _ => self.kind(),
        }
    }

    /// Whether its values are [`Value::Name`]s.
    pub(super) fn is_plain_name(&self) -> bool {
        matches!(self, Self::Name { kind, .. } if kind != "process")
    }

    /// The pattern of its values. It has no capturing group.
    pub(super) fn strict(&self) -> String {
        match self {
            Self::Form(form) => form.pattern.clone(),
            Self::Signal => alternatives(Signal::iterator().map(Signal::as_str)),
            Self::Name { kind, known } => {
                let instance = if kind == "process" { r"(?:-\d+)?" } else { "" };
                alternatives(known.iter().map(String::as_str)) + instance
            }
        }
    }

    /// Returns the strict pattern, with names from the manifest matching in any letter case.
    pub(super) fn strict_ignoring_case(&self) -> String {
        match self {
            Self::Name { .. } => format!("(?i:{})", self.strict()),
            _ => self.strict(),
        }
    }

    /// A pattern that also takes values that are wrong.
    pub(super) fn lenient(&self) -> String {
        if SELF_EVIDENT.contains(&self.kind()) {
            return self.strict();
        }
        ANYTHING.to_owned()
    }

    pub(super) fn read(&self, text: &str) -> Result<Value, NotAValue> {
        match self {
            Self::Form(form) => (form.read)(text).ok_or(NotAValue::Form(form.expected)),
            Self::Signal => text.parse().map(Value::Signal).map_err(|_| {
                let known = Signal::iterator().map(|signal| signal.as_str().to_owned());
                unknown(text, known)
            }),
            Self::Name { kind, known } => {
                let value = if kind == "process" {
                    read_process(text, known).map(Value::Process)
                } else {
                    find_name(text, known).cloned().map(Value::Name)
                };
                value.ok_or_else(|| unknown(text, known.iter().cloned()))
            }
        }
    }
}

/// A word may stand in quotes, and then be empty or have blanks.
fn unquoted(text: &str) -> &str {
    let quoted = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    quoted('"').or_else(|| quoted('\'')).unwrap_or(text)
}

fn alternatives<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(regex::escape).collect();
    if names.is_empty() {
        NOTHING.to_owned()
    } else {
        format!("(?:{})", names.join("|"))
    }
}

fn unknown(text: &str, known: impl Iterator<Item = String>) -> NotAValue {
    let known: Vec<String> = known.collect();
    NotAValue::Unknown {
        nearest: nearest(text, &known).map(str::to_owned),
        known,
    }
}

/// The candidate that reads most like the text, if any is near.
pub(crate) fn nearest<'a, S: AsRef<str>>(text: &str, candidates: &'a [S]) -> Option<&'a str> {
    candidates
        .iter()
        .map(|name| {
            (
                strsim::jaro_winkler(&name.as_ref().to_lowercase(), &text.to_lowercase()),
                name.as_ref(),
            )
        })
        .filter(|(likeness, _)| *likeness >= 0.7)
        .max_by(|(one, _), (other, _)| one.total_cmp(other))
        .map(|(_, name)| name)
}

/// Looks up a name, ignoring case unless there is an exact match.
fn find_name<'a>(text: &str, known: &'a [String]) -> Option<&'a String> {
    let exact = known.iter().find(|name| *name == text);
    let lowercase = text.to_lowercase();
    exact.or_else(|| known.iter().find(|name| name.to_lowercase() == lowercase))
}

fn read_process(text: &str, known: &[String]) -> Option<ProcessRef> {
    if let Some(role) = find_name(text, known) {
        return Some(ProcessRef {
            role: RoleName::new(role.as_str()),
            instance: None,
        });
    }
    let (role, instance) = text.rsplit_once('-')?;
    let instance = instance.parse().ok().filter(|instance| *instance > 0)?;
    find_name(role, known).map(|role| ProcessRef {
        role: RoleName::new(role.as_str()),
        instance: Some(instance),
    })
}

/// How many messages one range may name.
const MOST_MESSAGES: u32 = 10_000;

/// Reads `M1`, `M1 to M5`, `M1, M2 and M4`. Each message stands in the list once.
pub fn read_messages(text: &str) -> Option<Vec<MessageName>> {
    let (mut messages, mut known) = (Vec::new(), BTreeSet::new());
    for item in text.split(", ").flat_map(|part| part.split(" and ")) {
        let (first, last) = match item.split_once(" to ") {
            Some((first, last)) => (number(first)?, number(last)?),
            None => (number(item)?, number(item)?),
        };
        if first > last || last - first >= MOST_MESSAGES {
            return None;
        }
        for number in first..=last {
            let message = MessageName::new(format!("M{number}"));
            if !known.insert(number) {
                return None;
            }
            messages.push(message);
        }
    }
    Some(messages)
}

fn number(text: &str) -> Option<u32> {
    let digits = text.strip_prefix('M')?;
    digits
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| digits.parse().ok())?
}

#[cfg(test)]
mod tests;
