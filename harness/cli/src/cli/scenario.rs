//! `rehearse scenario`: writes the findings of an exploration, or the acceptance tests, as a feature file.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use miette::miette;
use rehearsal::internal::steps::finding_as_scenario;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_manifest::sample::{self, Sample};
use rehearsal_manifest::{Manifest, Submit};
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
    /// Write the five acceptance tests instead, by default to features/acceptance.feature
    #[arg(long, conflicts_with_all = ["run", "point"])]
    acceptance: bool,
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
    if arguments.acceptance {
        return write_acceptance_tests(arguments, console);
    }
    let chosen = choose_findings(arguments)?;
    let name = format!("finding-{}.feature", chosen[0].tests[0].id());
    let default = || arguments.manifest.sibling(FEATURES).join(name);
    let path = arguments.output.clone().unwrap_or_else(default);
    let manifest = suite.manifest();
    // The path and the text of each sample, by its name.
    let mut fixtures = indexmap::IndexMap::new();
    let mut scenarios = Vec::new();
    for finding in &chosen {
        let mut relative = None;
        let kind = finding.tests[0].kind.as_ref();
        if let Some(name) = kind.filter(|kind| sample::is_sample(kind)) {
            let file = path.with_extension(format!("sample-{}.json", fixtures.len() + 1));
            let text = read_sample(manifest, name)?;
            let (file, _) = fixtures.entry(name).or_insert((file, text));
            relative = Some(relative_to(&manifest.root, file));
        }
        scenarios.push(finding_as_scenario(finding, manifest, relative.as_deref()));
    }
    let text = format!("Feature: Findings of explore\n\n{}", scenarios.join("\n"));
    let feature = (path.clone(), printable(&text));
    create_all(
        &[&feature]
            .into_iter()
            .chain(fixtures.values())
            .collect::<Vec<_>>(),
    )?;
    let count = plural(chosen.len(), "scenario");
    console.print(&format!("wrote {count} to {}\n", path.display()));
    for (name, (file, _)) in &fixtures {
        console.print(&format!(
            "copied the sample `{name}` to {}; review it before you commit it, because its rows and \
             headers can hold secrets\n",
            file.display()
        ));
    }
    print_how_to_run(&path, arguments, console);
    Ok(Exit::Passed)
}

fn write_acceptance_tests(
    arguments: &ScenarioArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let default = || {
        arguments
            .manifest
            .sibling(FEATURES)
            .join("acceptance.feature")
    };
    let path = arguments.output.clone().unwrap_or_else(default);
    create_all(&[&(path.clone(), include_str!("acceptance.feature").to_owned())])?;
    console.print(&format!(
        "wrote the five acceptance tests to {}; the second has two scenarios\n",
        path.display()
    ));
    print_how_to_run(&path, arguments, console);
    Ok(Exit::Passed)
}

fn print_how_to_run(path: &Path, arguments: &ScenarioArguments, console: &mut Console) {
    let words = [
        vec![path.display().to_string()],
        arguments.manifest.to_args(),
    ]
    .concat();
    console.print(&format!("run it: {}\n", command_line("run", &words)));
}

/// Returns the sample `name` in a form that a person can review.
fn read_sample(manifest: &Manifest, name: &str) -> Result<String, CommandError> {
    let manifest = manifest.clone().with_samples();
    let manifest = manifest.map_err(CommandError::invalid)?;
    let Submit::Sample(found) = manifest.messages.submit_of(Some(name)) else {
        return Err(CommandError::invalid(miette!(
            help = "run `rehearse explore` again with the current samples",
            "the sample `{name}` no longer exists"
        )));
    };
    let sample = Sample::read(&found.path).map_err(CommandError::invalid)?;
    Ok(serde_json::to_string_pretty(&sample).expect("a sample is always serializable") + "\n")
}

/// Returns `path` relative to the directory `root` if it is inside, and otherwise as an absolute path.
fn relative_to(root: &Path, path: &Path) -> PathBuf {
    let [root, path] = [&Path::new(".").join(root), path]
        .map(|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
    path.strip_prefix(root).unwrap_or(&path).to_owned()
}

/// Writes all `files`, or none. An existing file may have been edited, so it is never replaced.
fn create_all(files: &[&(PathBuf, String)]) -> Result<(), CommandError> {
    for (count, (path, text)) in files.iter().copied().enumerate() {
        let written = (path.parent().map_or(Ok(()), fs::create_dir_all))
            .and_then(|()| File::create_new(path)?.write_all(text.as_bytes()));
        if let Err(error) = written {
            for (earlier, _) in &files[..count] {
                let _ = fs::remove_file(earlier);
            }
            return Err(CommandError::invalid(miette!(
                help = "choose another file with `--output`",
                "cannot create `{}`: {error}",
                path.display()
            )));
        }
    }
    Ok(())
}

/// Returns the findings to write. There is at least one.
fn choose_findings(arguments: &ScenarioArguments) -> Result<Vec<Finding>, CommandError> {
    let latest = || arguments.manifest.sibling(REPORTS).join("latest");
    let run = arguments.run.clone().unwrap_or_else(latest);
    let unusable = |error: &dyn std::fmt::Display| {
        let help = "run `rehearse explore` first, or pass the directory of one of its runs";
        CommandError::invalid(miette!(
            help = help,
            "`{}` is not an exploration: {error}",
            run.display()
        ))
    };
    let journal = rehearsal_explore::read_journal(&run.join(rehearsal_verdict::journal::FILE));
    let journal = journal.map_err(|error| unusable(&error))?;
    let manifest = super::explore::analyze::recorded_manifest(&journal)?;
    let results = journal.analyze(&manifest.into());
    let results = results.map_err(|error| unusable(&error))?;
    let mut all = findings(&results.plan, &results.outcomes);
    all.retain(|finding| !finding.is_inconclusive());
    let is_chosen = |finding: &Finding| match &arguments.point {
        Some(id) => finding.tests.iter().any(|test| test.id() == *id),
        // A change to the application cannot remove the others.
        None => finding.owner == Owner::Application,
    };
    let (chosen, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_chosen);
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
