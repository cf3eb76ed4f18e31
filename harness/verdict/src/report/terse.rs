//! Shortens the results for a terminal: ten lines for an error, and one for anything that passes.

use rehearsal_core::normalized::SqlDetail;
use rehearsal_run::finding::{Fact, FindingReport, align};

use crate::report::finding::Finding;

/// The lines below the title of an error.
const MAX_BODY_LINES: usize = 9;
/// A record or a list is cut after this many characters. The reports have the rest.
const MAX_LINE_LEN: usize = 160;

/// Returns the lines below the title of a finding that fails the run.
pub(super) fn body(report: &FindingReport, finding: &Finding) -> String {
    let lines = |label: &str| -> Vec<String> {
        let facts = report.details.iter().filter(|fact| fact.label == label);
        facts
            .flat_map(|fact| fact.text.lines())
            .map(str::to_owned)
            .collect()
    };
    let mut cause = lines("cause");
    if let Some((line, shape)) = cause.first_mut().zip(report.shape.as_ref()) {
        *line = format!("{line} (rehearse explain {shape})");
    }
    // Each entry has its lines, and how many of them come before the spare lines of any other.
    let parts = [
        ("new", lines("new"), 1),
        ("why", lines("why"), 1),
        ("when", lines("when"), 1),
        ("where", lines("where"), 1),
        (
            "calls",
            if cause.is_empty() {
                lines("calls")
            } else {
                Vec::new()
            },
            2,
        ),
        ("cause", cause, 1),
        ("result", result(&lines("result"), finding), 1),
        (
            "jobs",
            lines("jobs")
                .into_iter()
                .filter(|_| report.jobs.len() > 1)
                .collect(),
            1,
        ),
        ("retry", lines("retry"), 0),
        ("fix", lines("fix"), 1),
        (
            "hint",
            lines("hint"),
            usize::from(finding.explanation.log.is_some()),
        ),
        ("rerun", vec![report.rerun.clone()], 1),
    ];
    let mut counts = parts
        .each_ref()
        .map(|(_, lines, least)| lines.len().min(*least));
    for label in ["retry", "result", "hint", "where"] {
        let index = parts
            .iter()
            .position(|(own, ..)| *own == label)
            .unwrap_or_default();
        if counts[index] < parts[index].1.len() && counts.iter().sum::<usize>() < MAX_BODY_LINES {
            counts[index] += 1;
        }
    }
    let facts = parts
        .iter()
        .zip(counts)
        .filter(|(_, count)| *count > 0)
        .map(|((label, lines, _), count)| {
            let is_data = ["result", "where", "calls", "jobs"].contains(label);
            let lines = lines[..count]
                .iter()
                .map(|line| if is_data { cut(line) } else { line.clone() });
            Fact::new(label, lines.collect::<Vec<_>>().join("\n"))
        });
    align(&facts.collect::<Vec<_>>())
}

/// Returns the worst damage on one line, and then the names of all other damaged state.
fn result(lines: &[String], finding: &Finding) -> Vec<String> {
    let Some((first, rest)) = lines.split_first() else {
        return Vec::new();
    };
    // The wrong values of a record are indented below it.
    let values = rest.iter().map_while(|line| line.strip_prefix("  "));
    let worst = std::iter::once(first.as_str())
        .chain(values)
        .collect::<Vec<_>>()
        .join(", ");
    let shown = finding
        .differences
        .first()
        .filter(|difference| difference.to_string().starts_with(first));
    let others = finding.damage.iter().filter_map(|key| key.state.address());
    let others =
        others.filter(|address| shown.is_none_or(|shown| !address.starts_with(&shown.address)));
    let others = Vec::from_iter(others.collect::<indexmap::IndexSet<_>>());
    let others = (!others.is_empty()).then(|| format!("also damaged: {}", others.join(", ")));
    std::iter::once(worst).chain(others).collect()
}

/// Returns the rest of the only line for a warning or for a known finding.
pub(super) fn excuse(report: &FindingReport) -> String {
    let fact = report
        .details
        .iter()
        .find(|fact| ["why", "reason"].contains(&fact.label.as_str()));
    let line = fact.and_then(|fact| fact.text.lines().next());
    line.map_or_default(|line| format!(": {line}"))
}

/// Returns one line with the `omissions`, which says where to find all details.
pub(super) fn gaps(omissions: &[String]) -> String {
    const MORE: &str = "`--verbose` and report.html list all tests, and what was compared";
    if omissions.is_empty() {
        return MORE.to_owned();
    }
    format!("{}; {MORE}", cut(&omissions.join("; ").replace('\n', " ")))
}

fn cut(line: &str) -> String {
    let line = SqlDetail::Short.format_text(line);
    // Redact first, because a secret that is cut in half is no longer recognized.
    let line = rehearsal_core::redact::redactor().text(&line);
    match line.char_indices().nth(MAX_LINE_LEN) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.into_owned(),
    }
}
