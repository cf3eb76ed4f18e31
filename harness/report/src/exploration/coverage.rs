//! Says how much an exploration has tested, and what it has left out.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::text::plural;
use rehearsal_verdict::model::coverage::CONTAINER_FILES;
use rehearsal_verdict::{FaultKind, FollowUp, Gap, Mark, Outcome, Summary, TestCase};

/// A shorter recovery says more about the machine than about the system's timers.
const NOTABLE_RECOVERY: Duration = Duration::from_secs(30);

/// Returns the outcomes of the tests that inject a single fault.
pub(super) fn singles<'a>(summary: &Summary<'a>) -> impl Iterator<Item = &'a Outcome> {
    summary
        .outcomes
        .iter()
        .filter(|outcome| outcome.test.then.is_none())
}

/// Returns the outcomes of the tests that cannot happen.
fn impossible<'a>(summary: &Summary<'a>) -> impl Iterator<Item = &'a Outcome> {
    let outcomes = summary.outcomes.iter();
    outcomes.filter(|outcome| outcome.mark == Mark::Unreached)
}

fn tested_pairs(summary: &Summary<'_>) -> usize {
    let tests = summary.tests().into_iter();
    tests.filter(|(test, _)| test.then.is_some()).count()
}

/// Returns what was compared, what was left out and what was not tried, each with a label.
pub(super) fn facts(summary: &Summary<'_>, in_full: bool) -> Vec<(&'static str, String)> {
    let mut facts = summary.plan.coverage.facts(in_full);
    let mut group = |label, lines: &dyn Fn(&Outcome) -> Vec<&String>| {
        let mut tests: indexmap::IndexMap<&String, Vec<&TestCase>> = indexmap::IndexMap::new();
        for outcome in summary.outcomes {
            for line in lines(outcome) {
                tests.entry(line).or_default().push(&outcome.test);
            }
        }
        facts.extend(tests.into_iter().map(|(line, tests)| match tests.len() {
            1 => (label, format!("{line} ({})", tests[0])),
            count => (
                label,
                format!("{line} ({} and {} more)", tests[0], count - 1),
            ),
        }));
    };
    group("not tried", &|outcome| match outcome.mark {
        Mark::Unreached => outcome.reasons.iter().map(|reason| &reason.text).collect(),
        _ => Vec::new(),
    });
    group("note", &|outcome| outcome.notes.iter().collect());
    let recoveries = summary
        .outcomes
        .iter()
        .filter_map(|outcome| Some((outcome.recovery?, &outcome.test)));
    let slowest = recoveries.max_by_key(|(time, _)| *time);
    if let Some((time, test)) = slowest.filter(|(time, _)| *time >= NOTABLE_RECOVERY) {
        let time = rehearsal_core::duration::describe(time);
        facts.push((
            "slowest recovery",
            // A timer that comes due during a leap fires late, so the time is an upper bound.
            format!("within {time} ({test})"),
        ));
    }
    facts
}

/// Returns the parts of the system and the requested faults that have no verdict.
pub(super) fn omissions(summary: &Summary<'_>) -> Vec<String> {
    let coverage = &summary.plan.coverage;
    let jobs = coverage.jobs.untested();
    let jobs = (!jobs.is_empty()).then(|| {
        format!(
            "never ran: {}",
            rehearsal_core::text::short_list(jobs.keys().map(|job| format!("`{job}`")))
        )
    });
    let impossible = impossible(summary).count();
    let impossible = (impossible > 0).then(|| {
        format!(
            "not tried: {} that cannot happen",
            plural(impossible, "test")
        )
    });
    let pairs = tested_pairs(summary);
    let pairs = (pairs < summary.plan.pairs)
        .then(|| format!("fault pairs: {pairs} of {} tested", summary.plan.pairs));
    // A fault that fits no call is the least surprising.
    let (absent, gaps): (Vec<_>, Vec<_>) =
        coverage.gaps.iter().partition(|gap| gap.is_absent_fault());
    let absent: BTreeSet<FaultKind> = absent.into_iter().filter_map(Gap::fault).collect();
    let absent: Vec<String> = absent.iter().map(|fault| format!("`{fault}`")).collect();
    let absent = (!absent.is_empty()).then(|| format!("not tried: {}", absent.join(", ")));
    let gaps = gaps
        .into_iter()
        .map(|gap| format!("{}: {gap}", gap.label()));
    jobs.into_iter()
        .chain(gaps)
        .chain(
            coverage
                .has_containers
                .then(|| format!("not compared: {CONTAINER_FILES}")),
        )
        .chain(pairs)
        .chain(impossible)
        .chain(absent)
        .collect()
}

/// Counts the tests with each result.
pub(super) fn counts(summary: &Summary<'_>) -> String {
    let count = |mark: Mark| {
        summary
            .outcomes
            .iter()
            .filter(|one| one.mark == mark)
            .count()
    };
    let marks = [
        Mark::Survived,
        Mark::Lost,
        Mark::Duplicated,
        Mark::Stuck,
        Mark::WrongState,
        Mark::Unconfirmed,
        Mark::Inconclusive,
        Mark::Error,
    ];
    let mut counts: Vec<String> = marks
        .into_iter()
        .filter(|mark| *mark == Mark::Survived || count(*mark) > 0)
        .map(|mark| format!("{} {}", count(mark), mark.label()))
        .collect();
    let not_run = summary.not_run();
    counts.extend((not_run > 0).then(|| format!("{not_run} not run")));
    let tests = plural(summary.tests().len(), "test");
    let reused = summary.outcomes.iter().filter(|one| one.is_reused);
    let reused = reused.filter(|one| one.mark != Mark::Unreached).count();
    let reused = (reused > 0).then(|| format!(", {reused} of them reused"));
    format!(
        "{tests}{}: {}",
        reused.unwrap_or_default(),
        counts.join(", ")
    )
}

/// Summarizes the results, the coverage and the speed. `tested` tests ran in `duration`.
pub(super) fn overview(
    summary: &Summary<'_>,
    tested: usize,
    duration: Duration,
    sql: SqlDetail,
) -> String {
    let mut text = counts(summary) + "\n";
    if summary.plan.pairs > 0 {
        let pairs = tested_pairs(summary);
        let _ = writeln!(
            text,
            "fault pairs: {pairs} of {} tested",
            summary.plan.pairs
        );
    }
    let _ = writeln!(
        text,
        "coverage: {} · {:.2} s · {} per minute",
        coverage(summary),
        duration.as_secs_f64(),
        plural(tests_per_minute(tested, duration), "test"),
    );
    for (label, fact) in facts(summary, sql == SqlDetail::Full) {
        let _ = writeln!(text, "{label}: {}", sql.format_text(&fact));
    }
    text
}

/// Says how many job types and crash points were tested.
pub(super) fn coverage(summary: &Summary<'_>) -> String {
    let points = |test: &TestCase| 1 + test.merged.len();
    let impossible = impossible(summary).map(|outcome| &outcome.test);
    let impossible: Vec<_> = impossible.filter(|test| test.then.is_none()).collect();
    let all = summary.plan.points() - impossible.iter().copied().map(points).sum::<usize>();
    let conclusive = singles(summary);
    let conclusive =
        conclusive.filter(|outcome| outcome.mark == Mark::Survived || outcome.mark.is_failure());
    let covered: usize = conclusive.map(|outcome| points(&outcome.test)).sum();
    let merged = match summary.plan.tests.len() - impossible.len() {
        tests if tests < all => format!(", merged into {}", plural(tests, "test")),
        _ => String::new(),
    };
    let jobs = summary.plan.coverage.jobs.count();
    let is_partial = |outcome: &Outcome| outcome.follow_up == Some(FollowUp::Skipped);
    if summary.plan.coverage.is_complete() && !summary.outcomes.iter().any(is_partial) {
        format!("{jobs}; {covered} of {all} crash points{merged}")
    } else {
        // The total leaves out whatever could not be planned, so it would be misleading.
        format!(
            "{jobs}; incomplete ({} tested)",
            plural(covered, "crash point")
        )
    }
}

fn tests_per_minute(tested: usize, duration: Duration) -> usize {
    let millis = usize::try_from(duration.as_millis()).unwrap_or(usize::MAX);
    tested.saturating_mul(60_000) / millis.max(1)
}
