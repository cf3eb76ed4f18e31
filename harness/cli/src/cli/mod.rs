//! Parses the command line, runs the command and maps the result to an exit code.

mod analyze;
mod application;
mod check;
mod clean;
mod console;
mod demo;
mod environment;
mod examples;
mod explain;
mod explore;
mod harvest;
mod help;
mod init;
mod known_failures;
mod layout;
mod list;
mod lsp;
mod merge;
mod mutate;
mod number;
mod old_version;
mod options;
mod output;
mod rollout;
mod run;
mod scenario;
mod selection;
mod serve;
mod serve_database;
mod show;
mod steps;

use std::cell::RefCell;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ColorChoice, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use miette::Report;

pub use self::application::Application;
pub use self::console::Console;
use rehearsal::internal::suite::Suite;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_engine::rehearsal::Environment;
use rehearsal_gherkin::{Evidence, RunInfo, StepError};
use rehearsal_manifest::Version;
use rehearsal_manifest::protocol::kafka::KAFKA;
use rehearsal_run::Exit;

/// Find races, lost messages and duplicates in background jobs
#[derive(Debug, Parser)]
#[command(
    name = "rehearse",
    version = concat!(env!("CARGO_PKG_VERSION"), " (", env!("REHEARSAL_BUILT_FROM"), ")"),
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
    /// Inject races, errors and crashes at each call, and check the result
    #[command(after_long_help = examples::EXPLORE)]
    Explore(explore::ExploreArguments),
    /// Test whether a release can be deployed while jobs are in flight
    ///
    /// The command runs the current checkout beside an earlier version, against the same database and queues.
    /// It answers with a deploy plan.
    #[command(after_long_help = examples::ROLLOUT)]
    Rollout(rollout::RolloutArguments),
    /// Write the findings of `explore` as scenarios, which fail until the bugs are fixed
    #[command(after_long_help = examples::SCENARIO)]
    Scenario(scenario::ScenarioArguments),
    /// Write a small Python worker that has a bug, and find the bug with `explore`
    ///
    /// The demo needs only `python3`. Like `explore`, it exits with code 1 when it finds the bug.
    #[command(after_long_help = examples::DEMO)]
    Demo(demo::DemoArguments),
    /// Create a manifest, or add what an existing one lacks
    ///
    /// The command drafts a manifest from a Compose file or from options. It then runs the system without
    /// faults, and adds what it sees. Without those options, it does only that for an existing manifest.
    #[command(after_long_help = examples::INIT)]
    Init(init::InitArguments),
    /// Collect samples of your jobs for `explore`, from your tests or from requests
    ///
    /// With a command, this runs your test suite, and saves the message, rows and files whenever a passing
    /// test reaches a job. Without one, it starts the system and saves each request that leads to a job,
    /// until you press Ctrl-C. It then replays the samples, and adds the stubs that they need to the manifest.
    #[command(after_long_help = examples::HARVEST)]
    Harvest(harvest::HarvestArguments),
    /// Run mutation tests to find bugs that your scenarios miss
    #[command(after_long_help = examples::MUTATE)]
    Mutate(mutate::MutateArguments),
    /// Combine the results of a sharded `run`, `explore`, `rollout` or `mutate`
    #[command(after_long_help = examples::MERGE)]
    Merge(merge::MergeArguments),
    /// List the steps that you can use in scenarios
    #[command(after_long_help = examples::STEPS)]
    Steps(steps::StepsArguments),
    /// Validate the manifest and feature files without starting the system
    #[command(after_long_help = examples::CHECK)]
    Check(check::CheckArguments),
    /// Run the language server for feature files and manifests
    #[command(after_long_help = examples::LSP)]
    Lsp(lsp::LspArguments),
    /// Judge a saved exploration, rollout or history again, without starting the system
    ///
    /// An exploration is judged with the `explore` section that the manifest has now, so you can try
    /// an entry of `explore.ignore`. If that takes a run which was not recorded, the output names it.
    ///
    /// A single history is checked only against the rules, and not compared with a run without faults.
    #[command(after_long_help = examples::ANALYZE)]
    Analyze(analyze::AnalyzeArguments),
    /// Show the timeline of a scenario
    #[command(after_long_help = examples::SHOW)]
    Show(show::ShowArguments),
    /// Explain a guarantee, a rule, a diagnostic or the shape of a bug, and suggest a fix
    #[command(after_long_help = examples::EXPLAIN)]
    Explain(explain::ExplainArguments),
    /// Remove processes, containers and files left by earlier runs
    Clean,
    /// Run the embedded queue server or database on its own until you press Ctrl-C
    #[command(after_long_help = examples::SERVE)]
    Serve(serve::ServeArguments),
    /// Print the JSON Schema of the manifest
    #[command(after_long_help = examples::SCHEMA)]
    Schema,
    /// Print a shell completion script
    #[command(after_long_help = examples::COMPLETIONS)]
    Completions(help::CompletionsArguments),
    /// Print the man page for `rehearse` or one of its commands
    #[command(after_long_help = examples::MAN)]
    Man(help::ManArguments),
    /// Print help for a command, or the manifest reference
    #[command(after_long_help = examples::HELP)]
    Help(help::TopicArguments),
}

/// The `--verbose` option of the commands that print SQL.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
struct VerboseArgument {
    /// Show more detail, such as each test of an exploration and SQL statements in full
    #[arg(long, short)]
    verbose: bool,
}

impl VerboseArgument {
    fn sql(self) -> SqlDetail {
        SqlDetail::from_verbose(self.verbose)
    }
}

/// The `--manifest` option.
#[derive(Clone, Debug, Default, clap::Args)]
struct ManifestArgument {
    /// Path to the manifest [default: rehearsal.yaml in this directory or the nearest parent]
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
}

impl ManifestArgument {
    /// Returns the value of `--manifest`, or else the path of the nearest manifest. Falls back to
    /// the default file name if no manifest exists.
    fn path(&self) -> PathBuf {
        self.manifest
            .clone()
            .or_else(nearest_manifest)
            .unwrap_or_else(|| PathBuf::from(MANIFEST))
    }

    /// Returns whether a manifest was given or can be found.
    fn is_available(&self) -> bool {
        self.manifest.is_some() || nearest_manifest().is_some()
    }

    /// Returns the arguments that select this manifest in another `rehearse` command.
    fn to_args(&self) -> Vec<String> {
        match &self.manifest {
            Some(path) if path != Path::new(MANIFEST) => {
                vec!["--manifest".to_owned(), path.display().to_string()]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the path of `name` in the manifest's directory.
    fn sibling(&self, name: &str) -> PathBuf {
        self.path().with_file_name(name)
    }
}

fn nearest_manifest() -> Option<PathBuf> {
    let depth = std::env::current_dir().map_or(1, |current_dir| current_dir.ancestors().count());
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
struct CommandError {
    exit: Exit,
    report: Report,
}

impl CommandError {
    fn invalid(report: impl Into<Report>) -> Self {
        Self {
            exit: Exit::Invalid,
            report: report.into(),
        }
    }

    fn harness_error(report: impl Into<Report>) -> Self {
        Self {
            exit: Exit::HarnessError,
            report: report.into(),
        }
    }

    fn interrupted(message: &str) -> Self {
        Self {
            exit: Exit::Interrupted,
            report: miette::miette!("{message}"),
        }
    }

    fn from_evidence(evidence: Evidence) -> Self {
        let mut diagnostic = miette::MietteDiagnostic::new(evidence.message);
        diagnostic.help = evidence.help;
        Self {
            exit: evidence.verdict,
            report: diagnostic.into(),
        }
    }

    fn to_evidence(&self) -> Evidence {
        Evidence {
            help: self.report.help().map(|help| help.to_string()),
            ..Evidence::new(self.exit, self.report.to_string())
        }
    }

    fn from_output_error(error: &std::io::Error) -> Self {
        // A closed pipe, as in `rehearse steps | head`, is not an error.
        let exit = if error.kind() == std::io::ErrorKind::BrokenPipe {
            Exit::Passed
        } else {
            Exit::HarnessError
        };
        Self {
            exit,
            report: miette::miette!("cannot write the output: {error}"),
        }
    }

    fn from_step_error(error: StepError) -> Self {
        match error {
            StepError::Invalid {
                message,
                help: Some(help),
            } => Self::invalid(miette::miette!(help = help, "{message}")),
            StepError::Invalid {
                message,
                help: None,
            } => Self::invalid(miette::miette!("{message}")),
            other => Self::harness_error(miette::miette!(
                "{}",
                rehearsal_gherkin::error_chain(&other)
            )),
        }
    }
}

/// Starts an `Environment`, passes it to `work`, and always closes the environment afterwards.
/// Returns `None` if the run is interrupted before the environment is ready.
fn with_environment<T>(
    suite: &Arc<Suite>,
    run: &Arc<RunInfo>,
    console: &mut Console,
    work: impl FnOnce(&Arc<Environment>, &mut Console) -> Result<T, CommandError>,
) -> Result<Option<T>, CommandError> {
    let interrupt = &console.interrupt.clone();
    let console = RefCell::new(console);
    // Progress is of use only before a slow start. A manifest declares `inputs` to cache a slow
    // `prepare`, and Kafka may even have to be downloaded.
    let manifest = suite.manifest();
    let has_old_build =
        manifest.old_checkout().is_some() && !manifest.of(Version::Old).build.is_empty();
    let is_slow = has_old_build
        || manifest
            .prepare
            .iter()
            .any(|command| command.inputs.is_some())
        || manifest
            .dependencies
            .values()
            .any(|dependency| dependency.protocol == KAFKA);
    let print_progress = |text: &str| {
        if is_slow || text.starts_with("warning: ") {
            console.borrow_mut().print(&format!("{text}\n"));
        }
    };
    let (result, failure) = suite.with_environment(run, interrupt, print_progress, |environment| {
        let result = work(environment, &mut console.borrow_mut());
        let disks = environment.check_disks();
        disks.map_err(|error| CommandError::harness_error(miette::miette!("{error}")))?;
        result
    });
    // `result` is `None` if `work` never ran. An error from `work` comes first, then an interrupt
    // before `work`, then a failure of the environment itself.
    match (result.transpose()?, failure) {
        (None, _) if interrupt.is_raised() => Ok(None),
        (_, Some(failure)) => Err(CommandError::from_evidence(failure)),
        (result, None) => Ok(result),
    }
}

/// Runs the command in `arguments` and returns the exit status. The first item of `arguments` is
/// the program name.
pub fn main(application: &Application, arguments: Vec<OsString>, console: &mut Console) -> Exit {
    let color = if console.use_color_on_err() {
        ColorChoice::Always
    } else {
        ColorChoice::Never
    };
    let command = || {
        root_command()
            .color(color)
            .term_width(console.width.unwrap_or(100).min(100))
    };
    let parsed = command()
        .try_get_matches_from(arguments)
        .and_then(|matches| Arguments::from_arg_matches(&matches));
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(error) => {
            let text = error.render();
            let text = if color == ColorChoice::Always {
                text.ansi().to_string()
            } else {
                text.to_string()
            };
            return if error.use_stderr() {
                console.eprint(&text);
                Exit::Invalid
            } else {
                console.print_styled(&text);
                Exit::Passed
            };
        }
    };
    match arguments.color {
        ColorChoice::Auto => {}
        ColorChoice::Always => console.color = Some(true),
        ColorChoice::Never => console.color = Some(false),
    }
    let chosen = arguments.command.unwrap_or(Command::Run(arguments.run));
    let only_computes = matches!(
        chosen,
        Command::Analyze(_) | Command::Merge(_) | Command::Show(_) | Command::Steps(_)
    );
    let _computation = only_computes.then(|| console.interrupt.computation());
    let result = match chosen {
        Command::Run(arguments) => run::run(application, &arguments, console),
        Command::Explore(arguments) => explore::explore(application, &arguments, console),
        Command::Rollout(arguments) => rollout::rollout(application, &arguments, console),
        Command::Scenario(arguments) => scenario::scenario(application, &arguments, console),
        Command::Demo(arguments) => demo::demo(application, &arguments, console),
        Command::Init(arguments) => init::init(application, &arguments, console),
        Command::Harvest(arguments) => harvest::harvest(application, &arguments, console),
        Command::Mutate(arguments) => mutate::mutate(application, &arguments, console),
        Command::Merge(arguments) => merge::merge(&arguments, console),
        Command::Steps(arguments) => steps::steps(application, &arguments, console),
        Command::Check(arguments) => check::check(application, &arguments, console),
        Command::Lsp(arguments) => lsp::lsp(arguments, console),
        Command::Analyze(arguments) => analyze::analyze(&arguments, console),
        Command::Show(arguments) => show::show(&arguments, console),
        Command::Explain(arguments) => explain::explain(&arguments, console),
        Command::Clean => clean::clean(application, console),
        Command::Serve(arguments) => serve::serve(application, arguments, console),
        Command::Schema => help::schema(console),
        Command::Completions(arguments) => help::completions(&arguments, console),
        Command::Man(arguments) => help::man(&arguments, console),
        Command::Help(arguments) => help::help(&arguments, command(), console),
    };
    result.unwrap_or_else(|CommandError { exit, report }| {
        if exit != Exit::Passed {
            let _computation = console.interrupt.computation();
            console.report(&report);
        }
        exit
    })
}

/// Builds the full command definition, with environment variables, examples and exit codes.
pub fn root_command() -> clap::Command {
    let command = environment::with_env_fallbacks(Arguments::command());
    layout::arrange(command).after_long_help(format!(
        "{}\n\n{}\n\n{}",
        examples::REHEARSE,
        environment::HELP,
        exit_codes()
    ))
}

fn exit_codes() -> String {
    let mut text = "Exit codes:".to_owned();
    for exit in Exit::ALL {
        let _ = write!(text, "\n  {:>3}  {}", exit.code(), exit.description());
    }
    text += "\nIf several codes apply, the order of precedence is 130, 2, 1, 3, 4.";
    text
}
