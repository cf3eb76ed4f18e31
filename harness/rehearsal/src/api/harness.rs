//! The entry points for running feature files and plain Rust tests under `cargo test`.

use std::env;
use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, Location};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures::FutureExt as _;
use miette::{IntoDiagnostic as _, Report, miette};
use rehearsal_core::normalized::SqlDetail;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{
    FeatureText, Listener as _, Parameters, Plan, Problems, Project as _, RunOptions, RunResult,
    StepDefinition, StepLibrary,
};
use rehearsal_manifest::Manifest;
use rehearsal_report::RerunCommand;
use rehearsal_report::diagnostic::diagnostic;
use rehearsal_report::terminal::color::Painter;
use rehearsal_report::terminal::results::format_scenario;
use rehearsal_run::Interrupt;

#[cfg(feature = "explore")]
use super::explore::{Exploration, ExploreOptions};
use super::handle::{Rehearsal, serve};
use super::outcome::{Outcome, Verdict};
use crate::steps::{ScenarioWorld, Step};
use crate::suite::{Machine, Suite};
#[cfg(feature = "explore")]
use crate::test_target::ExploreTest;
use crate::test_target::{self, Target};

/// A plain Rust test runs as a scenario with a single step. This is the text of that step.
const TEST_STEP: &str = "the test runs";

/// Runs rehearsals of one manifest under `cargo test` or nextest.
///
/// Relative paths are resolved against the working directory, which Cargo sets to the package root.
#[derive(Clone, Debug)]
#[must_use = "a harness does nothing until you call `test`, `explore` or `run_features`"]
pub struct Harness {
    manifest: PathBuf,
    target: Target,
    programs: Vec<PathBuf>,
    #[cfg(feature = "explore")]
    exploration: Option<ExploreOptions>,
}

impl Harness {
    /// Creates a harness for a `rehearsal.yaml`. The file is read when a test runs.
    pub fn new(manifest: impl Into<PathBuf>) -> Self {
        Self {
            manifest: manifest.into(),
            target: Target::new(target_name(), ""),
            programs: Vec::new(),
            #[cfg(feature = "explore")]
            exploration: None,
        }
    }

    /// Sets the directory for reports and histories. The default is `reports`.
    pub fn reports(mut self, directory: impl Into<PathBuf>) -> Self {
        self.target.reports = directory.into();
        self
    }

    /// Sets the seed for all random choices. The default is 1.
    pub fn seed(mut self, seed: u64) -> Self {
        self.target.seed = seed;
        self
    }

    /// Adds the directory of `program` to the front of `PATH` for the system's processes. This lets
    /// the manifest name a binary that Cargo built. For example, pass
    /// `env!("CARGO_BIN_EXE_worker")`.
    pub fn program(mut self, program: impl Into<PathBuf>) -> Self {
        let mut directory = program.into();
        directory.pop();
        self.programs.push(directory);
        self
    }

    /// Makes [`Harness::run_features`] run one more test after the scenarios. The test is named
    /// `explore`, and passes if [`Harness::explore`] would.
    ///
    /// ```no_run
    /// use rehearsal::Harness;
    /// use rehearsal::explore::ExploreOptions;
    ///
    /// fn main() -> std::process::ExitCode {
    ///     Harness::new("rehearsal.yaml")
    ///         .with_exploration(ExploreOptions::new())
    ///         .run_features("features")
    /// }
    /// ```
    #[cfg(feature = "explore")]
    pub fn with_exploration(mut self, options: ExploreOptions) -> Self {
        self.exploration = Some(options);
        self
    }

    /// Runs each scenario in the `features` directory as one test. Call this from the `main`
    /// function of a test target that has `harness = false` in `Cargo.toml`. This method accepts
    /// libtest's command-line arguments and returns the same exit codes as `rehearse`.
    ///
    /// `--tags EXPRESSION` or `REHEARSE_TAGS` selects scenarios by tag. `--check` validates the
    /// selected scenarios without running them.
    ///
    /// ```no_run
    /// fn main() -> std::process::ExitCode {
    ///     rehearsal::Harness::new("rehearsal.yaml").run_features("features")
    /// }
    /// ```
    #[must_use = "return the exit code from `main`"]
    pub fn run_features(&self, features: impl Into<PathBuf>) -> ExitCode {
        self.run_target(features.into(), Vec::new)
    }

    /// Like [`Harness::run_features`], but adds the custom steps of the `cucumber::World` type `W`.
    ///
    /// Each scenario gets a new `W` before its first custom step. A step that panics or returns
    /// `Err` fails the scenario. If a line in a feature file matches several step definitions, an
    /// error is reported before any scenario runs.
    ///
    /// ```no_run
    /// use cucumber::then;
    /// use rehearsal::{Harness, Rehearsal};
    ///
    /// #[derive(Debug, Default, cucumber::World)]
    /// struct Shop {
    ///     rehearsal: Rehearsal,
    /// }
    ///
    /// impl AsMut<Rehearsal> for Shop {
    ///     fn as_mut(&mut self) -> &mut Rehearsal {
    ///         &mut self.rehearsal
    ///     }
    /// }
    ///
    /// #[then(expr = "{int} parcels exist")]
    /// async fn parcels_exist(shop: &mut Shop, count: usize) {
    ///     let rows = shop.rehearsal.query("database", "select * from parcels").await;
    ///     assert_eq!(rows.len(), count);
    /// }
    ///
    /// fn main() -> std::process::ExitCode {
    ///     Harness::new("rehearsal.yaml").run_features_with::<Shop>("features")
    /// }
    /// ```
    #[must_use = "return the exit code from `main`"]
    #[cfg(feature = "custom-steps")]
    pub fn run_features_with<W>(&self, features: impl Into<PathBuf>) -> ExitCode
    where
        W: cucumber::codegen::WorldInventory + AsMut<Rehearsal>,
    {
        self.run_target(features.into(), super::custom_steps::collect::<W>)
    }

    /// Runs `body` as one rehearsal. Afterward, the harness waits until the system is idle, applies
    /// the checker's rules, writes the reports and removes the deployment.
    ///
    /// This function blocks. `body` runs on its own thread and Tokio runtime, so you can call this
    /// function from both `#[test]` and `#[tokio::test]`. The time limit for `body` is
    /// `limits.scenario`.
    ///
    /// ```no_run
    /// use rehearsal::{Fault, Harness};
    ///
    /// Harness::new("rehearsal.yaml").test(async |rehearsal| {
    ///     rehearsal.declare("M1 to M3").await;
    ///     rehearsal.inject(Fault::kill("worker", "packed")).await;
    ///     rehearsal.submit("M1 to M3").await;
    ///     assert_eq!(rehearsal.total("left in queue").await, 0);
    /// });
    /// ```
    ///
    /// # Panics
    ///
    /// Panics unless the verdict is [`Verdict::Passed`].
    #[track_caller]
    pub fn test(&self, body: impl AsyncFnOnce(&mut Rehearsal) + Send + 'static) {
        self.test_expecting(Verdict::Passed, body);
    }

    /// Like [`Harness::test`], but expects `verdict`. Use it to reproduce a known bug, for example.
    ///
    /// # Panics
    ///
    /// Panics if the verdict is different, the manifest is invalid or `body` panics. To expect a wrong
    /// value, check it with a step through [`Rehearsal::run_steps`].
    #[track_caller]
    pub fn test_expecting(
        &self,
        verdict: Verdict,
        body: impl AsyncFnOnce(&mut Rehearsal) + Send + 'static,
    ) -> Outcome {
        let body = Mutex::new(Some(body));
        let step = StepDefinition::when(TEST_STEP).example(format!("When {TEST_STEP}"));
        let panicked = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&panicked);
        let step = step.run(async move |world: &mut ScenarioWorld| {
            let body = body.lock().unwrap_or_else(PoisonError::into_inner).take();
            let body = body.expect("the scenario runs once");
            let run = async |mut handle| {
                let finished = AssertUnwindSafe(async { body(&mut handle).await }).catch_unwind();
                if let Err(panic) = finished.await {
                    flag.store(true, Ordering::Relaxed);
                    std::panic::resume_unwind(panic);
                }
            };
            serve(world, run).await
        });
        let outcome = self.run_test(verdict, step);
        // A bug in the test, such as a failed `unwrap`, looks just like a failed assertion.
        assert!(
            !panicked.load(Ordering::Relaxed),
            "the test panicked, which never counts as the expected verdict {verdict:?}: {}",
            outcome.reasons().join("\n")
        );
        outcome
    }

    /// Finds the crash points of the system, injects a fault at each one in its own deployment, and
    /// compares the final state with that of fault-free runs. It also writes the reports.
    ///
    /// This function blocks. You can call it from both `#[test]` and `#[tokio::test]`. If the
    /// environment variable `REHEARSE_POINT` holds the ID of a test, only that test runs.
    ///
    /// ```no_run
    /// use rehearsal::Harness;
    /// use rehearsal::explore::{ExploreOptions, FaultKind};
    ///
    /// let options = ExploreOptions::new().faults([FaultKind::Kill, FaultKind::LostReply]);
    /// let exploration = Harness::new("rehearsal.yaml").explore(&options);
    /// assert!(exploration.coverage().is_complete());
    /// ```
    ///
    /// # Panics
    ///
    /// Panics unless the verdict is [`Verdict::Passed`]. The message has the failures.
    #[track_caller]
    #[cfg(feature = "explore")]
    pub fn explore(&self, options: &ExploreOptions) -> Exploration {
        self.explore_expecting(Verdict::Passed, options)
    }

    /// Like [`Harness::explore`], but expects `verdict`. Use it to examine the failures of a system
    /// with a known bug.
    ///
    /// # Panics
    ///
    /// Panics if the verdict is different.
    #[track_caller]
    #[cfg(feature = "explore")]
    pub fn explore_expecting(&self, verdict: Verdict, options: &ExploreOptions) -> Exploration {
        let command = rerun_command(&test_name());
        let exploration =
            outside_runtime(|| self.run_exploration(options, &command, &Interrupt::new()));
        assert!(
            exploration.verdict() == verdict,
            "expected the verdict {verdict:?}, got {:?}\n{}",
            exploration.verdict(),
            exploration.summary()
        );
        exploration
    }

    #[cfg(feature = "explore")]
    fn run_exploration(
        &self,
        options: &ExploreOptions,
        command: &str,
        interrupt: &Interrupt,
    ) -> Exploration {
        match self.suite() {
            Ok(suite) => Exploration::run(suite, &self.target, options, command, interrupt),
            Err(report) => Exploration::invalid(diagnostic(&report, false, None)),
        }
    }

    #[track_caller]
    fn run_test(&self, expected: Verdict, step: Step) -> Outcome {
        let caller = Location::caller();
        let name = test_name();
        let rerun_command = RerunCommand::Recorded(Arc::new(vec![rerun_command(&name)]));
        let result = match outside_runtime(|| self.run_step(step, &name, caller, &rerun_command)) {
            Ok(result) => result,
            Err(report) => panic!("{}", diagnostic(&report, false, None)),
        };
        let outcome = Outcome::new(&result);
        let verdict = outcome.verdict();
        assert!(
            verdict == expected,
            "expected the verdict {expected:?}, got {verdict:?}\n{}",
            describe(&result, &rerun_command)
        );
        outcome
    }

    /// Runs a scenario that consists of `step`, through the same runner as a feature file.
    fn run_step(
        &self,
        step: Step,
        name: &str,
        caller: &Location<'_>,
        rerun_command: &RerunCommand,
    ) -> Result<RunResult, Report> {
        let suite = Arc::new(self.suite()?);
        // Add blank lines until the step has the same line number as the calling Rust code. Reports
        // and CI annotations then point to the test.
        let padding = "\n".repeat(caller.line().saturating_sub(3) as usize);
        let text = format!("Feature: Rust tests\n{padding}Scenario: {name}\nWhen {TEST_STEP}\n");
        let feature = gherkin::read(&FeatureText::new(caller.file(), &text));
        let feature = feature.map_err(|problems| Problems { problems })?;
        let library = StepLibrary::new(Parameters::new()).with([step]);
        let library = library.compile().into_diagnostic()?;
        let plan = Plan::new(&feature.scenarios, &library, self.target.seed)?;
        let is_complete = false;
        let (run, _directory) =
            test_target::new_run(&self.target, &*suite, &[name.to_owned()], is_complete);
        let mut limits = suite.limits();
        limits.step = limits.scenario;
        let options = RunOptions::new(Some(NonZeroUsize::MIN), limits);
        let mut reports =
            test_target::report_options(&self.target, rerun_command.clone()).into_reports(&run);
        let mut listener = |event: &_| reports.event(event);
        let result = gherkin::rehearse(
            &suite,
            &plan,
            &run,
            options,
            &Interrupt::new(),
            &mut listener,
        );
        match reports.errors().first() {
            Some(error) => Err(miette!("{error}")),
            None => Ok(result),
        }
    }

    fn run_target(&self, features: PathBuf, custom_steps: fn() -> Vec<Step>) -> ExitCode {
        #[cfg(feature = "explore")]
        let exploration = self.exploration.clone().map(|options| {
            let harness = self.clone();
            let target = &self.target.name;
            let command = format!(
                "cargo test --test {target} -- --exact {}",
                ExploreTest::NAME
            );
            ExploreTest::new(move |interrupt| {
                let exploration = harness.run_exploration(&options, &command, interrupt);
                (exploration.exit(), exploration.summary().to_owned())
            })
        });
        let target = Target {
            features,
            #[cfg(feature = "explore")]
            exploration,
            ..self.target.clone()
        };
        test_target::main(&target, || Ok(self.suite()?.with_steps(custom_steps)))
    }

    fn suite(&self) -> Result<Suite, Report> {
        let program = env::current_exe()
            .map_err(|error| miette!("cannot find the test executable: {error}"))?;
        let mut machine = Machine::with_program(program);
        if !self.programs.is_empty() {
            let path = machine.variables.entry("PATH".into()).or_default();
            let directories = self.programs.iter().cloned().chain(env::split_paths(path));
            *path = env::join_paths(directories).into_diagnostic()?;
        }
        Ok(Suite::new(Manifest::load(&self.manifest)?, machine))
    }
}

/// Returns the name of the running test, which libtest gives to its thread.
fn test_name() -> String {
    std::thread::current().name().unwrap_or("test").to_owned()
}

fn rerun_command(test: &str) -> String {
    // Without the last flag, the command would pass without running a test that has `#[ignore]`.
    format!("cargo test -- --exact {test} --include-ignored")
}

/// Runs `work` on another thread. The runner creates and drops runtimes, which Tokio forbids inside
/// `#[tokio::test]`.
fn outside_runtime<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let joined = std::thread::scope(|scope| scope.spawn(work).join());
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns the `NAME` in `cargo test --test NAME`. It is taken from the name of the current
/// executable, which Cargo sets to `NAME-HASH`.
fn target_name() -> String {
    let program = env::current_exe().unwrap_or_default();
    let file = program.file_name().unwrap_or_default().to_string_lossy();
    file.rsplit_once('-')
        .map_or(&*file, |(name, _)| name)
        .to_owned()
}

fn describe(result: &RunResult, rerun_command: &RerunCommand) -> String {
    let mut text = String::new();
    for evidence in &result.evidence {
        let _ = writeln!(text, "{}: {}", evidence.verdict, evidence.message);
    }
    for (scenario, outcome) in result.scenarios.iter().filter(|(_, outcome)| outcome.ran) {
        text.push_str(&format_scenario(
            scenario,
            outcome,
            Painter { color: false },
            rerun_command,
        ));
    }
    SqlDetail::Short.format_text(&text)
}
