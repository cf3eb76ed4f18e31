//! `rehearse demo`: writes a small worker that has a bug, and explores it.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use clap::{Args, Command, FromArgMatches as _};
use rehearsal_process::Package;
use rehearsal_run::{Exit, command_line};

use super::explore::{ExploreArguments, explore};
use super::{Application, CommandError, Console, MANIFEST};

const WORKER: &str = "worker.py";
const WORKER_TEXT: &str = include_str!("demo/worker.py");
const MANIFEST_TEXT: &str = include_str!("demo/rehearsal.yaml");
/// Identifies the line of the worker that must be swapped with the next one.
const EARLY_DELETE: &str = "sqs(\"DeleteMessage\"";

#[derive(Clone, Debug, Args)]
pub(super) struct DemoArguments {
    /// Directory to create
    #[arg(value_name = "DIR", default_value = "rehearsal-demo")]
    directory: PathBuf,
}

pub(super) fn demo(
    application: &Application,
    arguments: &DemoArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let directory = &arguments.directory;
    require_python()?;
    write_files(directory)?;
    let worker = directory.join(WORKER);
    let manifest = directory.join(MANIFEST);
    let options = [format!("--manifest={}", manifest.display())];
    let command = command_line("explore", &options);
    console.print(&format!(
        "wrote {}, a queue worker that has a bug\n\
         wrote {}, which describes how to run it\n\n\
         $ {command}\n",
        worker.display(),
        manifest.display()
    ));
    let parser = ExploreArguments::augment_args(Command::new("explore").no_binary_name(true));
    let exploration = ExploreArguments::from_arg_matches(&parser.get_matches_from(options))
        .expect("the other options have defaults");
    let exit = explore(application, &exploration, console)?;
    if exit == Exit::Failed {
        console.print(&describe_fix(&worker, &command));
    }
    Ok(exit)
}

fn require_python() -> Result<(), CommandError> {
    let path = env::var_os("PATH").unwrap_or_default();
    if env::split_paths(&path).any(|directory| directory.join("python3").is_file()) {
        return Ok(());
    }
    Err(CommandError::harness_error(miette::miette!(
        help = format!("run `{}`", Package::Python.install_command()),
        "cannot find `python3` on `PATH`; the demo's worker is written in Python"
    )))
}

fn write_files(directory: &Path) -> Result<(), CommandError> {
    let write = || {
        fs::create_dir(directory)?;
        fs::write(directory.join(WORKER), WORKER_TEXT)?;
        fs::write(directory.join(MANIFEST), MANIFEST_TEXT)
    };
    write().map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => CommandError::invalid(miette::miette!(
            help = "remove it, or name a new directory: `rehearse demo DIR`",
            "{} already exists",
            directory.display()
        )),
        _ => CommandError::harness_error(miette::miette!(
            help = "name a new directory inside a writable one: `rehearse demo DIR`",
            "cannot create {}: {error}",
            directory.display()
        )),
    })
}

fn describe_fix(worker: &Path, command: &str) -> String {
    let lines = (1..).zip(WORKER_TEXT.lines());
    let mut excerpt = String::new();
    for (number, line) in lines
        .skip_while(|numbered| !numbered.1.contains(EARLY_DELETE))
        .take(2)
    {
        let _ = writeln!(excerpt, "  {number} | {}", line.trim());
    }
    format!(
        "\nThe demo found the bug. It tried crashes, errors, lost replies and second deliveries, and\n\
         looked for calls that could race.\n\n\
         The worker deletes each message before it ships the order, so a crash or an error\n\
         loses the order.\n\n\
         To fix it, swap these lines in {}:\n\n{excerpt}\n\
         Then run the tests again:\n\n  {command}\n",
        worker.display()
    )
}
