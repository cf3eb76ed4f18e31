//! The step parameters that this crate adds: names from the manifest, and types such as
//! `{target}`, `{times}` and `{count}`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::call::Side;
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault, Point, Times, Trigger};
use rehearsal_gherkin::{
    Argument, Inputs, MESSAGES, ParameterType, Parameters, Value, parse_messages,
};
use rehearsal_manifest::{Manifest, Observation, Pattern, StageTrigger, built_in_totals};

use super::count::Count;
use super::queue::Place;
use super::request::write_stages;
use super::{exploration, phrase};

const TIMES: &str = r"(?:if reached|(?:every time|each time|once|twice|(?:the first )?\d+ times?|the (?:first|second|third|\d+(?:st|nd|rd|th)) time)(?:, if reached)?)";
/// The forms of `{extent}` that `{times}` lacks.
const REQUESTS: &str =
    r"(?:(?:to|for|on) )?(?:the first(?: (\d+))?|(every|each|all)) (?:request|attempt|call)s?";
const THEN_SUCCEEDS: &str = ",? (?:and )?then (?:succeeds|recovers)";
const PERIOD: &str = r"for \d[\d.]* ?[a-z]+";
/// The suffix of `{times}` that lets the scenario pass even if the fault never triggers.
const OPTIONAL_SUFFIX: &str = "if reached";
const ONCE_OR_TWICE: &str = r"(?:at least |at most |exactly )?(?:once|twice)";
const COUNT: &str = r"(?:at least \d+|at most \d+|exactly \d+|\d+ to \d+|\d+|no)";
const CALL: &str = r#"(?:"[^"]*"|'[^']*'|[A-Z][A-Za-z]+(?: of [A-Za-z0-9_-]+)?)"#;

static COUNT_REGEX: LazyLock<Regex> = LazyLock::new(|| anchored(COUNT));
static CALL_REGEX: LazyLock<Regex> = LazyLock::new(|| anchored(CALL));

/// Returns the parameter types, and the names that each placeholder accepts, such as the stages of
/// the manifest for `{stage}`. Names also get descriptions and search words.
pub(super) fn from_manifest(manifest: &Manifest) -> Parameters {
    let built_in = built_in_totals::ALL.iter().map(ToString::to_string);
    let stages = manifest
        .stages
        .iter()
        .filter_map(|(name, stage)| Some(("stage", name.as_str(), stage.doc.as_deref()?)));
    let settings = manifest
        .settings
        .iter()
        .filter_map(|(name, setting)| Some(("setting", name.as_str(), setting.doc.as_deref()?)));
    let with_doc = |names: Parameters, (kind, name, doc): (&str, &str, &str)| {
        names.with_description(kind, name, doc)
    };
    let names = stages.chain(settings).fold(Parameters::new(), with_doc);
    let with_keywords = |names: Parameters, (kind, name, keywords): (&str, String, String)| {
        names.with_keywords(kind, &name, keywords)
    };
    let other_stages = manifest.stages.keys().map(ToString::to_string);
    let other_stages = other_stages.filter(|stage| !manifest.terminal.contains_key(stage));
    keywords(manifest)
        .into_iter()
        .fold(exploration::with_names(names), with_keywords)
        .with_types(parameter_types())
        .with_types(phrase_types(manifest))
        .with_quoted_values("stage")
        .with("pattern", calls_of_stages(manifest).into_keys())
        .with("write", write_stages(manifest).map(|(name, ..)| name))
        .with("order", ["before", "after"])
        .with("side", ["at", "before", "after"])
        .with(
            "outcome",
            manifest.terminal.keys().cloned().chain(other_stages),
        )
        .with("dependency", manifest.dependencies.keys())
        .with("stage", manifest.stages.keys())
        .with("setting", manifest.settings.keys())
        .with("kind", manifest.messages.kinds.keys())
        .with("process", manifest.processes.keys())
        .with("total", manifest.totals.keys().cloned().chain(built_in))
        .with("queue", manifest.queues().map(|(_, queue)| queue))
        .with("state", manifest.terminal.keys())
        .with("command", manifest.operator.keys())
        .with("observation", manifest.observations.keys())
}

/// Returns the words by which a search finds each name, as `(kind, name, words)`. They come from the
/// definition of the name, so `results` finds the total that counts the rows of that table.
fn keywords(manifest: &Manifest) -> Vec<(&'static str, String, String)> {
    let mut all = Vec::new();
    for (name, stage) in &manifest.stages {
        if let StageTrigger::Call {
            side,
            dependency,
            pattern,
        } = &stage.trigger
        {
            let side = if *side == Side::Before {
                "before"
            } else {
                "after"
            };
            all.push((
                "stage",
                name.to_string(),
                format!("{side} {dependency} {}", pattern.describe()),
            ));
        }
    }
    let calls = calls_of_stages(manifest).into_iter();
    all.extend(calls.map(|(call, stages)| ("pattern", call, stages)));
    for (name, total) in &manifest.totals {
        let query = total
            .reported
            .as_ref()
            .map_or("", |reported| &reported.query);
        all.push((
            "total",
            name.clone(),
            format!("{} row table", first_table(query)),
        ));
    }
    for (name, words) in [
        (built_in_totals::LEFT_IN_QUEUE, "remain empty drained"),
        (built_in_totals::DEAD_LETTERS, "dlq"),
        (
            built_in_totals::EXTERNAL_REQUESTS,
            "call write send provider service partner",
        ),
        (
            built_in_totals::EXTERNAL_REPETITIONS,
            "duplicate deduplicated idempotent",
        ),
    ] {
        all.push(("total", name.to_owned(), words.to_owned()));
    }
    for (name, observation) in &manifest.observations {
        if let Observation::Query { query, .. } = observation {
            all.push(("observation", name.clone(), first_table(&query.query)));
        }
    }
    for (name, dependency) in &manifest.dependencies {
        let mut routes = dependency.routes().iter();
        let words = if dependency.protocol.is_database() {
            "database db sql"
        } else if dependency.protocol.has_objects() {
            "storage bucket files"
        } else if routes.any(|route| route.is_write(&route.method)) {
            "external service provider api third party"
        } else if dependency.protocol.is_service() {
            "service"
        } else {
            "queue broker"
        };
        all.push((
            "dependency",
            name.to_string(),
            format!("{words} {}", dependency.protocol),
        ));
    }
    all
}

/// Returns the calls that define stages, as quoted call patterns, each with the names of its stages.
/// They are the only calls that are known before a run, so hints and completions offer these.
fn calls_of_stages(manifest: &Manifest) -> BTreeMap<String, String> {
    let mut calls: BTreeMap<String, String> = BTreeMap::new();
    for (name, stage) in &manifest.stages {
        let StageTrigger::Call { pattern, .. } = &stage.trigger else {
            continue;
        };
        if let Some(call) = call_of(pattern) {
            let stages = calls.entry(format!("\"{call}\"")).or_default();
            *stages = format!("{stages} {name}");
        }
    }
    calls
}

/// Returns the call of a stage as a step writes it between quotes, if that is possible.
pub(super) fn call_of(pattern: &Pattern) -> Option<String> {
    let call = match pattern {
        Pattern::Statement(sql) => sql.to_lowercase(),
        Pattern::Transaction(sql) => format!("commit of {}", sql.to_lowercase()),
        Pattern::Action { action, .. } | Pattern::Object { action, .. } => action.clone(),
        Pattern::Request { method, path } => format!("{method} {path}"),
        // Without its key, a command would be taken for a statement.
        Pattern::Command { command, key } => return Some(format!("{command} {}", key.as_ref()?)),
        Pattern::Row { .. } => return None,
    };
    // A call pattern has other wildcards than a stage, and no literal values.
    (!call.contains(['*', '{', '$', '=', '\'', '"'])).then_some(call)
}

/// Returns the first table that an SQL query reads, or nothing.
fn first_table(query: &str) -> String {
    let mut words = query
        .split_whitespace()
        .skip_while(|word| !word.eq_ignore_ascii_case("from"));
    words.nth(1).unwrap_or_default().to_owned()
}

fn parameter_types() -> [ParameterType; 7] {
    [
        ParameterType {
            kind: "how_many",
            display_name: "number of messages",
            pattern: r"\d+".to_owned(),
            expected: "a number from 1 to 10000",
            parse: |text| parse_messages(&format!("M1 to M{text}")).map(Value::Messages),
        },
        ParameterType {
            kind: "target",
            display_name: "fault target",
            pattern: format!("(?:{MESSAGES}|any message|each message)"),
            expected: "`M3`, `M1 to M5`, `any message` or `each message`",
            parse: |text| match text {
                // An alias can omit the parameter.
                "" => Some(Value::Text("any message".to_owned())),
                "any message" | "each message" => Some(Value::Text(text.to_owned())),
                _ => parse_messages(text).map(Value::Messages),
            },
        },
        ParameterType {
            kind: "times",
            display_name: "number of times",
            pattern: TIMES.to_owned(),
            expected: "`once`, `twice`, `3 times`, `every time` or `the 2nd time`, optionally followed by `, if reached`",
            parse: |text| Frequency::parse(text).map(|_| Value::Text(text.to_owned())),
        },
        ParameterType {
            kind: "count",
            display_name: "count",
            pattern: COUNT.to_owned(),
            expected: "`4`, `2 to 4` (in ascending order), `at most 4` or `at least 2`; `at least 0` cannot fail",
            parse: |text| {
                // An alias can omit the parameter.
                let text = if text.is_empty() { "at least 1" } else { text };
                let is_count = COUNT_REGEX.is_match(text) && text.parse::<Count>().is_ok();
                is_count.then(|| Value::Text(text.to_owned()))
            },
        },
        ParameterType {
            kind: "once_or_twice",
            display_name: "count",
            pattern: ONCE_OR_TWICE.to_owned(),
            expected: "`once`, `twice`, `3 times` or `at least 2 times`",
            parse: |text| {
                let count = text.replace("once", "1").replace("twice", "2");
                (count != text && COUNT_REGEX.is_match(&count)).then_some(Value::Text(count))
            },
        },
        ParameterType {
            kind: "times_word",
            display_name: "number of times",
            pattern: "(?:once|twice)".to_owned(),
            expected: "`once`, `twice` or `3 times`",
            parse: |text| match text {
                "once" => Some(Value::Int(1)),
                "twice" => Some(Value::Int(2)),
                _ => None,
            },
        },
        ParameterType {
            kind: "call",
            display_name: "call",
            pattern: CALL.to_owned(),
            expected: "`ReceiveMessage`, `SendMessage of QUEUE`, `\"POST /charges\"` or `\"update parcels\"`",
            parse: |text| {
                let unquoted = || Value::Text(text.trim_matches(['"', '\'']).to_owned());
                CALL_REGEX.is_match(text).then(unquoted)
            },
        },
    ]
}

/// Returns the parameter types whose value is a phrase of several words.
fn phrase_types(manifest: &Manifest) -> [ParameterType; 5] {
    let requests = REQUESTS
        .replace(r"(\d+)", r"\d+")
        .replace("(every", "(?:every");
    [
        ParameterType {
            kind: "extent",
            display_name: "extent of an outage",
            pattern: format!(
                "(?:{TIMES}|(?:{requests}|{PERIOD})(?:, {OPTIONAL_SUFFIX})?)(?:{THEN_SUCCEEDS})?"
            ),
            expected: "`once`, `twice`, `for the first 3 requests`, `every time` or `for 5s`; to fail a \
                       later request, use `gets error` at a stage",
            parse: |text| Extent::parse(text).map(|_| Value::Text(text.to_owned())),
        },
        ParameterType {
            kind: "reply",
            display_name: "reply",
            pattern: phrase::reply_pattern(),
            expected: "a status such as `429`; describe the rest in a table below the step, with rows \
                       such as `| header Retry-After | 3 |`, `| body | busy |` and `| delay | 2s |`",
            parse: |text| phrase::reply_rows(text).map(|_| Value::Text(text.to_owned())),
        },
        ParameterType {
            kind: "content",
            display_name: "description of content",
            pattern: phrase::content_pattern(),
            expected: "a table below the step, with rows such as `| header Accept | text/plain |` and \
                       `| $.amount | 100 |`",
            parse: |text| {
                phrase::CONTENT
                    .rows(text)
                    .map(|_| Value::Text(text.to_owned()))
            },
        },
        ParameterType {
            kind: "service",
            display_name: "service",
            pattern: r"[A-Za-z][A-Za-z0-9_-]*".to_owned(),
            expected: "the name of an HTTP dependency",
            parse: |text| (!text.contains(' ')).then(|| Value::Text(text.to_owned())),
        },
        ParameterType {
            kind: "place",
            display_name: "queue",
            pattern: Place::pattern(manifest),
            expected: "a queue such as `the queue orders` or `the dead-letter queue`",
            parse: |text| Place::name(text).map(|name| Value::Text(name.to_owned())),
        },
    ]
}

fn anchored(pattern: &str) -> Regex {
    Regex::new(&format!("^(?:{pattern})$")).expect("the pattern is valid")
}

/// The `{times}` parameter: how often a fault triggers.
pub(super) struct Frequency {
    times: Times,
    /// Whether the scenario can pass if the fault never triggers, as in `once, if reached`.
    optional: bool,
}

impl Frequency {
    pub(super) const ONCE: Self = Self {
        times: Times::First(1),
        optional: false,
    };

    fn parse(text: &str) -> Option<Self> {
        let stripped = text.strip_suffix(OPTIONAL_SUFFIX);
        let stripped = stripped.map(|count| count.trim_end_matches(", "));
        Some(Self {
            times: parse_times(stripped.unwrap_or(text))?,
            optional: stripped.is_some(),
        })
    }

    /// Builds a fault with this frequency.
    pub(super) fn fault(self, effect: Effect, point: Point, target: MessageFilter) -> Fault {
        Fault::new(effect, point, target, self.times).with_optional(self.optional)
    }
}

impl Argument for Frequency {
    const KINDS: &[&str] = &["times"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Self::parse(inputs.text()?)
    }
}

/// The `{extent}` parameter: how long an outage lasts.
#[derive(Debug, PartialEq)]
pub(super) struct Extent {
    /// `None` lets it last until a step or its table ends it.
    pub(super) until: Option<Trigger>,
    /// Whether the scenario can pass if the outage affects no call.
    pub(super) optional: bool,
}

impl Extent {
    pub(super) fn duration(&self) -> Option<std::time::Duration> {
        match self.until {
            Some(Trigger::Time(duration)) => Some(duration),
            _ => None,
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        static REQUESTS_REGEX: LazyLock<Regex> = LazyLock::new(|| anchored(REQUESTS));
        static ENDING: LazyLock<Regex> =
            LazyLock::new(|| anchored(&format!("(.+?){THEN_SUCCEEDS}")));
        // These words only spell out what the extent implies.
        if let Some(ending) = ENDING.captures(text) {
            return Self::parse(&ending[1]).filter(|extent| extent.until.is_some());
        }
        let stripped = text.strip_suffix(OPTIONAL_SUFFIX);
        let text = stripped.map_or(text, |rest| rest.trim_end_matches(", "));
        let until = if let Some(requests) = REQUESTS_REGEX.captures(text) {
            let count = requests.get(1).map_or("1", |count| count.as_str());
            let count = count.parse().ok().filter(|count| *count > 0)?;
            requests.get(2).is_none().then_some(Trigger::Calls(count))
        } else if let Some(period) = text.strip_prefix("for ") {
            let period = rehearsal_core::duration::parse(period).ok();
            Some(Trigger::Time(period.filter(|period| !period.is_zero())?))
        } else {
            match parse_times(text)? {
                Times::First(count) if !text.is_empty() => Some(Trigger::Calls(count)),
                Times::First(_) | Times::Every => None,
                Times::Nth(_) | Times::From(_) | Times::Among(_) => return None,
            }
        };
        let optional = stripped.is_some();
        Some(Self { until, optional })
    }
}

impl Argument for Extent {
    const KINDS: &[&str] = &["extent"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Self::parse(inputs.text()?)
    }
}

impl Argument for Count {
    const KINDS: &[&str] = &["count", "once_or_twice"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        inputs.text()?.parse().ok()
    }
}

/// A number of times that cannot be a range: `3 times`, `once` or `twice`.
pub(super) struct Occurrences(pub(super) usize);

impl Argument for Occurrences {
    const KINDS: &[&str] = &["int", "times_word"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        <usize as Argument>::take(inputs).map(Self)
    }
}

/// The `{call}` parameter, without its quotes.
pub(super) struct CallText(pub(super) String);

impl Argument for CallText {
    const KINDS: &[&str] = &["call"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Some(Self(inputs.text()?.to_owned()))
    }
}

/// Parses `{times}`. If a step omits the parameter, `text` is empty, which means `once`.
fn parse_times(text: &str) -> Option<Times> {
    let count = |text: &str| text.parse::<u32>().ok().filter(|count| *count > 0);
    match text {
        "every time" | "each time" => Some(Times::Every),
        "" | "once" | "1 time" | "the first time" => Some(Times::First(1)),
        "twice" => Some(Times::First(2)),
        "the second time" => Some(Times::Nth(2)),
        "the third time" => Some(Times::Nth(3)),
        _ => {
            let rest = text
                .strip_suffix(" times")
                .or_else(|| text.strip_suffix(" time"))?;
            if let Some(first) = count(rest.strip_prefix("the first ").unwrap_or(rest)) {
                return Some(Times::First(first));
            }
            let ordinal = rest.strip_prefix("the ")?;
            let mut suffixes = ["st", "nd", "rd", "th"].into_iter();
            count(suffixes.find_map(|suffix| ordinal.strip_suffix(suffix))?).map(Times::Nth)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn optional_fault_defaults_to_once() {
        let frequency = Frequency::parse("if reached").unwrap();
        assert_eq!(frequency.times, Times::First(1));
        assert!(frequency.optional);
    }

    #[test]
    fn outage_without_an_extent_lasts() {
        let until = |text| Extent::parse(text).map(|extent| extent.until);
        for text in ["", "if reached", "every time", "to every request"] {
            assert_eq!(until(text), Some(None), "{text}");
        }
        assert_eq!(until("the first request"), Some(Some(Trigger::Calls(1))));
        for text in ["twice", "for the first 2 requests, if reached"] {
            assert_eq!(until(text), Some(Some(Trigger::Calls(2))), "{text}");
        }
        let period = std::time::Duration::from_secs(5);
        assert_eq!(until("for 5 seconds"), Some(Some(Trigger::Time(period))));
        assert_eq!(until("the 2nd time"), None);
    }

    #[test]
    fn parses_times() {
        assert_eq!(parse_times("every time"), Some(Times::Every));
        assert_eq!(parse_times("once"), Some(Times::First(1)));
        assert_eq!(parse_times("the first 3 times"), Some(Times::First(3)));
        assert_eq!(parse_times("the 2nd time"), Some(Times::Nth(2)));
        assert_eq!(parse_times("the 0th time"), None);
    }
}
