//! `rehearse run`, and `rehearse` alone.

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

const SEED: u64 = 1;

#[derive(Clone, Debug, Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a flag of the command line"
)]
pub(super) struct RunArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    #[command(flatten)]
    pub(super) system: SystemArguments,
    /// Options that the manifest names: `profiles: { ci: { jobs: 2 } }`
    #[arg(long, value_name = "NAME")]
    pub(super) profile: Option<String>,
    /// How many scenarios run side by side [default: two for each core, up to four more while one is idle]
    #[arg(long, short, value_name = "N", value_parser = super::figure::from_one)]
    jobs: Option<NonZeroUsize>,
    /// Start no further scenario once so many did not pass [default: 1]
    #[arg(
        long,
        value_name = "N",
        value_parser = super::figure::from_one,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "1"
    )]
    fail_fast: Option<NonZeroUsize>,
    /// Run each scenario so many times, and tell which are unsteady
    #[arg(long, value_name = "N", value_parser = super::figure::from_one, default_value = "1")]
    repeat: NonZeroUsize,
    /// Another report: html, junit, json, markdown, messages or rerun; `-` is standard output
    #[arg(long, value_name = "KIND=FILE")]
    report: Vec<String>,
    /// What stays of scenarios that passed: all, failed (their history, compressed) or none
    #[arg(long, value_name = "WHAT", default_value = "failed")]
    keep: Keep,
    /// Wait for what happens by itself, visibility timeouts for instance
    #[arg(long)]
    real_time: bool,
    /// Show what is selected; start nothing
    #[arg(long)]
    list: bool,
    /// How `--list` shows it: text or json
    #[arg(long, value_name = "FORMAT", default_value = "text", requires = "list")]
    format: list::Format,
    /// Show the totals of scenarios that passed, too
    #[arg(long, short)]
    verbose: bool,
    /// Show nothing but what did not pass, and how many
    #[arg(long, short, conflicts_with = "verbose")]
    quiet: bool,
    /// Every random choice comes from it
    #[arg(long, value_name = "N", value_parser = super::figure::whole, default_value_t = SEED)]
    seed: u64,
    #[command(flatten)]
    gate: GateArguments,
}

/// The reports that are asked for.
pub(super) fn requests(texts: &[String]) -> Result<Vec<ReportRequest>, Halt> {
    let requests = texts.iter().map(|text| text.parse::<ReportRequest>());
    requests
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| Halt::invalid(miette::miette!("{error}")))
}

/// Reports that would overwrite each other, or have no place.
fn check_places(requests: &[ReportRequest], reports: &Path) -> Result<(), Halt> {
    for (index, request) in requests.iter().enumerate() {
        if requests[..index]
            .iter()
            .any(|other| other.path == request.path)
        {
            return Err(Halt::invalid(miette::miette!(
                help = "give each report a path of its own",
                "two reports are to be written to `{}`",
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
            help = "name a file",
            "`--report …={}` names a directory",
            path.display()
        )));
    }
    if reports.exists() && !reports.is_dir() {
        return Err(Halt::invalid(miette::miette!(
            help = "name a directory, or one that is to be made",
            "`--reports {}` names something that is no directory",
            reports.display()
        )));
    }
    Ok(())
}

/// Whether reports can be written at all, before hours of rehearsals.
fn writable(reports: &Path) -> Result<(), Halt> {
    let tried = std::fs::create_dir_all(reports).and_then(|()| {
        let mut probe = tempfile::tempfile_in(reports)?;
        std::io::Write::write_all(&mut probe, b"so much can be written")
    });
    tried.map_err(|error| {
        Halt::broken(miette::miette!(
            help = "make room there, or choose another directory with `--reports DIR`",
            "cannot write to `{}`, the directory of reports: {error}",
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
    // Its expressions take megabytes, and every step has been read.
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
        let help = "`--reports DIR` and `--report KIND=PATH` choose other places";
        surroundings.report(&miette::miette!(help = help, "{told}"));
    }
    Ok(exit)
}

/// The scenarios that can be part of the run; says which cannot.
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
            "- left out  {}  {selector}: {reason}\n",
            scenario.name
        ));
        last = Some(reason);
    }
    match last {
        Some(reason) if fitting.is_empty() => Err(Halt::invalid(miette::miette!(
            "no scenario is left to run: {reason}"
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
    // What a program reads must not be mixed with what a person reads.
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
    // Last, so that the files are there when the terminal says so.
    wanted
        .of(run)
        .with(Rerun::new(arguments.system.reports().join("rerun.txt")).of_part(!whole))
        .with(Terminal::new(to, options))
}

/// The arguments that matter when one scenario is repeated.
fn repeat(arguments: &RunArguments) -> Vec<String> {
    let mut words = arguments.system.manifest.words();
    if let Some(reports) = &arguments.system.reports
        && *reports != arguments.system.manifest.beside(REPORTS)
    {
        words.extend(["--reports".to_owned(), reports.display().to_string()]);
    }
    if arguments.seed != SEED {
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
