//! Runs an exploration from a Rust test.

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_explore::{ExploreError, repeat_suspects};
use rehearsal_gherkin::{Evidence, RunInfo, RunOptions};
use rehearsal_report::{Explored, RerunCommand, TestCommand, Tested, describe_errors};
use rehearsal_run::accepted::GateFiles;
use rehearsal_run::{Exit, Interrupt};
use rehearsal_verdict::gate::{AcceptedFindings, GatedRun};
use rehearsal_verdict::{Coverage, FaultKind, Finding, JudgeError, Outcome, Request, Summary};

use super::outcome::Verdict;
use crate::suite::Suite;
use crate::test_target::{self, Target};

/// Selects one test by its ID, like `--point`. The `rerun:` line of a failure sets it.
const POINT_VARIABLE: &str = "REHEARSE_POINT";

/// Selects the tests of an exploration. The defaults are those of `rehearse explore`.
#[derive(Clone, Debug, Default)]
#[must_use]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub struct ExploreOptions {
    faults: Option<Vec<FaultKind>>,
    processes: Vec<String>,
    messages: Option<u32>,
    pairs: Option<usize>,
    jobs: Option<usize>,
    every_time: bool,
    thorough: bool,
    real_time: bool,
    denies_warnings: bool,
    check: Option<PathBuf>,
    accept: Option<PathBuf>,
}

impl ExploreOptions {
    /// Creates options that inject the faults in [`FaultKind::DEFAULT`].
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the faults to inject, like `--fault`. [`FaultKind::ALL`] has all of them.
    pub fn faults(mut self, faults: impl IntoIterator<Item = FaultKind>) -> Self {
        self.faults = Some(faults.into_iter().collect());
        self
    }

    /// Tests only this process, like `--process`. Call it again to add another one.
    pub fn process(mut self, name: impl Into<String>) -> Self {
        self.processes.push(name.into());
        self
    }

    /// Sets the number of messages in each test, like `--messages`. The default is 1, or 3 for
    /// [`FaultKind::Terminate`].
    pub fn messages(mut self, count: u32) -> Self {
        self.messages = Some(count);
        self
    }

    /// Also tests up to `count` pairs of faults, like `--depth 2 --pairs COUNT`.
    pub fn pairs(mut self, count: usize) -> Self {
        self.pairs = Some(count);
        self
    }

    /// Injects each fault on every attempt instead of once, like `--times every`.
    pub fn every_time(mut self) -> Self {
        self.every_time = true;
        self
    }

    /// Tests every call and takes no shortcuts, like `--thorough`.
    pub fn thorough(mut self) -> Self {
        self.thorough = true;
        self
    }

    /// Waits for timers instead of skipping idle time, like `--real-time`.
    pub fn real_time(mut self) -> Self {
        self.real_time = true;
        self
    }

    /// Fails for a warning as for an error, like `--deny warnings`.
    pub fn deny_warnings(mut self) -> Self {
        self.denies_warnings = true;
        self
    }

    /// Fails only for findings that the accepted `file` lacks, like `--check FILE`. A relative path starts at
    /// the current directory, which is the package's in a Cargo test.
    pub fn check(mut self, file: impl Into<PathBuf>) -> Self {
        self.check = Some(file.into());
        self
    }

    /// Saves the findings to the accepted `file`, like `--accept FILE`. This does not change the verdict. Together
    /// with [`Self::check`], the file is saved only if the check passes.
    pub fn accept(mut self, file: impl Into<PathBuf>) -> Self {
        self.accept = Some(file.into());
        self
    }

    /// Sets the number of tests that run in parallel, like `--jobs`. The default is two per core.
    pub fn jobs(mut self, count: usize) -> Self {
        self.jobs = Some(count);
        self
    }

    /// Returns the arguments of `rehearse explore` that choose the same tests.
    fn describe_selection(&self, point: Option<&str>) -> Vec<String> {
        let faults = self.faults.as_ref().map(|faults| {
            let names: Vec<_> = faults.iter().map(ToString::to_string).collect();
            format!("--fault={}", names.join(","))
        });
        let arguments = [
            faults,
            self.pairs.map(|_| "--depth=2".to_owned()),
            self.pairs.map(|count| format!("--pairs={count}")),
            self.messages.map(|count| format!("--messages={count}")),
            self.every_time.then(|| "--times=every".to_owned()),
            self.thorough.then(|| "--thorough".to_owned()),
            self.real_time.then(|| "--real-time".to_owned()),
            point.map(|id| format!("--point={id}")),
        ];
        let processes = self
            .processes
            .iter()
            .map(|name| format!("--process={name}"));
        processes.chain(arguments.into_iter().flatten()).collect()
    }

    /// Adds these options to `request`. `point` is the ID of the only test to run.
    fn apply(&self, mut request: Request, point: Option<String>) -> Result<Request, &'static str> {
        request.fault_kinds = FaultKind::defaults(self.every_time).collect();
        if let Some(faults) = &self.faults {
            let selected = FaultKind::ALL
                .into_iter()
                .filter(|kind| faults.contains(kind));
            request.fault_kinds = selected.collect();
        }
        if request.fault_kinds.is_empty() {
            return Err("`faults` must have at least one fault");
        }
        if self
            .messages
            .is_some_and(|count| NonZeroU32::new(count).is_none())
        {
            return Err("`messages` must be at least 1");
        }
        let jobs = self
            .jobs
            .map_or_else(|| Some(RunOptions::default_jobs()), NonZeroUsize::new);
        Ok(Request {
            processes: self
                .processes
                .iter()
                .map(|name| name.as_str().into())
                .collect(),
            messages: self.messages,
            // Only the ID of a pair contains `-`. If `point` selects a single fault, skip the
            // pairs.
            pairs: self
                .pairs
                .filter(|_| point.as_ref().is_none_or(|id| id.contains('-'))),
            jobs: jobs.ok_or("`jobs` must be at least 1")?,
            every: self.every_time,
            thorough: self.thorough,
            real_time: self.real_time,
            point,
            ..request
        })
    }
}

/// The results of an exploration.
#[derive(Clone, Debug)]
pub struct Exploration {
    exit: Exit,
    findings: Vec<Finding>,
    tests: Vec<Outcome>,
    coverage: Coverage,
    summary: String,
}

impl Exploration {
    /// Returns the verdict, which corresponds to the exit code of `rehearse explore`.
    pub fn verdict(&self) -> Verdict {
        Verdict::of(self.exit)
    }

    /// Returns the bugs that the tests found, each once. Errors come before warnings.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Returns the result of each test, ordered by process and call. The list is empty if the
    /// exploration ended early, for example because the system fails even without faults.
    pub fn tests(&self) -> &[Outcome] {
        &self.tests
    }

    /// Returns the tests in which the system violated an invariant.
    pub fn failures(&self) -> Vec<&Outcome> {
        let tests = self.tests.iter();
        tests.filter(|test| test.mark.is_failure()).collect()
    }

    /// Returns what was compared, and what could not be tested.
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Returns the results as `rehearse explore` prints them. The wording is not stable.
    pub fn summary(&self) -> &str {
        &self.summary
    }

    pub(super) fn exit(&self) -> Exit {
        self.exit
    }

    /// Returns an exploration that could not start.
    pub(super) fn invalid(summary: String) -> Self {
        Self {
            exit: Exit::Invalid,
            findings: Vec::new(),
            tests: Vec::new(),
            coverage: Coverage::default(),
            summary,
        }
    }

    /// Explores `suite` and writes the reports. `test_command` runs the calling test again.
    pub(super) fn run(
        suite: Suite,
        target: &Target,
        options: &ExploreOptions,
        test_command: &str,
        interrupt: &Interrupt,
    ) -> Self {
        let suite = match suite.with_samples() {
            Ok(suite) => Arc::new(suite),
            Err(error) => return Self::invalid(error.to_string()),
        };
        let started = Instant::now();
        let is_complete = false;
        let point = std::env::var(POINT_VARIABLE)
            .ok()
            .filter(|id| !id.is_empty());
        // A single test is for looking at one result, and says nothing about the others.
        let [check, accept] = [&options.check, &options.accept]
            .map(|file| file.as_deref().filter(|_| point.is_none()));
        let files = match GateFiles::<AcceptedFindings>::open(check, accept) {
            Ok(files) => files,
            Err(error) => return Self::invalid(error.to_string()),
        };
        let selection = options.describe_selection(point.as_deref());
        let (run, _directory) = test_target::new_run(target, &*suite, &selection, is_complete);
        let accepted = files.accepted.as_ref();
        let (finished, mut evidence) =
            explore(&suite, &run, options, accepted, point.clone(), interrupt);
        let explored = finished.as_ref().map(|finished| &finished.exploration);
        let gated = finished.as_ref().map(|finished| finished.gated(options));
        let report = gated.map(|gated| Explored {
            summary: Summary::new(gated.plan, gated.outcomes)
                .with_denied_warnings(options.denies_warnings)
                .with_gate(accepted.map(|accepted| accepted.check(&gated))),
            rerun: TestCommand::Test {
                variable: POINT_VARIABLE,
                command: test_command.to_owned(),
            },
        });
        // Save the results, and build the summary: `text` describes the tests, and `lines` has the
        // notes and problems that follow it.
        let sql = SqlDetail::Short;
        let mut text = String::new();
        if let Some((report, explored)) = report.as_ref().zip(explored) {
            text = report.text(&explored.effort, sql);
            let saved = report.save(&explored.effort, &run.directory).err();
            evidence
                .extend(saved.map(|error| Evidence::new(Exit::HarnessError, error.to_string())));
        }
        let only = |id| format!("note: only one test ran, because {POINT_VARIABLE} is `{id}`");
        let mut lines = Vec::from_iter(point.map(only));
        for problem in &evidence {
            lines.push(sql.format_text(&problem.message));
            lines.extend(problem.help.iter().map(|help| format!("help: {help}")));
        }
        let summary = report.as_ref().map(|report| &report.summary);
        let gate = summary.and_then(Summary::gate).into_iter();
        let changes = gate.flat_map(|gate| &gate.lines);
        lines.extend(changes.map(|(status, line)| format!("{status}: {line}")));
        let is_complete = evidence.is_empty()
            && summary.is_some_and(|summary| summary.shortfall().is_none())
            && gated.is_some_and(|gated| !gated.has_harness_error());
        // Write the reports. Their results also decide the exit code.
        let manifest = &suite.manifest().path;
        let tested = report
            .as_ref()
            .map_or_else(Tested::nothing, Explored::tested);
        let results = tested.into_results(&run, manifest, evidence, started.elapsed());
        let rerun = RerunCommand::Recorded(Arc::new(results.rerun.clone()));
        let mut reports = test_target::report_options(target, rerun).into_reports(&run);
        results.replay(&mut reports);
        let mut exit = if reports.errors().is_empty() {
            lines.push(format!(
                "report: {}",
                run.directory.join("report.html").display()
            ));
            results.result.exit
        } else {
            // A test that expects a failure must not pass without its report.
            lines.extend(describe_errors(reports.errors()));
            Exit::HarnessError
        };
        let update = |file: &mut AcceptedFindings| gated.iter().for_each(|run| file.accept(run));
        match files.accept(exit, is_complete, update) {
            Ok(acceptance) => lines.extend(acceptance.as_ref().map(ToString::to_string)),
            Err(error) => {
                lines.push(error.to_string());
                exit = Exit::HarnessError;
            }
        }
        let findings = report.map_or_default(|report| report.summary.into_findings());
        let explored = finished.map(|finished| finished.exploration);
        let explored = explored.map(|explored| (explored.outcomes, explored.plan.coverage));
        let (tests, coverage) = explored.unwrap_or_default();
        Self {
            exit,
            findings,
            tests,
            coverage,
            summary: printable(&(text + &lines.join("\n"))),
        }
    }
}

/// An exploration, with the tests that the gate has repeated.
struct Finished {
    request: Request,
    exploration: rehearsal_explore::Exploration,
    repeated: Vec<Outcome>,
}

impl Finished {
    fn gated(&self, options: &ExploreOptions) -> GatedRun<'_> {
        let exploration = &self.exploration;
        GatedRun {
            repeated: &self.repeated,
            denies_warnings: options.denies_warnings,
            ..GatedRun::new(&exploration.plan, &exploration.outcomes, &self.request)
        }
    }
}

/// Returns the results, if there are any, and the problems that belong to no test.
fn explore(
    suite: &Arc<Suite>,
    run: &Arc<RunInfo>,
    options: &ExploreOptions,
    accepted: Option<&AcceptedFindings>,
    point: Option<String>,
    interrupt: &Interrupt,
) -> (Option<Finished>, Vec<Evidence>) {
    let to_evidence = |error: ExploreError| Evidence {
        help: error.help(),
        ..Evidence::new(
            accepted.map_or(error.exit(), |_| error.exit_of_gate()),
            error.to_string(),
        )
    };
    let request = Request {
        seed: run.seed,
        ..Request::new(run.id.to_string(), run.directory.clone())
    };
    let request = match options.apply(request, point) {
        Ok(request) => request,
        Err(problem) => {
            let message = format!("invalid `ExploreOptions`: {problem}");
            return (None, vec![Evidence::new(Exit::Invalid, message)]);
        }
    };
    if let Err(error) = JudgeError::check_processes(&request.processes, suite.manifest()) {
        return (None, vec![to_evidence(error.into())]);
    }
    let (result, failure) = suite.with_environment(
        run,
        interrupt,
        |_| {},
        |shared| {
            let exploration =
                rehearsal_explore::explore(shared, &request, None, interrupt, &mut |_| {})?;
            let mut finished = Finished {
                request: request.clone(),
                exploration,
                repeated: Vec::new(),
            };
            if let Some(accepted) = accepted {
                let run = finished.gated(options);
                finished.repeated =
                    repeat_suspects(shared, &request, accepted, run, interrupt, &mut |_| {});
            }
            Ok(finished)
        },
    );
    let mut evidence = Vec::from_iter(failure);
    let explored = result.and_then(|result| {
        result
            .map_err(|error| evidence.push(to_evidence(error)))
            .ok()
    });
    // An interrupted run must not pass, whichever phase the interrupt hit.
    if interrupt.is_raised() && evidence.is_empty() {
        evidence.push(to_evidence(ExploreError::Interrupted));
    }
    (explored, evidence)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(options: &ExploreOptions, point: Option<&str>) -> Result<Request, &'static str> {
        options.apply(
            Request::new(String::new(), PathBuf::new()),
            point.map(str::to_owned),
        )
    }

    #[test]
    fn rejects_options_that_would_test_nothing() {
        let new = ExploreOptions::new;
        assert_eq!(
            request(&new(), None).unwrap().fault_kinds,
            FaultKind::DEFAULT
        );
        for options in [new().faults([]), new().messages(0), new().jobs(0)] {
            assert!(request(&options, None).is_err(), "{options:?}");
        }
    }

    #[test]
    fn tests_each_fault_once() {
        let faults = [FaultKind::Rejected, FaultKind::Kill, FaultKind::Rejected];
        let request = request(&ExploreOptions::new().faults(faults), None).unwrap();
        assert_eq!(request.fault_kinds, [FaultKind::Kill, FaultKind::Rejected]);
    }

    #[test]
    fn rerun_of_a_single_fault_tests_no_pairs() {
        let pairs = |point| {
            request(&ExploreOptions::new().pairs(5), point)
                .unwrap()
                .pairs
        };
        assert_eq!(
            [None, Some("ab"), Some("ab-cd")].map(pairs),
            [Some(5), None, Some(5)]
        );
    }
}
