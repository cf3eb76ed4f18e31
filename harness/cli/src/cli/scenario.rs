//! `rehearse scenario`: writes the findings of an exploration as a feature file.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use miette::miette;
use rehearsal::internal::steps::finding_as_scenario;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_run::{Exit, command_line};
use rehearsal_verdict::{Finding, Owner, findings};

use super::{Application, CommandError, Console, FEATURES, ManifestArgument, REPORTS};

#[derive(Clone, Debug, Args)]
pub(super) struct ScenarioArguments {
    /// Directory of the exploration [default: reports/latest next to the manifest]
    #[arg(value_name = "RUN")]
    run: Option<PathBuf>,
    /// Write only the finding whose `rerun:` line has this ID [default: all findings of the application]
    #[arg(long, value_name = "ID")]
    point: Option<String>,
    /// Feature file to create [default: features/finding-ID.feature next to the manifest]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    manifest: ManifestArgument,
}

pub(super) fn scenario(
    application: &Application,
    arguments: &ScenarioArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let suite = application.suite(&arguments.manifest.path());
    let suite = suite.map_err(CommandError::invalid)?;
    let chosen = choose_findings(arguments)?;
    let scenarios = chosen
        .iter()
        .map(|finding| finding_as_scenario(finding, suite.manifest()));
    let text = format!(
        "Feature: Findings of explore\n\n{}",
        scenarios.collect::<Vec<_>>().join("\n")
    );
    let name = format!("finding-{}.feature", chosen[0].tests[0].id());
    let default = || arguments.manifest.sibling(FEATURES).join(name);
    let path = arguments.output.clone().unwrap_or_else(default);
    // An existing file may have been edited, so it is never replaced.
    let written = (path.parent().map_or(Ok(()), fs::create_dir_all))
        .and_then(|()| File::create_new(&path)?.write_all(printable(&text).as_bytes()));
    written.map_err(|error| {
        let help = "choose another file with `--output`";
        CommandError::invalid(miette!(
            help = help,
            "cannot create `{}`: {error}",
            path.display()
        ))
    })?;
    let run = command_line(
        "run",
        &[
            vec![path.display().to_string()],
            arguments.manifest.to_args(),
        ]
        .concat(),
    );
    let count = plural(chosen.len(), "scenario");
    console.print(&format!(
        "wrote {count} to {}\nrun it: {run}\n",
        path.display()
    ));
    Ok(Exit::Passed)
}

/// Returns the findings to write. There is at least one.
fn choose_findings(arguments: &ScenarioArguments) -> Result<Vec<Finding>, CommandError> {
    let latest = || arguments.manifest.sibling(REPORTS).join("latest");
    let run = arguments.run.clone().unwrap_or_else(latest);
    let results = rehearsal_explore::read(&run).map_err(|error| {
        let help = "run `rehearse explore` first, or pass the directory of one of its runs";
        CommandError::invalid(miette!(
            help = help,
            "`{}` is not an exploration: {error}",
            run.display()
        ))
    })?;
    let mut all = findings(&results.plan, &results.outcomes);
    all.retain(|finding| !finding.is_inconclusive());
    let is_chosen = |finding: &Finding| match &arguments.point {
        Some(id) => finding.tests.iter().any(|test| test.id() == *id),
        // A change to the application cannot remove the others.
        None => finding.owner == Owner::Application,
    };
    let (chosen, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_chosen);
    // Its scenario would run without the sample, and so pass although the bug is there.
    let mut kinds = chosen
        .iter()
        .filter_map(|finding| finding.tests[0].kind.as_ref());
    if let Some(sample) = kinds.find(|kind| rehearsal_manifest::sample::is_sample(kind)) {
        return Err(CommandError::invalid(miette!(
            help = "choose another finding with `--point`, or guard this one with `rehearse explore --check`",
            "a scenario cannot use the sample `{sample}`"
        )));
    }
    if !chosen.is_empty() {
        return Ok(chosen);
    }
    let ids = others
        .iter()
        .map(|finding| format!("\n--point {}: {}", finding.tests[0].id(), finding.title));
    Err(CommandError::invalid(match ids.collect::<String>() {
        ids if ids.is_empty() => miette!("`{}` has no findings", run.display()),
        ids => miette!(
            help = format!("choose one:{ids}"),
            "no finding of `{}` is selected",
            run.display()
        ),
    }))
}
