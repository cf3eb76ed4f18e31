//! Turns the outcomes of a rollout into a deploy plan and one finding for each cause.

use indexmap::{IndexMap, IndexSet};
use rehearsal_core::duration::describe;
use rehearsal_core::text::short_list;
use rehearsal_manifest::Version;
use rehearsal_run::Exit;

use super::judge::{Doubt, Judged, Outcome};
use super::problem::{Exception, Symptom};
use super::recording::Request;
use super::run::{Cut, Direction, Order, Script};
use crate::cause::Owner;
use crate::compare::DeviationKind;
use crate::compare::with_current_masks;
use crate::finding::Severity;
use crate::report::gate::{AcceptedFindings, AcceptedProblem, Status};
use crate::report::reported::{Basis, ReportedFinding, RolloutBasis, SharedProblems};

/// A finding shows this many problems of each run.
const MAX_PROBLEMS: usize = 3;

/// The options that decide which findings fail a run.
#[derive(Clone, Copy, Default)]
pub struct Gate<'a> {
    pub accepted: Option<&'a AcceptedFindings>,
    pub denies_warnings: bool,
}

/// The result of one run in a word. A later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mark {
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
}

/// One run with the kind of its message.
#[derive(Clone, Copy)]
struct Test<'a> {
    job: &'a Judged,
    outcome: &'a Outcome,
}

/// One run as a report shows it.
pub struct TestedRun<'a> {
    pub job: &'a Judged,
    pub outcome: &'a Outcome,
    pub mark: Mark,
}

/// What the answer of a rollout rests on, and what it does not cover.
pub struct Coverage<'a> {
    /// The orders in which the release is shown to be safe.
    pub safe: Vec<Order>,
    pub migrates: bool,
    /// For how long both versions have run side by side.
    pub overlap: String,
    /// The kinds of message that use nothing which differs between the versions.
    pub unchanged: Vec<&'a String>,
    /// What was not checked, and for which kinds of message.
    pub gaps: IndexMap<&'a String, Vec<&'a String>>,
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

    /// Names a kind of message by its jobs. The only kind of a manifest often has no name of its own.
    pub fn name(&self, job: &Judged) -> String {
        let jobs = short_list(&job.jobs);
        if jobs.is_empty() || job.kind.split('#').next() == Some(&jobs) {
            job.kind.clone()
        } else if self.jobs.len() == 1 && job.kind == "plain" {
            jobs
        } else {
            format!("{} ({jobs})", job.kind)
        }
    }

    pub fn coverage(&self) -> Coverage<'a> {
        let mut gaps: IndexMap<&String, Vec<&String>> = IndexMap::new();
        for job in self.jobs {
            for gap in &job.gaps {
                gaps.entry(gap).or_default().push(&job.kind);
            }
        }
        let unchanged = self.jobs.iter().filter(|job| job.is_unchanged);
        Coverage {
            safe: self
                .safe_orders()
                .filter(|_| self.obstacle().is_none())
                .collect(),
            migrates: self.migrates,
            overlap: self.overlap(),
            unchanged: unchanged.map(|job| &job.kind).collect(),
            gaps,
        }
    }

    /// Returns all runs. A finding refers to them by their position.
    pub fn runs(&self) -> impl Iterator<Item = TestedRun<'a>> + use<'a> {
        self.tests().map(|Test { job, outcome }| TestedRun {
            job,
            outcome,
            mark: Mark::of(outcome),
        })
    }

    /// Returns one finding for each cause. Those that fail the run come first.
    pub fn findings(&self) -> Vec<ReportedFinding<'static>> {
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

    fn finding(&self, mark: Mark, mut tests: Vec<(usize, Test<'_>)>) -> ReportedFinding<'static> {
        tests.sort_by_key(|(_, test)| (!self.counts(test.outcome), test.outcome.direction()));
        let (indexes, tests): (Vec<usize>, Vec<Test<'_>>) = tests.into_iter().unzip();
        let outcome = tests[0].outcome;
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
                .all(|entry| accepted.has_problem(&entry));
            status = Some(if is_known { Status::Known } else { Status::New });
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
        ReportedFinding {
            title: title(&name(&tests[0]), outcome),
            severity: if mark == Mark::Warning || !counts {
                Severity::Warning
            } else {
                Severity::Error
            },
            verdict,
            status,
            shape: None,
            owner: Owner::Application,
            jobs: jobs.into_iter().collect(),
            state: addresses.into_iter().collect(),
            tests: indexes,
            basis: Basis::Rollout(Box::new(self.basis(&tests))),
        }
    }

    fn basis(&self, tests: &[Test<'_>]) -> RolloutBasis {
        let Test { job, outcome } = tests[0];
        let mut runs: IndexMap<Vec<String>, IndexSet<String>> = IndexMap::new();
        for test in tests.iter().filter(|test| test.job.kind == job.kind) {
            let problems = test.outcome.problems.iter().take(MAX_PROBLEMS);
            let problems = problems.map(|problem| problem.text.clone()).collect();
            runs.entry(problems)
                .or_default()
                .insert(test.outcome.run.to_string());
        }
        let problems = runs.into_iter().map(|(problems, runs)| SharedProblems {
            runs: runs.into_iter().collect(),
            problems,
        });
        let exception = outcome.exception.clone();
        let keys = outcome.keys.iter().filter(|_| outcome.keys.len() > 1);
        let history = outcome.history.as_ref();
        RolloutBasis {
            exception: exception
                .map(|exception| (exception.version, exception.process, exception.error)),
            problems: problems.collect(),
            changed_keys: keys.cloned().collect(),
            remark: self.remark(job, outcome),
            fix: advice(outcome),
            directory: history.and_then(|history| Some(history.parent()?.to_owned())),
        }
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

    fn packages_finding(&self) -> Option<ReportedFinding<'static>> {
        let files = short_list(self.unbuilt);
        let fix = "add a `build` to the manifest that installs the packages into the project, so that each version gets its own";
        (!files.is_empty()).then(|| ReportedFinding {
            title: format!("the old version has run with the packages of the new one, although {files} has changed"),
            severity: Severity::Warning,
            verdict: if self.gate.denies_warnings { Exit::Failed } else { Exit::Passed },
            status: None,
            shape: None,
            owner: Owner::Application,
            jobs: Vec::new(),
            state: Vec::new(),
            tests: Vec::new(),
            basis: Basis::Rollout(Box::new(RolloutBasis {
                fix: Some(fix.to_owned()),
                ..RolloutBasis::default()
            })),
        })
    }

    /// Replaces the entries of the tested jobs in `file` with their current problems.
    pub fn accept(&self, file: &mut AcceptedFindings) {
        let is_tested = |kind: &String| self.jobs.iter().any(|job| job.kind == *kind);
        let is_whole = self.request.job_names.is_empty() && self.request.shard.is_none();
        let problems = file.problems_mut();
        problems.retain(|entry| !is_whole && !is_tested(&entry.job));
        let tests = self.tests().filter(|test| {
            let mark = Mark::of(test.outcome);
            self.counts(test.outcome)
                && (mark == Mark::Failed || mark == Mark::Warning && self.gate.denies_warnings)
        });
        problems.extend(tests.flat_map(entries));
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
