//! `junit.xml`: one test suite per feature, and one test case per scenario or example row. A
//! finding is one test case, which replaces the tests that show it.

use std::fmt::Write as _;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use rehearsal_core::redact::redactor;
use rehearsal_run::Exit;
use rehearsal_run::finding::FindingReport;

use super::rerun_command::RerunCommand;
use super::terminal::table;
use super::{Destination, Report, ReportError};
use crate::{Evidence, RunEvent, RunResult, ScenarioInfo, ScenarioOutcome};

/// Writes `junit.xml`.
pub struct Junit {
    destination: Destination,
    rerun: RerunCommand,
}

impl Junit {
    pub fn new(destination: impl Into<Destination>, rerun: RerunCommand) -> Self {
        Self {
            destination: destination.into(),
            rerun,
        }
    }

    fn case(&self, scenario: &ScenarioInfo, outcome: &ScenarioOutcome) -> TestCase {
        let cause = outcome.cause();
        let status = match outcome.verdict {
            _ if !outcome.ran => {
                let mut status = TestCaseStatus::skipped();
                status.set_message("the run ended before this scenario started");
                status
            }
            Exit::Passed => TestCaseStatus::success(),
            Exit::Failed => self.status(NonSuccessKind::Failure, scenario, outcome, cause),
            Exit::Inconclusive | Exit::HarnessError | Exit::Invalid | Exit::Interrupted => {
                self.status(NonSuccessKind::Error, scenario, outcome, cause)
            }
        };
        let mut test_case = TestCase::new(scenario.name.as_str(), status);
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
        if !result.findings.is_empty() {
            let mut suite = TestSuite::new("findings");
            suite.add_test_cases(
                result
                    .findings
                    .iter()
                    .map(|finding| finding_case(finding, result)),
            );
            suites.push((("", "findings"), suite));
        }
        for (scenario, outcome) in result.unexplained() {
            let case = self.case(scenario, outcome);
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
        let mut report = quick_junit::Report::new("rehearsal");
        report.set_time(result.duration);
        report.add_test_suites(suites.into_iter().map(|(_, suite)| suite));
        report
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
