//! Reads the JSON reports of a run, so that tests can assert on IDs and data instead of wording.

use std::fs;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use crate::mentions::mentions;
use crate::wording::assert_wording;

/// Reads the report `name` from the latest run that wrote one. Runs are in `project/reports`.
pub(crate) fn latest_report(project: &Path, name: &str) -> String {
    let runs = fs::read_dir(project.join("reports")).unwrap();
    let files = runs.map(|run| run.unwrap().path().join(name));
    // Run directories are named after their start time, so the greatest name is the latest run. The
    // symlink `latest` sorts after all of them.
    let latest = files.filter(|file| file.exists()).max();
    fs::read_to_string(latest.unwrap_or_else(|| panic!("no run has `{name}`"))).unwrap()
}

/// Like [`latest_report`], for a JSON file.
pub(crate) fn latest_json(project: &Path, name: &str) -> Value {
    serde_json::from_str(&latest_report(project, name)).unwrap()
}

/// Returns the number of scenarios per verdict in the latest run.
pub(crate) fn counts(project: &Path) -> Value {
    latest_json(project, "summary.json")["counts"].take()
}

/// Returns the result of each test in the latest run of `rehearse explore`.
pub(crate) fn outcomes(project: &Path) -> Vec<Value> {
    let text = latest_report(project, "points.jsonl");
    let lines = text.lines();
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Returns the mark and the location of each test that did not survive in the latest run of
/// `rehearse explore`, sorted. The location of a pair is `FIRST, then SECOND`.
pub(crate) fn failures(project: &Path) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let mut failures = Vec::new();
    for outcome in outcomes(project) {
        let mut location = text(&outcome["test"]["location"]);
        if let Some(then) = outcome["test"].get("then") {
            location = format!("{location}, then {}", text(&then["location"]));
        }
        if outcome["mark"] != "survived" {
            failures.push((text(&outcome["mark"]), location));
        }
    }
    failures.sort();
    failures
}

/// Returns the arguments of the first `rerun:` command in the output of `explore`, without the
/// subcommand.
pub(crate) fn rerun_arguments(output: &str) -> Vec<&str> {
    let mut lines = output.lines();
    let command = lines.find_map(|line| line.trim().strip_prefix("rerun:"));
    let (_, arguments) = command.expect(output).split_once(" explore ").unwrap();
    arguments.split_whitespace().collect()
}

/// Returns whether the output of `explore` says that all crash points are covered.
pub(crate) fn has_full_coverage(output: &str) -> bool {
    let counts = regex::Regex::new(r"(\d+) of (\d+) crash points").unwrap();
    counts
        .captures(output)
        .is_some_and(|counts| counts[1] == counts[2])
}

/// A pattern for one item in a scenario's `evidence` or `warnings`. Every field that is set must
/// match.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Pattern {
    /// The ID of the violated rule.
    rule: Option<String>,
    /// The ID of the finding that caused an `error` or `inconclusive` verdict.
    finding: Option<String>,
    /// Whether the item is a timeout.
    timed_out: Option<bool>,
    /// The 0-based index of the step.
    step: Option<usize>,
    /// The number of history entries that the item cites.
    entries: Option<usize>,
    /// The name of a total that has an unexpected value.
    differs: Option<String>,
    /// Strings that the item's text must contain, such as `M1`, a manifest key or SQL.
    mentions: Vec<String>,
    /// The name of a snapshot to compare with the first match's text. Only [`assert_evidence`]
    /// checks this field. Use it only if the other fields cannot identify the item.
    snapshot: Option<String>,
}

impl Pattern {
    fn matches(&self, item: &Value) -> bool {
        let list = |name: &str| item[name].as_array().cloned().unwrap_or_default();
        let differs = |name: &String| {
            let rows = list("rows");
            rows.iter()
                .any(|row| row["name"] == *name && row["expected"] != row["actual"])
        };
        let message = item["message"].as_str().unwrap();
        let is_timeout = item["timed_out"] == true;
        self.rule.as_ref().is_none_or(|id| item["rule"] == *id)
            && self
                .finding
                .as_ref()
                .is_none_or(|id| item["finding"] == *id)
            && self
                .timed_out
                .is_none_or(|timed_out| timed_out == is_timeout)
            && self.step.is_none_or(|step| item["step"] == step)
            && self
                .entries
                .is_none_or(|count| list("entries").len() == count)
            && self.differs.as_ref().is_none_or(differs)
            && self.mentions.iter().all(|name| mentions(message, name))
    }
}

/// Returns whether `pattern`, a [`Pattern`] as JSON, matches any of the scenario's `evidence` or
/// `warnings`.
pub(crate) fn has_evidence(scenario: &Value, pattern: &Value) -> bool {
    find_evidence(scenario, &Pattern::deserialize(pattern).unwrap()).is_some()
}

fn find_evidence<'a>(scenario: &'a Value, pattern: &Pattern) -> Option<&'a Value> {
    let lists = [&scenario["evidence"], &scenario["warnings"]];
    let mut items = lists.into_iter().filter_map(Value::as_array).flatten();
    items.find(|item| pattern.matches(item))
}

#[track_caller]
pub(crate) fn assert_evidence(scenario: &Value, pattern: &Value) {
    let parsed = Pattern::deserialize(pattern).unwrap();
    let Some(item) = find_evidence(scenario, &parsed) else {
        panic!("no {pattern} in\n{scenario}");
    };
    if let Some(name) = &parsed.snapshot {
        // Leave out the numbers of the history entries, because they vary between runs.
        let message = item["message"].as_str().unwrap();
        assert_wording(name, message.split(" (history: ").next().unwrap());
    }
}
