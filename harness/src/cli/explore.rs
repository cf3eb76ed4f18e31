//! `rehearse explore`: every point of a system is found and tried.

mod conclusion;
mod scope;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use clap::Args;

use self::conclusion::{conclude, defaults, findings, resumption, told};
use self::scope::{Scope, request};
use super::{Application, Halt, ManifestArgument, REPORTS, Surroundings};
use crate::deployment::DriverKind;
use crate::explore::{
    Accepted, Answer, Course, ExploreError, Outcome, Progress, Proven, Request, explore as run,
    proofs, write_counterexamples,
};
use crate::gherkin::{
    self, Exit, Interrupt, Plan, Project as _, RunEvent, RunInfo, RunOptions, Selection, Selector,
    Shard, new_run_id,
};
use crate::suite::Suite;

/// Where accepted points are listed.
const ACCEPTED: &str = "rehearsal-explored.json";
/// What stands for that list where none is named.
const USUAL: &str = "<beside the manifest>";

#[derive(Clone, Debug, Args)]
pub(super) struct ExploreArguments {
    #[command(flatten)]
    manifest: ManifestArgument,
    #[command(flatten)]
    scope: Scope,
    /// How many rehearsals run side by side [default: two for each core]
    #[arg(long, short, value_name = "N", value_parser = super::figure::from_one)]
    jobs: Option<NonZeroUsize>,
    /// Only the K-th of N shares of the points; `rehearse merge` puts them together
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Go on where this run was interrupted, with its options: its directory
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    /// Fail where anything is worse than this list of accepted points says [default:
    /// rehearsal-explored.json beside the manifest]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = USUAL, hide_default_value = true)]
    check: Option<PathBuf>,
    /// Write what is found to the list of accepted points [default: rehearsal-explored.json
    /// beside the manifest]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = USUAL, hide_default_value = true)]
    accept: Option<PathBuf>,
    /// Where each run gets a directory for its results [default: reports beside the manifest]
    #[arg(
        long,
        value_name = "DIR",
        env = "REHEARSE_REPORTS",
        hide_env_values = true
    )]
    reports: Option<PathBuf>,
    /// How processes are run: processes or containers [default: as the manifest says]
    #[arg(long, value_name = "DRIVER")]
    driver: Option<DriverKind>,
}

pub(super) fn explore<A: Application>(
    application: &A,
    arguments: &ExploreArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let suite = application
        .suite(&arguments.manifest.path())
        .map_err(Halt::invalid)?;
    let list = |file: &Path| listed(arguments, file);
    let check = arguments.check.as_deref().map(list);
    let accepted = check.as_deref().map(Accepted::read).transpose();
    let accepted = accepted.map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    let scope = match &arguments.resume {
        Some(run) => arguments
            .scope
            .resumed(&run_directory(run, &reports_of(arguments)))?,
        None => arguments.scope.clone(),
    };
    let id = new_run_id();
    let directory = reports_of(arguments).join(id.as_str());
    let request = request(
        arguments,
        &scope,
        suite.manifest(),
        id.as_str(),
        directory.clone(),
    )?;
    let info = RunInfo {
        system: String::new(),
        whole: false,
        id,
        seed: request.seed,
        directory,
        real_time: false,
        driver: arguments.driver.as_ref().map(ToString::to_string),
    };
    scope.keep(&request.directory)?;
    surroundings.say(&defaults(&request, suite.manifest()));
    let suite = Arc::new(suite);
    let course = on_environment(&suite, &info, &request, surroundings)?;
    let proving = Instant::now();
    let proven = prove(arguments, &suite, &info, &request, &course, surroundings)?;
    let proving = proving.elapsed();
    let answer = Answer {
        plan: &course.plan,
        outcomes: &course.outcomes,
        proven,
    };
    let mut text = findings(&answer, &course, proving, &request)?;
    if course.interrupted {
        let command = resumption(arguments, &request);
        let _ = writeln!(text, "interrupted; go on with `{command}`");
    }
    surroundings.say(&text);
    if course.interrupted {
        return Ok(Exit::Interrupted);
    }
    conclude(
        arguments,
        &request,
        accepted.as_ref(),
        &answer,
        surroundings,
    )
}

/// The arguments with which another command starts the same system in the same way.
fn same_deployment(arguments: &ExploreArguments) -> Vec<String> {
    let mut words = arguments.manifest.words();
    if let Some(driver) = arguments.driver {
        words.extend(["--driver".to_owned(), driver.to_string()]);
    }
    words
}

fn reports_of(arguments: &ExploreArguments) -> PathBuf {
    let usual = || arguments.manifest.beside(REPORTS);
    arguments.reports.clone().unwrap_or_else(usual)
}

/// The list of accepted points: one that nobody named stands beside the manifest.
fn listed(arguments: &ExploreArguments, file: &Path) -> PathBuf {
    if file == Path::new(USUAL) {
        arguments.manifest.beside(ACCEPTED)
    } else {
        file.to_owned()
    }
}

/// A run's directory, or its name alone.
pub(super) fn run_directory(run: &Path, reports: &Path) -> PathBuf {
    if run.is_dir() {
        run.to_owned()
    } else {
        reports.join(run)
    }
}

/// Explores on an environment of its own, which is closed whatever happens.
fn on_environment(
    suite: &Arc<Suite>,
    info: &RunInfo,
    request: &Request,
    surroundings: &mut Surroundings,
) -> Result<Course, Halt> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Halt::broken(miette::miette!("cannot start threads: {error}")))?;
    let interrupt = surroundings.interrupt.clone();
    let explored = runtime.block_on(async {
        let environment = suite.environment(info, Arc::new(|_: &str| {}));
        let environment = tokio::select! {
            environment = environment => Arc::new(environment.map_err(Halt::step)?),
            () = interrupt.raised() => return Err(interrupted()),
        };
        let mut tell = |progress: Progress<'_>| surroundings.say(&told(&progress));
        let explored = run(&environment, request, &interrupt, &mut tell).await;
        let left = environment.close().await;
        let course = explored.map_err(|error| halt(&error))?;
        if left.is_empty() {
            return Ok(course);
        }
        Err(Halt::broken(miette::miette!(
            "the run left something behind: {}",
            left.join("; ")
        )))
    });
    runtime.shutdown_timeout(gherkin::Limits::default().grace);
    explored
}

fn interrupted() -> Halt {
    Halt {
        exit: Exit::Interrupted,
        report: miette::miette!("interrupted before a point was tried"),
    }
}

fn halt(error: &ExploreError) -> Halt {
    let exit = match error {
        ExploreError::Rehearsal(_) | ExploreError::Results(_) => Exit::Broken,
        ExploreError::Unsound { mark, .. } => mark.exit(),
        ExploreError::Ignored { .. } | ExploreError::NoPoints { .. } => Exit::Invalid,
        ExploreError::Blind => Exit::Unproven,
        ExploreError::Interrupted => return interrupted(),
    };
    let help = match error {
        ExploreError::Unsound { .. } => {
            Some("mend that first: exploring takes what happens without faults as right")
        }
        ExploreError::Blind => Some(
            "name the end of a message under `terminal` (`rehearse record` shows the calls to choose from), or leave less out under `explore.ignore`",
        ),
        _ => None,
    };
    let report = match help {
        Some(help) => miette::miette!(help = help, "{error}"),
        None => miette::miette!("{error}"),
    };
    Halt { exit, report }
}

/// Writes a counterexample for each failure and runs all of them once more.
fn prove(
    arguments: &ExploreArguments,
    suite: &Arc<Suite>,
    info: &RunInfo,
    request: &Request,
    course: &Course,
    surroundings: &mut Surroundings,
) -> Result<BTreeMap<String, Proven>, Halt> {
    let failed: Vec<&Outcome> = course
        .outcomes
        .iter()
        .filter(|outcome| outcome.mark.is_failure())
        .collect();
    if failed.is_empty() || course.interrupted {
        return Ok(BTreeMap::new());
    }
    let directory = request.directory.join("counterexamples");
    let files = write_counterexamples(&directory, failed.iter().copied())
        .map_err(|error| Halt::broken(miette::miette!("cannot write counterexamples: {error}")))?;
    surroundings.say(&format!(
        "\nrunning {} counterexample{} once more\n",
        files.len(),
        if files.len() == 1 { "" } else { "s" }
    ));
    let result = rerun(suite, info, &directory, &surroundings.interrupt.clone())?;
    let proven = proofs(&files, &same_deployment(arguments), &result);
    let keys = failed.iter().map(|outcome| outcome.point.key());
    Ok(keys.zip(proven).collect())
}

fn rerun(
    suite: &Arc<Suite>,
    info: &RunInfo,
    directory: &Path,
    interrupt: &Interrupt,
) -> Result<gherkin::RunResult, Halt> {
    let selection = Selection {
        places: vec![Selector::Path(directory.to_owned())],
        ..Selection::default()
    };
    let scenarios = selection.pick().map_err(Halt::invalid)?;
    let vocabulary = suite
        .vocabulary()
        .compile()
        .map_err(|errors| Halt::broken(miette::miette!("{errors}")))?;
    let plan = Plan::new(&scenarios, &vocabulary, info.seed).map_err(Halt::invalid)?;
    let run = Arc::new(RunInfo {
        system: String::new(),
        whole: false,
        id: new_run_id(),
        directory: directory.join("runs"),
        ..info.clone()
    });
    let options = RunOptions::new(None, suite.limits());
    let mut nobody = |_: &RunEvent| {};
    Ok(gherkin::rehearse(
        suite,
        &plan,
        &run,
        options,
        interrupt,
        &mut nobody,
    ))
}
