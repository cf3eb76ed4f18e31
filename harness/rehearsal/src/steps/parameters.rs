//! The step parameters that this crate adds: names from the manifest, `{target}`, `{times}`,
//! `{count}` and `{call}`.

use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault, Point, Times};
use rehearsal_gherkin::{
    Argument, Inputs, MESSAGES, ParameterType, Parameters, Value, parse_messages,
};
use rehearsal_manifest::Manifest;

use super::count::Count;

const TIMES: &str = r"(?:if reached|(?:every time|each time|once|twice|(?:the first )?\d+ times?|the (?:first|second|third|\d+(?:st|nd|rd|th)) time)(?:, if reached)?)";
/// The suffix of `{times}` that lets the scenario pass even if the fault never triggers.
const OPTIONAL_SUFFIX: &str = "if reached";
const ONCE_OR_TWICE: &str = r"(?:at least |at most |exactly )?(?:once|twice)";
const COUNT: &str = r"(?:at least \d+|at most \d+|exactly \d+|\d+ to \d+|\d+)";
const CALL: &str = r#"(?:"[^"]*"|'[^']*'|[A-Z][A-Za-z]+(?: of [A-Za-z0-9_-]+)?)"#;

static COUNT_REGEX: LazyLock<Regex> = LazyLock::new(|| anchored(COUNT));
static CALL_REGEX: LazyLock<Regex> = LazyLock::new(|| anchored(CALL));

pub(super) fn from_manifest(manifest: &Manifest) -> Parameters {
    let built_in = rehearsal_manifest::built_in_totals::ALL
        .iter()
        .map(ToString::to_string);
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
    names
        .with_types(parameter_types())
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

fn parameter_types() -> [ParameterType; 6] {
    [
        ParameterType {
            kind: "target",
            display_name: "fault target",
            pattern: format!("(?:{MESSAGES}|any message|each message)"),
            expected: "`M3`, `M1 to M5`, `any message` or `each message`",
            parse: |text| match text {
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
            expected: "`4`, `2 to 4` (in ascending order), `at most 4` or `at least 2`",
            parse: |text| {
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
            expected: "`ReceiveMessage`, `SendMessage of jobs`, `\"POST /charges\"` or `\"update parcels\"`",
            parse: |text| {
                let unquoted = || Value::Text(text.trim_matches(['"', '\'']).to_owned());
                CALL_REGEX.is_match(text).then(unquoted)
            },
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
    fn parses_times() {
        assert_eq!(parse_times("every time"), Some(Times::Every));
        assert_eq!(parse_times("once"), Some(Times::First(1)));
        assert_eq!(parse_times("the first 3 times"), Some(Times::First(3)));
        assert_eq!(parse_times("the 2nd time"), Some(Times::Nth(2)));
        assert_eq!(parse_times("the 0th time"), None);
    }
}
