//! Formats the results of `rehearse explore`: one table per process, followed by the failures and
//! their causes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::excerpt::LEGEND;
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_gherkin::report::{command_line, explain_hints};
use rehearsal_gherkin::{Exit, Shard};

use super::counterexample::{Rerun, RerunResult};
use super::fault_kind::FaultKind;
use super::mark::Mark;
use super::point::{Plan, TestCase};
use super::results::Outcome;

/// The number of characters after which the description of a crash point is shortened in a table.
const MAX_WIDTH: usize = 72;

/// The results of an exploration, ready to be printed.
pub struct Summary<'a> {
    pub plan: &'a Plan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    /// The result of rerunning each counterexample, keyed by [`TestCase::key`].
    pub reruns: BTreeMap<String, Rerun>,
}

impl Summary<'_> {
    /// Returns the exit status. If some tests in the shard did not finish, a run that would
    /// otherwise pass is inconclusive.
    pub fn exit(&self, shard: Option<Shard>) -> Exit {
        let exits = self.outcomes.iter().map(|outcome| outcome.mark.exit());
        let worst = exits.max().unwrap_or(Exit::Passed);
        // Only a random sample of the fault pairs is ever tested, so an untested pair does not make
        // the run inconclusive.
        let points = self.plan.for_shard(shard);
        let planned = points.iter().filter(|(_, point)| point.then.is_none());
        let tested = self.outcomes.iter().filter(|one| one.point.then.is_none());
        if self.plan.points.is_empty() || tested.count() < planned.count() {
            return worst.max(Exit::Inconclusive);
        }
        worst
    }

    /// Returns the tests that inject a single fault.
    fn single_fault_points(&self) -> impl Iterator<Item = &TestCase> {
        let points = self.plan.points.iter();
        points.filter(|point| point.then.is_none())
    }

    /// Renders one table per process, with its crash points in call order.
    pub fn tables(&self, sql: SqlDetail) -> String {
        let mut text = String::new();
        let mut roles: Vec<&RoleName> = Vec::new();
        for point in &self.plan.points {
            let role = &point.group.crash_point.process;
            if !roles.contains(&role) {
                roles.push(role);
            }
        }
        let fault_kinds: Vec<FaultKind> = FaultKind::ALL
            .into_iter()
            .filter(|fault| self.plan.points.iter().any(|point| point.fault == *fault))
            .collect();
        for role in roles {
            let mut table = Table::new();
            table.load_style(UTF8_FULL_CONDENSED);
            let heading = std::iter::once(role.to_string())
                .chain(fault_kinds.iter().map(ToString::to_string));
            table.set_header(heading);
            for (location, marks) in self.rows(role) {
                let cells = fault_kinds
                    .iter()
                    .map(|fault| marks.get(fault).cloned().unwrap_or_else(|| "·".to_owned()));
                let location = match sql {
                    SqlDetail::Short => truncate(&sql.format_text(&location)),
                    SqlDetail::Full => location,
                };
                table.add_row(std::iter::once(location).chain(cells));
            }
            let _ = writeln!(text, "{table}");
        }
        text
    }

    /// Returns one row per crash point of `role`, in call order. Each row holds the result for each
    /// kind of fault.
    fn rows(&self, role: &RoleName) -> Vec<(String, BTreeMap<FaultKind, String>)> {
        let mut rows: Vec<(String, BTreeMap<FaultKind, String>)> = Vec::new();
        let found: BTreeMap<String, &Outcome> = self
            .outcomes
            .iter()
            .map(|outcome| (outcome.point.key(), outcome))
            .collect();
        let own = self
            .single_fault_points()
            .filter(|point| point.group.crash_point.process == *role);
        let mut points: Vec<&TestCase> = own.collect();
        points.sort_by_cached_key(|point| self.plan.position(&point.group.crash_point));
        for point in points {
            let location = point.group.crash_point.location();
            let mark = found.get(&point.key()).map_or_else(
                || "not tested".to_owned(),
                |outcome| format_mark(outcome.mark),
            );
            match rows.iter_mut().find(|(known, _)| *known == location) {
                Some((_, marks)) => _ = marks.insert(point.fault, mark),
                None => rows.push((location, BTreeMap::from([(point.fault, mark)]))),
            }
        }
        rows
    }

    /// For each test, lists the equivalent crash points that were merged into it, and explains why
    /// they are equivalent.
    pub fn describe_merges(&self) -> String {
        let mut text = String::new();
        for point in self
            .single_fault_points()
            .filter(|point| !point.group.merged.is_empty())
        {
            let reason = if point.group.is_idle {
                "the call does not process a message"
            } else {
                "nothing is committed between them"
            };
            let _ = writeln!(
                text,
                "{} also covers these crash points, because {reason}:",
                point.key()
            );
            for crash_point in &point.group.merged {
                let _ = writeln!(text, "    {}", crash_point.location());
            }
        }
        if text.is_empty() {
            text += "no crash points were merged\n";
        }
        text
    }

    /// Describes the failures, grouped by cause, with their counterexamples.
    pub fn failures(&self, sql: SqlDetail) -> String {
        let mut text = String::new();
        for group in self.groups() {
            let Some(first) = group.first() else { continue };
            let _ = writeln!(text, "\n{} {}", symbol(first.mark), first.mark.label());
            for outcome in &group {
                for (index, part) in outcome.point.parts().iter().enumerate() {
                    let (fault, crash_point) = (part.fault, &part.group.crash_point);
                    let prefix = if index == 0 { "" } else { "then " };
                    let every = if part.every { ", every time" } else { "" };
                    let _ = writeln!(text, "    {prefix}{fault}: {crash_point}{every}");
                }
            }
            for reason in &first.reasons {
                let _ = writeln!(text, "    {}", reason.replace('\n', "\n    "));
            }
            if let Some(hint) = first.mark.hint() {
                let _ = writeln!(text, "    hint: {hint}");
            }
            for hint in explain_hints(first.ids()) {
                let _ = writeln!(text, "    {hint}");
            }
            if !first.excerpt.is_empty() {
                let _ = writeln!(
                    text,
                    "    {LEGEND}\n      {}",
                    first.excerpt.join("\n      ")
                );
            }
            if let Some(history) = &first.history {
                let _ = writeln!(text, "    history: {}", history.display());
            }
            for outcome in &group {
                let Some(rerun) = self.reruns.get(&outcome.point.key()) else {
                    continue;
                };
                let rerun_result = match rerun.result {
                    RerunResult::Confirmed => "failed again",
                    RerunResult::Flaky => "flaky: passed on rerun",
                    RerunResult::Inconclusive => "inconclusive on rerun",
                };
                let _ = writeln!(
                    text,
                    "    rerun:   {} ({rerun_result})",
                    command_line(&rerun.feature.to_string_lossy(), &rerun.arguments)
                );
                if let (RerunResult::Flaky, Some(history)) = (rerun.result, &rerun.history) {
                    let _ = writeln!(text, "    history of the rerun: {}", history.display());
                }
            }
        }
        sql.format_text(&text)
    }

    /// Groups the outcomes that did not pass. Outcomes with the same process, result and reasons
    /// are assumed to have the same cause.
    fn groups(&self) -> Vec<Vec<&Outcome>> {
        let mut groups: Vec<Vec<&Outcome>> = Vec::new();
        let outcomes = self.outcomes.iter();
        let passing = [Mark::Survived, Mark::Unreached];
        for outcome in outcomes.filter(|outcome| !passing.contains(&outcome.mark)) {
            let same = |group: &&mut Vec<&Outcome>| {
                group.first().is_some_and(|first| {
                    first.mark == outcome.mark
                        && first.reasons == outcome.reasons
                        && first.point.group.crash_point.process
                            == outcome.point.group.crash_point.process
                })
            };
            match groups.iter_mut().find(same) {
                Some(group) => group.push(outcome),
                None => groups.push(vec![outcome]),
            }
        }
        groups
    }

    /// Describes how many of the fault pairs were tested.
    fn pairs(&self) -> String {
        if self.plan.pairs == 0 {
            return String::new();
        }
        let tested = self.outcomes.iter().filter(|one| one.point.then.is_some());
        let tested = tested.count();
        format!(
            "fault pairs: {tested} of {} tested ({} %)\n",
            self.plan.pairs,
            percent(tested, self.plan.pairs),
        )
    }

    /// Lists the kinds of bug that this exploration cannot find.
    pub fn limitations(&self) -> String {
        let max_faults = self
            .plan
            .points
            .iter()
            .map(|point| point.parts().len())
            .max();
        let faults = match max_faults {
            Some(2) => "more than two faults at once",
            _ => "two faults at once (`--depth 2`)",
        };
        format!(
            "not tested: error paths that the baseline does not reach, {faults}, partial calls, \
            effects that bypass the proxies, the contents of external writes, and state kept only in Redis\n\
            crash points are merged assuming that reads have no side effects (disable with `--unmerged`); \
            see docs/concepts/limitations.md\n"
        )
    }

    /// Summarizes the results, coverage and speed.
    pub fn overview(&self, tested: usize, duration: Duration) -> String {
        let count = |mark: Mark| self.outcomes.iter().filter(|one| one.mark == mark).count();
        let marks = [
            Mark::Survived,
            Mark::Lost,
            Mark::Duplicated,
            Mark::Stuck,
            Mark::WrongState,
            Mark::Unreached,
            Mark::Inconclusive,
            Mark::Error,
        ];
        let counts: Vec<String> = marks
            .into_iter()
            .filter(|mark| *mark == Mark::Survived || count(*mark) > 0)
            .map(|mark| format!("{} {}", count(mark), mark.label()))
            .collect();
        let conclusive: Vec<&Outcome> = self
            .outcomes
            .iter()
            .filter(|outcome| outcome.point.then.is_none())
            .filter(|outcome| !matches!(outcome.mark, Mark::Inconclusive | Mark::Error))
            .collect();
        let all: Vec<&TestCase> = self.single_fault_points().collect();
        let covered: Vec<&TestCase> = conclusive.iter().map(|outcome| &outcome.point).collect();
        let per_minute = tests_per_minute(tested, duration);
        let pairs = self.pairs();
        format!(
            "{} tests: {}\n{pairs}coverage {} % ({} of {} crash points{}) · {:.2} s · \
             {per_minute} tests per minute\n",
            self.plan.points.len(),
            counts.join(", "),
            percent(Plan::covered(&covered), Plan::covered(&all)),
            Plan::covered(&covered),
            Plan::covered(&all),
            if Plan::covered(&all) > all.len() {
                format!(", merged into {} tests", all.len())
            } else {
                String::new()
            },
            duration.as_secs_f64(),
        )
    }
}

fn tests_per_minute(tested: usize, duration: Duration) -> u64 {
    let tested = u64::try_from(tested).unwrap_or_default();
    let millis = u64::try_from(duration.as_millis())
        .unwrap_or(u64::MAX)
        .max(1);
    tested.saturating_mul(60_000) / millis
}

fn percent(part: usize, whole: usize) -> usize {
    (part * 100).checked_div(whole).unwrap_or_default()
}

fn format_mark(mark: Mark) -> String {
    format!("{} {}", symbol(mark), mark.label())
}

fn symbol(mark: Mark) -> char {
    match mark {
        Mark::Survived => '✓',
        Mark::Unreached => '·',
        Mark::Inconclusive => '?',
        Mark::Error => '!',
        Mark::Lost | Mark::Duplicated | Mark::Stuck | Mark::WrongState => '✗',
    }
}

fn truncate(location: &str) -> String {
    match location.char_indices().nth(MAX_WIDTH) {
        // A location looks like `after "CALL" of M1 (call 2)`. Shorten only the `CALL` part.
        Some((end, _)) => match location.rfind("\" of ") {
            Some(quote) if quote > end => format!("{}…{}", &location[..end], &location[quote..]),
            _ => location.to_owned(),
        },
        None => location.to_owned(),
    }
}
