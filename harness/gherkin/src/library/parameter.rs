//! The parameter types of step expressions.
//!
//! A parameter's *kind* is the word between its braces. Some kinds, such as `{int}` and
//! `{duration}`, accept any value in the right format. Others, such as `{stage}`, accept only names
//! from the manifest.
//!
//! Each parameter has two patterns. The *strict* pattern matches valid values. The *lenient*
//! pattern matches almost anything, and is only used to tell an invalid value from an undefined
//! step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{MessageName, RoleName};

/// The parameter types that expressions can use.
///
/// These are the built-in types, any added [`ParameterType`]s, and types such as `{stage}` that
/// accept only names from the manifest. `{process}` also accepts an instance number after the name,
/// as in `worker-2`.
#[derive(Clone, Debug, Default)]
pub struct Parameters {
    types: Vec<ParameterType>,
    kinds: BTreeMap<String, Vec<String>>,
    /// The descriptions of the names that have one. The key is `(kind, name)`.
    docs: BTreeMap<(String, String), String>,
    /// Further text by which a search finds a name. It is never shown.
    keywords: BTreeMap<(String, String), String>,
    /// The kinds that also accept any text in quotes.
    open: BTreeSet<String>,
}

impl Parameters {
    /// Creates a set with only the built-in types.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the parameter type `{kind}`, which accepts only the given `names`.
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

    /// Adds parameter types that are defined by a pattern.
    #[must_use]
    pub fn with_types(mut self, types: impl IntoIterator<Item = ParameterType>) -> Self {
        self.types.extend(types);
        self
    }

    /// Adds a description for `name`, which is one of the values of `{kind}`.
    #[must_use]
    pub fn with_description(mut self, kind: &str, name: &str, doc: &str) -> Self {
        let key = (kind.to_owned(), name.to_owned());
        self.docs.insert(key, doc.to_owned());
        self
    }

    /// Adds text by which a search finds `name`, such as the query that defines it.
    #[must_use]
    pub fn with_keywords(mut self, kind: &str, name: &str, keywords: String) -> Self {
        self.keywords
            .insert((kind.to_owned(), name.to_owned()), keywords);
        self
    }

    /// Lets `{kind}` accept text in quotes too. The value keeps its quotes.
    #[must_use]
    pub fn with_quoted_values(mut self, kind: &str) -> Self {
        self.open.insert(kind.to_owned());
        self
    }

    pub(super) fn accepts_quoted(&self, kind: &str) -> bool {
        self.open.contains(kind)
    }

    /// Returns the keywords of a name, or nothing.
    pub(super) fn keywords(&self, kind: &str, name: &str) -> &str {
        let keywords = self.keywords.get(&(kind.to_owned(), name.to_owned()));
        keywords.map_or("", String::as_str)
    }

    /// Returns the description and the keywords of a name.
    pub(super) fn searchable(&self, kind: &str, name: &str) -> String {
        let doc = self.doc(kind, name).unwrap_or_default();
        format!("{doc} {}", self.keywords(kind, name))
    }

    /// Returns the description of a name, if it has one.
    pub fn doc(&self, kind: &str, name: &str) -> Option<&str> {
        let key = (kind.to_owned(), name.to_owned());
        self.docs.get(&key).map(String::as_str)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.kinds
            .iter()
            .map(|(kind, names)| (kind.as_str(), names.as_slice()))
    }

    /// Returns the names that `{kind}` accepts.
    pub fn names(&self, kind: &str) -> Option<&[String]> {
        self.kinds.get(kind).map(Vec::as_slice)
    }
}

/// A reference to a role, or to one of its instances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessRef {
    pub role: RoleName,
    /// The 1-based instance number, if one was given.
    pub instance: Option<u32>,
}

/// A value parsed from a step.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `{int}`
    Int(i64),
    /// `{float}`
    Float(f64),
    /// A `{word}` or a `{string}`, with any surrounding quotes removed.
    Text(String),
    /// `{duration}`
    Duration(Duration),
    /// `{signal}`
    Signal(Signal),
    /// `{message}` and `{messages}`. The list for `all messages` is empty until the scenario is
    /// planned.
    Messages(Vec<MessageName>),
    /// `{process}`
    Process(ProcessRef),
    /// Any other name from the manifest, such as a `{stage}`.
    Name(String),
}

/// The reason a parameter value is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ValueError {
    /// The text is not one of the known names.
    Unknown {
        nearest: Option<String>,
        known: Vec<String>,
    },
    /// The text has the wrong format. The string describes the expected format.
    Format(&'static str),
}

const MATCH_ANYTHING: &str = ".+?";
/// Without the flag, a pattern that ignores case would fold all of Unicode for this class.
const MATCH_NOTHING: &str = r"(?-i:[^\s\S])";
const MESSAGE: &str = r"M\d+";
/// The pattern of `{messages}`.
pub const MESSAGES: &str = r"M\d+(?: to M\d+)?(?:, M\d+(?: to M\d+)?)*(?: and M\d+(?: to M\d+)?)?";
const ALL_MESSAGES: &str = "all messages";
const QUOTED: &str = r#""[^"]*"|'[^']*'"#;
const DURATION: &str = r"\d+(?:\.\d+)? ?(?:ms|milliseconds?|s|seconds?|m|minutes?|h|hours?)";

/// A parameter type that is defined by a pattern and a parser.
#[derive(Clone, Debug)]
pub struct ParameterType {
    /// The name between the braces in an expression.
    pub kind: &'static str,
    /// The name shown in error messages.
    pub display_name: &'static str,
    /// The pattern of valid values. It must not have capturing groups.
    pub pattern: String,
    /// A description of the valid format. Error hints show it after the word "expected".
    pub expected: &'static str,
    /// Parses a value. It may also be called with text that does not match the pattern.
    pub parse: fn(&str) -> Option<Value>,
}

/// The parameter types whose lenient pattern is the same as their strict pattern.
const ALWAYS_STRICT: [&str; 4] = ["int", "float", "word", "string"];

fn built_in() -> [ParameterType; 7] {
    [
        ParameterType {
            kind: "int",
            display_name: "integer",
            pattern: r"-?\d+".to_owned(),
            expected: "a non-negative 64-bit integer",
            parse: |text| {
                text.parse()
                    .ok()
                    .filter(|number| *number >= 0)
                    .map(Value::Int)
            },
        },
        ParameterType {
            kind: "float",
            display_name: "number",
            pattern: r"-?\d+(?:\.\d+)?".to_owned(),
            expected: "a number, such as 0.5",
            parse: |text| text.parse().ok().map(Value::Float),
        },
        ParameterType {
            kind: "word",
            display_name: "word",
            pattern: r#"(?:"[^"]*"|'[^']*'|\S+)"#.to_owned(),
            expected: "a word",
            parse: |text| Some(Value::Text(unquoted(text).to_owned())),
        },
        ParameterType {
            kind: "string",
            display_name: "quoted string",
            pattern: QUOTED.to_owned(),
            expected: "a string in quotes",
            parse: |text| Some(Value::Text(unquoted(text).to_owned())),
        },
        ParameterType {
            kind: "duration",
            display_name: "duration",
            pattern: DURATION.to_owned(),
            expected: "a duration, such as `2s`, `150 ms` or `2 seconds`",
            parse: |text| {
                rehearsal_core::duration::parse(text)
                    .ok()
                    .map(Value::Duration)
            },
        },
        ParameterType {
            kind: "message",
            display_name: "message",
            pattern: MESSAGE.to_owned(),
            expected: "a message, such as `M3`",
            parse: |text| {
                parse_messages(text)
                    .filter(|messages| messages.len() == 1)
                    .map(Value::Messages)
            },
        },
        ParameterType {
            kind: "messages",
            display_name: "list of messages",
            pattern: format!("(?:{MESSAGES}|{ALL_MESSAGES})"),
            expected: "a list such as `M1`, `M1 to M5` or `M1, M2 and M4`, without duplicates and with at \
             most 10000 messages per range",
            parse: |text| {
                let all = (text == ALL_MESSAGES).then(Vec::new);
                all.or_else(|| parse_messages(text)).map(Value::Messages)
            },
        },
    ]
}

/// One parameter of an expression.
#[derive(Clone, Debug)]
pub(super) enum Parameter {
    Pattern(ParameterType),
    Signal,
    Name {
        kind: String,
        known: Vec<String>,
        accepts_quoted: bool,
    },
}

impl Parameter {
    pub(super) fn resolve(kind: &str, parameters: &Parameters) -> Option<Self> {
        let mut types = built_in()
            .into_iter()
            .chain(parameters.types.iter().cloned());
        Some(
            match types.find(|parameter_type| parameter_type.kind == kind) {
                Some(parameter_type) => Self::Pattern(parameter_type),
                None if kind == "signal" => Self::Signal,
                None => Self::Name {
                    kind: kind.to_owned(),
                    known: parameters.names(kind)?.to_vec(),
                    accepts_quoted: parameters.accepts_quoted(kind),
                },
            },
        )
    }

    /// Returns the name between the braces in an expression.
    pub(super) fn kind(&self) -> &str {
        match self {
            Self::Pattern(parameter_type) => parameter_type.kind,
            Self::Signal => "signal",
            Self::Name { kind, .. } => kind,
        }
    }

    /// Returns the name shown in error messages.
    pub(super) fn display_name(&self) -> &str {
        match self {
            Self::Pattern(parameter_type) => parameter_type.display_name,
            _ => self.kind(),
        }
    }

    /// Returns whether the parameter parses to a [`Value::Name`].
    pub(super) fn is_plain_name(&self) -> bool {
        matches!(self, Self::Name { kind, .. } if kind != "process")
    }

    /// Returns the pattern of valid values, which has no capturing groups.
    pub(super) fn strict(&self) -> String {
        match self {
            Self::Pattern(parameter_type) => parameter_type.pattern.clone(),
            Self::Signal => alternatives(Signal::iterator().map(Signal::as_str)),
            Self::Name {
                known,
                accepts_quoted: true,
                ..
            } => {
                format!(
                    "(?:{}|{QUOTED})",
                    alternatives(known.iter().map(String::as_str))
                )
            }
            Self::Name { kind, known, .. } => {
                let instance = if kind == "process" { r"(?:-\d+)?" } else { "" };
                alternatives(known.iter().map(String::as_str)) + instance
            }
        }
    }

    /// Returns the strict pattern, changed so that names from the manifest match
    /// case-insensitively.
    pub(super) fn strict_ignoring_case(&self) -> String {
        match self {
            Self::Name { .. } => format!("(?i:{})", self.strict()),
            _ => self.strict(),
        }
    }

    /// Returns a pattern that also matches invalid values.
    pub(super) fn lenient(&self) -> String {
        if ALWAYS_STRICT.contains(&self.kind()) {
            return self.strict();
        }
        MATCH_ANYTHING.to_owned()
    }

    pub(super) fn parse(&self, text: &str) -> Result<Value, ValueError> {
        match self {
            Self::Pattern(parameter_type) => {
                (parameter_type.parse)(text).ok_or(ValueError::Format(parameter_type.expected))
            }
            Self::Signal => text.parse().map(Value::Signal).map_err(|_| {
                let known = Signal::iterator().map(|signal| signal.as_str().to_owned());
                unknown(text, known)
            }),
            Self::Name {
                accepts_quoted: true,
                ..
            } if unquoted(text) != text => Ok(Value::Name(text.to_owned())),
            Self::Name { kind, known, .. } => {
                let value = if kind == "process" {
                    parse_process(text, known).map(Value::Process)
                } else {
                    find_name(text, known).cloned().map(Value::Name)
                };
                value.ok_or_else(|| unknown(text, known.iter().cloned()))
            }
        }
    }
}

/// Removes the quotes around `text`, if there are any. Users add quotes to write a `{word}` that is
/// empty or contains spaces.
fn unquoted(text: &str) -> &str {
    let quoted = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    quoted('"').or_else(|| quoted('\'')).unwrap_or(text)
}

fn alternatives<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(regex::escape).collect();
    if names.is_empty() {
        MATCH_NOTHING.to_owned()
    } else {
        format!("(?:{})", names.join("|"))
    }
}

fn unknown(text: &str, known: impl Iterator<Item = String>) -> ValueError {
    let known: Vec<String> = known.collect();
    ValueError::Unknown {
        nearest: nearest(text, &known).map(str::to_owned),
        known,
    }
}

/// Returns the candidate that is most similar to `text`, if any is similar enough.
pub(crate) fn nearest<'a, S: AsRef<str>>(text: &str, candidates: &'a [S]) -> Option<&'a str> {
    candidates
        .iter()
        .map(|name| {
            (
                strsim::jaro_winkler(&name.as_ref().to_lowercase(), &text.to_lowercase()),
                name.as_ref(),
            )
        })
        .filter(|(similarity, _)| *similarity >= 0.7)
        .max_by(|(left, _), (right, _)| left.total_cmp(right))
        .map(|(_, name)| name)
}

/// Looks up a name. Prefers an exact match, and otherwise ignores case.
fn find_name<'a>(text: &str, known: &'a [String]) -> Option<&'a String> {
    let exact = known.iter().find(|name| *name == text);
    let lowercase = text.to_lowercase();
    exact.or_else(|| known.iter().find(|name| name.to_lowercase() == lowercase))
}

fn parse_process(text: &str, known: &[String]) -> Option<ProcessRef> {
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

/// The maximum number of messages in one range.
const MAX_RANGE_LEN: u32 = 10_000;

/// Parses a list such as `M1`, `M1 to M5` or `M1, M2 and M4`. Duplicates are invalid.
pub fn parse_messages(text: &str) -> Option<Vec<MessageName>> {
    let mut messages = Vec::new();
    let mut seen = BTreeSet::new();
    for item in text.split(", ").flat_map(|part| part.split(" and ")) {
        let (first, last) = match item.split_once(" to ") {
            Some((first, last)) => (number(first)?, number(last)?),
            None => (number(item)?, number(item)?),
        };
        if first > last || last - first >= MAX_RANGE_LEN {
            return None;
        }
        for number in first..=last {
            let message = MessageName::new(format!("M{number}"));
            if !seen.insert(number) {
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
