//! `rehearse run`, the default command.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::report::{
    Keep, Repeat, ReportRequest, Reports, Rerun, Stream, Terminal, TerminalOptions, Wanted,
    unwritten,
};
use rehearsal_gherkin::{Exit, Plan, Project, RunInfo, RunOptions, Scenario, rehearse};

use super::known_failures::KnownFailures;
use super::options::{GateArguments, SystemArguments};
use super::selection::{Picked, SelectionArguments, nothing_again};
use super::{Application, Halt, REPORTS, Surroundings, list};

const DEFAULT_SEED: u64 = 1;

#[derive(Clone, Debug, Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each bool is a command-line flag"
)]
pub(super) struct RunArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    #[command(flatten)]
    pub(super) system: SystemArguments,
    /// Use the options of this profile, defined under `profiles` in the manifest
    #[arg(long, value_name = "NAME")]
    pub(super) profile: Option<String>,
    /// Number of scenarios to run in parallel [default: two per CPU core, plus up to four while
    /// others are idle]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Stop starting scenarios after N have not passed [default N: 1]
    #[arg(
        long,
        value_name = "N",
        value_parser = super::number::parse_positive,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "1"
    )]
    fail_fast: Option<NonZeroUsize>,
    /// Run each scenario N times and report flaky ones
    #[arg(long, value_name = "N", value_parser = super::number::parse_positive, default_value = "1")]
    repeat: NonZeroUsize,
    /// Write an extra report: html, junit, json, markdown, messages or rerun (FILE `-` is stdout)
    #[arg(long, value_name = "KIND=FILE")]
    report: Vec<String>,
    /// Keep the full logs and history of these scenarios: all, failed or none
    ///
    /// Scenarios that did not pass are always kept in full. For a passing scenario, `failed` keeps
    /// the compressed history and the report data, and `none` keeps only the report data.
    #[arg(long, value_name = "WHICH", default_value = "failed")]
    keep: Keep,
    /// Wait for visibility timeouts and similar delays instead of skipping them
    #[arg(long)]
    real_time: bool,
    /// List the selected scenarios without running them
    #[arg(long)]
    list: bool,
    /// Output format for --list
    #[arg(long, value_name = "FORMAT", default_value = "text", requires = "list")]
    format: list::Format,
    /// Also show the totals of passing scenarios
    #[arg(long, short)]
    verbose: bool,
    /// Show only the summary and the scenarios that did not pass
    #[arg(long, short, conflicts_with = "verbose")]
    quiet: bool,
    /// Seed for the random number generator
    #[arg(long, value_name = "N", value_parser = super::number::parse_unsigned, default_value_t = DEFAULT_SEED)]
    seed: u64,
    #[command(flatten)]
    gate: GateArguments,
}

/// Parses the values of `--report`.
pub(super) fn requests(texts: &[String]) -> Result<Vec<ReportRequest>, Halt> {
    let requests = texts.iter().map(|text| text.parse::<ReportRequest>());
    requests
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| Halt::invalid(miette::miette!("{error}")))
}

/// Rejects report paths that are duplicated or unusable.
fn check_places(requests: &[ReportRequest], reports: &Path) -> Result<(), Halt> {
    for (index, request) in requests.iter().enumerate() {
        if requests[..index]
            .iter()
            .any(|other| other.path == request.path)
        {
            return Err(Halt::invalid(miette::miette!(
                help = "use a different path for each report",
                "two reports would be written to `{}`",
                request
                    .path
                    .as_ref()
                    .map_or("-".into(), |path| path.display().to_string())
            )));
        }
    }
    if let Some(path) = requests
        .iter()
        .filter_map(|request| request.path.as_ref())
        .find(|path| path.is_dir())
    {
        return Err(Halt::invalid(miette::miette!(
            help = "pass a file path to `--report`",
            "cannot write a report to `{}`: it is a directory",
            path.display()
        )));
    }
    if reports.exists() && !reports.is_dir() {
        return Err(Halt::invalid(miette::miette!(
            help = "pass an existing directory, or a path where one can be created",
            "invalid value `{}` for `--reports`: not a directory",
            reports.display()
        )));
    }
    Ok(())
}

/// Checks that the reports directory is writable, so that a long run is not wasted.
fn writable(reports: &Path) -> Result<(), Halt> {
    let tried = std::fs::create_dir_all(reports).and_then(|()| {
        let mut probe = tempfile::tempfile_in(reports)?;
        std::io::Write::write_all(&mut probe, b"write test")
    });
    tried.map_err(|error| {
        Halt::broken(miette::miette!(
            help = "check the permissions and free space, or choose another directory with `--reports DIR`",
            "cannot write to the reports directory `{}`: {error}",
            reports.display()
        ))
    })
}

pub(super) fn run<A: Application>(
    application: &A,
    arguments: &RunArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let requests = requests(&arguments.report)?;
    let reports_directory = arguments.system.reports();
    check_places(&requests, &reports_directory)?;
    let known_failures = KnownFailures::open(&arguments.gate, &arguments.system.manifest)?;
    let (scenarios, whole) = match arguments.selection.pick(&arguments.system.manifest)? {
        Picked::Scenarios(scenarios, whole) => (scenarios, whole),
        Picked::NothingAgain(path) => return Ok(nothing_again(&path, surroundings)),
    };
    if arguments.list {
        return list::list(&scenarios, arguments.format, surroundings);
    }
    let project = application
        .load(&arguments.system.manifest.path())
        .map_err(Halt::invalid)?;
    let vocabulary = project
        .vocabulary()
        .compile()
        .map_err(|errors| Halt::broken(miette::miette!("{errors}")))?;
    let run = Arc::new(RunInfo {
        whole,
        real_time: arguments.real_time,
        ..arguments.system.new_run(&project.system(), arguments.seed)
    });
    let shard = arguments
        .selection
        .shard(&arguments.system.manifest, &run.system)?;
    let scenarios = fitting(&project, &run, scenarios, surroundings)?;
    let plan = Plan::new(&scenarios, &vocabulary, arguments.seed)
        .map_err(Halt::invalid)?
        .repeated(arguments.repeat);
    // The compiled step patterns use megabytes of memory and are no longer needed.
    drop(vocabulary);
    let options = RunOptions {
        fail_fast: arguments.fail_fast,
        ..RunOptions::new(arguments.jobs, project.limits())
    };
    for warning in plan.warnings() {
        let _ = writeln!(surroundings.err, "warning: {warning}");
    }
    writable(&reports_directory)?;
    if let Some(shard) = shard {
        shard.write(&run.directory).map_err(Halt::broken)?;
    }
    let mut reports = reports(arguments, &run, (requests, whole), surroundings);
    let interrupt = surroundings.interrupt.clone();
    let result = rehearse(
        &Arc::new(project),
        &plan,
        &run,
        options,
        &interrupt,
        &mut reports,
    );
    let mut exit = known_failures.apply(&result, surroundings)?;
    if !reports.errors().is_empty() {
        exit = exit.max(Exit::Broken);
    }
    for told in unwritten(reports.errors()) {
        let help = "choose another location with `--reports DIR` or `--report KIND=FILE`";
        surroundings.report(&miette::miette!(help = help, "{told}"));
    }
    Ok(exit)
}

/// Returns the scenarios that can run in this configuration, and prints the skipped ones.
fn fitting<P: Project>(
    project: &P,
    run: &RunInfo,
    scenarios: Vec<Arc<Scenario>>,
    surroundings: &mut Surroundings,
) -> Result<Vec<Arc<Scenario>>, Halt> {
    let mut fitting = Vec::with_capacity(scenarios.len());
    let mut last = None;
    for scenario in scenarios {
        let Some(reason) = project.leaves_out(run, &scenario.tags) else {
            fitting.push(scenario);
            continue;
        };
        let selector = scenario.selector();
        surroundings.say(&format!(
            "- skipped  {}  {selector}: {reason}\n",
            scenario.name
        ));
        last = Some(reason);
    }
    match last {
        Some(reason) if fitting.is_empty() => Err(Halt::invalid(miette::miette!(
            "all selected scenarios were skipped: {reason}"
        ))),
        _ => Ok(fitting),
    }
}

fn reports(
    arguments: &RunArguments,
    run: &RunInfo,
    (requests, whole): (Vec<ReportRequest>, bool),
    surroundings: &mut Surroundings,
) -> Reports {
    let repeat = Repeat::Rehearse {
        arguments: repeat(arguments),
    };
    let options = TerminalOptions {
        colour: surroundings.colours_out(),
        live: surroundings.live && !arguments.quiet,
        width: super::surroundings::columns,
        verbose: arguments.verbose,
        quiet: arguments.quiet,
        repeat: repeat.clone(),
    };
    let out = std::mem::replace(&mut surroundings.out, Box::new(std::io::sink()));
    let out = Stream::new(out);
    // If a report goes to stdout, progress goes to stderr so that the two do not mix.
    let piped = requests.iter().any(|request| request.path.is_none());
    let wanted = Wanted {
        reports: arguments.system.reports(),
        repeat,
        keep: arguments.keep,
        ci: surroundings.ci.clone(),
        requests,
        out: out.clone(),
    };
    let to = if piped {
        let err = std::mem::replace(&mut surroundings.err, Box::new(std::io::sink()));
        Stream::new(err)
    } else {
        out
    };
    surroundings.out = Box::new(to.clone());
    if piped {
        surroundings.err = Box::new(to.clone());
    }
    // The terminal report comes last, so that the files exist by the time it prints their paths.
    wanted
        .of(run)
        .with(Rerun::new(arguments.system.reports().join("rerun.txt")).of_part(!whole))
        .with(Terminal::new(to, options))
}

/// Returns the arguments needed to rerun one scenario with the same options.
fn repeat(arguments: &RunArguments) -> Vec<String> {
    let mut words = arguments.system.manifest.words();
    if let Some(reports) = &arguments.system.reports
        && *reports != arguments.system.manifest.beside(REPORTS)
    {
        words.extend(["--reports".to_owned(), reports.display().to_string()]);
    }
    if arguments.seed != DEFAULT_SEED {
        words.extend(["--seed".to_owned(), arguments.seed.to_string()]);
    }
    if let Some(driver) = arguments.system.driver {
        words.extend(["--driver".to_owned(), driver.to_string()]);
    }
    if arguments.real_time {
        words.push("--real-time".to_owned());
    }
    words
}
