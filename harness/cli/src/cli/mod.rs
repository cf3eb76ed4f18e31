//! Parses the command line, runs the command and maps the result to an exit code.
//!
//! The code is generic over [`Application`], so a team with custom steps can offer the same
//! commands.

mod analyze;
mod check;
mod clean;
mod environment;
mod examples;
mod explore;
mod glue;
mod init;
mod known_failures;
mod list;
mod merge;
mod mutate;
mod number;
mod options;
mod page;
mod profile;
mod record;
mod rehearsals;
mod renamed;
mod report;
mod run;
mod selection;
mod serve;
mod serve_database;
mod show;
mod steps;
mod surroundings;

use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ColorChoice, CommandFactory as _, Parser, Subcommand};
use miette::Report;

use self::profile::BadArguments;
pub use self::surroundings::Surroundings;
use rehearsal::internal::suite::Suite;
use rehearsal_engine::rehearsal::Environment;
use rehearsal_gherkin::{Evidence, Exit, Interrupt, Project, RunInfo, StepError, with_shared};
use rehearsal_manifest::Manifest;
use rehearsal_postgres::provider::Search;
use rehearsal_process::{RunError, RunGuard};
pub use rehearsals::Rehearsals;

/// The result of validating a manifest's SQL queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Examination {
    /// The manifest has no queries.
    NothingToAsk,
    /// All queries are valid. Holds their number.
    Asked(usize),
    /// The queries were not validated, for this reason.
    NotAsked(String),
    /// The user pressed Ctrl-C.
    Interrupted,
}

/// The project-specific behavior behind the commands.
pub trait Application {
    /// The system under test and its step library.
    type Project: Project;

    /// Loads and validates a manifest without starting anything.
    ///
    /// # Errors
    /// Reports every problem in the manifest, with its location and a hint.
    fn load(&self, manifest: &Path) -> Result<Self::Project, Report>;

    /// Returns a placeholder project, used to list steps without a manifest.
    ///
    /// # Errors
    /// If the application requires a manifest.
    fn general(&self) -> Result<Self::Project, Report> {
        Err(miette::miette!("no manifest found"))
    }

    /// Loads a manifest for `explore` or `mutate` without starting anything.
    ///
    /// # Errors
    /// If the manifest is invalid, or the application does not support these commands.
    fn suite(&self, manifest: &Path) -> Result<Suite, Report> {
        let _ = manifest;
        Err(miette::miette!(
            "this program does not support `explore` or `mutate`"
        ))
    }

    /// Creates a suite from a parsed manifest, for `record`.
    ///
    /// # Errors
    /// If the application does not support that command.
    fn suite_of(&self, manifest: Manifest) -> Result<Suite, Report> {
        let _ = manifest;
        Err(miette::miette!("this program does not support `record`"))
    }

    /// Validates the manifest's queries against a prepared database, if one is available.
    ///
    /// # Errors
    /// If a query is invalid.
    fn examine(
        &self,
        project: &Self::Project,
        interrupt: &Interrupt,
    ) -> Result<Examination, Report> {
        let _ = (project, interrupt);
        Ok(Examination::NothingToAsk)
    }

    /// Removes leftovers from earlier runs, and calls `print` for each one.
    ///
    /// # Errors
    /// If something cannot be removed.
    fn clean(&self, say: &mut dyn FnMut(&str)) -> Result<(), StepError>;

    /// Registers a run for `rehearse serve`. Also returns the places to search for PostgreSQL.
    ///
    /// # Errors
    /// If the run cannot be registered.
    fn begin_serving(&self) -> Result<(RunGuard, Search), RunError>;
}

/// Crash-test queue workers: inject faults into a running system and check for lost, duplicated or
/// stuck messages
#[derive(Debug, Parser)]
#[command(
    name = "rehearse",
    version,
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true
)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Control colored output
    #[arg(long, value_name = "WHEN", default_value = "auto", global = true)]
    color: ColorChoice,
    #[command(flatten)]
    run: run::RunArguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run scenarios (the default command)
    #[command(after_long_help = examples::RUN)]
    Run(run::RunArguments),
    /// Find every crash point, inject a fault at each one and check the result
    #[command(after_long_help = examples::EXPLORE)]
    Explore(explore::ExploreArguments),
    /// Create a manifest from a Compose file or from options
    #[command(after_long_help = examples::INIT)]
    Init(init::InitArguments),
    /// Run the system without faults and suggest missing manifest entries
    #[command(after_long_help = examples::RECORD)]
    Record(record::RecordArguments),
    /// Run mutation tests to find bugs that your scenarios miss
    #[command(after_long_help = examples::MUTATE)]
    Mutate(mutate::ProveArguments),
    /// Combine the results of a sharded `run`, `explore` or `mutate`
    #[command(after_long_help = examples::MERGE)]
    Merge(merge::MergeArguments),
    /// List the steps that you can use in scenarios
    #[command(after_long_help = examples::STEPS)]
    Steps(steps::StepsArguments),
    /// Validate the manifest and feature files without starting the system
    #[command(after_long_help = examples::CHECK)]
    Check(check::CheckArguments),
    /// Check a saved history against the rules without starting the system
    #[command(after_long_help = examples::ANALYZE)]
    Analyze(analyze::JudgeArguments),
    /// Show the timeline of a scenario
    #[command(after_long_help = examples::SHOW)]
    Show(show::ShowArguments),
    /// Regenerate the reports of an earlier run
    #[command(after_long_help = examples::REPORT)]
    Report(report::ReportArguments),
    /// Remove processes, containers and files left by earlier runs
    Clean,
    /// Run the embedded queue or database on its own until you press Ctrl-C
    #[command(after_long_help = examples::SERVE)]
    Serve(serve::ServeArguments),
    /// Print the JSON Schema of the manifest
    #[command(after_long_help = examples::SCHEMA)]
    Schema,
    /// Print a shell completion script
    #[command(after_long_help = examples::COMPLETIONS)]
    Completions(page::CompletionsArguments),
    /// Print the man page for `rehearse` or one of its commands
    #[command(after_long_help = examples::MAN)]
    Man(page::PageArguments),
    /// Print help for a command, or the manifest reference
    #[command(after_long_help = examples::HELP)]
    Help(page::PageArguments),
}

/// The `--manifest` option.
#[derive(Clone, Debug, Default, clap::Args)]
struct ManifestArgument {
    /// Path to the manifest [default: rehearsal.yaml in this directory or the nearest parent]
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
}

impl ManifestArgument {
    /// Returns the given path, or the nearest manifest, or the default file name if there is none.
    fn path(&self) -> PathBuf {
        self.manifest
            .clone()
            .or_else(nearest_manifest)
            .unwrap_or_else(|| PathBuf::from(MANIFEST))
    }

    /// Returns whether a manifest was given or can be found.
    fn is_there(&self) -> bool {
        self.manifest.is_some() || nearest_manifest().is_some()
    }

    /// Returns the arguments that make another command use the same manifest.
    fn words(&self) -> Vec<String> {
        match &self.manifest {
            Some(path) if path != Path::new(MANIFEST) => {
                vec!["--manifest".to_owned(), path.display().to_string()]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the path of `name` in the manifest's directory.
    fn beside(&self, name: &str) -> PathBuf {
        self.path().with_file_name(name)
    }
}

fn nearest_manifest() -> Option<PathBuf> {
    let depth = std::env::current_dir().map_or(1, |here| here.ancestors().count());
    let mut path = PathBuf::from(MANIFEST);
    for _ in 0..depth {
        if path.is_file() {
            return Some(path);
        }
        path = Path::new("..").join(path);
    }
    None
}

const MANIFEST: &str = "rehearsal.yaml";
const FEATURES: &str = "features/";
const REPORTS: &str = "reports";

/// An error that ends a command, with its exit status.
struct Halt {
    exit: Exit,
    report: Report,
}

impl Halt {
    fn invalid(report: impl Into<Report>) -> Self {
        Self {
            exit: Exit::Invalid,
            report: report.into(),
        }
    }

    fn broken(report: impl Into<Report>) -> Self {
        Self {
            exit: Exit::Broken,
            report: report.into(),
        }
    }

    fn interrupted(message: &str) -> Self {
        Self {
            exit: Exit::Interrupted,
            report: miette::miette!("{message}"),
        }
    }

    fn evidence(evidence: Evidence) -> Self {
        let mut diagnostic = miette::MietteDiagnostic::new(evidence.message);
        diagnostic.help = evidence.help;
        Self {
            exit: evidence.verdict,
            report: diagnostic.into(),
        }
    }

    fn output(error: &std::io::Error) -> Self {
        // A closed pipe, as in `rehearse steps | head`, is not an error.
        let exit = if error.kind() == std::io::ErrorKind::BrokenPipe {
            Exit::Passed
        } else {
            Exit::Broken
        };
        Self {
            exit,
            report: miette::miette!("cannot write the output: {error}"),
        }
    }

    fn step(error: StepError) -> Self {
        match error {
            StepError::Invalid {
                message,
                help: Some(help),
            } => Self::invalid(miette::miette!(help = help, "{message}")),
            StepError::Invalid {
                message,
                help: None,
            } => Self::invalid(miette::miette!("{message}")),
            other => Self::broken(miette::miette!("{}", rehearsal_gherkin::chain(&other))),
        }
    }
}

/// Calls `work` on a fresh environment, which is always closed afterwards. Returns `None` if the
/// run is interrupted before the environment is ready.
fn on_environment<T>(
    suite: &Arc<Suite>,
    run: &Arc<RunInfo>,
    interrupt: &Interrupt,
    work: impl FnOnce(&Arc<Environment>) -> Result<T, Halt>,
) -> Result<Option<T>, Halt> {
    let (result, failure) = with_shared(suite, run, interrupt, work);
    match (result.transpose()?, failure) {
        (None, _) if interrupt.is_raised() => Ok(None),
        (_, Some(failure)) => Err(Halt::evidence(failure)),
        (result, None) => Ok(result),
    }
}

/// Runs the command line and returns the exit status. The first argument is the program name.
pub fn main<A: Application>(
    application: &A,
    arguments: impl IntoIterator<Item = OsString>,
    surroundings: &mut Surroundings,
) -> Exit {
    let env = |name: &str| std::env::var_os(name);
    let rewritten = renamed::rewrite(&Arguments::command(), arguments, env);
    for warning in &rewritten.warnings {
        surroundings.say_err(&format!("warning: {warning}\n"));
    }
    let colour = if surroundings.colours_err() {
        ColorChoice::Always
    } else {
        ColorChoice::Never
    };
    let command = || {
        root_command()
            .color(colour)
            .term_width(surroundings.width.unwrap_or(100).min(100))
    };
    let parsed = profile::parse(application, command, rewritten.args);
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(BadArguments::Halt(Halt { exit, report })) => {
            surroundings.report(&report);
            return exit;
        }
        Err(BadArguments::Words(error)) => {
            let text = error.render();
            let text = if colour == ColorChoice::Always {
                text.ansi().to_string()
            } else {
                text.to_string()
            };
            return if error.use_stderr() {
                surroundings.say_err(&text);
                Exit::Invalid
            } else {
                surroundings.say_styled(&text);
                Exit::Passed
            };
        }
    };
    match arguments.color {
        ColorChoice::Auto => {}
        ColorChoice::Always => surroundings.colour = Some(true),
        ColorChoice::Never => surroundings.colour = Some(false),
    }
    let done = match arguments.command.unwrap_or(Command::Run(arguments.run)) {
        Command::Run(arguments) => run::run(application, &arguments, surroundings),
        Command::Explore(arguments) => explore::explore(application, &arguments, surroundings),
        Command::Init(arguments) => init::init(application, &arguments, surroundings),
        Command::Record(arguments) => record::record(application, &arguments, surroundings),
        Command::Mutate(arguments) => mutate::prove(application, &arguments, surroundings),
        Command::Merge(arguments) => merge::merge(&arguments, surroundings),
        Command::Steps(arguments) => steps::steps(application, &arguments, surroundings),
        Command::Check(arguments) => check::check(application, &arguments, surroundings),
        Command::Analyze(arguments) => analyze::judge(&arguments, surroundings),
        Command::Show(arguments) => show::show(&arguments, surroundings),
        Command::Report(arguments) => report::report(&arguments, surroundings),
        Command::Clean => clean::clean(application, surroundings),
        Command::Serve(arguments) => serve::serve(application, arguments, surroundings),
        Command::Schema => page::schema(surroundings),
        Command::Completions(arguments) => page::completions(&arguments, surroundings),
        Command::Man(arguments) => page::man(&arguments, surroundings),
        Command::Help(arguments) => page::help(&arguments, command(), surroundings),
    };
    done.unwrap_or_else(|Halt { exit, report }| {
        if exit != Exit::Passed {
            surroundings.report(&report);
        }
        exit
    })
}

/// Builds the full command definition, with environment variables, examples and exit codes.
fn root_command() -> clap::Command {
    environment::heard(Arguments::command())
        .after_help(exit_codes())
        .after_long_help(format!("{}\n\n{}", examples::REHEARSE, exit_codes()))
}

fn exit_codes() -> String {
    let mut text = "Exit codes:".to_owned();
    for exit in Exit::ALL {
        let _ = write!(text, "\n  {:>3}  {}", exit.code(), exit.meaning());
    }
    text += "\nIf several codes apply, the order of precedence is 130, 2, 1, 3, 4.";
    text
}
