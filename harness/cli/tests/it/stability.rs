//! Pins the names and numbers that `docs/reference/stability.md` promises to keep.
//!
//! That page lists the other tests that pin a stable interface.

use std::fmt::Write as _;
use std::fs;

use regex::Regex;
use rehearsal_checker::check::{FindingKind, Rule};
use rehearsal_run::Exit;
use rehearsal_verdict::FaultKind;

use crate::reference::{harness_path, kebab_case, members};

/// The constants that hold the version of a format.
const VERSIONS: [(&str, &str); 9] = [
    ("manifest/src/sample.rs", "VERSION"),
    ("gherkin/src/known_failures.rs", "VERSION"),
    ("verdict/src/report/gate.rs", "VERSION"),
    ("mutate/src/accepted.rs", "VERSION"),
    ("verdict/src/journal.rs", "VERSION"),
    ("run/src/accepted.rs", "RUN_VERSION"),
    ("manifest/src/manifest/load.rs", "VERSION"),
    ("report/src/json.rs", "VERSION"),
    ("checker/src/history/event.rs", "SCHEMA"),
];

/// The types that appear in the stable JSON formats.
const JSON_TYPES: [(&str, &str); 32] = [
    ("verdict/src/guarantees.rs", "struct GuaranteeReport"),
    ("verdict/src/guarantees.rs", "enum GuaranteeResult"),
    ("report/src/json.rs", "struct SummaryFile"),
    ("report/src/json.rs", "struct SummaryEntry"),
    ("report/src/model/info.rs", "struct ScenarioInfo"),
    ("report/src/model/info.rs", "struct Cell"),
    ("report/src/model/outcome.rs", "struct ScenarioOutcome"),
    ("report/src/model/outcome.rs", "struct Evidence"),
    ("report/src/model/outcome.rs", "struct Warning"),
    ("report/src/model/outcome.rs", "struct StepRecord"),
    ("report/src/model/outcome.rs", "struct FinalTotal"),
    ("run/src/origin.rs", "struct Origin"),
    ("verdict/src/report/safety.rs", "struct JobReport"),
    ("report/src/model/finding.rs", "struct Fact"),
    ("report/src/model/finding.rs", "struct FindingReport"),
    ("report/src/model/outcome.rs", "struct Row"),
    ("cli/src/cli/list.rs", "struct ListedScenario"),
    ("verdict/src/model/outcome.rs", "struct Outcome"),
    ("verdict/src/model/point.rs", "struct TestCase"),
    ("verdict/src/model/outcome.rs", "enum FollowUp"),
    ("verdict/src/model/mark.rs", "enum Mark"),
    ("mutate/src/results.rs", "struct Results"),
    ("mutate/src/results.rs", "struct MutantResult"),
    ("mutate/src/results.rs", "struct MutantRun"),
    ("mutate/src/mutant.rs", "enum MutantKind"),
    ("mutate/src/mutant.rs", "enum Mark"),
    ("mutate/src/accepted.rs", "struct AcceptedMutants"),
    ("mutate/src/accepted.rs", "struct Entry"),
    ("verdict/src/report/gate.rs", "struct AcceptedFindings"),
    ("verdict/src/report/gate.rs", "struct Entry"),
    ("gherkin/src/known_failures.rs", "struct Entry"),
    ("checker/src/history/event.rs", "struct Entry"),
];

fn section(text: &mut String, heading: &str, lines: impl IntoIterator<Item = String>) {
    let mut lines = Vec::from_iter(lines);
    assert!(!lines.is_empty(), "found nothing for {heading}");
    lines.sort();
    writeln!(text, "{heading}\n  {}", lines.join("\n  ")).unwrap();
}

fn version((file, constant): (&str, &str)) -> String {
    let source = fs::read_to_string(harness_path(file)).unwrap();
    let pattern = Regex::new(&format!(r#"const {constant}: \S+ = "?(\d+)"#)).unwrap();
    format!("{file}: {}", &pattern.captures(&source).unwrap()[1])
}

/// Returns the JSON names of the fields or variants of a type.
fn json_names(file: &str, declaration: &str) -> Vec<String> {
    let rename = Regex::new(r#"rename = "([\w-]+)""#).unwrap();
    let mut names = Vec::new();
    for member in members(file, declaration) {
        if member.attributes.contains("serde(skip)") {
            continue;
        }
        let mut name = match rename.captures(&member.attributes) {
            Some(found) => found[1].to_owned(),
            None => kebab_case(&member.name),
        };
        if member.attributes.contains("flatten") {
            name.push_str(" (flattened)");
        } else if member.attributes.contains("skip") {
            name.push_str(" (optional)");
        }
        names.push(name);
    }
    names
}

#[test]
fn stable_interfaces_are_unchanged() {
    let mut text = String::new();
    section(&mut text, "format versions", VERSIONS.map(version));
    let codes = Exit::ALL.map(|exit| format!("{} {}", exit.code(), serde_json::json!(exit)));
    section(&mut text, "exit codes", codes);
    let rules = Rule::ALL.iter().map(|rule| rule.id().to_owned());
    section(&mut text, "rule IDs", rules);
    let diagnostics = FindingKind::ALL.iter().map(|kind| kind.id().to_owned());
    section(&mut text, "diagnostic IDs", diagnostics);
    let faults = FaultKind::ALL.map(|fault| fault.name().to_owned());
    section(&mut text, "faults", faults);
    for (file, declaration) in JSON_TYPES {
        let heading = format!("{declaration} in {file}");
        section(&mut text, &heading, json_names(file, declaration));
    }
    insta::with_settings!({
        description => "Read docs/reference/stability.md before you accept a change.",
        omit_expression => true,
        prepend_module_to_snapshot => false,
    }, {
        insta::assert_snapshot!("stability", text);
    });
}
