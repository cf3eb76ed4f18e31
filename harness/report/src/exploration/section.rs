//! Writes the findings of an exploration, and its other problems, as plain text.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use indexmap::{IndexMap, IndexSet};
use rehearsal_core::excerpt::LEGEND;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::text::short_list;
use rehearsal_run::{Exit, explain_hints};
use rehearsal_verdict::model::mark::UNCONFIRMED;
use rehearsal_verdict::{Basis, DamageKey, Mark, Outcome, ReportedFinding, Severity, Summary};

use super::rerun::TestCommand;
use super::table::{format_mark, symbol};
use crate::finding::{self, Details, explained_ids, terse};
use crate::model::finding::{Fact, align};

/// A finding or a harness error, as the terminal shows it.
pub struct Section {
    pub verdict: Exit,
    /// One line that starts with the symbol of the verdict.
    pub heading: String,
    /// Indented lines, each with its newline.
    pub body: String,
}

impl Section {
    fn new(verdict: Exit, heading: String, body: &str) -> Self {
        let lines = body.lines().map(|line| format!("    {line}\n"));
        let gap = if body.is_empty() { "" } else { "\n" };
        Self {
            verdict,
            heading,
            body: lines.collect::<Vec<_>>().concat() + gap,
        }
    }
}

/// Describes each finding, followed by the tests that did not pass for another reason.
pub(super) fn sections(summary: &Summary<'_>, rerun: &TestCommand, sql: SqlDetail) -> Vec<Section> {
    let findings = summary.findings();
    let explained: BTreeSet<&usize> = findings.iter().flat_map(|finding| &finding.tests).collect();
    let mut groups: IndexMap<_, Vec<&Outcome>> = IndexMap::new();
    for (index, outcome) in summary.outcomes.iter().enumerate() {
        if !matches!(outcome.mark, Mark::Survived | Mark::Unreached) && !explained.contains(&index)
        {
            groups
                .entry((outcome.mark, outcome.problems()))
                .or_default()
                .push(outcome);
        }
    }
    let findings = findings
        .iter()
        .filter_map(|finding| of_finding(finding, rerun, sql));
    findings
        .chain(groups.values().map(|group| of_tests(group, rerun, sql)))
        .collect()
}

fn of_finding(
    finding: &ReportedFinding<'_>,
    rerun: &TestCommand,
    sql: SqlDetail,
) -> Option<Section> {
    let Basis::Faults(basis) = &finding.basis else {
        return None;
    };
    let example = basis.tests[0].0;
    let has_passed = finding.verdict == Exit::Passed;
    let symbol = match (has_passed, finding.severity) {
        (true, Severity::Warning) => '~',
        (true, Severity::Error) => symbol(Mark::Unreached),
        (false, _) => symbol(example.mark),
    };
    let rerun = rerun.command(&example.test);
    let printed = finding::print(finding, rerun.clone());
    let heading = format!("{symbol} {}", printed.heading());
    let details = || Details::new(finding, basis);
    let (heading, body) = match sql {
        // The team has read a known finding before, so it must not bury the new ones.
        SqlDetail::Short if has_passed => (heading + &terse::excuse(&details()), String::new()),
        SqlDetail::Short => (heading, terse::body(details(), rerun)),
        SqlDetail::Full => {
            let history = describe_history(example, !has_passed);
            (
                heading,
                printed.body() + &describe_tests(&basis.tests) + &history,
            )
        }
    };
    Some(Section::new(finding.verdict, heading, &body))
}

/// Describes tests that have the same mark and the same problems.
fn of_tests(group: &[&Outcome], rerun: &TestCommand, sql: SqlDetail) -> Section {
    let example = group[0];
    let tests = group
        .iter()
        .map(|outcome| sql.format_text(&outcome.test.to_string()));
    let mut lines = match sql {
        SqlDetail::Short => vec![short_list(tests)],
        SqlDetail::Full => tests.collect(),
    };
    lines.extend(
        example
            .problems()
            .iter()
            .map(|problem| sql.format_text(problem)),
    );
    lines.extend(explain_hints(explained_ids(example)));
    lines.push(format!("rerun:   {}\n", rerun.command(&example.test)));
    let heading = match example.mark {
        Mark::Unconfirmed => format!("{}: {UNCONFIRMED}", format_mark(example.mark)),
        mark => format_mark(mark),
    };
    let body = lines.join("\n") + &describe_history(example, sql == SqlDetail::Full);
    Section::new(example.mark.exit(), heading, &body)
}

/// Lists each test with its damage, so that no grouping can hide either.
fn describe_tests(tests: &[(&Outcome, Vec<DamageKey>)]) -> String {
    let lines = tests.iter().map(|(outcome, keys)| {
        let damage = keys
            .iter()
            .map(|key| format!("{} `{}`", key.kind, key.state));
        let damage = Vec::from_iter(damage.collect::<IndexSet<_>>());
        format!("{}: {}", outcome.test, damage.join(", "))
    });
    align([&Fact::new("all", lines.collect::<Vec<_>>().join("\n"))])
}

fn describe_history(outcome: &Outcome, with_excerpt: bool) -> String {
    let mut text = String::new();
    if let Some(path) = &outcome.history {
        let _ = writeln!(text, "history: {}", path.display());
    }
    if with_excerpt && !outcome.excerpt.is_empty() {
        let _ = writeln!(text, "{LEGEND}\n  {}", outcome.excerpt.join("\n  "));
    }
    text
}
