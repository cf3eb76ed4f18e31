//! Runs scenarios under `cargo test` and `cargo nextest`, in a test target that has `harness =
//! false`. Each scenario is one test, and so is each row of an `Examples` table.

mod arguments;
mod progress;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::{env, fmt};

use rehearsal_core::text::plural;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{
    PathFilter, Plan, Project, RunEvent, RunInfo, RunOptions, RunResult, Scenario, Selection,
    TagExpression, new_run_id,
};
use rehearsal_report::diagnostic::diagnostic;
use rehearsal_report::{
    Annotations, Ci, Report as _, ReportOptions, RerunCommand, Stream, test_name,
};
use rehearsal_run::{Exit, Interrupt, Keep, RunDirectory};

use self::arguments::TestOptions;
use self::progress::Progress;

/// The environment variable that has the effect of `--tags`.
const TAGS_VARIABLE: &str = "REHEARSE_TAGS";

/// The configuration of a test target.
#[derive(Clone, Debug)]
pub struct Target {
    /// The name, as in `cargo test --test NAME`.
    pub name: String,
    /// The directory that contains the feature files.
    pub features: PathBuf,
    /// The directory for reports.
    pub reports: PathBuf,
    /// The seed for all random choices.
    pub seed: u64,
    /// The CI integration. If `None`, [`main`] detects it from the environment.
    pub ci: Option<Ci>,
    /// The test that runs after the scenarios.
    pub exploration: Option<ExploreTest>,
}

/// Runs an exploration, and returns its verdict and its summary.
type RunExploration = dyn Fn(&Interrupt) -> (Exit, String) + Send + Sync;

/// An exploration as one test of a target.
#[derive(Clone)]
pub struct ExploreTest(Arc<RunExploration>);

impl ExploreTest {
    /// No scenario can have this name, because those contain `::`.
    pub const NAME: &str = "explore";

    pub fn new(run: impl Fn(&Interrupt) -> (Exit, String) + Send + Sync + 'static) -> Self {
        Self(Arc::new(run))
    }
}

impl fmt::Debug for ExploreTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAME)
    }
}

impl Target {
    /// Creates a target with default settings. Reports go to a directory named `reports`.
    pub fn new(name: impl Into<String>, features: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            features: features.into(),
            reports: "reports".into(),
            seed: 1,
            ci: None,
            exploration: None,
        }
    }

    /// Sets the directory for reports.
    #[must_use]
    pub fn reports(mut self, directory: impl Into<PathBuf>) -> Self {
        self.reports = directory.into();
        self
    }
}

/// Runs a test target with the process's arguments and standard streams, and handles Ctrl-C.
pub fn main<P: Project>(
    target: &Target,
    project: impl FnOnce() -> Result<P, miette::Report>,
) -> ExitCode {
    #[cfg(feature = "logging")]
    if let Err(error) = crate::logging::init() {
        let _ = writeln!(io::stderr(), "error: {error}");
        return Exit::Invalid.into();
    }
    let interrupt = Interrupt::new();
    let listening = interrupt.listen();
    let mut target = target.clone();
    target.ci.get_or_insert_with(Ci::from_env);
    // The variable exists because `--tags` is hard to pass: nextest does not forward custom
    // options, and `cargo test` passes them to every target.
    let tags = env::var(TAGS_VARIABLE).ok().filter(|tags| !tags.is_empty());
    let arguments = env::args()
        .skip(1)
        .chain(tags.map(|tags| format!("--tags={tags}")));
    let exit = match listening {
        Ok(()) => run(
            &target,
            arguments,
            project,
            &interrupt,
            &mut io::stdout(),
            &mut io::stderr(),
        ),
        Err(error) => {
            let _ = writeln!(io::stderr(), "cannot install signal handlers: {error}");
            Exit::HarnessError
        }
    };
    exit.into()
}

/// Runs a test target with explicit arguments and streams.
pub fn run<P: Project>(
    target: &Target,
    arguments: impl Iterator<Item = String>,
    project: impl FnOnce() -> Result<P, miette::Report>,
    interrupt: &Interrupt,
    out: &mut (dyn Write + Send),
    err: &mut dyn Write,
) -> Exit {
    let arguments = match TestOptions::parse(arguments) {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = writeln!(err, "error: {error}");
            return Exit::Invalid;
        }
    };
    let result = try_run(target, &arguments, project, interrupt, out);
    result.unwrap_or_else(|(exit, report)| {
        let _ = write!(err, "{}", diagnostic(&report, false, None));
        exit
    })
}

/// Selects the tests, and then checks, lists or runs them. Failed tests are an `Ok` with their exit
/// code. An `Err` has the exit code and the diagnostic of a problem outside the tests.
fn try_run<P: Project>(
    target: &Target,
    arguments: &TestOptions,
    project: impl FnOnce() -> Result<P, miette::Report>,
    interrupt: &Interrupt,
    out: &mut (dyn Write + Send),
) -> Result<Exit, (Exit, miette::Report)> {
    let invalid = |report: miette::Report| (Exit::Invalid, report);
    let name =
        |scenario: &Scenario| test_name(&scenario.text.path, &scenario.name, &target.features);
    let (selected, others) =
        select(target, arguments, name).map_err(|error| invalid(error.into()))?;
    if arguments.check {
        plan(&project().map_err(invalid)?, &selected, target.seed)?;
        let checked = plural(selected.len(), "scenario");
        writeln!(out, "no problems found: {checked}").map_err(write_error)?;
        return Ok(Exit::Passed);
    }
    // The exploration has no tags, so no expression selects it.
    let exploration = (target.exploration.as_ref())
        .filter(|_| arguments.tags.is_empty() && arguments.selects(ExploreTest::NAME, false));
    let filtered_out =
        others.len() + usize::from(target.exploration.is_some() && exploration.is_none());
    let names = |scenarios: &[Arc<Scenario>]| -> Vec<String> {
        let names = scenarios.iter().map(|scenario| name(scenario));
        names
            .chain(exploration.map(|_| ExploreTest::NAME.to_owned()))
            .collect()
    };
    if arguments.list {
        list(&names(&selected), arguments.terse, out).map_err(write_error)?;
        return Ok(Exit::Passed);
    }
    let (running, ignored): (Vec<_>, Vec<_>) = selected
        .into_iter()
        .partition(|scenario| arguments.runs_ignored() || !is_ignored(&scenario.tags));
    let rerun_command = RerunCommand::Test {
        target: target.name.clone(),
        features: target.features.clone(),
    };
    let mut progress = Progress::new(
        &mut *out,
        arguments.terse,
        rerun_command.clone(),
        names(&running),
    );
    progress
        .begin(ignored.iter().map(|scenario| name(scenario)))
        .map_err(write_error)?;
    // Run the scenarios. An error in writing the reports is returned last, after all test output.
    let mut result = None;
    let mut report_error = None;
    if !running.is_empty() {
        let project = Arc::new(project().map_err(invalid)?);
        let plan = plan(&*project, &running, target.seed)?;
        let options = RunOptions::new(arguments.threads, project.limits());
        let (run, _directory) = new_run(
            target,
            &*project,
            &arguments.describe_selection(),
            others.is_empty() && ignored.is_empty(),
        );
        let mut reports = report_options(target, rerun_command).into_reports(&run);
        let mut listener = |event: &_| {
            gherkin::Listener::event(&mut reports, event);
            progress.event(event);
        };
        result = Some(gherkin::rehearse(
            &project,
            &plan,
            &run,
            options,
            interrupt,
            &mut listener,
        ));
        report_error = reports.errors().first().map(ToString::to_string);
    }
    let mut exit = result.as_ref().map_or(Exit::Passed, |result| result.exit);
    // Run the exploration. It follows the scenarios in `names`, so its index is `running.len()`.
    if let Some(ExploreTest(run)) = exploration {
        let explored = (!interrupt.is_raised()).then(|| run(interrupt));
        exit = exit.max(
            explored
                .as_ref()
                .map_or(Exit::Interrupted, |explored| explored.0),
        );
        progress.record(running.len(), explored);
    }
    progress.end(filtered_out).map_err(write_error)?;
    if let Some(result) = result
        && target.ci.as_ref().is_some_and(|ci| ci.annotations)
    {
        annotate(&result, out).map_err(|report| (Exit::HarnessError, report))?;
    }
    match report_error {
        Some(error) => Err((Exit::HarnessError, miette::miette!("{error}"))),
        None => Ok(exit),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn write_error(error: io::Error) -> (Exit, miette::Report) {
    (
        Exit::HarnessError,
        miette::miette!("cannot write test output: {error}"),
    )
}

type Scenarios = Vec<Arc<Scenario>>;

/// Returns the scenarios that `arguments` select, and the others.
fn select(
    target: &Target,
    arguments: &TestOptions,
    name: impl Fn(&Scenario) -> String,
) -> Result<(Scenarios, Scenarios), gherkin::SelectionError> {
    let selection = Selection {
        paths: vec![PathFilter::Path(target.features.clone())],
        ..Selection::default()
    };
    let tags = arguments.tags.iter().map(|expression| expression.parse());
    let tags: Vec<TagExpression> = tags.collect::<Result<_, _>>()?;
    Ok(selection.select()?.into_iter().partition(|scenario| {
        tags.iter()
            .all(|expression| expression.matches(&scenario.tags))
            && arguments.selects(&name(scenario), is_ignored(&scenario.tags))
    }))
}

fn plan<P: Project>(
    project: &P,
    scenarios: &[Arc<Scenario>],
    seed: u64,
) -> Result<Plan<P::World>, (Exit, miette::Report)> {
    let library = project.step_library().compile();
    let library = library.map_err(|errors| (Exit::HarnessError, miette::miette!("{errors}")))?;
    Plan::new(scenarios, &library, seed).map_err(|problems| (Exit::Invalid, problems.into()))
}

fn annotate(result: &RunResult, out: &mut (dyn Write + Send)) -> Result<(), miette::Report> {
    let result = Arc::new(result.clone());
    let annotated = Annotations::new(out).event(&RunEvent::RunEnded { result });
    annotated.map_err(|error| miette::miette!("{error}"))
}

fn list(names: &[String], terse: bool, out: &mut dyn Write) -> io::Result<()> {
    for name in names {
        writeln!(out, "{name}: test")?;
    }
    if !terse {
        writeln!(out, "\n{} tests, 0 benchmarks", names.len())?;
    }
    Ok(())
}

/// Returns a new run and the guard of its directory. If that cannot be created, writing the first
/// report fails too, with an error that has the path.
pub(crate) fn new_run(
    target: &Target,
    project: &impl Project,
    selection: &[String],
    is_complete: bool,
) -> (Arc<RunInfo>, Option<RunDirectory>) {
    let id = new_run_id();
    let mut run = RunInfo {
        directory: target.reports.join(id.as_str()),
        id,
        system: project.system(),
        is_full_suite: is_complete,
        seed: target.seed,
        real_time: false,
        no_cache: false,
        driver: None,
        origin: None,
    };
    run.origin = project.origin(&run, selection);
    let directory = RunDirectory::create(&run.directory).ok();
    (Arc::new(run), directory)
}

pub(crate) fn report_options(target: &Target, rerun: RerunCommand) -> ReportOptions {
    let ci = target.ci.clone().unwrap_or_default();
    ReportOptions {
        reports: target.reports.clone(),
        rerun,
        keep: Keep::default(),
        kept_runs: rehearsal_report::DEFAULT_KEPT_RUNS,
        // `try_run` writes the annotations itself, after the test results.
        ci: Ci {
            annotations: false,
            ..ci
        },
        requests: Vec::new(),
        out: Stream::new(Box::new(io::sink())),
    }
}

/// Returns whether a scenario counts as an ignored test. This includes scenarios tagged
/// `@containers`, because a plain `cargo test` must not require a container engine, and those tagged
/// `@rollout`, which need `rehearse run --from`.
fn is_ignored(tags: &[String]) -> bool {
    tags.iter().any(|tag| {
        ["ignore", "ignored", "containers", crate::steps::ROLLOUT_TAG].contains(&tag.as_str())
    })
}
