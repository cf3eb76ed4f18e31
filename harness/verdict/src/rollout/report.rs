//! Turns the outcomes of a rollout into a deploy plan, a table and one finding for each cause.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use indexmap::{IndexMap, IndexSet};
use rehearsal_core::duration::describe;
use rehearsal_core::format;
use rehearsal_core::text::short_list;
use rehearsal_manifest::Version;
use rehearsal_run::accepted::{AcceptedFile, scalar};
use rehearsal_run::finding::{Diagram, Fact, FindingReport, Severity};
use rehearsal_run::{Exit, command_line};
use serde::Deserialize;

use super::judge::{Doubt, Judged, Outcome};
use super::problem::{Exception, Symptom};
use super::recording::Request;
use super::run::{Cut, Direction, Order, Script};
use crate::compare::DeviationKind;
use crate::compare::with_current_masks;

/// A finding shows this many problems of each run.
const MAX_PROBLEMS: usize = 3;
/// The columns of the table, in the order in which a deploy meets them.
const COLUMNS: [Direction; 6] = [
    Direction::Upgrade,
    Direction::OldMessage,
    Direction::NewMessage,
    Direction::NewSchema,
    Direction::OldSchema,
    Direction::Rollback,
];

/// The version of the accepted file's format.
const VERSION: u32 = 1;

/// The contents of `rehearsal-rollout.yaml`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedRollout {
    #[serde(default)]
    version: format::Version<VERSION>,
    rollout: BTreeSet<AcceptedProblem>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(deny_unknown_fields)]
struct AcceptedProblem {
    /// The kind of message.
    job: String,
    run: Direction,
    /// The symptom, followed by the place or the error.
    problem: String,
}

impl AcceptedRollout {
    fn has(&self, found: &AcceptedProblem) -> bool {
        self.rollout.iter().any(|entry| {
            (&entry.job, entry.run) == (&found.job, found.run)
                && with_current_masks(&entry.problem) == with_current_masks(&found.problem)
        })
    }
}

impl AcceptedFile for AcceptedRollout {
    const DEFAULT_FILE: &'static str = "rehearsal-rollout.yaml";
    const VERSION: u32 = VERSION;

    fn to_yaml(&self) -> String {
        let mut text = format!(
            "# The problems that `rehearse rollout --check` accepts.\nversion: {}\nrollout:",
            self.version
        );
        for AcceptedProblem { job, run, problem } in &self.rollout {
            let run = run.to_string().replace(' ', "-");
            let _ = write!(
                text,
                "\n  - {{ job: {}, run: {run}, problem: {} }}",
                scalar(job),
                scalar(problem)
            );
        }
        text + if self.rollout.is_empty() {
            " []\n"
        } else {
            "\n"
        }
    }
}

/// The options that decide which findings fail a run.
#[derive(Clone, Copy, Default)]
pub struct Gate<'a> {
    pub accepted: Option<&'a AcceptedRollout>,
    pub denies_warnings: bool,
}

/// The result of one run in a word. The worst one counts for a cell of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Mark {
    Passed,
    Warning,
    Inconclusive,
    Error,
    Failed,
}

impl Mark {
    fn of(outcome: &Outcome) -> Self {
        match &outcome.doubt {
            _ if outcome.problems.is_empty() && outcome.is_idle => Self::Inconclusive,
            _ if outcome.problems.is_empty() => Self::Passed,
            Some(Doubt::Harness) => Self::Error,
            Some(Doubt::TestMessage | Doubt::ReusedKey) => Self::Warning,
            _ if !outcome.has_error() => Self::Warning,
            Some(Doubt::UnsharedFile(_)) => Self::Inconclusive,
            None => Self::Failed,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Passed => "ok",
            Self::Warning => "warning",
            Self::Inconclusive => "unknown",
            Self::Error => "error",
            Self::Failed => "FAILS",
        }
    }
}

/// One run with the kind of its message.
#[derive(Clone, Copy)]
struct Test<'a> {
    job: &'a Judged,
    outcome: &'a Outcome,
}

/// One run as a report shows it.
pub struct TestedRun<'a> {
    /// The kind of message, with its jobs.
    pub job: String,
    pub outcome: &'a Outcome,
    /// One word, such as `ok`.
    pub result: &'static str,
    pub rerun: String,
}

/// The results of a rollout, or of all its shards.
#[derive(Clone, Copy)]
pub struct Report<'a> {
    pub request: &'a Request,
    pub jobs: &'a [Judged],
    /// See [`Recording::unbuilt`](super::Recording::unbuilt).
    pub unbuilt: &'a [String],
    /// Whether the migration changes anything.
    pub migrates: bool,
    /// Whether the run was interrupted, or a shard is missing.
    pub is_partial: bool,
    pub gate: Gate<'a>,
    /// The arguments that select the manifest and the driver.
    pub system: &'a [String],
}

impl<'a> Report<'a> {
    fn tests(&self) -> impl Iterator<Item = Test<'a>> + use<'a> {
        let jobs = self.jobs.iter();
        jobs.flat_map(|job| {
            job.outcomes
                .iter()
                .map(move |outcome| Test { job, outcome })
        })
    }

    fn with_mark(&self, mark: Mark) -> impl Iterator<Item = &'a Outcome> + use<'a> {
        let outcomes = self.tests().map(|test| test.outcome);
        outcomes.filter(move |outcome| Mark::of(outcome) == mark)
    }

    /// Returns whether the deploy that was asked about has what `outcome` has.
    fn counts(&self, outcome: &Outcome) -> bool {
        let exposure = outcome.exposure;
        exposure.map_or(self.request.needs_rollback, |order| {
            order <= self.request.order
        })
    }

    /// Returns why the runs do not show that the release is safe, although none may have failed.
    pub fn shortfall(&self) -> Option<&'static str> {
        let is_tested = |job: &Judged| {
            let mut outcomes = job.outcomes.iter();
            job.is_unchanged
                || outcomes.any(|one| {
                    matches!(one.direction(), Direction::OldMessage | Direction::Upgrade)
                })
        };
        if self.is_partial || self.jobs.iter().any(|job| !job.missing.is_empty()) {
            Some("some runs are missing")
        } else if self.tests().any(|test| test.outcome.is_idle) {
            Some(
                "an action changes nothing; give it work in `messages.setup`, or add it to `explore.may_do_nothing`",
            )
        } else if self.request.shard.is_none() && !self.jobs.iter().any(is_tested) {
            Some("no message works with the old version")
        } else if self.request.shard.is_none() && self.jobs.iter().all(|job| job.lacks_job) {
            Some("no worker has run a job; `rehearse explore` shows why")
        } else {
            None
        }
    }

    /// Like [`Self::shortfall`], but a run without a verdict counts too.
    fn obstacle(&self) -> Option<&'static str> {
        let mut unknown = self
            .with_mark(Mark::Error)
            .chain(self.with_mark(Mark::Inconclusive));
        self.shortfall()
            .or(unknown.next().map(|_| "some runs have no verdict"))
    }

    fn overlap(&self) -> String {
        let text = describe(self.request.overlap);
        text.strip_suffix(" 0 s").unwrap_or(&text).to_owned()
    }

    /// Returns the orders in which the release can be deployed, as far as they were tested.
    fn safe_orders(&self) -> impl Iterator<Item = Order> {
        let limit = self
            .with_mark(Mark::Failed)
            .filter_map(|outcome| outcome.exposure)
            .min();
        let is_tested = |order: &Order| {
            *order != Order::Unordered || !self.migrates || self.request.order == Order::Unordered
        };
        let orders = Order::ALL.into_iter().filter(is_tested);
        orders.filter(move |order| limit.is_none_or(|limit| *order < limit))
    }

    /// Returns the deploy plan in one line.
    pub fn answer(&self) -> String {
        let failed = || self.with_mark(Mark::Failed);
        if failed().any(|outcome| outcome.direction() == Direction::Upgrade) {
            return "not safe to deploy: the release fails even if no job is in flight".to_owned();
        }
        let Some(freest) = self.safe_orders().last() else {
            return "not safe to deploy while jobs are in flight".to_owned();
        };
        if let Some(reason) = self.obstacle() {
            return format!("no answer: {reason}");
        }
        let is_late = failed().any(|outcome| outcome.direction() == Direction::OldSchema);
        let plan = match freest {
            Order::Stop => "stop the old version before you deploy",
            Order::WorkersFirst => "deploy the workers first",
            Order::Rolling if is_late => "migrate before you deploy",
            Order::Rolling | Order::Unordered => "safe to deploy",
        };
        if failed().any(|outcome| outcome.direction() == Direction::Rollback) {
            format!("{plan}; no rollback")
        } else if freest >= Order::Rolling && !is_late {
            format!("{plan} and to roll back")
        } else {
            format!("{plan}; safe to roll back")
        }
    }

    /// Returns a row for each kind of message, with its worst result in each direction.
    pub fn table(&self) -> String {
        let is_used =
            |column: &Direction| self.tests().any(|test| test.outcome.direction() == *column);
        let columns: Vec<Direction> = COLUMNS.into_iter().filter(is_used).collect();
        let head =
            std::iter::once("job".to_owned()).chain(columns.iter().map(Direction::to_string));
        let mut table = comfy_table::Table::new();
        table
            .load_style(comfy_table::presets::NOTHING)
            .add_row(head);
        for job in self.jobs.iter().filter(|job| !job.outcomes.is_empty()) {
            let cells = columns.iter().map(|column| {
                let outcomes = job.outcomes.iter().filter(|one| one.direction() == *column);
                outcomes
                    .map(Mark::of)
                    .max()
                    .map_or("-", Mark::label)
                    .to_owned()
            });
            table.add_row(std::iter::once(self.label(job)).chain(cells));
        }
        table
            .column_iter_mut()
            .for_each(|column| _ = column.set_padding((0, 2)));
        if columns.is_empty() {
            String::new()
        } else {
            table.trim_fmt() + "\n"
        }
    }

    /// Names a kind of message by its jobs. The only kind of a manifest often has no name of its own.
    fn label(&self, job: &Judged) -> String {
        let jobs = short_list(&job.jobs);
        if jobs.is_empty() || job.kind.split('#').next() == Some(&jobs) {
            job.kind.clone()
        } else if self.jobs.len() == 1 && job.kind == "plain" {
            jobs
        } else {
            format!("{} ({jobs})", job.kind)
        }
    }

    /// Returns what the answer rests on, and what it does not cover.
    pub fn facts(&self) -> Vec<Fact> {
        let mut facts = Vec::new();
        let safe: Vec<&str> = self.safe_orders().map(Order::name).collect();
        if !safe.is_empty() && self.obstacle().is_none() {
            facts.push(Fact::new(
                "safe",
                format!("with --deploy {}", safe.join(", ")),
            ));
        }
        let migration = if self.migrates {
            "with a migration"
        } else {
            "without a migration"
        };
        let overlap = self.overlap();
        facts.push(Fact::new(
            "tested",
            format!("{migration}, and with an overlap of {overlap}"),
        ));
        let unchanged = self.jobs.iter().filter(|job| job.is_unchanged);
        let unchanged = short_list(unchanged.map(|job| &job.kind));
        if !unchanged.is_empty() {
            facts.push(Fact::new(
                "skipped",
                format!(
                    "{unchanged}: it uses nothing that differs, and a control run of each version agrees"
                ),
            ));
        }
        let mut gaps: IndexMap<&String, Vec<&String>> = IndexMap::new();
        for job in self.jobs {
            job.gaps
                .iter()
                .for_each(|gap| gaps.entry(gap).or_default().push(&job.kind));
        }
        let gaps = gaps
            .into_iter()
            .map(|(gap, kinds)| format!("{}: {gap}", short_list(kinds)));
        facts.extend(gaps.map(|gap| Fact::new("unchecked", gap)));
        facts
    }

    /// Returns all runs. A finding refers to them by their position.
    pub fn runs(&self) -> impl Iterator<Item = TestedRun<'a>> {
        self.tests().map(|Test { job, outcome }| TestedRun {
            job: self.label(job),
            outcome,
            result: Mark::of(outcome).label(),
            rerun: self.rerun(Some(&job.kind)),
        })
    }

    /// Returns one finding for each cause. Those that fail the run come first.
    pub fn findings(&self) -> Vec<FindingReport> {
        let mut causes: IndexMap<_, Vec<(usize, Test<'_>)>> = IndexMap::new();
        for (index, test) in self.tests().enumerate() {
            let Some(problem) = test.outcome.problems.first() else {
                continue;
            };
            let cause = match &test.outcome.exception {
                Some(exception) => (Some(exception.version), exception.key()),
                // A missing and a repeated request are the two sides of one change.
                None if !problem.address.is_empty() => (None, problem.address.clone()),
                None => (None, format!("{} {}", problem.symptom.id(), test.job.kind)),
            };
            let mark = Mark::of(test.outcome);
            causes.entry((mark, cause)).or_default().push((index, test));
        }
        // An exception that fails the deploy needs no warning for a run in which it does no harm.
        let failed = causes.iter().filter(|((mark, (version, _)), tests)| {
            let counts = tests.iter().any(|(_, test)| self.counts(test.outcome));
            *mark == Mark::Failed && version.is_some() && counts
        });
        let failed: Vec<_> = failed.map(|((_, cause), _)| cause.clone()).collect();
        for cause in failed {
            causes.shift_remove(&(Mark::Warning, cause));
        }
        let causes = causes.into_iter();
        let mut findings: Vec<_> = causes
            .map(|((mark, _), tests)| self.finding(mark, tests))
            .collect();
        findings.extend(self.packages_finding());
        findings.sort_by_key(|finding| {
            (
                finding.verdict == Exit::Passed,
                finding.severity == Severity::Warning,
            )
        });
        findings
    }

    fn finding(&self, mark: Mark, mut tests: Vec<(usize, Test<'_>)>) -> FindingReport {
        tests.sort_by_key(|(_, test)| (!self.counts(test.outcome), test.outcome.direction()));
        let (indexes, tests): (Vec<usize>, Vec<Test<'_>>) = tests.into_iter().unzip();
        let Test { job, outcome } = tests[0];
        let counts = self.counts(outcome);
        let mut verdict = match mark {
            _ if !counts => Exit::Passed,
            Mark::Warning if !self.gate.denies_warnings => Exit::Passed,
            Mark::Passed | Mark::Warning | Mark::Failed => Exit::Failed,
            Mark::Inconclusive => Exit::Inconclusive,
            Mark::Error => Exit::HarnessError,
        };
        let mut status = None;
        if let Some(accepted) = self.gate.accepted.filter(|_| verdict == Exit::Failed) {
            let counted = tests.iter().filter(|test| self.counts(test.outcome));
            let is_known = counted
                .flat_map(|test| entries(*test))
                .all(|entry| accepted.has(&entry));
            status = Some(if is_known { "known" } else { "new" }.to_owned());
            verdict = if is_known { Exit::Passed } else { verdict };
        }
        let name = |test: &Test<'_>| {
            let job = test
                .outcome
                .exception
                .as_ref()
                .and_then(|exception| exception.job.clone());
            let only = || match &test.job.jobs[..] {
                [only] => only.clone(),
                _ => test.job.kind.clone(),
            };
            job.unwrap_or_else(only)
        };
        let jobs: IndexSet<String> = tests.iter().map(name).collect();
        let addresses = tests.iter().flat_map(|test| &test.outcome.problems);
        let addresses = addresses.map(|problem| problem.address.clone());
        let addresses: IndexSet<String> = addresses.filter(|address| !address.is_empty()).collect();
        FindingReport {
            title: title(&name(&tests[0]), outcome),
            severity: if mark == Mark::Warning || !counts {
                Severity::Warning
            } else {
                Severity::Error
            },
            verdict,
            status,
            shape: None,
            owner: "application".to_owned(),
            details: self.details(&tests, &jobs),
            jobs: jobs.into_iter().collect(),
            state: addresses.into_iter().collect(),
            locations: Vec::new(),
            tests: indexes,
            rerun: self.rerun(Some(&job.kind)),
            with_fault: Diagram::default(),
            without_fault: Diagram::default(),
        }
    }

    fn details(&self, tests: &[Test<'_>], jobs: &IndexSet<String>) -> Vec<Fact> {
        let Test { job, outcome } = tests[0];
        let mut facts = Vec::new();
        if jobs.len() > 1 {
            facts.push(Fact::new("jobs", short_list(jobs)));
        }
        if let Some(exception) = &outcome.exception {
            let text = format!(
                "the {} `{}` prints {}",
                exception.version, exception.process, exception.error
            );
            facts.push(Fact::new("error", text));
        }
        // Runs with the same problems share their lines.
        let mut damage: IndexMap<String, IndexSet<String>> = IndexMap::new();
        for test in tests.iter().filter(|test| test.job.kind == job.kind) {
            let problems = test.outcome.problems.iter().take(MAX_PROBLEMS);
            let lines = problems.flat_map(|problem| problem.text.lines());
            let lines: String = lines.flat_map(|line| ["\n  ", line]).collect();
            damage
                .entry(lines)
                .or_default()
                .insert(test.outcome.run.to_string());
        }
        for (lines, runs) in damage {
            facts.push(Fact::new(
                "in",
                format!("{}:{lines}", Vec::from_iter(runs).join("; ")),
            ));
        }
        if outcome.keys.len() > 1 {
            facts.push(Fact::new(
                "keys",
                format!(
                    "`{}`",
                    Vec::from_iter(outcome.keys.clone()).join("`, then `")
                ),
            ));
        }
        facts.extend(
            self.remark(job, outcome)
                .map(|text| Fact::new("note", text)),
        );
        facts.extend(advice(outcome).map(|text| Fact::new("fix", text)));
        let history = outcome
            .history
            .as_ref()
            .and_then(|history| history.parent());
        facts.extend(history.map(|directory| Fact::new("files", directory.display().to_string())));
        facts
    }

    fn remark(&self, job: &Judged, outcome: &Outcome) -> Option<String> {
        let first = outcome.problems[0].symptom;
        let survives_restart = job
            .outcomes
            .iter()
            .any(|other| other.run.script == Script::OldRestarted && other.problems.is_empty());
        Some(match (&outcome.doubt, outcome.exposure) {
            (Some(Doubt::TestMessage), _) => "a test has enqueued this message itself, so this matters only if the application sends it too".to_owned(),
            (Some(Doubt::ReusedKey), _) => "the stub refuses other content for an idempotency key that it knows, so this matters only if the real service does too".to_owned(),
            (Some(Doubt::UnsharedFile(file)), _) => format!("one version has changed its own {file}, which the other one cannot see; point both to `${{scratch}}`"),
            (_, None) if !self.counts(outcome) => "this fails the run only with `--rollback`".to_owned(),
            _ if !self.counts(outcome) => format!("this cannot happen with `--deploy {}`", self.request.order.name()),
            _ if outcome.run.script == Script::NewSchema && survives_restart => {
                "an old process that starts after the migration does not fail".to_owned()
            }
            _ if outcome.run.script == Script::NewMessage && first == Symptom::Dead => {
                format!("the job dies before the overlap of {} ends", self.overlap())
            }
            _ => return None,
        })
    }

    fn packages_finding(&self) -> Option<FindingReport> {
        let files = short_list(self.unbuilt);
        let fix = "add a `build` to the manifest that installs the packages into the project, so that each version gets its own";
        (!files.is_empty()).then(|| FindingReport {
            title: format!("the old version has run with the packages of the new one, although {files} has changed"),
            severity: Severity::Warning,
            verdict: if self.gate.denies_warnings { Exit::Failed } else { Exit::Passed },
            status: None,
            shape: None,
            owner: "application".to_owned(),
            jobs: Vec::new(),
            state: Vec::new(),
            details: vec![Fact::new("fix", fix)],
            locations: Vec::new(),
            tests: Vec::new(),
            rerun: self.rerun(None),
            with_fault: Diagram::default(),
            without_fault: Diagram::default(),
        })
    }

    /// Returns the command that tests one `kind` of message again, or else all.
    pub fn rerun(&self, kind: Option<&String>) -> String {
        let request = self.request;
        let mut arguments = request.from.clone();
        arguments.extend(
            kind.filter(|_| self.jobs.len() > 1)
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

    /// Replaces the entries of the tested jobs in `file` with their current problems.
    pub fn accept(&self, file: &mut AcceptedRollout) {
        let is_tested = |kind: &String| self.jobs.iter().any(|job| job.kind == *kind);
        let is_whole = self.request.job_names.is_empty() && self.request.shard.is_none();
        file.rollout
            .retain(|entry| !is_whole && !is_tested(&entry.job));
        let tests = self.tests().filter(|test| {
            let mark = Mark::of(test.outcome);
            self.counts(test.outcome)
                && (mark == Mark::Failed || mark == Mark::Warning && self.gate.denies_warnings)
        });
        file.rollout.extend(tests.flat_map(entries));
    }
}

fn entries(test: Test<'_>) -> impl Iterator<Item = AcceptedProblem> {
    let Test { job, outcome } = test;
    outcome.problems.iter().map(move |problem| {
        let error = outcome
            .exception
            .as_ref()
            .filter(|_| problem.address.is_empty());
        let place = error.map_or_else(|| problem.address.clone(), Exception::key);
        AcceptedProblem {
            job: job.kind.clone(),
            run: outcome.direction(),
            // The file is committed, and the place can contain a secret.
            problem: with_current_masks(format!("{} {place}", problem.symptom.id()).trim_end()),
        }
    })
}

fn title(job: &str, outcome: &Outcome) -> String {
    let problem = &outcome.problems[0];
    let address = &problem.address;
    let what = match problem.symptom {
        _ if outcome.doubt == Some(Doubt::Harness) => {
            return format!("the harness has failed in a run of `{job}`");
        }
        Symptom::FailedMigration => {
            return "the migration fails on the data of the old version".to_owned();
        }
        Symptom::FailedStart => "a process does not start".to_owned(),
        Symptom::Refused => format!("the submission of `{job}` is refused"),
        Symptom::Dead => format!("`{job}` dies"),
        Symptom::Failing => format!("`{job}` keeps failing"),
        Symptom::Stranded => format!("`{job}` stays in the queue `{address}`"),
        Symptom::Discarded => format!("`{job}` fails and is discarded"),
        Symptom::Retried => format!("`{job}` fails and is retried"),
        Symptom::State(DeviationKind::Missing) => format!("`{job}` never writes `{address}`"),
        Symptom::State(DeviationKind::Extra) => format!("`{job}` writes `{address}` too often"),
        Symptom::State(DeviationKind::Wrong) => {
            format!("`{job}` writes a wrong value to `{address}`")
        }
        Symptom::State(DeviationKind::Blend) => {
            format!("`{job}` mixes both versions in `{address}`")
        }
    };
    let is_interrupted = matches!(outcome.run.cut, Cut::LostReply(_));
    let when = match outcome.direction() {
        Direction::Upgrade => "after the deploy",
        Direction::NewSchema => "when old processes meet the new schema",
        _ if outcome.run.script == Script::OldServer => {
            "when an old server submits it after the migration"
        }
        Direction::OldMessage if is_interrupted => {
            "when a new worker retries the job of an old one"
        }
        Direction::OldMessage => "when an old message meets the new workers",
        Direction::NewMessage => "when a new message meets the old workers",
        Direction::OldSchema => "when new processes meet the old schema",
        Direction::Rollback => "after a rollback",
    };
    format!("{what} {when}")
}

/// Returns the usual way to split the change over two releases.
fn advice(outcome: &Outcome) -> Option<String> {
    let problem = &outcome.problems[0];
    let address = &problem.address;
    let names_schema = |exception: &Exception| {
        let error = exception.error.to_lowercase();
        let is_named = ["column", "relation \"", "no such table"]
            .iter()
            .any(|word| error.contains(word));
        exception.version == Version::Old && is_named
    };
    // Without a new message, only the schema is new to the old version.
    let is_schema = outcome.direction() == Direction::NewSchema
        || outcome.run.script == Script::OldRestarted
        || outcome.exception.as_ref().is_some_and(names_schema);
    let text = match (outcome.direction(), problem.symptom) {
        _ if !problem.symptom.is_error() || outcome.doubt == Some(Doubt::Harness) => return None,
        (_, Symptom::FailedMigration) => "make the migration work on existing rows: add a column as nullable or with a default, and fill it before you constrain it".to_owned(),
        (Direction::Upgrade, _) => "make the new version work with the rows that the old one has written; `rehearse explore` shows whether it also fails without them".to_owned(),
        (Direction::OldSchema, _) => "release the migration first, and the code that uses it in the next release".to_owned(),
        _ if outcome.run.script == Script::OldServer => "old processes still write their rows as before: let this release accept both forms, and convert the rows in the next one".to_owned(),
        _ if is_schema => "first release code that works with both schemas, and names the columns that it reads; give a new column a default in the database, and drop or rename one only in the next release".to_owned(),
        (Direction::OldMessage, Symptom::Stranded) => format!("keep consuming `{address}` in this release, and stop in the next one, when it is empty"),
        (_, Symptom::Stranded) => format!("first release workers that consume `{address}`, and send to it in the next release"),
        _ if outcome.keys.len() == 1 => "let a retry repeat the request exactly, because it has the same idempotency key: put the new content into the job when it is enqueued, and send the old one for a job without it".to_owned(),
        _ if outcome.keys.len() > 1 => "let a retry keep its idempotency key: put the new key into the job when it is enqueued, and use the old one for a job without it".to_owned(),
        (_, Symptom::State(DeviationKind::Wrong)) => "keep the meaning of each field: first release workers that read a new field and fall back to the old one, and drop the old field in the next release".to_owned(),
        (Direction::OldMessage, _) => "let this release still handle the old name, arguments and rows of the job, and remove that in the next one, when no such job is left".to_owned(),
        _ => {
            let first = if outcome.exposure == Some(Order::Rolling) { "deploy the workers first, or " } else { "" };
            format!("{first}release workers that handle both forms of the job, and enqueue the new form only in the next release")
        }
    };
    Some(text)
}
