//! Decides the verdict of an exploration, and formats its results.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::excerpt::LEGEND;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_manifest::presets::Shape;
use rehearsal_run::finding::{Fact, FindingReport, JobReport, Severity, align};
use rehearsal_run::{Exit, Shard, command_line, explain_hints};

use crate::compare::{describe_all, ignore_hint, ignore_line};
use crate::judge::damage::Trigger;
use crate::model::coverage::{CONTAINER_FILES, Gap};
use crate::model::fault_kind::FaultKind;
use crate::model::mark::{Mark, UNCONFIRMED};
use crate::model::outcome::{FollowUp, Outcome};
use crate::model::point::{TestCase, TestKey};
use crate::plan::TestPlan;
use crate::report::diagram::diagrams;
use crate::report::finding::{Finding, Piece, findings};
use crate::report::gate::{GateResult, Status};
use crate::report::place::Place;
use crate::report::shape::Owner;
use crate::report::warning::Warning;
use crate::report::{safety, terse};

/// A shorter recovery says more about the machine than about the system's timers.
const NOTABLE_RECOVERY: Duration = Duration::from_secs(30);

/// The number of characters after which the description of a crash point is shortened in a table. It
/// leaves room for the results on a line of 100 columns.
const MAX_WIDTH: usize = 72;

/// The results of an exploration, ready to be printed.
pub struct Summary<'a> {
    pub plan: &'a TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    pub rerun: Rerun,
    findings: Vec<Finding>,
    /// The result of `--check`.
    gate: Option<GateResult>,
    denies_warnings: bool,
    shard: Option<Shard>,
}

/// The time that an exploration took.
#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    /// The number of tests that ran, excluding results reused from an earlier run.
    pub tested: usize,
    /// The time taken to run the tests, excluding the control runs.
    pub duration: Duration,
    /// The duration of the control runs.
    pub control_time: Duration,
}

/// A finding or a harness error, as the terminal shows it.
pub struct Section {
    pub verdict: Exit,
    /// One line that starts with the symbol of the verdict.
    pub heading: String,
    /// Indented lines, each with its newline.
    pub body: String,
}

/// The way to run one test again.
#[derive(Clone)]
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

impl Rerun {
    /// Returns the command that runs one test again.
    pub fn command(&self, test: &TestCase) -> String {
        let options = match self {
            Self::Command(options) => options,
            Self::Test { variable, command } => {
                return format!("{variable}={} {command}", test.id());
            }
        };
        let faults: BTreeSet<FaultKind> = test.parts().map(|part| part.fault).collect();
        let mut arguments = vec!["--point".to_owned(), test.id()];
        // These faults have more tests if they are asked for than they have by default.
        let narrowed = [FaultKind::Race, FaultKind::Hang, FaultKind::PermanentError];
        if !faults
            .iter()
            .all(|fault| FaultKind::DEFAULT.contains(fault) && !narrowed.contains(fault))
        {
            let faults: Vec<&str> = faults.into_iter().map(FaultKind::name).collect();
            arguments.extend(["--fault".to_owned(), faults.join(",")]);
        }
        // This spares the control runs of all other samples.
        if let Some(sample) = test
            .kind
            .as_ref()
            .filter(|kind| rehearsal_manifest::sample::is_sample(kind))
        {
            arguments.extend(["--job".to_owned(), sample.clone()]);
        }
        arguments.extend(options.iter().cloned());
        command_line("explore", &arguments)
    }
}

impl<'a> Summary<'a> {
    /// Groups `outcomes` into findings, of which only the errors fail the run.
    pub fn new(plan: &'a TestPlan, outcomes: &'a [Outcome], rerun: Rerun) -> Self {
        Self {
            plan,
            outcomes,
            rerun,
            findings: findings(plan, outcomes),
            gate: None,
            denies_warnings: false,
            shard: None,
        }
    }

    /// Limits the results to the tests of `shard`.
    #[must_use]
    pub fn with_shard(self, shard: Option<Shard>) -> Self {
        Self { shard, ..self }
    }

    /// Returns the tests that every report counts, each with the index of its outcome if it has run. Those are
    /// the planned tests, and the pairs of faults that were tested. A test that cannot happen is not among them.
    pub fn tests(&self) -> Vec<(&'a TestCase, Option<usize>)> {
        let outcomes = self.outcomes.iter();
        let indexes: HashMap<TestKey, usize> = outcomes
            .clone()
            .map(|outcome| outcome.test.key())
            .zip(0..)
            .collect();
        let pairs = outcomes
            .map(|outcome| &outcome.test)
            .filter(|test| test.then.is_some());
        let tests = self.plan.for_shard(self.shard).into_iter().chain(pairs);
        tests
            .map(|test| (test, indexes.get(&test.key()).copied()))
            .filter(|(_, index)| index.is_none_or(|at| self.outcomes[at].mark != Mark::Unreached))
            .collect()
    }

    /// Counts the [tests](Self::tests) that have not run.
    pub fn not_run(&self) -> usize {
        let tests = self.tests().into_iter();
        tests.filter(|(_, outcome)| outcome.is_none()).count()
    }

    /// Sets whether warnings fail the run too.
    #[must_use]
    pub fn with_denied_warnings(self, denies_warnings: bool) -> Self {
        Self {
            denies_warnings,
            ..self
        }
    }

    /// Sets the result of `--check`. Only new damage then fails the run.
    #[must_use]
    pub fn with_gate(self, gate: Option<GateResult>) -> Self {
        Self { gate, ..self }
    }

    pub fn gate(&self) -> Option<&GateResult> {
        self.gate.as_ref()
    }

    /// Returns the findings, starting with the most harmful.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings
    }

    /// Returns the verdict of the tests and of the gate, which fails if a part is no longer checked.
    pub fn verdict(&self) -> Exit {
        let mut lines = self.gate.iter().flat_map(|gate| &gate.lines);
        let has_blind_spot = lines.any(|(status, _)| status.is_blind_spot());
        let verdicts = (0..self.outcomes.len()).map(|index| self.verdict_of(index));
        let verdicts = verdicts.chain(has_blind_spot.then_some(Exit::Failed));
        verdicts.fold(Exit::Passed, Exit::max)
    }

    /// Like [`Self::verdict`], but a run with a [shortfall](Self::shortfall) does not pass.
    pub fn exit(&self) -> Exit {
        match self.verdict() {
            Exit::Passed if self.shortfall().is_some() => Exit::Inconclusive,
            verdict => verdict,
        }
    }

    /// Says why the run cannot pass, even if none of its tests has failed.
    pub fn shortfall(&self) -> Option<String> {
        let planned = self.tests().len();
        let finished = planned - self.not_run();
        if finished < planned {
            return Some(format!("only {finished} of {planned} tests ran"));
        }
        if let Some(gap) = self
            .plan
            .coverage
            .gaps
            .iter()
            .find(|gap| gap.prevents_pass())
        {
            return Some(gap.to_string());
        }
        let is_empty = self.shard.is_none() && planned == 0;
        is_empty.then(|| "none of the selected faults can happen in this system".to_owned())
    }

    /// Returns the outcomes of the tests that inject a single fault.
    fn singles(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes
            .iter()
            .filter(|outcome| outcome.test.then.is_none())
    }

    /// Returns the outcomes of the tests that cannot happen.
    fn impossible(&self) -> impl Iterator<Item = &Outcome> {
        let outcomes = self.outcomes.iter();
        outcomes.filter(|outcome| outcome.mark == Mark::Unreached)
    }

    fn tested_pairs(&self) -> usize {
        let tests = self.tests().into_iter();
        tests.filter(|(test, _)| test.then.is_some()).count()
    }

    /// Renders the findings and the [ending](Self::ending).
    pub fn text(&self, effort: &Effort, sql: SqlDetail) -> String {
        let sections = self.sections(sql).into_iter();
        let sections = sections.map(|Section { heading, body, .. }| format!("{heading}\n{body}"));
        sections.collect::<Vec<_>>().concat() + &self.ending(effort, sql)
    }

    /// Renders what follows the findings: three lines, or in full the tables and all that was compared.
    pub fn ending(&self, effort: &Effort, sql: SqlDetail) -> String {
        if sql == SqlDetail::Short {
            let seconds = (effort.control_time + effort.duration).as_secs_f64();
            let text = format!(
                "{} ({seconds:.0} s)\ncoverage: {}\n{}\n",
                self.counts(),
                self.coverage(),
                terse::gaps(&self.omissions())
            );
            return sql.format_text(&text);
        }
        format!(
            "{}\n{}time: control runs {:.2} s, tests {:.2} s\n",
            self.tables(sql),
            self.overview(effort.tested, effort.duration, sql),
            effort.control_time.as_secs_f64(),
            effort.duration.as_secs_f64(),
        )
    }

    /// Renders the unabridged text, which is saved as `report.txt`.
    pub fn full_text(&self, effort: &Effort) -> String {
        let text = self.text(effort, SqlDetail::Full);
        printable(&format!("{text}\n{}", self.describe_merges()))
    }

    /// Renders one table per process, with its crash points in call order.
    pub fn tables(&self, sql: SqlDetail) -> String {
        let marks = self
            .singles()
            .map(|outcome| (outcome.test.key(), outcome.mark));
        let marks: BTreeMap<TestKey, Mark> = marks.collect();
        let owners = self.plan.tests.iter().map(TestCase::subject);
        let mut text = String::new();
        for owner in owners.collect::<indexmap::IndexSet<_>>() {
            let tests = || {
                self.plan
                    .tests
                    .iter()
                    .filter(|test| test.subject() == owner)
            };
            let faults: BTreeSet<FaultKind> = tests().map(|test| test.fault).collect();
            let mut table = Table::new();
            table.load_style(UTF8_FULL_CONDENSED);
            let heading = faults.iter().map(|fault| fault.name());
            table.set_header(std::iter::once(owner.as_str()).chain(heading));
            let locations = tests().map(|test| &test.location);
            for location in locations.collect::<indexmap::IndexSet<_>>() {
                let cells = faults.iter().map(|fault| {
                    let cell =
                        tests().find(|test| test.location == *location && test.fault == *fault);
                    match cell.map(|test| marks.get(&test.key())) {
                        None | Some(Some(Mark::Unreached)) => "·".to_owned(),
                        Some(None) => "not run".to_owned(),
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
        for test in self
            .plan
            .tests
            .iter()
            .filter(|test| !test.merged.is_empty())
        {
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

    fn pieces_of(&self, outcome: usize) -> impl Iterator<Item = &Piece> + Clone {
        let pieces = self.findings.iter().flat_map(|finding| &finding.pieces);
        pieces.filter(move |piece| piece.outcome == outcome)
    }

    /// Returns the status of `piece` under `--check`, unless it is a warning that does not count.
    fn status_of(&self, piece: &Piece) -> Option<&(Status, String)> {
        self.gate
            .as_ref()?
            .status_of(piece)
            .filter(|_| self.is_counted(piece))
    }

    fn is_counted(&self, piece: &Piece) -> bool {
        piece.warning.is_none() || self.denies_warnings
    }

    fn fails(&self, piece: &Piece) -> bool {
        self.is_counted(piece)
            && self
                .status_of(piece)
                .is_none_or(|(status, _)| *status == Status::New)
    }

    /// Returns the verdict of the test with this index. It has passed if all of its damage is known, or is
    /// only a warning.
    pub fn verdict_of(&self, outcome: usize) -> Exit {
        let mut pieces = self.pieces_of(outcome).peekable();
        if pieces.peek().is_some() && !pieces.any(|piece| self.fails(piece)) {
            Exit::Passed
        } else {
            self.outcomes[outcome].mark.exit()
        }
    }

    /// Returns whether the test with this index has damage, and all of it is a warning.
    pub fn is_warning(&self, outcome: usize) -> bool {
        let mut pieces = self.pieces_of(outcome).peekable();
        pieces.peek().is_some() && pieces.all(|piece| piece.warning.is_some())
    }

    /// Describes the findings, with those that pass last. Their `tests` are indexes into `outcomes`.
    pub fn findings(&self) -> Vec<FindingReport> {
        self.reports()
            .into_iter()
            .map(|(_, report)| report)
            .collect()
    }

    fn reports(&self) -> Vec<(&Finding, FindingReport)> {
        let mut reports: Vec<_> = self
            .findings
            .iter()
            .map(|finding| (finding, self.report(finding)))
            .collect();
        reports.sort_by_key(|(_, report)| report.verdict == Exit::Passed);
        reports
    }

    /// Describes each job and route, with the least safe first and those that never ran last.
    pub fn jobs(&self, findings: &[FindingReport]) -> Vec<JobReport> {
        let coverage = &self.plan.coverage;
        let jobs = safety::of_jobs(self.plan, self.outcomes, |index| self.is_warning(index));
        let reports = jobs.into_iter().map(|job| JobReport {
            findings: (0..findings.len())
                .filter(|index| findings[*index].jobs.contains(&job.name))
                .collect(),
            ..job
        });
        let mut reports: Vec<JobReport> = reports.collect();
        reports.sort_by_key(|report| report.findings.first().copied().unwrap_or(usize::MAX));
        reports.extend(
            coverage
                .jobs
                .untested()
                .into_iter()
                .map(|(name, reason)| JobReport {
                    name: name.to_owned(),
                    never_ran: Some(reason.to_owned()),
                    ..JobReport::default()
                }),
        );
        reports
    }

    fn report(&self, finding: &Finding) -> FindingReport {
        let tests: indexmap::IndexSet<usize> =
            finding.pieces.iter().map(|piece| piece.outcome).collect();
        let example = &self.outcomes[tests[0]];
        let statuses = finding
            .pieces
            .iter()
            .filter_map(|piece| self.status_of(piece));
        let status = statuses.clone().map(|(status, _)| *status).min();
        let mut details = describe(finding, example);
        details.extend(singleton_hint(self.plan, &example.test));
        let notes = statuses.filter(|(own, text)| Some(*own) == status && !text.is_empty());
        let notes: indexmap::IndexSet<&str> = notes.map(|(_, text)| text.as_str()).collect();
        let label = if status == Some(Status::New) {
            "new"
        } else {
            "reason"
        };
        details.extend(notes.into_iter().map(|text| Fact::new(label, text)));
        let [with_fault, without_fault] = diagrams(self.plan.flow_of(&example.test), example);
        let damaged: indexmap::IndexSet<String> = finding
            .damage
            .iter()
            .map(|key| key.state.to_string())
            .collect();
        let has_failed = finding.pieces.iter().any(|piece| self.fails(piece));
        FindingReport {
            title: finding.title.clone(),
            severity: finding.severity(),
            verdict: if has_failed {
                finding.damage[0].kind.exit()
            } else {
                Exit::Passed
            },
            status: status.map(|status| status.to_string()),
            shape: finding.shape.map(|shape| shape.id().to_owned()),
            owner: finding.owner.id().to_owned(),
            jobs: finding.jobs.clone(),
            state: damaged.into_iter().collect(),
            details,
            locations: finding
                .explanation
                .place
                .iter()
                .flat_map(Place::locations)
                .collect(),
            rerun: self.rerun.command(&example.test),
            tests: tests.into_iter().collect(),
            with_fault,
            without_fault,
        }
    }

    /// Lists each test of `finding` with its damage, so that no grouping can hide either.
    fn describe_tests(&self, finding: &Finding) -> String {
        let mut damage: indexmap::IndexMap<usize, indexmap::IndexSet<String>> =
            indexmap::IndexMap::new();
        for Piece { outcome, key, .. } in &finding.pieces {
            damage
                .entry(*outcome)
                .or_default()
                .insert(format!("{} `{}`", key.kind, key.state));
        }
        let lines = damage.into_iter().map(|(outcome, damage)| {
            format!(
                "{}: {}",
                self.outcomes[outcome].test,
                Vec::from_iter(damage).join(", ")
            )
        });
        align([&Fact::new("all", lines.collect::<Vec<_>>().join("\n"))])
    }

    /// Describes each finding, followed by the tests that did not pass for another reason.
    pub fn sections(&self, sql: SqlDetail) -> Vec<Section> {
        let reports = self.reports();
        let mut sections = Vec::new();
        let mut add = |verdict, heading: String, body: &str| {
            let lines = body.lines().map(|line| format!("    {line}\n"));
            let gap = if body.is_empty() { "" } else { "\n" };
            sections.push(Section {
                verdict,
                heading: sql.format_text(&heading),
                body: sql.format_text(&lines.collect::<Vec<_>>().concat()) + gap,
            });
        };
        for (finding, report) in &reports {
            let example = &self.outcomes[report.tests[0]];
            let symbol = match (report.verdict, report.severity) {
                (Exit::Passed, Severity::Warning) => '~',
                (Exit::Passed, Severity::Error) => symbol(Mark::Unreached),
                _ => symbol(example.mark),
            };
            let heading = format!("{symbol} {}", report.heading());
            match sql {
                // The team has read a known finding before, so it must not bury the new ones.
                SqlDetail::Short if report.verdict == Exit::Passed => {
                    add(report.verdict, heading + &terse::excuse(report), "");
                }
                SqlDetail::Short => add(report.verdict, heading, &terse::body(report, finding)),
                SqlDetail::Full => {
                    let with_excerpt = report.verdict != Exit::Passed;
                    let body = report.body()
                        + &self.describe_tests(finding)
                        + &describe_history(example, with_excerpt);
                    add(report.verdict, heading, &body);
                }
            }
        }
        let explained: BTreeSet<&usize> = reports
            .iter()
            .flat_map(|(_, report)| &report.tests)
            .collect();
        let mut groups: indexmap::IndexMap<_, Vec<&Outcome>> = indexmap::IndexMap::new();
        for (index, outcome) in self.outcomes.iter().enumerate() {
            if !matches!(outcome.mark, Mark::Survived | Mark::Unreached)
                && !explained.contains(&index)
            {
                groups
                    .entry((outcome.mark, outcome.problems()))
                    .or_default()
                    .push(outcome);
            }
        }
        for ((mark, problems), group) in groups {
            let tests = group.iter().map(|outcome| outcome.test.to_string());
            let mut lines = match sql {
                SqlDetail::Short => vec![rehearsal_core::text::short_list(tests)],
                SqlDetail::Full => tests.collect(),
            };
            lines.extend(problems);
            lines.extend(explain_hints(explained_ids(group[0])));
            lines.push(format!("rerun:   {}\n", self.rerun.command(&group[0].test)));
            add(
                mark.exit(),
                match mark {
                    Mark::Unconfirmed => format!("{}: {UNCONFIRMED}", format_mark(mark)),
                    _ => format_mark(mark),
                },
                &(lines.join("\n") + &describe_history(group[0], sql == SqlDetail::Full)),
            );
        }
        sections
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
        group("not tried", &|outcome| match outcome.mark {
            Mark::Unreached => outcome.reasons.iter().map(|reason| &reason.text).collect(),
            _ => Vec::new(),
        });
        group("note", &|outcome| outcome.notes.iter().collect());
        let recoveries = self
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
    fn omissions(&self) -> Vec<String> {
        let coverage = &self.plan.coverage;
        let jobs = coverage.jobs.untested();
        let jobs = (!jobs.is_empty()).then(|| {
            format!(
                "never ran: {}",
                rehearsal_core::text::short_list(jobs.keys().map(|job| format!("`{job}`")))
            )
        });
        let impossible = self.impossible().count();
        let impossible = (impossible > 0).then(|| {
            format!(
                "not tried: {} that cannot happen",
                plural(impossible, "test")
            )
        });
        let pairs = self.tested_pairs();
        let pairs = (pairs < self.plan.pairs)
            .then(|| format!("fault pairs: {pairs} of {} tested", self.plan.pairs));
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
    fn counts(&self) -> String {
        let count = |mark: Mark| self.outcomes.iter().filter(|one| one.mark == mark).count();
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
        let not_run = self.not_run();
        counts.extend((not_run > 0).then(|| format!("{not_run} not run")));
        let tests = plural(self.tests().len(), "test");
        let reused = self.outcomes.iter().filter(|one| one.is_reused);
        let reused = reused.filter(|one| one.mark != Mark::Unreached).count();
        let reused = (reused > 0).then(|| format!(", {reused} of them reused"));
        format!(
            "{tests}{}: {}",
            reused.unwrap_or_default(),
            counts.join(", ")
        )
    }

    /// Summarizes the results, the coverage and the speed. `tested` tests ran in `duration`.
    pub fn overview(&self, tested: usize, duration: Duration, sql: SqlDetail) -> String {
        let mut text = self.counts() + "\n";
        if self.plan.pairs > 0 {
            let pairs = self.tested_pairs();
            let _ = writeln!(text, "fault pairs: {pairs} of {} tested", self.plan.pairs);
        }
        let _ = writeln!(
            text,
            "coverage: {} · {:.2} s · {} per minute",
            self.coverage(),
            duration.as_secs_f64(),
            plural(tests_per_minute(tested, duration), "test"),
        );
        for (label, fact) in self.facts(sql == SqlDetail::Full) {
            let _ = writeln!(text, "{label}: {}", sql.format_text(&fact));
        }
        text
    }

    /// Says how many job types and crash points were tested.
    pub fn coverage(&self) -> String {
        let points = |test: &TestCase| 1 + test.merged.len();
        let impossible = self.impossible().map(|outcome| &outcome.test);
        let impossible: Vec<_> = impossible.filter(|test| test.then.is_none()).collect();
        let all = self.plan.points() - impossible.iter().copied().map(points).sum::<usize>();
        let conclusive = self.singles();
        let conclusive = conclusive
            .filter(|outcome| outcome.mark == Mark::Survived || outcome.mark.is_failure());
        let covered: usize = conclusive.map(|outcome| points(&outcome.test)).sum();
        let merged = match self.plan.tests.len() - impossible.len() {
            tests if tests < all => format!(", merged into {}", plural(tests, "test")),
            _ => String::new(),
        };
        let jobs = self.plan.coverage.jobs.count();
        let is_partial = |outcome: &Outcome| outcome.follow_up == Some(FollowUp::Skipped);
        if self.plan.coverage.is_complete() && !self.outcomes.iter().any(is_partial) {
            format!("{jobs}; {covered} of {all} crash points{merged}")
        } else {
            // The total leaves out whatever could not be planned, so it would be misleading.
            format!(
                "{jobs}; incomplete ({} tested)",
                plural(covered, "crash point")
            )
        }
    }
}

/// Returns the cause of a finding, its damage, its owner and the advice.
fn describe(finding: &Finding, example: &Outcome) -> Vec<Fact> {
    let explanation = &finding.explanation;
    let optional = |label, text: &Option<String>| text.as_ref().map(|text| Fact::new(label, text));
    let mut facts = Vec::from_iter(describe_evidence(finding).map(|text| Fact::new("why", text)));
    facts.push(Fact::new("when", &explanation.when));
    facts.extend(explanation.place.as_ref().map(Place::fact));
    facts.extend(optional("kafka", &explanation.partition));
    let library = match &finding.owner {
        Owner::Library { name, behavior, .. } => Some(format!("{name} {behavior}")),
        Owner::Application | Owner::TradeOff { .. } => None,
    };
    facts.extend(optional("cause", &library.or(explanation.cause.clone())));
    facts.extend(
        explanation
            .conflicts
            .as_ref()
            .map(|sides| Fact::new("calls", sides.join("\n"))),
    );
    let mut damage = describe_all(&finding.differences);
    let reasons = example.reasons.iter().map(ToString::to_string);
    // Missing records are only a symptom if the work is unfinished.
    let is_unfinished = matches!(example.mark, Mark::Stuck | Mark::Inconclusive);
    let at = if is_unfinished { 0 } else { damage.len() };
    damage.splice(at..at, reasons);
    facts.push(Fact::new("result", damage.join("\n")));
    facts.push(Fact::new("jobs", finding.jobs.join(", ")));
    facts.extend(optional("retry", &explanation.retry));
    let fix = match &finding.owner {
        Owner::Application => explanation.fix.clone(),
        Owner::Library { fix, .. } => Some(fix.clone()),
        Owner::TradeOff { service } if finding.severity() == Severity::Warning => Some(format!(
            "to hide this warning, set `delivery: at-least-once` on `{service}`"
        )),
        Owner::TradeOff { service } => Some(format!(
            "send an idempotency key and add `idempotency: {{ header: NAME }}` to the route; if `{service}` has \
             none, accept a rare repeat with `delivery: at-least-once`"
        )),
    };
    facts.extend(optional("fix", &fix));
    let hint = match &explanation.log {
        Some(table) => Some(ignore_line([table].into())),
        None => ignore_hint(&finding.differences).filter(|_| !is_unfinished),
    };
    facts.extend(optional("hint", &hint));
    let ids = finding
        .shape
        .map(Shape::id)
        .into_iter()
        .chain(explained_ids(example));
    let commands = ids.map(|id| format!("rehearse explain {id}"));
    let commands = Vec::from_iter(commands.collect::<indexmap::IndexSet<_>>()).join("\n");
    facts.extend((!commands.is_empty()).then(|| Fact::new("help", commands)));
    let mut faults: indexmap::IndexMap<String, usize> = indexmap::IndexMap::new();
    for test in &finding.tests {
        *faults.entry(Trigger::of(test).to_string()).or_default() += 1;
    }
    let faults = faults
        .iter()
        .map(|(fault, count)| format!("{count} with {fault}"));
    facts.push(Fact::new("tests", faults.collect::<Vec<_>>().join(", ")));
    facts
}

/// Says why `finding` is only a warning, if it is one.
fn describe_evidence(finding: &Finding) -> Option<String> {
    let describe = |warning: &Warning| match (warning, &finding.owner) {
        (Warning::Unavoidable, Owner::Library { name, behavior, .. }) => {
            format!("{name} {behavior}, and {warning}")
        }
        _ => warning.to_string(),
    };
    let texts: Vec<String> = finding.warnings.iter().map(describe).collect();
    (!texts.is_empty()).then(|| texts.join("; "))
}

/// Points out that a race of a periodic task, or at startup, assumes a second instance.
fn singleton_hint(plan: &TestPlan, test: &TestCase) -> Option<Fact> {
    let flow = plan.flow_of(test);
    let process = &test.site.crash_point()?.process;
    let is_periodic = !flow.servers.contains(process)
        && process.as_str() != rehearsal_manifest::OPERATOR
        && !flow
            .calls_of(process.as_str())
            .any(|call| call.kind.is_delivery());
    let has_twin = test.races_at_startup()
        || test.fault == FaultKind::Race && test.against.is_none() && is_periodic;
    has_twin.then(|| {
        Fact::new(
            "hint",
            format!("if two instances of `{process}` never run at once, give it `instances: 1`"),
        )
    })
}

/// Returns the IDs among the reasons of `outcome` that `rehearse explain` knows.
fn explained_ids(outcome: &Outcome) -> impl Iterator<Item = &'static str> {
    let ids = outcome.reasons.iter().map(|reason| reason.id);
    ids.filter(|id| id.has_page()).map(|id| id.as_str())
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

fn tests_per_minute(tested: usize, duration: Duration) -> usize {
    let millis = usize::try_from(duration.as_millis()).unwrap_or(usize::MAX);
    tested.saturating_mul(60_000) / millis.max(1)
}

fn format_mark(mark: Mark) -> String {
    format!("{} {}", symbol(mark), mark.label())
}

fn symbol(mark: Mark) -> char {
    match mark {
        Mark::Survived => '✓',
        Mark::Unreached => '·',
        Mark::Unconfirmed => '~',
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
