//! Reports an exploration.

mod coverage;
mod guarantees;
mod rerun;
mod section;
mod table;

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{FileError, write_file};
use rehearsal_verdict::model::mark::UNCONFIRMED;
use rehearsal_verdict::{Effort, Mark, ReasonId, Summary};

pub use self::rerun::TestCommand;
pub use self::section::Section;
use crate::finding::{self, terse};
use crate::model::finding::Fact;
use crate::model::info::Cell;
use crate::model::outcome::{Evidence, ScenarioOutcome, Warning};
use crate::tested::{TestResult, Tested, UNCHECKED};

/// The results of an exploration, ready to be printed.
pub struct Explored<'a> {
    pub summary: Summary<'a>,
    pub rerun: TestCommand,
}

impl Explored<'_> {
    /// Renders the findings and the [ending](Self::ending).
    pub fn text(&self, effort: &Effort, sql: SqlDetail) -> String {
        let sections = self.sections(sql).into_iter();
        let sections = sections.map(|section| format!("{}\n{}", section.heading, section.body));
        sections.collect::<Vec<_>>().concat() + &self.ending(effort, sql)
    }

    /// Describes each finding, followed by the tests that did not pass for another reason.
    pub fn sections(&self, sql: SqlDetail) -> Vec<Section> {
        section::sections(&self.summary, &self.rerun, sql)
    }

    /// Renders what follows the findings: the guarantees and three lines, or in full also the tables and all that was compared.
    pub fn ending(&self, effort: &Effort, sql: SqlDetail) -> String {
        let summary = &self.summary;
        if sql == SqlDetail::Short {
            let seconds = (effort.control_time + effort.duration).as_secs_f64();
            return format!(
                "{}{} ({seconds:.0} s)\ncoverage: {}\n{}\n",
                self.guarantees(),
                coverage::counts(summary),
                coverage::coverage(summary),
                terse::gaps(&coverage::omissions(summary))
            );
        }
        format!(
            "{}\n{}{}time: control runs {:.2} s, tests {:.2} s\n",
            self.tables(sql),
            self.guarantees(),
            self.overview(effort.tested, effort.duration, sql),
            effort.control_time.as_secs_f64(),
            effort.duration.as_secs_f64(),
        )
    }

    /// Renders the table of guarantees.
    pub fn guarantees(&self) -> String {
        guarantees::table(&self.summary.guarantees())
    }

    /// Renders one table per process, with its crash points in call order.
    pub fn tables(&self, sql: SqlDetail) -> String {
        table::tables(&self.summary, sql)
    }

    /// Summarizes the results, the coverage and the speed. `tested` tests ran in `duration`.
    pub fn overview(&self, tested: usize, duration: Duration, sql: SqlDetail) -> String {
        coverage::overview(&self.summary, tested, duration, sql)
    }

    /// Saves the unabridged text as `report.txt` in `directory`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, effort: &Effort, directory: &Path) -> Result<(), FileError> {
        let text = self.text(effort, SqlDetail::Full);
        let merges = table::describe_merges(&self.summary);
        write_file(
            &directory.join("report.txt"),
            &printable(&format!("{text}\n{merges}")),
        )
    }

    /// Returns what the report files show.
    pub fn tested(&self) -> Tested {
        let summary = &self.summary;
        // A line of the gate about something that the exploration did not look at fails the run. The
        // other lines are shown with the coverage.
        let lines = summary.gate().into_iter().flat_map(|gate| &gate.lines);
        let (unchecked, lines): (Vec<_>, Vec<_>) =
            lines.partition(|(status, _)| status.is_blind_spot());
        let unchecked = unchecked.into_iter().map(|(status, text)| {
            Evidence::new(Exit::Failed, format!("{status}: {text}")).with_finding(UNCHECKED)
        });
        let lines = lines
            .into_iter()
            .map(|(status, text)| Fact::new(&status.to_string(), text));
        let facts = std::iter::once(("tested", coverage::coverage(summary)));
        let facts = facts.chain(coverage::facts(summary, true));
        let tests = summary.tests();
        // The tests include those that have not run, so their positions differ from those of the outcomes.
        let positions = tests.iter().enumerate();
        let positions: HashMap<usize, usize> = positions
            .filter_map(|(position, (_, outcome))| Some(((*outcome)?, position)))
            .collect();
        let findings = summary.findings();
        let printed = findings.iter().map(|finding| {
            let example = &summary.outcomes[finding.tests[0]].test;
            let mut printed = finding::print(finding, self.rerun.command(example));
            printed.tests = Vec::from_iter(
                finding
                    .tests
                    .iter()
                    .filter_map(|index| positions.get(index).copied()),
            );
            printed
        });
        let tests = tests.iter().map(|(test, outcome)| TestResult {
            group: test.subject(),
            name: test.to_string(),
            cell: test.then.is_none().then(|| Cell {
                point: test.location.clone(),
                fault: test.fault.to_string(),
            }),
            rerun: self.rerun.command(test),
            outcome: outcome.map_or_else(ScenarioOutcome::skipped, |index| {
                describe_outcome(index, summary)
            }),
        });
        Tested {
            verdict: summary.verdict(),
            shortfall: summary.shortfall(),
            evidence: unchecked.collect(),
            coverage: lines
                .chain(facts.map(|(label, text)| Fact::new(label, text)))
                .collect(),
            findings: printed.collect(),
            jobs: summary.jobs(&findings),
            guarantees: summary.guarantees(),
            tests: tests.collect(),
        }
    }
}

fn describe_outcome(index: usize, summary: &Summary<'_>) -> ScenarioOutcome {
    let outcome = &summary.outcomes[index];
    let verdict = outcome.mark.exit();
    let find = |is_kind: fn(&ReasonId) -> bool| {
        let id = outcome.reasons.iter().map(|reason| reason.id).find(is_kind);
        id.map(|id| id.as_str().to_owned())
    };
    let evidence = (verdict != Exit::Passed).then(|| Evidence {
        rule: find(|id| matches!(id, ReasonId::Rule(_))),
        finding: find(|id| matches!(id, ReasonId::Diagnostic(_))),
        ..Evidence::new(verdict, outcome.problems().join("\n"))
    });
    let mut converted = ScenarioOutcome {
        verdict,
        label: Some(outcome.mark.label().to_owned()),
        ran: true,
        evidence: evidence.into_iter().collect(),
        history: outcome.history.clone(),
        excerpt: outcome.excerpt.clone(),
        duration: outcome.duration,
        ..ScenarioOutcome::skipped()
    };
    if outcome.mark == Mark::Unconfirmed {
        converted.warnings.push(Warning {
            rule: outcome.mark.label().to_owned(),
            message: format!(
                "{}: {UNCONFIRMED}\n{}",
                outcome.test,
                outcome.problems().join("\n")
            ),
            entries: Vec::new(),
        });
    }
    if summary.verdict_of(index) != verdict {
        converted.accept();
        let excuse = if summary.is_warning(index) {
            "warning"
        } else {
            "known"
        };
        converted.label = Some(format!("{} ({excuse})", outcome.mark));
    }
    converted
}
