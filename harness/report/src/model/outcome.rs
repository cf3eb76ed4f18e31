//! The outcome of a scenario and the evidence for its verdict.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_core::redact::printable;
use rehearsal_run::Exit;
use serde::{Deserialize, Serialize};

/// One row of a table that compares expected and actual values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub name: String,
    pub expected: String,
    pub actual: String,
}

impl Row {
    /// Creates a row. Values are compared by their `Display` output.
    pub fn new(
        name: impl Into<String>,
        expected: impl fmt::Display,
        actual: impl fmt::Display,
    ) -> Self {
        Self {
            name: name.into(),
            expected: expected.to_string(),
            actual: actual.to_string(),
        }
    }

    pub fn is_match(&self) -> bool {
        self.expected == self.actual
    }
}

/// One reason why a scenario did not pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The verdict that this evidence implies.
    pub verdict: Exit,
    pub message: String,
    /// Expected and actual values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<Row>,
    /// The ID of the violated rule, such as `message-lost`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The ID that explains an `error` or `inconclusive` verdict, such as `fault-not-confirmed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<String>,
    /// Whether a timeout is the only evidence of the failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timed_out: bool,
    /// A hint on how to fix the problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
    /// Sequence numbers of the relevant history entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<u64>,
    /// The index of the step during which the problem occurred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<usize>,
}

impl Evidence {
    /// Creates evidence with only a verdict and a message.
    pub fn new(verdict: Exit, message: impl Into<String>) -> Self {
        Self {
            verdict,
            message: message.into(),
            rows: Vec::new(),
            rule: None,
            finding: None,
            timed_out: false,
            help: None,
            entries: Vec::new(),
            step: None,
        }
    }

    /// Adds expected and actual values.
    #[must_use]
    pub fn with_rows(mut self, rows: Vec<Row>) -> Self {
        self.rows = rows;
        self
    }

    /// Adds the relevant history entries.
    #[must_use]
    pub fn with_entries(mut self, entries: Vec<u64>) -> Self {
        self.entries = entries;
        self
    }

    /// Adds the ID of the violated rule.
    #[must_use]
    pub fn with_rule(mut self, rule: impl Into<String>) -> Self {
        self.rule = Some(rule.into());
        self
    }

    /// Masks secrets and escapes control characters.
    pub fn sanitize(&mut self) {
        let Self {
            verdict: _,
            message,
            rows,
            rule: _,
            finding: _,
            timed_out: _,
            help,
            entries: _,
            step: _,
        } = self;
        let cells = rows.iter_mut().flat_map(
            |Row {
                 name,
                 expected,
                 actual,
             }| [name, expected, actual],
        );
        let texts = cells.chain([message]).chain(help);
        texts.for_each(sanitize);
    }

    /// Sets the `finding` field.
    #[must_use]
    pub fn with_finding(mut self, finding: impl Into<String>) -> Self {
        self.finding = Some(finding.into());
        self
    }

    /// Returns the ID in `rule`, or otherwise the ID in `finding`.
    pub fn id(&self) -> Option<&str> {
        self.rule.as_deref().or(self.finding.as_deref())
    }

    #[must_use]
    pub fn at_step(mut self, step: Option<usize>) -> Self {
        self.step = step;
        self
    }
}

/// A problem that is reported but does not affect the verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The ID of the rule, such as `two-owners`.
    pub rule: String,
    pub message: String,
    /// Sequence numbers of the relevant history entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<u64>,
}

/// The value of a total (a named count, such as `completed`) at the end of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalTotal {
    pub name: String,
    /// The formatted value.
    pub value: String,
}

impl FinalTotal {
    pub fn new(name: impl Into<String>, value: impl std::fmt::Display) -> Self {
        Self {
            name: name.into(),
            value: value.to_string(),
        }
    }
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The step's text, including its keyword.
    pub text: String,
    /// The line in the feature file.
    pub line: usize,
    /// The step's verdict, or `None` if it did not run.
    pub exit: Option<Exit>,
    #[serde(serialize_with = "seconds", deserialize_with = "from_seconds")]
    pub duration: Duration,
}

/// The result of one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScenarioOutcome {
    /// The most severe verdict among the entries of `evidence`, or `Passed` if there are none.
    pub verdict: Exit,
    /// A more specific name for the verdict, such as `lost`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Whether the scenario started. This is `false` if an interrupt or `--fail-fast` stopped the
    /// run first.
    pub ran: bool,
    /// The reasons why the scenario did not pass, in the order they were found.
    pub evidence: Vec<Evidence>,
    /// The evidence of a failure that `--check` has accepted. The scenario then passes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<Evidence>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    pub steps: Vec<StepRecord>,
    pub totals: Vec<FinalTotal>,
    /// The path of the history file, if one was written.
    pub history: Option<PathBuf>,
    /// The facts that show the cause of a failure, such as the last error of a process.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub context: Vec<String>,
    /// The history lines that explain the verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excerpt: Vec<String>,
    #[serde(serialize_with = "seconds", deserialize_with = "from_seconds")]
    pub duration: Duration,
}

impl ScenarioOutcome {
    /// The start of the ID of each warning that `--check` adds.
    pub const GATE_WARNING: &str = "check-";

    pub fn started(steps: Vec<StepRecord>) -> Self {
        Self {
            verdict: Exit::Passed,
            label: None,
            ran: true,
            evidence: Vec::new(),
            known: Vec::new(),
            warnings: Vec::new(),
            steps,
            totals: Vec::new(),
            history: None,
            context: Vec::new(),
            excerpt: Vec::new(),
            duration: Duration::ZERO,
        }
    }

    /// Returns the outcome of a scenario that did not run.
    pub fn skipped() -> Self {
        Self {
            verdict: Exit::Interrupted,
            ran: false,
            ..Self::started(Vec::new())
        }
    }

    /// Adds evidence. If its verdict is more severe than the scenario's verdict, it becomes the
    /// scenario's verdict.
    pub fn add(&mut self, evidence: Evidence) {
        self.verdict = self.verdict.max(evidence.verdict);
        self.evidence.push(evidence);
    }

    /// Makes the scenario pass, because its failure is known.
    pub fn accept(&mut self) {
        self.known = std::mem::take(&mut self.evidence);
        self.verdict = Exit::Passed;
    }

    /// Undoes the effects of `--check` on a saved outcome. A later run may have another accepted
    /// file, or none.
    pub fn restore(&mut self) {
        for evidence in std::mem::take(&mut self.known) {
            self.add(evidence);
        }
        self.warnings
            .retain(|warning| !warning.rule.starts_with(Self::GATE_WARNING));
    }

    /// Puts `excuses` first, and makes the failures recorded so far inconclusive. Does nothing if there
    /// are no excuses.
    pub fn excuse(&mut self, excuses: Vec<Evidence>) {
        if excuses.is_empty() {
            return;
        }
        self.evidence.splice(..0, excuses);
        let verdicts = self
            .evidence
            .iter_mut()
            .map(|evidence| &mut evidence.verdict);
        let steps = self.steps.iter_mut().filter_map(|step| step.exit.as_mut());
        for verdict in verdicts
            .chain(steps)
            .filter(|verdict| **verdict == Exit::Failed)
        {
            *verdict = Exit::Inconclusive;
        }
        let worst = self.evidence.iter().map(|evidence| evidence.verdict).max();
        self.verdict = worst.unwrap_or(Exit::Inconclusive);
    }

    /// Reclassifies all failures recorded so far as harness errors.
    ///
    /// Call this if the harness refused some traffic or could not match it to a message, because that
    /// can make a correct system appear to fail.
    pub fn mark_ambiguous(&mut self) {
        for evidence in &mut self.evidence {
            if evidence.verdict == Exit::Failed {
                evidence.verdict = Exit::HarnessError;
                if !std::mem::take(&mut evidence.rows).is_empty() {
                    "totals were not compared because some observations were ambiguous"
                        .clone_into(&mut evidence.message);
                }
            }
        }
        let worst = self.evidence.iter().map(|evidence| evidence.verdict).max();
        self.verdict = worst.unwrap_or(Exit::Passed);
    }

    /// Records `reason` as a harness error, and changes all `Failed` and `Inconclusive` evidence to
    /// `HarnessError`. Call this if the harness did not see all of the system's activity.
    pub fn invalidate(&mut self, reason: String) {
        self.evidence
            .insert(0, Evidence::new(Exit::HarnessError, reason));
        self.verdict = Exit::HarnessError;
        for evidence in &mut self.evidence {
            if matches!(evidence.verdict, Exit::Failed | Exit::Inconclusive) {
                evidence.verdict = Exit::HarnessError;
            }
            self.verdict = self.verdict.max(evidence.verdict);
        }
    }

    /// Masks secrets and escapes control characters.
    pub fn sanitize(&mut self) {
        let Self {
            verdict: _,
            label,
            ran: _,
            evidence,
            known,
            warnings,
            steps,
            totals,
            history: _,
            context,
            excerpt,
            duration: _,
        } = self;
        evidence
            .iter_mut()
            .chain(known)
            .for_each(Evidence::sanitize);
        let warnings = warnings.iter_mut().map(|warning| &mut warning.message);
        let steps = steps.iter_mut().map(|step| &mut step.text);
        let totals = totals
            .iter_mut()
            .flat_map(|FinalTotal { name, value }| [name, value]);
        let texts = warnings.chain(steps).chain(totals);
        texts
            .chain(label)
            .chain(context)
            .chain(excerpt)
            .for_each(sanitize);
    }

    /// Returns the most specific name for the verdict.
    pub(crate) fn label(&self) -> String {
        self.label.clone().unwrap_or(self.verdict.to_string())
    }

    /// Returns the first entry of `evidence` whose verdict is the scenario's verdict.
    pub fn cause(&self) -> Option<&Evidence> {
        self.evidence
            .iter()
            .find(|evidence| evidence.verdict == self.verdict)
    }
}

pub(crate) fn sanitize(text: &mut String) {
    *text = printable(text);
}

/// Deserializes a duration from fractional seconds.
pub(crate) fn from_seconds<'d, D: serde::Deserializer<'d>>(
    deserializer: D,
) -> Result<Duration, D::Error> {
    let seconds = f64::deserialize(deserializer)?;
    Duration::try_from_secs_f64(seconds).map_err(serde::de::Error::custom)
}

/// Serializes a duration as fractional seconds, rounded to microseconds.
pub(crate) fn seconds<S: serde::Serializer>(
    duration: &Duration,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64((duration.as_secs_f64() * 1e6).round() / 1e6)
}
