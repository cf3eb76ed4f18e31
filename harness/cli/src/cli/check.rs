//! `rehearse check`: validates the manifest and the feature files.

use clap::Args;
use rehearsal_gherkin::{Plan, Project as _};
use rehearsal_report::terminal::results::plural;
use rehearsal_run::Exit;

use super::application::{QueryCheck, check_queries};
use super::selection::{Picked, SelectionArguments, report_empty_rerun_list};
use super::{Application, CommandError, Console, ManifestArgument};

#[derive(Clone, Debug, Args)]
pub(super) struct CheckArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    #[command(flatten)]
    manifest: ManifestArgument,
    /// Skip the checks that depend on this machine: the SQL queries and the programs
    #[arg(long = "static")]
    only_static: bool,
}

pub(super) fn check(
    application: &Application,
    arguments: &CheckArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let computation = console.interrupt.computation();
    let project = application
        .suite(&arguments.manifest.path())
        .map_err(CommandError::invalid)?;
    let library = project
        .step_library()
        .compile()
        .map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    let scenarios = match arguments.selection.pick_if_any(&arguments.manifest)? {
        Picked::Scenarios(scenarios, _) => scenarios,
        Picked::EmptyRerunList(path) => return Ok(report_empty_rerun_list(&path, console)),
    };
    Plan::new(&scenarios, &library, 0).map_err(CommandError::invalid)?;
    let lint_errors = project.lint_errors();
    if !lint_errors.is_empty() {
        return Err(CommandError::invalid(miette::miette!(
            "{}",
            lint_errors.join("\n")
        )));
    }
    drop(computation);
    let query_check = if arguments.only_static {
        QueryCheck::Skipped("`--static` was given".to_owned())
    } else {
        let missing = project.missing_programs();
        if !missing.is_empty() {
            return Err(CommandError::invalid(miette::miette!(
                help = "correct the command or install the program; `--static` skips this check",
                "{}",
                missing.join("\n")
            )));
        }
        let result = check_queries(&project, &console.interrupt);
        result.map_err(CommandError::invalid)?
    };
    let queries = match &query_check {
        QueryCheck::Interrupted => return Ok(Exit::Interrupted),
        QueryCheck::NoQueries | QueryCheck::Skipped(_) => String::new(),
        QueryCheck::Valid(1) => ", 1 query".to_owned(),
        QueryCheck::Valid(count) => format!(", {count} queries"),
    };
    let mut files: Vec<&str> = scenarios
        .iter()
        .map(|scenario| scenario.text.path.as_str())
        .collect();
    files.sort_unstable();
    files.dedup();
    let steps: usize = scenarios.iter().map(|scenario| scenario.steps.len()).sum();
    for warning in project.warnings() {
        console.print(&format!("{}\n", rehearsal_core::warning::format(&warning)));
    }
    if let QueryCheck::Skipped(reason) = &query_check {
        console.print(&format!(
            "skipped validating the manifest's queries: {reason}\n"
        ));
    }
    console.print(&format!(
        "no problems found: {}, {}, {}, {}{queries}\n",
        arguments.manifest.path().display(),
        plural(files.len(), "feature"),
        plural(scenarios.len(), "scenario"),
        plural(steps, "step"),
    ));
    Ok(Exit::Passed)
}
