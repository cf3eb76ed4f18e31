//! Formats the results of `rehearse explore`: the findings, followed by one table of tests per
//! process.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::excerpt::LEGEND;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_manifest::presets::Shape;
use rehearsal_run::finding::{Fact, FindingReport, JobReport};
use rehearsal_run::{Exit, Shard, command_line, explain_hints};

use crate::compare::{describe_all, ignore_hint};
use crate::judge::damage::Trigger;
use crate::model::coverage::Gap;
use crate::model::fault_kind::FaultKind;
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, Outcome};
use crate::model::point::{TestCase, TestKey};
use crate::plan::TestPlan;
use crate::report::diagram::diagrams;
use crate::report::finding::{Finding, findings};
use crate::report::gate::{GateResult, Status};
use crate::report::place::Place;
use crate::report::shape::Owner;

/// A shorter recovery says more about the machine than about the system's timers.
const NOTABLE_RECOVERY: Duration = Duration::from_secs(30);

/// The number of characters after which the description of a crash point is shortened in a table. It
/// leaves room for the results on a line of 100 columns.
const MAX_WIDTH: usize = 72;
/// The label of the team's reason for accepting a finding.
const REASON: &str = "reason";

/// The results of an exploration, ready to be printed.
pub struct Summary<'a> {
    pub plan: &'a TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    pub rerun: Rerun,
    /// The result of `--check`.
    pub gate: Option<&'a GateResult>,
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

impl Summary<'_> {
    /// Returns the verdict of the tests and of the gate, which fails if a part is no longer checked.
    pub fn verdict(&self) -> Exit {
        let mut lines = self.gate.iter().flat_map(|gate| &gate.lines);
        let has_blind_spot = lines.any(|(status, _)| status.is_blind_spot());
        let verdicts = self.outcomes.iter().map(|outcome| self.verdict_of(outcome));
        let verdicts = verdicts.chain(has_blind_spot.then_some(Exit::Failed));
        verdicts.fold(Exit::Passed, Exit::max)
    }

    /// Like [`Self::verdict`], but a run with a [shortfall](Self::shortfall) does not pass.
    pub fn exit(&self, shard: Option<Shard>) -> Exit {
        match self.verdict() {
            Exit::Passed if self.shortfall(shard).is_some() => Exit::Inconclusive,
            verdict => verdict,
        }
    }

    /// Says why the run cannot pass, even if none of its tests has failed.
    pub fn shortfall(&self, shard: Option<Shard>) -> Option<String> {
        // Only a sample of the fault pairs is ever tested, so an untested pair does not count.
        let finished = self.singles().count();
        let planned = self.plan.for_shard(shard).len();
        if finished < planned {
            return Some(format!("only {finished} of {planned} tests ran"));
        }
        if let Some(gap) = self
            .plan
            .coverage
            .gaps
            .iter()
            .find(|gap| matches!(gap, Gap::Unstable(_) | Gap::NoWork))
        {
            return Some(gap.to_string());
        }
        let is_empty = shard.is_none()
            && self
                .singles()
                .all(|outcome| outcome.mark == Mark::Unreached);
        is_empty.then(|| "no test reached its crash point".to_owned())
    }

    /// Returns the outcomes of the tests that inject a single fault.
    fn singles(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes
            .iter()
            .filter(|outcome| outcome.test.then.is_none())
    }

    /// Renders the findings, the tables and the overview.
    pub fn text(&self, effort: &Effort, sql: SqlDetail) -> String {
        let mut text = String::new();
        for Section { heading, body, .. } in self.sections(sql) {
            let _ = writeln!(text, "{heading}\n{body}");
        }
        text + &self.tests(effort, sql)
    }

    /// Renders the tables and the overview.
    pub fn tests(&self, effort: &Effort, sql: SqlDetail) -> String {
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

    /// Returns the verdict of one test. A test whose damage is all known has passed.
    pub fn verdict_of(&self, outcome: &Outcome) -> Exit {
        match self.gate {
            Some(gate) if gate.is_known(outcome) => Exit::Passed,
            _ => outcome.mark.exit(),
        }
    }

    /// Describes the findings, with the known ones last. Their `tests` are indexes into `outcomes`.
    pub fn findings(&self) -> Vec<FindingReport> {
        let findings = findings(self.plan, self.outcomes);
        let mut reports: Vec<_> = findings
            .iter()
            .map(|finding| self.report(finding))
            .collect();
        reports.sort_by_key(|report| report.verdict == Exit::Passed);
        reports
    }

    /// Describes each job type, with the most `findings` first and those that never ran last.
    pub fn jobs(&self, findings: &[FindingReport]) -> Vec<JobReport> {
        let coverage = &self.plan.coverage;
        let mut reports = Vec::new();
        for (name, kinds) in &coverage.jobs.explored {
            let is_own = |outcome: &&Outcome| kinds.contains(&outcome.test.kind);
            // Every planned fault gets an entry, so that one without a result shows as untested.
            let mut marks: BTreeMap<FaultKind, Vec<Mark>> = self
                .plan
                .tests
                .iter()
                .map(|test| (test.fault, Vec::new()))
                .collect();
            for outcome in self
                .singles()
                .filter(is_own)
                .filter(|outcome| outcome.mark != Mark::Unreached)
            {
                marks
                    .entry(outcome.test.fault)
                    .or_default()
                    .push(outcome.mark);
            }
            let faults_where = |condition: fn(&[Mark]) -> bool| -> Vec<String> {
                marks
                    .iter()
                    .filter(|(_, marks)| condition(marks))
                    .map(|(fault, _)| fault.to_string())
                    .collect()
            };
            let effects = coverage
                .effects
                .changed
                .iter()
                .filter(|effect| kinds.contains(&effect.kind));
            let concerns_job = |index: &usize| {
                findings[*index]
                    .tests
                    .iter()
                    .any(|test| is_own(&&self.outcomes[*test]))
            };
            reports.push(JobReport {
                name: name.clone(),
                effects: Vec::from_iter(
                    effects
                        .map(|effect| effect.state.clone())
                        .collect::<BTreeSet<_>>(),
                ),
                survived: faults_where(|marks| {
                    !marks.is_empty() && marks.iter().all(|mark| *mark == Mark::Survived)
                }),
                findings: (0..findings.len()).filter(concerns_job).collect(),
                untested: faults_where(|marks| {
                    !marks
                        .iter()
                        .any(|mark| *mark == Mark::Survived || mark.is_failure())
                })
                .join(", "),
            });
        }
        reports.sort_by_key(|report| std::cmp::Reverse(report.findings.len()));
        reports.extend(
            coverage
                .jobs
                .untested()
                .into_iter()
                .map(|(name, reason)| JobReport {
                    name: name.to_owned(),
                    untested: format!("never ran: {reason}"),
                    ..JobReport::default()
                }),
        );
        reports
    }

    fn report(&self, finding: &Finding) -> FindingReport {
        let index = |test: &TestCase| {
            self.outcomes
                .iter()
                .position(|outcome| outcome.test == *test)
        };
        let tests: Vec<usize> = finding.tests.iter().filter_map(index).collect();
        let example = &self.outcomes[tests[0]];
        let is_known = self
            .gate
            .map(|gate| finding.damage.iter().all(|key| gate.accepts(key)));
        let status = is_known.map(|is_known| if is_known { Status::Known } else { Status::New });
        let mut details = describe(finding, example);
        details.extend(singleton_hint(self.plan, &example.test));
        if let Some((gate, status)) = self.gate.zip(status) {
            details.extend(describe_status(finding, gate, status));
        }
        let [with_fault, without_fault] = diagrams(self.plan.flow_of(&example.test), example);
        FindingReport {
            title: finding.title.clone(),
            verdict: match is_known {
                Some(true) => Exit::Passed,
                _ => finding.damage[0].kind.exit(),
            },
            status: status.map(|status| status.to_string()),
            shape: finding.shape.map(|shape| shape.id().to_owned()),
            owner: finding.owner.id().to_owned(),
            state: finding
                .damage
                .iter()
                .map(|key| key.state.to_string())
                .collect(),
            details,
            locations: finding.place.iter().flat_map(Place::locations).collect(),
            rerun: self.rerun.command(&example.test),
            tests,
            with_fault,
            without_fault,
        }
    }

    /// Describes each finding, followed by the tests that did not pass for another reason.
    pub fn sections(&self, sql: SqlDetail) -> Vec<Section> {
        let findings = self.findings();
        let mut sections = Vec::new();
        let mut add = |verdict, heading: String, body: &str| {
            let lines = body.lines().map(|line| format!("    {line}\n"));
            sections.push(Section {
                verdict,
                heading: sql.format_text(&heading),
                body: sql.format_text(&lines.collect::<Vec<_>>().concat()),
            });
        };
        for finding in &findings {
            let example = &self.outcomes[finding.tests[0]];
            // Under a gate, a new finding must say what is new about it.
            if sql == SqlDetail::Short
                && self.gate.is_none()
                && let Some(line) = describe_known_window(finding)
            {
                add(
                    finding.verdict,
                    format!("{} {line}", symbol(example.mark)),
                    "",
                );
                continue;
            }
            let (mark, body) = if finding.verdict == Exit::Passed {
                // The team has read a known finding before, so it must not bury the new ones.
                let reasons = finding.details.iter().filter(|fact| fact.label == REASON);
                let reasons = reasons.map(|reason| format!("{REASON}:  {}\n", reason.text));
                (Mark::Unreached, reasons.collect::<Vec<_>>().concat())
            } else {
                // Without a shape, the history is all that explains the finding.
                let with_excerpt = finding.shape.is_none() || sql == SqlDetail::Full;
                (
                    example.mark,
                    finding.body() + &describe_history(example, with_excerpt),
                )
            };
            add(
                finding.verdict,
                format!("{} {}", symbol(mark), finding.heading()),
                &body,
            );
        }
        let explained: BTreeSet<&usize> =
            findings.iter().flat_map(|finding| &finding.tests).collect();
        let mut groups: indexmap::IndexMap<_, Vec<&Outcome>> = indexmap::IndexMap::new();
        for (index, outcome) in self.outcomes.iter().enumerate() {
            if outcome.mark.exit() != Exit::Passed && !explained.contains(&index) {
                groups
                    .entry((outcome.mark, outcome.problems()))
                    .or_default()
                    .push(outcome);
            }
        }
        for ((mark, problems), group) in groups {
            let mut lines: Vec<String> = group
                .iter()
                .map(|outcome| outcome.test.to_string())
                .collect();
            lines.extend(problems);
            lines.extend(explain_hints(explained_ids(group[0])));
            lines.push(format!("rerun:   {}\n", self.rerun.command(&group[0].test)));
            add(
                mark.exit(),
                format_mark(mark),
                &(lines.join("\n") + &describe_history(group[0], true)),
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
        let all = self.plan.points();
        let conclusive = self.singles();
        let conclusive = conclusive
            .filter(|outcome| outcome.mark == Mark::Survived || outcome.mark.is_failure());
        let covered: usize = conclusive.map(|outcome| points(&outcome.test)).sum();
        let merged = match self.plan.tests.len() {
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

/// Describes a library's known window in one line. It is the same in every application, and must not
/// bury the findings that a team can fix in its own code.
fn describe_known_window(finding: &FindingReport) -> Option<String> {
    let fact = |label| finding.details.iter().find(|fact| fact.label == label);
    let owner = fact("owner").filter(|_| finding.owner == "library")?;
    Some(format!(
        "{} ({}; {})",
        finding.title,
        owner.text,
        fact("fix")?.text
    ))
}

/// Returns the cause of a finding, its damage, its owner and the advice.
fn describe(finding: &Finding, example: &Outcome) -> Vec<Fact> {
    let mut facts = Vec::from_iter(finding.place.as_ref().map(Place::fact));
    facts.extend(
        finding
            .partition
            .as_ref()
            .map(|partition| Fact::new("kafka", partition)),
    );
    facts.extend(
        finding
            .cause
            .as_ref()
            .map(|cause| Fact::new("cause", cause)),
    );
    let mut damage = describe_all(&finding.differences);
    let reasons = example.reasons.iter().map(ToString::to_string);
    // Missing records are only a symptom if the work is unfinished.
    let is_unfinished = matches!(example.mark, Mark::Stuck | Mark::Inconclusive);
    let at = if is_unfinished { 0 } else { damage.len() };
    damage.splice(at..at, reasons);
    facts.push(Fact::new("result", damage.join("\n")));
    match &finding.owner {
        Owner::Application => {
            facts.extend(finding.fix.as_ref().map(|fix| Fact::new("fix", fix)));
        }
        Owner::Library { name, behavior, fix } => facts.extend([
            Fact::new("owner", format!("the library: {name} {behavior}")),
            Fact::new("fix", fix),
        ]),
        Owner::TradeOff { service } => facts.extend([
            Fact::new(
                "owner",
                format!("an at-least-once trade-off: the manifest declares no idempotency key for this request, so `{service}` cannot recognize a repeat"),
            ),
            Fact::new(
                "fix",
                format!("if the service supports an idempotency key, send one and add `idempotency: {{ header: NAME }}` to the route; otherwise set `delivery: at-least-once` on `{service}` to accept this repeat"),
            ),
        ]),
    }
    let hint = ignore_hint(&finding.differences).filter(|_| !is_unfinished);
    facts.extend(hint.map(|hint| Fact::new("hint", hint)));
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

/// Returns the team's reasons for a known finding, or the damage that makes a finding new.
fn describe_status(finding: &Finding, gate: &GateResult, status: Status) -> Vec<Fact> {
    let mut facts = Vec::new();
    for key in &finding.damage {
        let fact = match gate
            .damage
            .get(key)
            .filter(|(damage_status, _)| *damage_status == status)
        {
            Some((Status::Known, reason)) if !reason.is_empty() => Fact::new(REASON, reason),
            Some((Status::New, text)) if text.is_empty() => Fact::new("new", key.to_string()),
            Some((Status::New, text)) => Fact::new("new", format!("{key}; {text}")),
            _ => continue,
        };
        facts.extend((!facts.contains(&fact)).then_some(fact));
    }
    facts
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
