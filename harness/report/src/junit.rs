//! `junit.xml`: one test suite per feature, and one test case per scenario, example row or test, so that
//! the counts are those of the other reports. Each finding lends its title to one of its tests.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use rehearsal_core::redact::redactor;
use rehearsal_run::{Exit, Origin};

use super::rerun_command::RerunCommand;
use super::terminal::table;
use super::{Destination, Report, ReportError};
use crate::model::finding::FindingReport;
use crate::{Evidence, RunEvent, RunResult, ScenarioInfo, ScenarioOutcome};

/// Writes `junit.xml`.
pub struct Junit {
    destination: Destination,
    rerun: RerunCommand,
    origin: Option<Origin>,
}

impl Junit {
    pub fn new(destination: impl Into<Destination>, rerun: RerunCommand) -> Self {
        Self {
            destination: destination.into(),
            rerun,
            origin: None,
        }
    }

    fn case(&self, scenario: &ScenarioInfo, outcome: &ScenarioOutcome) -> TestCase {
        let cause = outcome.cause();
        let status = match outcome.verdict {
            _ if !outcome.ran => {
                let mut status = TestCaseStatus::skipped();
                status.set_message("the run ended before this test started");
                status
            }
            Exit::Passed => TestCaseStatus::success(),
            Exit::Failed => self.status(NonSuccessKind::Failure, scenario, outcome, cause),
            Exit::Inconclusive | Exit::HarnessError | Exit::Invalid | Exit::Interrupted => {
                self.status(NonSuccessKind::Error, scenario, outcome, cause)
            }
        };
        let mut test_case = TestCase::new(&*redactor().stable(&scenario.name), status);
        test_case.set_classname(scenario.path.as_str());
        test_case.set_time(outcome.duration);
        test_case.add_property(("location", scenario.location().as_str()));
        for total in &outcome.totals {
            test_case.add_property((total.name.as_str(), total.value.as_str()));
        }
        for evidence in &outcome.known {
            test_case.add_property(("known", evidence.message.as_str()));
        }
        for warning in &outcome.warnings {
            test_case.add_property(("warning", warning.message.as_str()));
        }
        if let Some(history) = &outcome.history {
            test_case.add_property(("history", history.display().to_string().as_str()));
        }
        test_case
    }

    fn status(
        &self,
        kind: NonSuccessKind,
        scenario: &ScenarioInfo,
        outcome: &ScenarioOutcome,
        cause: Option<&Evidence>,
    ) -> TestCaseStatus {
        let mut status = TestCaseStatus::non_success(kind);
        status.set_type(outcome.label());
        if let Some(cause) = cause {
            status.set_message(cause.message.lines().next().unwrap_or_default());
        }
        // Some viewers show only the message attribute and others only the body, so set both.
        let mut body = String::new();
        for evidence in &outcome.evidence {
            let _ = writeln!(body, "{}: {}", evidence.verdict, evidence.message);
            if let Some(step) = evidence.step.and_then(|step| outcome.steps.get(step)) {
                let _ = writeln!(body, "in {} ({}:{})", step.text, scenario.path, step.line);
            }
            if !evidence.rows.is_empty() {
                let _ = writeln!(body, "{}", table::comparison(&evidence.rows));
            }
            if let Some(help) = &evidence.help {
                let _ = writeln!(body, "help: {help}");
            }
        }
        for line in &outcome.context {
            let _ = writeln!(body, "{line}");
        }
        if !outcome.excerpt.is_empty() {
            let _ = writeln!(body, "relevant events:\n{}", outcome.excerpt.join("\n"));
        }
        if let Some(history) = &outcome.history {
            let _ = writeln!(body, "history: {}", history.display());
        }
        let _ = writeln!(body, "rerun: {}", self.rerun.for_scenario(scenario));
        status.set_description(body);
        status
    }

    fn report(&self, result: &RunResult) -> quick_junit::Report {
        let mut suites: Vec<((&str, &str), TestSuite)> = Vec::new();
        let examples = examples(result);
        let mut findings = TestSuite::new("findings");
        for finding in &result.findings {
            let example = examples.iter().find(|(_, own)| **own == finding);
            let mut case = finding_case(finding, result);
            match example {
                Some((index, _)) => add_findings(&mut case, *index, result),
                // Otherwise the cases of its tests have it.
                None if finding.tests.is_empty() => {}
                None => continue,
            }
            findings.add_test_case(case);
        }
        if !findings.test_cases.is_empty() {
            suites.push((("", "findings"), findings));
        }
        let scenarios = result.scenarios.iter().enumerate();
        for (index, (scenario, outcome)) in
            scenarios.filter(|(index, _)| !examples.contains_key(index))
        {
            let mut case = self.case(scenario, outcome);
            add_findings(&mut case, index, result);
            let key = (scenario.path.as_str(), scenario.feature.as_str());
            let position = suites.iter().position(|(known, _)| *known == key);
            let position = position.unwrap_or_else(|| {
                let mut suite = TestSuite::new(scenario.feature.as_str());
                suite.add_property(("file", scenario.path.as_str()));
                suites.push((key, suite));
                suites.len() - 1
            });
            suites[position].1.add_test_case(case);
        }
        if !result.evidence.is_empty() {
            // Add a test suite for errors that belong to no scenario. Otherwise, CI would not show
            // them as failures.
            let mut suite = TestSuite::new("run");
            for evidence in &result.evidence {
                let mut status = TestCaseStatus::non_success(match evidence.verdict {
                    Exit::Failed => NonSuccessKind::Failure,
                    _ => NonSuccessKind::Error,
                });
                status.set_type(evidence.verdict.to_string());
                status.set_message(evidence.message.as_str());
                status.set_description(evidence.message.as_str());
                suite.add_test_case(TestCase::new("run", status));
            }
            suites.push((("", "run"), suite));
        }
        // The format has no properties for a whole file.
        if let Some(origin) = &self.origin {
            for (_, suite) in &mut suites {
                suite.add_property(("commit", origin.commit.as_deref().unwrap_or("none")));
                suite.add_property(("dirty", origin.dirty.to_string().as_str()));
                suite.add_property(("driver", origin.driver.as_str()));
                suite.add_property(("selection", origin.describe_selection().as_str()));
            }
        }
        let mut report = quick_junit::Report::new("rehearsal");
        report.set_time(result.duration);
        report.add_test_suites(suites.into_iter().map(|(_, suite)| suite));
        report
    }
}

/// Chooses for each finding a test with the same verdict that stands for it. Returns the findings by the indexes
/// of those tests. A finding gets none if others have taken all its tests.
fn examples(result: &RunResult) -> BTreeMap<usize, &FindingReport> {
    let mut examples = BTreeMap::new();
    for finding in &result.findings {
        let is_free = |test: &&usize| {
            let scenario = result.scenarios.get(**test);
            !examples.contains_key(*test)
                && scenario.is_some_and(|(_, outcome)| outcome.verdict == finding.verdict)
        };
        if let Some(test) = finding.tests.iter().find(is_free) {
            examples.insert(*test, finding);
        }
    }
    examples
}

/// Adds the findings that the test with this `index` shows to its `case`.
fn add_findings(case: &mut TestCase, index: usize, result: &RunResult) {
    let findings = result.findings.iter();
    let mut text = String::new();
    for finding in findings.filter(|finding| finding.tests.contains(&index)) {
        case.add_property(("finding", finding.heading().as_str()));
        let _ = writeln!(text, "{}\n{}", finding.heading(), finding.body());
    }
    if !text.is_empty() {
        case.status.set_description(text);
    }
}

fn finding_case(finding: &FindingReport, result: &RunResult) -> TestCase {
    let mut status = match finding.verdict {
        Exit::Passed => TestCaseStatus::success(),
        Exit::Failed => TestCaseStatus::non_success(NonSuccessKind::Failure),
        _ => TestCaseStatus::non_success(NonSuccessKind::Error),
    };
    status.set_type(finding.shape.clone().unwrap_or(finding.verdict.to_string()));
    status.set_message(finding.heading());
    status.set_description(finding.body());
    // CI follows a test by its name, so that must not have the digits of a mask.
    let mut case = TestCase::new(&*redactor().stable(&finding.title), status);
    case.set_classname(
        result
            .example(finding)
            .map_or("", |scenario| &scenario.path),
    );
    if let Some(status) = &finding.status {
        case.add_property(("status", status.as_str()));
    }
    case
}

impl Report for Junit {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        if let RunEvent::RunStarted { run, .. } = event {
            self.origin.clone_from(&run.origin);
        }
        let RunEvent::RunEnded { result } = event else {
            return Ok(());
        };
        let to_report_error = |error: quick_junit::SerializeError| ReportError::Content {
            path: self.destination.name(),
            reason: error.to_string(),
        };
        let text = self.report(result).to_string().map_err(to_report_error)?;
        self.destination.write(&text)
    }
}
