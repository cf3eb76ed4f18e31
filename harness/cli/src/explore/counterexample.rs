//! Counterexamples: generated feature files that reproduce the failures of an exploration.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use rehearsal::internal::durability::NOTHING;
use rehearsal::internal::durability::without_secrets;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;
use rehearsal_gherkin::{Exit, RunResult};
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::difference::{Difference, Store};
use super::point::TestCase;
use super::results::Outcome;

/// The expected contents of a table, service or queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expected {
    /// The table, service or queue, such as `table parcels`.
    pub store: String,
    /// The contents in the baseline.
    pub lines: Vec<String>,
}

impl Expected {
    pub(super) fn from_differences(baseline: &Baseline, differences: &[Difference]) -> Vec<Self> {
        let stores = differences.iter().map(|difference| &difference.store);
        stores
            .map(|store| Self {
                store: match store {
                    Store::Table(name) if baseline.compares_whole_table(name) => {
                        format!("whole table {name}")
                    }
                    Store::Table(name) => format!("table {name}"),
                    Store::Service(name) => format!("service {name}"),
                    Store::Queue(name) => format!("queue {name}"),
                },
                lines: match store {
                    Store::Table(_) => without_secrets(&baseline.expected(store), redactor()),
                    _ => baseline.expected(store),
                },
            })
            // Leave out a table, service or queue if its expected lines contain a secret. Secrets
            // are redacted in the feature file, so such a line would never match the real data.
            .filter(|it| it.lines.iter().all(|line| redactor().text(line) == *line))
            .collect()
    }
}

/// The result of rerunning a counterexample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RerunResult {
    /// The counterexample failed again.
    Confirmed,
    /// The counterexample passed, so the failure is not deterministic.
    Flaky,
    /// The counterexample could not run, or its verdict was inconclusive.
    Inconclusive,
}

/// A counterexample and the result of rerunning it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rerun {
    pub feature: PathBuf,
    /// The extra `rehearse` arguments needed to run the counterexample with the same manifest and
    /// driver.
    #[serde(default)]
    pub arguments: Vec<String>,
    pub result: RerunResult,
    /// The history of the rerun.
    pub history: Option<PathBuf>,
}

/// Writes one feature file per outcome into `directory`, and returns the paths in order.
///
/// # Errors
/// If a file cannot be written.
pub fn write<'o>(
    directory: &Path,
    outcomes: impl IntoIterator<Item = &'o Outcome>,
) -> std::io::Result<Vec<PathBuf>> {
    create_output_dir(directory)?;
    let mut files = Vec::new();
    for (number, outcome) in outcomes.into_iter().enumerate() {
        let slug: String = redactor()
            .text(&outcome.point.key())
            .chars()
            .map(|c| {
                if c.is_ascii_alphanumeric() {
                    c.to_ascii_lowercase()
                } else {
                    '-'
                }
            })
            .collect();
        let words: Vec<&str> = slug.split('-').filter(|word| !word.is_empty()).collect();
        let slug: String = words.join("-").chars().take(60).collect();
        let file = directory.join(format!("{:02}-{slug}.feature", number + 1));
        fs::write(&file, &*redactor().text(&feature(outcome)))?;
        files.push(file);
    }
    Ok(files)
}

/// Generates the feature that reproduces an outcome.
fn feature(outcome: &Outcome) -> String {
    let lines: Vec<String> = outcome.point.parts().iter().flat_map(fault_steps).collect();
    let messages: Vec<String> = match &outcome.only_message {
        Some(message) => vec![message.to_string()],
        None => (1..=outcome.messages)
            .map(|number| format!("M{number}"))
            .collect(),
    };
    let declared = match messages.as_slice() {
        [one] => format!("message {one}"),
        many => format!("messages M1 to M{}", many.len()),
    };
    let mut text = format!(
        "Feature: Counterexample from rehearse explore ({})\n\n  Scenario: {}\n",
        outcome.mark,
        lines.join(", and ").replace('"', "'"),
    );
    let _ = writeln!(text, "    Given the {declared}");
    let _ = writeln!(text, "    And database sequences start at a high offset");
    for part in outcome.point.parts() {
        if part.fault.redelivers() {
            let process = &part.group.crash_point.process;
            let line = format!("    And 2 instances of the {process} run\n");
            if !text.contains(&line) {
                text += &line;
            }
        }
    }
    for line in &lines {
        let _ = writeln!(text, "    And {line}");
    }
    for (index, message) in messages.iter().enumerate() {
        let keyword = if index == 0 { "When" } else { "And" };
        let _ = writeln!(
            text,
            "    {keyword} the client submits {message} until it gets a job ID"
        );
    }
    let _ = writeln!(text, "    Then the system is idle");
    if !outcome.expected.is_empty() {
        let _ = writeln!(text, "    And the durable state is");
        for expected in &outcome.expected {
            let nothing = [NOTHING.to_owned()];
            let lines = if expected.lines.is_empty() {
                &nothing
            } else {
                expected.lines.as_slice()
            };
            for line in lines {
                let _ = writeln!(
                    text,
                    "      | {} | {} |",
                    escape_cell(&expected.store),
                    escape_cell(line)
                );
            }
        }
    }
    text
}

/// Returns the Gherkin steps that inject a test's fault.
fn fault_steps(point: &TestCase) -> Vec<String> {
    let crash_point = &point.group.crash_point;
    let target = crash_point
        .message
        .as_ref()
        .map_or_else(|| "any message".to_owned(), ToString::to_string);
    let times = match crash_point.nth {
        _ if point.every => "every time".to_owned(),
        1 => "once".to_owned(),
        nth => format!("the {} time", ordinal(nth)),
    };
    let fragments = point
        .fault
        .step_fragments(crash_point.side, point.protocol());
    let lines = fragments.into_iter().map(|fragment| {
        format!(
            "the {} {fragment} \"{}\" of {target} {times}",
            crash_point.process, crash_point.call
        )
    });
    lines.collect()
}

/// Formats a number as `2nd`, `3rd`, `11th` and so on.
fn ordinal(number: u32) -> String {
    let suffix = match (number % 100, number % 10) {
        (11..=13, _) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        (_, 3) => "rd",
        _ => "th",
    };
    format!("{number}{suffix}")
}

/// Escapes text for a Gherkin table cell.
fn escape_cell(text: &str) -> String {
    text.replace('\\', "\\\\").replace('|', "\\|")
}

/// Returns one `Rerun` per counterexample file, in order. `result` is the run that executed them.
pub fn collect_reruns(files: &[PathBuf], arguments: &[String], result: &RunResult) -> Vec<Rerun> {
    files
        .iter()
        .map(|file| {
            let found = result
                .scenarios
                .iter()
                .find(|(scenario, _)| Path::new(&scenario.path) == file);
            let rerun_result = match found.map(|(_, outcome)| outcome.verdict) {
                Some(Exit::Failed) => RerunResult::Confirmed,
                Some(Exit::Passed) => RerunResult::Flaky,
                _ => RerunResult::Inconclusive,
            };
            Rerun {
                feature: file.clone(),
                arguments: arguments.to_vec(),
                result: rerun_result,
                history: found.and_then(|(_, outcome)| outcome.history.clone()),
            }
        })
        .collect()
}
