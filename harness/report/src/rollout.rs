//! Reports a rollout.

use std::fmt::Write as _;

use rehearsal_core::text::short_list;
use rehearsal_run::{Exit, command_line};
use rehearsal_verdict::rollout::{Coverage, Direction, Mark, Order, Report, Request, TestedRun};

use crate::finding;
use crate::model::finding::{Fact, FindingReport, align};
use crate::model::info::Cell;
use crate::model::outcome::{Evidence, ScenarioOutcome};
use crate::tested::{TestResult, Tested};

/// The columns of the table, in the order in which a deploy meets them.
const COLUMNS: [Direction; 6] = [
    Direction::Upgrade,
    Direction::OldMessage,
    Direction::NewMessage,
    Direction::NewSchema,
    Direction::OldSchema,
    Direction::Rollback,
];

/// The results of a rollout, ready to be printed.
#[derive(Clone, Copy)]
pub struct RolledOut<'a> {
    pub report: Report<'a>,
    /// The arguments that select the manifest and the driver.
    pub system: &'a [String],
}

impl RolledOut<'_> {
    /// Renders the deploy plan, the table, the findings and the coverage.
    pub fn text(&self) -> String {
        let mut text = format!("\n{}\n\n{}", self.report.answer(), self.table());
        for finding in self.findings() {
            let _ = write!(text, "\n{}\n{}", finding.heading(), finding.body());
        }
        format!("{text}\n{}", align(&self.facts()))
    }

    /// Returns a row for each kind of message, with its worst result in each direction.
    pub fn table(&self) -> String {
        let runs = |column: Direction| {
            self.report
                .runs()
                .filter(move |run| run.outcome.direction() == column)
        };
        let is_used = |column: &Direction| runs(*column).next().is_some();
        let columns: Vec<Direction> = COLUMNS.into_iter().filter(is_used).collect();
        if columns.is_empty() {
            return String::new();
        }
        let head =
            std::iter::once("job".to_owned()).chain(columns.iter().map(Direction::to_string));
        let mut table = comfy_table::Table::new();
        table
            .load_style(comfy_table::presets::NOTHING)
            .add_row(head);
        for job in self
            .report
            .jobs
            .iter()
            .filter(|job| !job.outcomes.is_empty())
        {
            let cells = columns.iter().map(|column| {
                let own = runs(*column).filter(|run| run.job.kind == job.kind);
                own.map(|run| run.mark).max().map_or("-", label).to_owned()
            });
            table.add_row(std::iter::once(self.report.name(job)).chain(cells));
        }
        table
            .column_iter_mut()
            .for_each(|column| _ = column.set_padding((0, 2)));
        table.trim_fmt() + "\n"
    }

    /// Returns one finding for each cause. Those that fail the run come first.
    pub fn findings(&self) -> Vec<FindingReport> {
        let runs: Vec<_> = self.report.runs().collect();
        let findings = self.report.findings();
        let findings = findings.iter().map(|finding| {
            let kind = finding.tests.first().map(|index| &runs[*index].job.kind);
            finding::print(finding, self.rerun(kind))
        });
        findings.collect()
    }

    /// Returns what the answer rests on, and what it does not cover.
    pub fn facts(&self) -> Vec<Fact> {
        let Coverage {
            safe,
            migrates,
            overlap,
            unchanged,
            gaps,
        } = self.report.coverage();
        let mut facts = Vec::new();
        if !safe.is_empty() {
            let names: Vec<&str> = safe.into_iter().map(Order::name).collect();
            facts.push(Fact::new(
                "safe",
                format!("with --deploy {}", names.join(", ")),
            ));
        }
        let with = if migrates { "with" } else { "without" };
        facts.push(Fact::new(
            "tested",
            format!("{with} a migration, and with an overlap of {overlap}"),
        ));
        if !unchanged.is_empty() {
            let reason = "it uses nothing that differs, and a control run of each version agrees";
            facts.push(Fact::new(
                "skipped",
                format!("{}: {reason}", short_list(unchanged)),
            ));
        }
        for (gap, kinds) in gaps {
            facts.push(Fact::new(
                "unchecked",
                format!("{}: {gap}", short_list(kinds)),
            ));
        }
        facts
    }

    /// Returns the command that tests one `kind` of message again, or else all.
    pub fn rerun(&self, kind: Option<&String>) -> String {
        let request = self.report.request;
        let mut arguments = request.from.clone();
        arguments.extend(
            kind.filter(|_| self.report.jobs.len() > 1)
                .map(|kind| format!("--job={kind}")),
        );
        if request.order != Order::Rolling {
            arguments.push(format!("--deploy={}", request.order.name()));
        }
        arguments.extend(request.needs_rollback.then(|| "--rollback".to_owned()));
        if request.overlap != Request::DEFAULT_OVERLAP {
            arguments.push(format!("--overlap={}s", request.overlap.as_secs()));
        }
        arguments.extend_from_slice(self.system);
        command_line("rollout", &arguments)
    }

    /// Returns what the report files show.
    pub fn tested(&self) -> Tested {
        let findings = self.findings();
        let tests = self.report.runs().enumerate().map(|(index, run)| {
            let TestedRun { job, outcome, mark } = run;
            let finding = findings
                .iter()
                .find(|finding| finding.tests.contains(&index));
            let failed = finding.filter(|finding| finding.verdict != Exit::Passed);
            TestResult {
                group: self.report.name(job),
                name: outcome.run.to_string(),
                cell: Some(Cell {
                    point: outcome.run.to_string(),
                    fault: "rollout".to_owned(),
                }),
                rerun: self.rerun(Some(&job.kind)),
                outcome: ScenarioOutcome {
                    verdict: failed.map_or(Exit::Passed, |finding| finding.verdict),
                    label: Some(label(mark).to_lowercase()),
                    ran: true,
                    evidence: Vec::from_iter(
                        failed.map(|finding| Evidence::new(finding.verdict, &finding.title)),
                    ),
                    history: outcome.history.clone(),
                    duration: outcome.duration,
                    ..ScenarioOutcome::skipped()
                },
            }
        });
        let verdicts = findings.iter().map(|finding| finding.verdict);
        let answer = Fact::new("answer", self.report.answer());
        Tested {
            verdict: verdicts.fold(Exit::Passed, Exit::max),
            shortfall: self.report.shortfall().map(str::to_owned),
            evidence: Vec::new(),
            coverage: std::iter::once(answer).chain(self.facts()).collect(),
            jobs: Vec::new(),
            guarantees: Vec::new(),
            tests: tests.collect(),
            findings,
        }
    }
}

fn label(mark: Mark) -> &'static str {
    match mark {
        Mark::Passed => "ok",
        Mark::Warning => "warning",
        Mark::Inconclusive => "unknown",
        Mark::Error => "error",
        Mark::Failed => "FAILS",
    }
}
