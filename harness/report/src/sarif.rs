//! A report in SARIF 2.1.0, which code scanning services show next to the source code.

use std::collections::BTreeSet;

use rehearsal_run::Exit;
use serde_json::{Value, json};

use super::{Destination, Report, ReportError};
use crate::model::finding::FindingReport;
use crate::{RunEvent, RunResult};

const SCHEMA: &str = "https://json.schemastore.org/sarif-2.1.0.json";

/// Lists the findings, and the scenarios that have failed.
pub(super) struct Sarif(pub(super) Destination);

impl Report for Sarif {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunEnded { result } => self.0.write(&format!("{:#}\n", log(result))),
            _ => Ok(()),
        }
    }
}

fn log(result: &RunResult) -> Value {
    let mut results: Vec<Value> = result
        .findings
        .iter()
        .map(|report| finding(report, result.place(report)))
        .collect();
    for (scenario, outcome) in result
        .unexplained()
        .filter(|(_, outcome)| outcome.ran && outcome.verdict == Exit::Failed)
    {
        let cause = outcome.cause().map_or("", |evidence| &evidence.message);
        results.push(json!({
            "ruleId": "failed-scenario",
            "level": "error",
            "message": { "text": format!("{}\n{cause}", scenario.name) },
            "locations": [location(&scenario.path, json!(scenario.line))],
        }));
    }
    let rules: BTreeSet<&str> = results
        .iter()
        .filter_map(|entry| entry["ruleId"].as_str())
        .collect();
    let rules = rules
        .iter()
        .map(|id| json!({ "id": id, "shortDescription": { "text": id.replace('-', " ") } }));
    json!({
        "$schema": SCHEMA,
        "version": "2.1.0",
        "runs": [{
            "tool": { "driver": { "name": "rehearse", "version": env!("CARGO_PKG_VERSION"), "rules": rules.collect::<Vec<_>>() } },
            // Otherwise an empty list after an error would close every open alert.
            "invocations": [{ "executionSuccessful": matches!(result.exit, Exit::Passed | Exit::Failed) }],
            "results": results,
        }],
    })
}

fn finding(finding: &FindingReport, (file, line): (&str, u32)) -> Value {
    #[cfg(feature = "explore")]
    let related = finding
        .locations
        .iter()
        .skip(1)
        .map(|related| location(&related.file, json!(related.line)));
    #[cfg(not(feature = "explore"))]
    let related = std::iter::empty::<Value>();
    let fingerprint = [finding.jobs.as_slice(), &finding.state].concat().join(" ");
    json!({
        "ruleId": finding.shape.as_deref().unwrap_or("finding"),
        "level": match finding.verdict {
            Exit::Passed if finding.status.is_some() => "note",
            Exit::Failed => "error",
            _ => "warning",
        },
        "message": { "text": format!("{}\n{}", finding.heading(), finding.body().trim_end()) },
        "locations": [location(file, json!(line))],
        "relatedLocations": related.collect::<Vec<_>>(),
        // An alert stays the same one when its line moves.
        "partialFingerprints": { "damage/v1": fingerprint },
    })
}

fn location(file: &str, line: Value) -> Value {
    let segments: Vec<String> = file
        .trim_start_matches("./")
        .split('/')
        .map(rehearsal_core::url::encode)
        .collect();
    let region = Value::from_iter([("startLine", line)]);
    json!({ "physicalLocation": { "artifactLocation": { "uri": segments.join("/") }, "region": region } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_at_its_first_line_and_a_known_one_is_a_note() {
        let diagram = json!({ "participants": [], "events": [] });
        let mut report: FindingReport = serde_json::from_value(json!({
            "title": "`send` never sends a mail", "severity": "error", "verdict": "failed",
            "owner": "application", "jobs": ["send"],
            "shape": "two-writes", "state": ["mail/sent"], "details": [], "tests": [0], "rerun": "",
            "locations": [{ "file": "./my shop/a.py", "line": 7 }, { "file": "b.py", "line": 9 }],
            "with_fault": diagram, "without_fault": diagram,
        }))
        .unwrap();
        let result = finding(&report, (&report.locations[0].file, 7));
        let place = |key: &str| result[key][0]["physicalLocation"].clone();
        assert_eq!(
            place("locations")["artifactLocation"]["uri"],
            "my%20shop/a.py"
        );
        assert_eq!(place("relatedLocations")["region"]["startLine"], 9);
        assert_eq!(
            [&result["ruleId"], &result["level"]],
            ["two-writes", "error"]
        );
        report.verdict = Exit::Passed;
        assert_eq!(finding(&report, ("a.py", 7))["level"], "warning");
        report.status = Some("known".to_owned());
        assert_eq!(finding(&report, ("a.py", 7))["level"], "note");
    }
}
