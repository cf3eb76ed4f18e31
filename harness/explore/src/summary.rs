//! Formats the results of `rehearse explore`: one table per process, followed by the failures and
//! their causes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::excerpt::LEGEND;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_run::accepted::{FileError, write_file};
use rehearsal_run::{Exit, Shard, command_line, explain_hints};

use crate::driver::Exploration;
use crate::fault_kind::FaultKind;
use crate::mark::Mark;
use crate::outcome::{FollowUp, Outcome, ReasonId};
use crate::plan::TestPlan;
use crate::point::{TestCase, TestKey};

/// The number of characters after which the description of a crash point is shortened in a table. It
/// leaves room for the results on a line of 100 columns.
const MAX_WIDTH: usize = 72;

/// The results of an exploration, ready to be printed.
pub struct Summary<'a> {
    pub plan: &'a TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    pub rerun: Rerun,
}

/// The way to run one test again.
pub enum Rerun {
    /// With `rehearse explore`. The arguments select the system and the options of this run, except
    /// for the faults.
    Command(Vec<String>),
    /// With the `command` that runs a Rust test, and an environment `variable` for the test's ID.
    Test {
        variable: &'static str,
        command: String,
    },
}

impl Summary<'_> {
    /// Says why the run cannot pass, even if none of its tests has failed.
    pub fn shortfall(&self, shard: Option<Shard>) -> Option<String> {
        // Only a sample of the fault pairs is ever tested, so an untested pair does not count.
        let (finished, planned) = (self.singles().count(), self.plan.for_shard(shard).len());
        if finished < planned {
            return Some(format!("only {finished} of {planned} tests ran"));
        }
        let is_empty = shard.is_none() && self.singles().all(|it| it.mark == Mark::Unreached);
        is_empty.then(|| "no test reached its crash point".to_owned())
    }

    /// Returns the outcomes of the tests that inject a single fault.
    fn singles(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.iter().filter(|it| it.test.then.is_none())
    }

    /// Returns the command that runs one test again.
    pub fn rerun_command(&self, test: &TestCase) -> String {
        let options = match &self.rerun {
            Rerun::Command(options) => options,
            Rerun::Test { variable, command } => {
                return format!("{variable}={} {command}", test.id());
            }
        };
        let faults: BTreeSet<FaultKind> = test.parts().map(|part| part.fault).collect();
        let faults: Vec<&str> = faults.into_iter().map(FaultKind::name).collect();
        let mut arguments = vec!["--point".to_owned(), test.id()];
        if faults != [FaultKind::Kill.name()] {
            arguments.extend(["--fault".to_owned(), faults.join(",")]);
        }
        arguments.extend(options.iter().cloned());
        command_line("explore", &arguments)
    }

    /// Renders the tables, the failures and the overview of `exploration`.
    pub fn text(&self, exploration: &Exploration, sql: SqlDetail) -> String {
        format!(
            "{}{}\n{}time: control runs {:.2} s, tests {:.2} s\n",
            self.tables(sql),
            self.failures(sql),
            self.overview(exploration.tested, exploration.duration, sql),
            exploration.control_time.as_secs_f64(),
            exploration.duration.as_secs_f64(),
        )
    }

    /// Saves the unabridged text as `report.txt` in `directory`, and returns its path.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, exploration: &Exploration, directory: &Path) -> Result<PathBuf, FileError> {
        let text = format!(
            "{}\n{}",
            self.text(exploration, SqlDetail::Full),
            self.describe_merges()
        );
        let path = directory.join("report.txt");
        write_file(&path, &printable(&text))?;
        Ok(path)
    }

    /// Renders one table per process, with its crash points in call order.
    pub fn tables(&self, sql: SqlDetail) -> String {
        let marks = self.singles().map(|it| (it.test.key(), it.mark));
        let marks: BTreeMap<TestKey, Mark> = marks.collect();
        let owners = self.plan.tests.iter().map(|test| test.site.owner());
        let mut text = String::new();
        for owner in owners.collect::<indexmap::IndexSet<_>>() {
            let tests = || self.plan.tests.iter().filter(|it| it.site.owner() == owner);
            let faults: BTreeSet<FaultKind> = tests().map(|test| test.fault).collect();
            let mut table = Table::new();
            table.load_style(UTF8_FULL_CONDENSED);
            let heading = faults.iter().map(|fault| fault.name());
            table.set_header(std::iter::once(owner).chain(heading));
            let locations = tests().map(|test| &test.location);
            for location in locations.collect::<indexmap::IndexSet<_>>() {
                let cells = faults.iter().map(|fault| {
                    let cell = tests().find(|it| it.location == *location && it.fault == *fault);
                    match cell.map(|test| marks.get(&test.key())) {
                        None => "·".to_owned(),
                        Some(None) => "not tested".to_owned(),
                        Some(Some(mark)) => format_mark(*mark),
                    }
                });
                let location = match sql {
                    SqlDetail::Short => truncate(&sql.format_text(location)),
                    SqlDetail::Full => location.clone(),
                };
                table.add_row(std::iter::once(location).chain(cells));
            }
            let _ = writeln!(text, "{table}");
        }
        text
    }

    /// For each test, lists the equivalent crash points that were merged into it.
    fn describe_merges(&self) -> String {
        let mut text = String::new();
        for test in self.plan.tests.iter().filter(|it| !it.merged.is_empty()) {
            let _ = writeln!(
                text,
                "{test} also covers these crash points, because nothing durable changes between \
                 them:\n    {}",
                test.merged.join("\n    ")
            );
        }
        if text.is_empty() {
            text += "no crash points were merged\n";
        }
        text
    }

    /// Describes the failures, grouped by cause.
    pub fn failures(&self, sql: SqlDetail) -> String {
        let mut text = String::new();
        for group in self.groups() {
            let first = group[0];
            let mut lines: Vec<String> = group.iter().map(|it| it.test.to_string()).collect();
            lines.extend(explain(first));
            lines.push(format!("rerun:   {}", self.rerun_command(&first.test)));
            let lines = lines.join("\n").replace('\n', "\n    ");
            let _ = writeln!(text, "\n{}\n    {lines}", format_mark(first.mark));
        }
        sql.format_text(&text)
    }

    /// Groups the outcomes that did not pass. Outcomes with the same process, result and
    /// differences are assumed to have the same cause.
    fn groups(&self) -> Vec<Vec<&Outcome>> {
        let mut groups: Vec<Vec<&Outcome>> = Vec::new();
        let outcomes = self.outcomes.iter();
        for outcome in outcomes.filter(|outcome| outcome.mark.exit() != Exit::Passed) {
            let same = |group: &&mut Vec<&Outcome>| {
                group[0].mark == outcome.mark
                    && group[0].reasons == outcome.reasons
                    && group[0].differences == outcome.differences
                    && group[0].test.site.owner() == outcome.test.site.owner()
            };
            match groups.iter_mut().find(same) {
                Some(group) => group.push(outcome),
                None => groups.push(vec![outcome]),
            }
        }
        groups
    }

    /// Returns what was compared, what was left out and what was not tried, each with a label.
    pub fn facts(&self, in_full: bool) -> Vec<(&'static str, String)> {
        let mut facts = self.plan.coverage.facts(in_full);
        let mut group = |label, lines: &dyn Fn(&Outcome) -> Vec<&String>| {
            let mut tests: indexmap::IndexMap<&String, Vec<&TestCase>> = indexmap::IndexMap::new();
            for outcome in self.outcomes {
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
        group("not tried", &|it| match it.mark {
            Mark::Unreached => it.reasons.iter().map(|it| &it.text).collect(),
            _ => Vec::new(),
        });
        group("note", &|it| it.notes.iter().collect());
        facts
    }

    /// Summarizes the results, the coverage and the speed. `tested` tests ran in `duration`.
    pub fn overview(&self, tested: usize, duration: Duration, sql: SqlDetail) -> String {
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
        let pairs = self.outcomes.len() - self.singles().count();
        let tests = plural(self.plan.tests.len() + pairs, "test");
        let mut text = format!("{tests}: {}\n", counts.join(", "));
        if self.plan.pairs > 0 {
            let _ = writeln!(text, "fault pairs: {pairs} of {} tested", self.plan.pairs);
        }
        let _ = writeln!(
            text,
            "coverage {} · {:.2} s · {} tests per minute",
            self.coverage(),
            duration.as_secs_f64(),
            tests_per_minute(tested, duration),
        );
        for (label, fact) in self.facts(sql == SqlDetail::Full) {
            let _ = writeln!(text, "{label}: {}", sql.format_text(&fact));
        }
        text
    }

    /// Says how many crash points were tested. Gives a percentage only if nothing else is missing.
    pub fn coverage(&self) -> String {
        let points = |test: &TestCase| 1 + test.merged.len();
        let all = self.plan.points();
        let conclusive = self.singles();
        let conclusive = conclusive.filter(|it| it.mark == Mark::Survived || it.mark.is_failure());
        let covered: usize = conclusive.map(|it| points(&it.test)).sum();
        let merged = match self.plan.tests.len() {
            tests if tests < all => format!(", merged into {}", plural(tests, "test")),
            _ => String::new(),
        };
        let is_partial = |it: &Outcome| it.follow_up == Some(FollowUp::Skipped);
        if self.plan.coverage.is_complete() && !self.outcomes.iter().any(is_partial) {
            format!(
                "{} % ({covered} of {all} crash points{merged})",
                percent(covered, all)
            )
        } else {
            // The total leaves out whatever could not be planned, so it would be misleading.
            format!("incomplete ({} tested)", plural(covered, "crash point"))
        }
    }
}

/// Returns the lines that explain why a test did not pass, and what to do about it.
fn explain(outcome: &Outcome) -> Vec<String> {
    let mut lines = outcome.problems();
    let hint = outcome.hint();
    lines.extend(hint.map(|hint| format!("hint: {hint}")));
    lines.extend(outcome.ignore_hint());
    let ids = outcome
        .reasons
        .iter()
        .map(|it| it.id)
        .filter(|id| id.has_page());
    lines.extend(explain_hints(ids.map(ReasonId::as_str)));
    if !outcome.excerpt.is_empty() {
        lines.push(format!("{LEGEND}\n  {}", outcome.excerpt.join("\n  ")));
    }
    let history = outcome.history.iter();
    lines.extend(history.map(|path| format!("history: {}", path.display())));
    lines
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
        // A location looks like `after "CALL" (call 2)`. Shorten only the `CALL` part.
        Some((end, _)) => match location.rfind('"') {
            Some(quote) if quote > end => format!("{}…{}", &location[..end], &location[quote..]),
            _ => location.to_owned(),
        },
        None => location.to_owned(),
    }
}
