//! Shortens the results for a terminal: ten lines for an error, and one for anything that passes.

use indexmap::IndexSet;
use rehearsal_core::normalized::SqlDetail;

use super::details::{Details, GateNotes, Harm};
use crate::model::finding::{Fact, align};

/// The lines below the title of an error.
const MAX_BODY_LINES: usize = 9;
/// A record or a list is cut after this many characters. The reports have the rest.
const MAX_LINE_LEN: usize = 160;

/// The lines of one statement, of which the first few are shown.
struct Part {
    label: &'static str,
    lines: Vec<String>,
    shown: usize,
}

impl Part {
    fn new(
        label: &'static str,
        texts: impl IntoIterator<Item = impl AsRef<str>>,
        shown: usize,
    ) -> Self {
        let mut lines = Vec::new();
        for text in texts {
            lines.extend(text.as_ref().lines().map(str::to_owned));
        }
        Self {
            label,
            shown: shown.min(lines.len()),
            lines,
        }
    }

    /// Cuts each line. Text from the system under test can have any length.
    fn cut(self) -> Self {
        Self {
            lines: self.lines.iter().map(|line| cut(line)).collect(),
            ..self
        }
    }
}

/// Returns the lines below the title of a finding that fails the run.
pub(crate) fn body(details: Details<'_>, rerun: String) -> String {
    let Details {
        why,
        when,
        place,
        partition: _,
        cause,
        shape,
        conflicts,
        harm,
        jobs,
        retry,
        fix,
        ignore_hint,
        is_log,
        twin_hint,
        pages: _,
        faults: _,
        gate,
    } = details;
    let new = match gate {
        GateNotes::New(notes) => notes,
        GateNotes::Reasons(_) => &[],
    };
    let new = Part::new("new", new, 1);
    let why = Part::new("why", why, 1);
    let when = Part::new("when", [shorten_sql(when)], 1);
    let mut place = Part::new("where", place.iter().map(|code| shorten_sql(code)), 1).cut();
    let calls = Part::new("calls", conflicts, if cause.is_none() { 2 } else { 0 }).cut();
    let mut cause = Part::new("cause", cause, 1);
    if let Some((line, shape)) = cause.lines.first_mut().zip(shape) {
        *line = format!("{line} (rehearse explain {})", shape.id());
    }
    let mut result = Part::new("result", result(harm), 1).cut();
    let jobs = Part::new("jobs", [jobs.join(", ")], usize::from(jobs.len() > 1)).cut();
    let mut retry = Part::new("retry", retry, 0);
    let fix = Part::new("fix", fix, 1);
    let mut hint = Part::new(
        "hint",
        ignore_hint.into_iter().chain(twin_hint),
        usize::from(is_log),
    );
    let rerun = Part::new("rerun", [rerun], 1);
    let fixed = [&new, &why, &when, &calls, &cause, &jobs, &fix, &rerun];
    // Each of these gets one spare line, in this order.
    let flexible = [&mut retry, &mut result, &mut hint, &mut place];
    let mut used = fixed.iter().map(|part| part.shown).sum::<usize>()
        + flexible.iter().map(|part| part.shown).sum::<usize>();
    for part in flexible {
        if part.shown < part.lines.len() && used < MAX_BODY_LINES {
            part.shown += 1;
            used += 1;
        }
    }
    let parts = [
        new, why, when, place, calls, cause, result, jobs, retry, fix, hint, rerun,
    ];
    let parts = parts.iter().filter(|part| part.shown > 0);
    let facts = parts.map(|part| Fact::new(part.label, part.lines[..part.shown].join("\n")));
    align(&facts.collect::<Vec<_>>())
}

/// Returns the worst damage on one line, and then the names of all other damaged state.
fn result(harm: Harm<'_>) -> Vec<String> {
    let Harm {
        reasons,
        differences,
        damage,
        is_unfinished,
    } = harm;
    let shown = differences
        .first()
        .filter(|_| !is_unfinished || reasons.is_empty());
    let worst = match (shown, reasons.first()) {
        (Some(difference), _) => format!("{difference:#}"),
        (None, Some(reason)) => shorten_sql(&reason.to_string()).replace("\n  ", ", "),
        (None, None) => return Vec::new(),
    };
    let worst = worst.lines().next().unwrap_or_default().to_owned();
    let others = damage.iter().filter_map(|key| key.state.address());
    let others =
        others.filter(|address| shown.is_none_or(|shown| !address.starts_with(&shown.address)));
    let others = Vec::from_iter(others.collect::<IndexSet<_>>());
    let others = (!others.is_empty()).then(|| format!("also damaged: {}", others.join(", ")));
    std::iter::once(worst).chain(others).collect()
}

/// Returns the rest of the only line for a warning or for a known finding.
pub(crate) fn excuse(details: &Details<'_>) -> String {
    let reason = match details.gate {
        GateNotes::New(_) => None,
        GateNotes::Reasons(reasons) => reasons.first(),
    };
    let line = details
        .why
        .as_ref()
        .or(reason)
        .and_then(|text| text.lines().next());
    line.map_or_default(|line| format!(": {line}"))
}

/// Returns one line with the `omissions`, which says where to find all details.
pub(crate) fn gaps(omissions: &[String]) -> String {
    const MORE: &str = "`--verbose` and report.html list all tests, and what was compared";
    if omissions.is_empty() {
        return MORE.to_owned();
    }
    let omissions = Vec::from_iter(omissions.iter().map(|text| shorten_sql(text)));
    format!("{}; {MORE}", cut(&omissions.join("; ").replace('\n', " ")))
}

/// Shortens the SQL in a value that a recording has only as text: a line of code, a reason or a crash point.
fn shorten_sql(text: &str) -> String {
    SqlDetail::Short.format_text(text)
}

fn cut(line: &str) -> String {
    // Redact first, because a secret that is cut in half is no longer recognized.
    let line = rehearsal_core::redact::redactor().text(line);
    match line.char_indices().nth(MAX_LINE_LEN) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.into_owned(),
    }
}
