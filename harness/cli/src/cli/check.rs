//! `rehearse check`: validates the manifest and the feature files.

use clap::Args;
use rehearsal_gherkin::report::terminal::ending::plural;
use rehearsal_gherkin::{Exit, Plan, Project as _};

use super::selection::{Picked, SelectionArguments, nothing_again};
use super::{Application, Examination, Halt, ManifestArgument, Surroundings};

#[derive(Clone, Debug, Args)]
pub(super) struct CheckArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    #[command(flatten)]
    manifest: ManifestArgument,
    /// Do not start a database to validate the manifest's SQL queries
    #[arg(long = "static")]
    only_static: bool,
}

pub(super) fn check<A: Application>(
    application: &A,
    arguments: &CheckArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let project = application
        .load(&arguments.manifest.path())
        .map_err(Halt::invalid)?;
    let vocabulary = project
        .vocabulary()
        .compile()
        .map_err(|errors| Halt::broken(miette::miette!("{errors}")))?;
    let scenarios = match arguments.selection.pick_if_any(&arguments.manifest)? {
        Picked::Scenarios(scenarios, _) => scenarios,
        Picked::NothingAgain(path) => return Ok(nothing_again(&path, surroundings)),
    };
    let plan = Plan::new(&scenarios, &vocabulary, 0).map_err(Halt::invalid)?;
    for warning in plan.warnings() {
        let _ = writeln!(surroundings.err, "warning: {warning}");
    }
    let objections = project.objections();
    if !objections.is_empty() {
        return Err(Halt::invalid(miette::miette!("{}", objections.join("\n"))));
    }
    let examination = if arguments.only_static {
        Examination::NotAsked("`--static` was given".to_owned())
    } else {
        let examined = application.examine(&project, &surroundings.interrupt);
        examined.map_err(Halt::invalid)?
    };
    let queries = match &examination {
        Examination::Interrupted => return Ok(Exit::Interrupted),
        Examination::NothingToAsk | Examination::NotAsked(_) => String::new(),
        Examination::Asked(1) => ", 1 query".to_owned(),
        Examination::Asked(several) => format!(", {several} queries"),
    };
    let mut files: Vec<&str> = scenarios
        .iter()
        .map(|scenario| scenario.text.path.as_str())
        .collect();
    files.sort_unstable();
    files.dedup();
    let steps: usize = scenarios.iter().map(|scenario| scenario.steps.len()).sum();
    for warning in project.warnings() {
        surroundings.say(&format!("warning: {warning}\n"));
    }
    if let Examination::NotAsked(reason) = &examination {
        surroundings.say(&format!(
            "skipped validating the manifest's queries: {reason}\n"
        ));
    }
    surroundings.say(&format!(
        "no problems found: {}, {}, {}, {}{queries}\n",
        arguments.manifest.path().display(),
        plural(files.len(), "feature"),
        plural(scenarios.len(), "scenario"),
        plural(steps, "step"),
    ));
    Ok(Exit::Passed)
}
