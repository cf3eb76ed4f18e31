//! Formats the results of an exploration: a table per process, and each failure with its cause.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::excerpt::LEGEND;
use rehearsal_core::ids::RoleName;
use rehearsal_gherkin::report::command_line;
use rehearsal_gherkin::{Exit, Shard};

use super::counterexample::{Proof, Proven};
use super::effect::Strike;
use super::mark::Mark;
use super::point::{Plan, Point};
use super::results::Outcome;

/// The maximum width of a crash point in a table, in characters.
const WIDEST: usize = 72;

/// The results of an exploration, ready to be printed.
pub struct Answer<'a> {
    pub plan: &'a Plan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    /// The counterexample reruns, by [`Point::key`].
    pub proven: BTreeMap<String, Proven>,
}

impl Answer<'_> {
    /// Returns the exit status of a run that should have covered the whole plan, or one shard of
    /// it.
    pub fn exit(&self, shard: Option<Shard>) -> Exit {
        let exits = self.outcomes.iter().map(|outcome| outcome.mark.exit());
        let worst = exits.max().unwrap_or(Exit::Passed);
        // Pairs are only sampled, so an untested pair does not make the run inconclusive.
        let points = self.plan.share(shard);
        let due = points.iter().filter(|(_, point)| point.then.is_none());
        let tried = self.outcomes.iter().filter(|one| one.point.then.is_none());
        if self.plan.points.is_empty() || tried.count() < due.count() {
            return worst.max(Exit::Unproven);
        }
        worst
    }

    /// Returns the tests that inject a single fault.
    fn alone(&self) -> impl Iterator<Item = &Point> {
        let points = self.plan.points.iter();
        points.filter(|point| point.then.is_none())
    }

    /// Renders one table per process, with its crash points in call order.
    pub fn tables(&self) -> String {
        let mut text = String::new();
        let mut roles: Vec<&RoleName> = Vec::new();
        for point in &self.plan.points {
            let role = &point.class.boundary.process;
            if !roles.contains(&role) {
                roles.push(role);
            }
        }
        let strikes: Vec<Strike> = Strike::ALL
            .into_iter()
            .filter(|strike| self.plan.points.iter().any(|point| point.strike == *strike))
            .collect();
        for role in roles {
            let mut table = Table::new();
            table.load_style(UTF8_FULL_CONDENSED);
            let heading =
                std::iter::once(role.to_string()).chain(strikes.iter().map(ToString::to_string));
            table.set_header(heading);
            for (place, marks) in self.rows(role) {
                let cells = strikes
                    .iter()
                    .map(|strike| marks.get(strike).cloned().unwrap_or_else(|| "·".to_owned()));
                table.add_row(std::iter::once(shortened(&place)).chain(cells));
            }
            let _ = writeln!(text, "{table}");
        }
        text
    }

    /// Returns the crash points of a process in order, each with its result per fault kind.
    fn rows(&self, role: &RoleName) -> Vec<(String, BTreeMap<Strike, String>)> {
        let mut rows: Vec<(String, BTreeMap<Strike, String>)> = Vec::new();
        let found: BTreeMap<String, &Outcome> = self
            .outcomes
            .iter()
            .map(|outcome| (outcome.point.key(), outcome))
            .collect();
        let own = self
            .alone()
            .filter(|point| point.class.boundary.process == *role);
        let mut points: Vec<&Point> = own.collect();
        points.sort_by_cached_key(|point| self.plan.position(&point.class.boundary));
        for point in points {
            let place = point.class.boundary.place();
            let mark = found
                .get(&point.key())
                .map_or_else(|| "not tested".to_owned(), |outcome| shown(outcome.mark));
            match rows.iter_mut().find(|(known, _)| *known == place) {
                Some((_, marks)) => _ = marks.insert(point.strike, mark),
                None => rows.push((place, BTreeMap::from([(point.strike, mark)]))),
            }
        }
        rows
    }

    /// Lists the crash points that were merged into each test, with the reason.
    pub fn merged(&self) -> String {
        let mut text = String::new();
        for point in self.alone().filter(|point| !point.class.merged.is_empty()) {
            let why = if point.class.is_idle {
                "the call does not process a message"
            } else {
                "nothing is committed between them"
            };
            let _ = writeln!(
                text,
                "{} also covers these crash points, because {why}:",
                point.key()
            );
            for boundary in &point.class.merged {
                let _ = writeln!(text, "    {}", boundary.place());
            }
        }
        if text.is_empty() {
            text += "no crash points were merged\n";
        }
        text
    }

    /// Describes the failures, grouped by cause, with their counterexamples.
    pub fn failures(&self) -> String {
        let mut text = String::new();
        for group in self.groups() {
            let Some(first) = group.first() else { continue };
            let _ = writeln!(text, "\n{} {}", sign(first.mark), first.mark.word());
            for outcome in &group {
                for (index, part) in outcome.point.parts().iter().enumerate() {
                    let (strike, boundary) = (part.strike, &part.class.boundary);
                    let and = if index == 0 { "" } else { "then " };
                    let every = if part.every { ", every time" } else { "" };
                    let _ = writeln!(text, "    {and}{strike}: {boundary}{every}");
                }
            }
            for reason in &first.reasons {
                let _ = writeln!(text, "    {}", reason.replace('\n', "\n    "));
            }
            if let Some(rule) = first.mark.rule() {
                let _ = writeln!(text, "    hint: {rule}");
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
                let Some(proven) = self.proven.get(&outcome.point.key()) else {
                    continue;
                };
                let told = match proven.proof {
                    Proof::Confirmed => "failed again",
                    Proof::Unsteady => "flaky: passed on rerun",
                    Proof::Unproven => "inconclusive on rerun",
                };
                let _ = writeln!(
                    text,
                    "    rerun:   {} ({told})",
                    command_line(&proven.feature.to_string_lossy(), &proven.arguments)
                );
                if let (Proof::Unsteady, Some(history)) = (proven.proof, &proven.history) {
                    let _ = writeln!(text, "    history of the rerun: {}", history.display());
                }
            }
        }
        text
    }

    /// Groups the outcomes that did not pass. Outcomes with the same process, mark and reasons are
    /// assumed to have the same cause.
    fn groups(&self) -> Vec<Vec<&Outcome>> {
        let mut groups: Vec<Vec<&Outcome>> = Vec::new();
        let bad = self.outcomes.iter();
        let well = [Mark::Survived, Mark::Unreached];
        for outcome in bad.filter(|outcome| !well.contains(&outcome.mark)) {
            let same = |group: &&mut Vec<&Outcome>| {
                group.first().is_some_and(|first| {
                    first.mark == outcome.mark
                        && first.reasons == outcome.reasons
                        && first.point.class.boundary.process
                            == outcome.point.class.boundary.process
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
        let tried = self.outcomes.iter().filter(|one| one.point.then.is_some());
        let tried = tried.count();
        format!(
            "fault pairs: {tried} of {} tested ({} %)\n",
            self.plan.pairs,
            percent(tried, self.plan.pairs),
        )
    }

    /// Lists the kinds of bug that this exploration cannot find.
    pub fn limits(&self) -> String {
        let most = self
            .plan
            .points
            .iter()
            .map(|point| point.parts().len())
            .max();
        let faults = match most {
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
    pub fn summary(&self, tried: usize, took: Duration) -> String {
        let count = |mark: Mark| self.outcomes.iter().filter(|one| one.mark == mark).count();
        let marks = [
            Mark::Survived,
            Mark::Lost,
            Mark::Twice,
            Mark::Stuck,
            Mark::WrongEnd,
            Mark::Unreached,
            Mark::Unproven,
            Mark::Error,
        ];
        let counts: Vec<String> = marks
            .into_iter()
            .filter(|mark| *mark == Mark::Survived || count(*mark) > 0)
            .map(|mark| format!("{} {}", count(mark), mark.word()))
            .collect();
        let tried_here: Vec<&Outcome> = self
            .outcomes
            .iter()
            .filter(|outcome| outcome.point.then.is_none())
            .filter(|outcome| !matches!(outcome.mark, Mark::Unproven | Mark::Error))
            .collect();
        let all: Vec<&Point> = self.alone().collect();
        let proven: Vec<&Point> = tried_here.iter().map(|outcome| &outcome.point).collect();
        let per_minute = pace(tried, took);
        let pairs = self.pairs();
        format!(
            "{} tests: {}\n{pairs}coverage {} % ({} of {} crash points{}) · {:.2} s · \
             {per_minute} tests per minute\n",
            self.plan.points.len(),
            counts.join(", "),
            percent(Plan::covered(&proven), Plan::covered(&all)),
            Plan::covered(&proven),
            Plan::covered(&all),
            if Plan::covered(&all) > all.len() {
                format!(", merged into {} tests", all.len())
            } else {
                String::new()
            },
            took.as_secs_f64(),
        )
    }
}

fn pace(tried: usize, took: Duration) -> u64 {
    let tried = u64::try_from(tried).unwrap_or_default();
    let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX).max(1);
    tried.saturating_mul(60_000) / millis
}

fn percent(part: usize, whole: usize) -> usize {
    (part * 100).checked_div(whole).unwrap_or_default()
}

fn shown(mark: Mark) -> String {
    format!("{} {}", sign(mark), mark.word())
}

fn sign(mark: Mark) -> char {
    match mark {
        Mark::Survived => '✓',
        Mark::Unreached => '·',
        Mark::Unproven => '?',
        Mark::Error => '!',
        Mark::Lost | Mark::Twice | Mark::Stuck | Mark::WrongEnd => '✗',
    }
}

fn shortened(place: &str) -> String {
    match place.char_indices().nth(WIDEST) {
        // Shorten only the call, and keep the message and the call number that follow it.
        Some((end, _)) => match place.rfind("\" of ") {
            Some(quote) if quote > end => format!("{}…{}", &place[..end], &place[quote..]),
            _ => place.to_owned(),
        },
        None => place.to_owned(),
    }
}
