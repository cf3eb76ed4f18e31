//! The parameters of phrases that the frame does not know: the names of the manifest, and
//! `{whose}`, `{times}`, `{figure}` and `{call}`.

use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Effect, Fault, Point, Times};
use rehearsal_gherkin::{Argument, Form, Inputs, MESSAGES, Parameters, Value, read_messages};
use rehearsal_manifest::Manifest;

use super::figure::Figure;

const TIMES: &str =
    r"(?:every time|once|the first time|the first \d+ times|on time \d+)(?:, if it gets there)?";
/// Stands after a number of times where it need not come to it.
const MAY: &str = ", if it gets there";
const FIGURE: &str = r"(?:at least \d+|at most \d+|\d+ to \d+|\d+)";
const CALL: &str = r#"(?:"[^"]*"|'[^']*'|[A-Z][A-Za-z]+(?: of [A-Za-z0-9_-]+)?)"#;

static IS_FIGURE: LazyLock<Regex> = LazyLock::new(|| whole(FIGURE));
static IS_CALL: LazyLock<Regex> = LazyLock::new(|| whole(CALL));

pub(super) fn of(manifest: &Manifest) -> Parameters {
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
    let told =
        |names: Parameters, (kind, name, doc): (&str, &str, &str)| names.meaning(kind, name, doc);
    let names = stages.chain(settings).fold(Parameters::new(), told);
    names
        .with_forms(forms())
        .with("dependency", manifest.dependencies.keys())
        .with("stage", manifest.stages.keys())
        .with("setting", manifest.settings.keys())
        .with("kind", manifest.messages.kinds.keys())
        .with("process", manifest.processes.keys())
        .with("total", manifest.totals.keys().cloned().chain(built_in))
        .with("queue", manifest.queues().map(|(_, queue)| queue))
        .with("end", manifest.terminal.keys())
        .with("command", manifest.operator.keys())
        .with("observation", manifest.observations.keys())
}

fn forms() -> [Form; 4] {
    [
        Form {
            kind: "whose",
            called: "messages that a fault waits for",
            pattern: format!("(?:{MESSAGES}|any message|each message)"),
            expected: "`M3`, `M1 to M5`, `any message` or `each message`",
            read: |text| match text {
                "any message" | "each message" => Some(Value::Text(text.to_owned())),
                _ => read_messages(text).map(Value::Messages),
            },
        },
        Form {
            kind: "times",
            called: "number of times",
            pattern: TIMES.to_owned(),
            expected: "`every time`, `once`, `the first 2 times` or `on time 2`, each also with `, if it gets there`",
            read: |text| HowOften::read(text).map(|_| Value::Text(text.to_owned())),
        },
        Form {
            kind: "figure",
            called: "figure",
            pattern: FIGURE.to_owned(),
            expected: "`4`, `2 to 4` (the smaller first), `at most 4` or `at least 2`",
            read: |text| {
                let is_figure = IS_FIGURE.is_match(text) && text.parse::<Figure>().is_ok();
                is_figure.then(|| Value::Text(text.to_owned()))
            },
        },
        Form {
            kind: "call",
            called: "call",
            pattern: CALL.to_owned(),
            expected: "`ReceiveMessage`, `SendMessage of jobs`, `\"POST /charges\"` or `\"update parcels\"`",
            read: |text| {
                let unquoted = || Value::Text(text.trim_matches(['"', '\'']).to_owned());
                IS_CALL.is_match(text).then(unquoted)
            },
        },
    ]
}

fn whole(pattern: &str) -> Regex {
    Regex::new(&format!("^(?:{pattern})$")).expect("the patterns of this file are valid")
}

/// `{times}`: how often a fault acts.
pub(super) struct HowOften {
    times: Times,
    /// Whether it need not come to it: `once, if it gets there`.
    may: bool,
}

impl HowOften {
    pub(super) const ONCE: Self = Self {
        times: Times::First(1),
        may: false,
    };

    fn read(text: &str) -> Option<Self> {
        let without = text.strip_suffix(MAY);
        Some(Self {
            times: read_times(without.unwrap_or(text))?,
            may: without.is_some(),
        })
    }

    /// The fault that acts so often.
    pub(super) fn fault(self, effect: Effect, point: Point, whose: Whose) -> Fault {
        Fault::new(effect, point, whose, self.times).optional(self.may)
    }
}

impl Argument for HowOften {
    const KINDS: &[&str] = &["times"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Self::read(inputs.text()?)
    }
}

impl Argument for Figure {
    const KINDS: &[&str] = &["figure"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        inputs.text()?.parse().ok()
    }
}

/// `{call}`, without its quotes.
pub(super) struct CallText(pub(super) String);

impl Argument for CallText {
    const KINDS: &[&str] = &["call"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Some(Self(inputs.text()?.to_owned()))
    }
}

/// Reads `every time`, `once`, `the first time`, `the first 2 times`, `on time 2`.
fn read_times(text: &str) -> Option<Times> {
    let count = |text: &str| text.parse::<u32>().ok().filter(|count| *count > 0);
    match text {
        "every time" => Some(Times::Every),
        "once" | "the first time" => Some(Times::First(1)),
        _ => {
            if let Some(number) = text.strip_prefix("on time ") {
                return count(number).map(Times::Nth);
            }
            let first = text.strip_prefix("the first ")?.strip_suffix(" times")?;
            count(first).map(Times::First)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_say_them() {
        assert_eq!(read_times("every time"), Some(Times::Every));
        assert_eq!(read_times("once"), Some(Times::First(1)));
        assert_eq!(read_times("the first 3 times"), Some(Times::First(3)));
        assert_eq!(read_times("on time 2"), Some(Times::Nth(2)));
        assert_eq!(read_times("on time 0"), None);
    }
}
