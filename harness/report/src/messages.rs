//! `messages.ndjson`: Cucumber Messages for third-party report tools.
//!
//! Each row of an `Examples` table is written as a separate scenario. Background steps are repeated
//! in every scenario.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_run::Exit;
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::{Destination, Report, ReportError};
use crate::{RunEvent, RunInfo, RunResult, ScenarioInfo, ScenarioOutcome};

/// The version of the Cucumber Messages protocol.
const PROTOCOL_VERSION: &str = "32.0.0";

/// The ID of a Cucumber `After` hook that exists only in this report. Failures and warnings that
/// belong to no step are reported as the result of this hook.
const HOOK_ID: &str = "check";

/// The Cucumber Messages report.
pub struct Messages {
    destination: Destination,
    run: Option<Arc<RunInfo>>,
    run_started_at: OffsetDateTime,
    /// The start time of each scenario, by index.
    scenario_starts: BTreeMap<usize, OffsetDateTime>,
}

impl Messages {
    pub fn new(destination: impl Into<Destination>) -> Self {
        Self {
            destination: destination.into(),
            run: None,
            run_started_at: OffsetDateTime::now_utc(),
            scenario_starts: BTreeMap::new(),
        }
    }

    fn build(&self, run: &RunInfo, result: &RunResult) -> Vec<Value> {
        let mut messages = vec![json!({ "meta": {
            "protocolVersion": PROTOCOL_VERSION,
            "implementation": { "name": "rehearsal", "version": env!("CARGO_PKG_VERSION") },
            "runtime": { "name": "rust" },
            "os": { "name": std::env::consts::OS },
            "cpu": { "name": std::env::consts::ARCH },
        } })];
        messages.push(json!({ "hook": {
            "id": HOOK_ID,
            "name": "tear down and check the history",
            "type": "AFTER_TEST_CASE",
            "sourceReference": { "uri": "rehearsal" },
        } }));
        let mut features: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (index, (scenario, _)) in result.scenarios.iter().enumerate() {
            features.entry(&scenario.path).or_default().push(index);
        }
        for (path, indices) in &features {
            messages.push(source(path, indices, result));
            messages.push(feature_ast(path, indices, result));
        }
        for (index, (scenario, outcome)) in result.scenarios.iter().enumerate() {
            messages.push(pickle(index, scenario, outcome));
        }
        let run_id = run.id.as_str();
        messages.push(
            json!({ "testRunStarted": { "id": run_id, "timestamp": timestamp(self.run_started_at) } }),
        );
        for (index, (_, outcome)) in result.scenarios.iter().enumerate() {
            messages.push(test_case(index, run_id, outcome));
        }
        for (index, (_, outcome)) in result.scenarios.iter().enumerate() {
            if outcome.ran {
                let started_at = self
                    .scenario_starts
                    .get(&index)
                    .copied()
                    .unwrap_or(self.run_started_at);
                append_execution(&mut messages, index, started_at, outcome);
            }
        }
        let reasons: Vec<&str> = result
            .evidence
            .iter()
            .map(|evidence| evidence.message.as_str())
            .collect();
        let mut finished = json!({
            "success": result.exit == Exit::Passed,
            "timestamp": timestamp(self.run_started_at + result.duration),
            "testRunStartedId": run_id,
        });
        if !reasons.is_empty() {
            finished["message"] = reasons.join("\n").into();
        }
        messages.push(json!({ "testRunFinished": finished }));
        messages
    }
}

/// Reconstructs a feature's source from the run's results, where secrets are already masked.
///
/// Copying the feature file could leak secrets. `rehearse merge` runs later, when it no longer
/// knows which values to mask.
fn source(path: &str, indices: &[usize], result: &RunResult) -> Value {
    let mut lines = BTreeMap::new();
    for (scenario, outcome) in indices.iter().map(|index| &result.scenarios[*index]) {
        lines.insert(1, format!("Feature: {}", scenario.feature));
        lines.insert(scenario.line, format!("  Scenario: {}", scenario.name));
        for step in &outcome.steps {
            lines.insert(step.line, format!("    {}", step.text));
        }
    }
    let last = lines.keys().next_back().copied().unwrap_or_default();
    let data: String = (1..=last)
        .map(|line| lines.remove(&line).unwrap_or_default() + "\n")
        .collect();
    json!({ "source": { "uri": path, "data": data, "mediaType": "text/x.cucumber.gherkin+plain" } })
}

fn feature_ast(path: &str, indices: &[usize], result: &RunResult) -> Value {
    let name = indices
        .first()
        .map_or("", |index| result.scenarios[*index].0.feature.as_str());
    let children: Vec<Value> = indices
        .iter()
        .map(|index| {
            let (scenario, outcome) = &result.scenarios[*index];
            let steps: Vec<Value> = outcome
                .steps
                .iter()
                .enumerate()
                .map(|(position, step)| {
                    let (keyword, text) = split_keyword(&step.text);
                    json!({
                        "id": format!("step-{index}-{position}"),
                        "location": { "line": step.line },
                        "keyword": format!("{keyword} "),
                        "text": text,
                    })
                })
                .collect();
            json!({ "scenario": {
                "id": format!("scenario-{index}"),
                "location": { "line": scenario.line },
                "keyword": "Scenario",
                "name": scenario.name,
                "description": "",
                "tags": tags(*index, scenario, |name, id, line| {
                    json!({ "name": name, "id": id, "location": { "line": line } })
                }),
                "steps": steps,
                "examples": [],
            } })
        })
        .collect();
    json!({ "gherkinDocument": {
        "uri": path,
        "comments": [],
        "feature": {
            "location": { "line": 1 },
            "language": "en",
            "keyword": "Feature",
            "name": name,
            "description": "",
            "tags": [],
            "children": children,
        },
    } })
}

fn tags(
    index: usize,
    scenario: &ScenarioInfo,
    tag: impl Fn(String, String, usize) -> Value,
) -> Vec<Value> {
    let named = scenario.tags.iter().enumerate();
    named
        .map(|(position, name)| {
            tag(
                format!("@{name}"),
                format!("tag-{index}-{position}"),
                scenario.line,
            )
        })
        .collect()
}

fn pickle(index: usize, scenario: &ScenarioInfo, outcome: &ScenarioOutcome) -> Value {
    let steps: Vec<Value> = outcome
        .steps
        .iter()
        .enumerate()
        .map(|(position, step)| {
            json!({
                "id": format!("pickle-step-{index}-{position}"),
                "astNodeIds": [format!("step-{index}-{position}")],
                "text": split_keyword(&step.text).1,
            })
        })
        .collect();
    json!({ "pickle": {
        "id": format!("pickle-{index}"),
        "uri": scenario.path,
        "name": scenario.name,
        "language": "en",
        "location": { "line": scenario.line },
        "steps": steps,
        "tags": tags(index, scenario, |name, id, _| json!({ "name": name, "astNodeId": id })),
        "astNodeIds": [format!("scenario-{index}")],
    } })
}

/// Returns the ID of the test step that runs the `After` hook.
fn hook_step_id(index: usize) -> String {
    format!("check-{index}")
}

fn test_case(index: usize, run: &str, outcome: &ScenarioOutcome) -> Value {
    let mut steps: Vec<Value> = (0..outcome.steps.len())
        .map(|position| {
            json!({
                "id": format!("test-step-{index}-{position}"),
                "pickleStepId": format!("pickle-step-{index}-{position}"),
                "stepDefinitionIds": [],
                "stepMatchArgumentsLists": [],
            })
        })
        .collect();
    steps.push(json!({ "id": hook_step_id(index), "hookId": HOOK_ID }));
    json!({ "testCase": {
        "id": format!("case-{index}"),
        "pickleId": format!("pickle-{index}"),
        "testRunStartedId": run,
        "testSteps": steps,
    } })
}

/// Appends the start and end messages for a scenario and its steps.
fn append_execution(
    messages: &mut Vec<Value>,
    index: usize,
    started_at: OffsetDateTime,
    outcome: &ScenarioOutcome,
) {
    let started = format!("started-{index}");
    messages.push(json!({ "testCaseStarted": {
        "id": started,
        "attempt": 0,
        "testCaseId": format!("case-{index}"),
        "timestamp": timestamp(started_at),
    } }));
    let mut now = started_at;
    let mut step = |id: String, status: &str, elapsed: Duration, message: Option<String>| {
        let mut result = json!({ "status": status, "duration": duration(elapsed) });
        if let Some(message) = message {
            result["message"] = message.into();
        }
        messages.push(json!({ "testStepStarted": {
            "testCaseStartedId": started, "testStepId": id, "timestamp": timestamp(now),
        } }));
        now += elapsed;
        messages.push(json!({ "testStepFinished": {
            "testCaseStartedId": started, "testStepId": id, "timestamp": timestamp(now),
            "testStepResult": result,
        } }));
    };
    for (position, record) in outcome.steps.iter().enumerate() {
        let message = failure_text(outcome, Some(position));
        let status = record.exit.map_or("SKIPPED", status);
        step(
            format!("test-step-{index}-{position}"),
            status,
            record.duration,
            message,
        );
    }
    let without_step = outcome.evidence.iter().filter(|item| item.step.is_none());
    let worst = without_step.map(|item| item.verdict).max();
    let verdict = status(worst.unwrap_or(Exit::Passed));
    step(
        hook_step_id(index),
        verdict,
        Duration::ZERO,
        failure_text(outcome, None),
    );
    messages.push(json!({ "testCaseFinished": {
        "testCaseStartedId": started,
        "timestamp": timestamp(started_at + outcome.duration),
        "willBeRetried": false,
    } }));
}

/// Returns the failure text for a step, or for the `After` hook if `step` is `None`.
fn failure_text(outcome: &ScenarioOutcome, step: Option<usize>) -> Option<String> {
    let evidence = outcome.evidence.iter().filter(|item| item.step == step);
    let warnings = outcome.warnings.iter().filter(|_| step.is_none());
    let failure_text: Vec<String> = evidence
        .map(|item| format!("{}: {}", item.verdict, item.message))
        .chain(warnings.map(|item| format!("warning: {}", item.message)))
        .collect();
    (!failure_text.is_empty()).then(|| failure_text.join("\n"))
}

/// Maps a verdict to the closest Cucumber status.
fn status(exit: Exit) -> &'static str {
    match exit {
        Exit::Passed => "PASSED",
        Exit::Failed | Exit::HarnessError | Exit::Inconclusive => "FAILED",
        Exit::Invalid => "UNDEFINED",
        Exit::Interrupted => "SKIPPED",
    }
}

fn split_keyword(step: &str) -> (&str, &str) {
    step.split_once(' ').unwrap_or(("*", step))
}

fn timestamp(time: OffsetDateTime) -> Value {
    json!({ "seconds": time.unix_timestamp(), "nanos": time.nanosecond() })
}

fn duration(elapsed: Duration) -> Value {
    json!({ "seconds": elapsed.as_secs(), "nanos": elapsed.subsec_nanos() })
}

impl Report for Messages {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunStarted { run, .. } => {
                self.run = Some(Arc::clone(run));
                self.run_started_at = OffsetDateTime::now_utc();
            }
            RunEvent::ScenarioStarted { scenario } => {
                self.scenario_starts
                    .insert(scenario.0, OffsetDateTime::now_utc());
            }
            RunEvent::RunEnded { result } if !result.is_exploration() => {
                let Some(run) = &self.run else { return Ok(()) };
                let mut text = String::new();
                for message in self.build(run, result) {
                    text.push_str(&message.to_string());
                    text.push('\n');
                }
                self.destination.write(&text)?;
            }
            _ => {}
        }
        Ok(())
    }
}
