//! Runs a system without faults, and adds the entries that its manifest lacks.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use rehearsal_core::redact::printable;
use rehearsal_engine::rehearsal::read_sightings;
use rehearsal_gherkin::RunInfo;
use rehearsal_init::record::{
    ObservedRun, RecordError, Recording, Round, SaveError, record_round, table,
};
use rehearsal_manifest::Manifest;
use rehearsal_run::Exit;

use super::InitArguments;
use crate::cli::options::SystemArguments;
use crate::cli::{Application, CommandError, Console, ManifestArgument, with_environment};

/// Records the system in rounds, prints what was found, and saves the additions. In the output, `+`
/// marks an added entry and `?` a warning. The command passes if `explore` can use the manifest,
/// even if the recorded runs had problems.
pub(super) fn record(
    application: &Application,
    arguments: &InitArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let path = &arguments.manifest;
    let text = fs::read_to_string(path).map_err(|error| {
        CommandError::invalid(miette::miette!("cannot read {}: {error}", path.display()))
    })?;
    let system = SystemArguments {
        manifest: ManifestArgument {
            manifest: Some(path.clone()),
        },
        ..SystemArguments::default()
    };
    // A run without faults makes no random choice, so any seed will do.
    let info = system.new_run("", 1);
    let _directory = crate::cli::output::create_run_directory(&info)?;
    let mut recording = Recording::new(path, &text);
    let completed = recording.complete(&info, |round, manifest, run| {
        let name = &manifest.name;
        let new = describe_additions(round.additions);
        console.print(&format!("recording {name}, round {}{new}\n", round.number));
        let run = Arc::new(run);
        let runs = run_round(application, manifest, &run, round, console);
        // Later rounds can take minutes, and may end with the same error. A new address is not news of that kind,
        // because the next round declares it.
        if let Err(error) = &runs
            && read_sightings(&run.directory).is_empty()
            && !console.interrupt.is_raised()
        {
            let text = error.report.to_string();
            let reason = printable(text.lines().next().unwrap_or_default());
            console.print(&format!("round {} stopped early: {reason}\n", round.number));
        }
        runs
    });
    let sql = arguments.verbose.sql();
    let mut output = String::new();
    let mut problems = None;
    if let Ok((manifest, runs)) = &completed {
        // The table counts calls for each message.
        if manifest.messages.can_be_submitted() {
            output += &table(manifest, runs, &Recording::submitted(manifest), sql);
        }
        problems = runs
            .iter()
            .map(|run| &run.problems)
            .find(|problems| !problems.is_empty());
        if recording.added().is_empty() && recording.rejected().is_empty() {
            output += "found nothing to add to the manifest\n";
        }
    }
    for line in recording.added() {
        let _ = writeln!(output, "+ {line}");
    }
    for line in recording.warnings() {
        let _ = writeln!(output, "? {line}");
    }
    let is_interrupted = console.interrupt.is_raised();
    let is_explorable = recording.is_explorable() && !is_interrupted;
    // If the manifest is explorable but has no way to submit a message, do not print the problems.
    // The missing workload is the only one, and `init` says how to add it.
    let lacks_workload = completed
        .as_ref()
        .is_ok_and(|(manifest, _)| !manifest.messages.can_be_submitted());
    if let Some(problems) = problems
        && !(is_explorable && lacks_workload)
    {
        let verdict = if is_explorable {
            "`explore` can use the manifest, but a scenario may not pass"
        } else {
            "even without faults, the run does not pass"
        };
        let reasons = sql.format_text(&problems.join("; "));
        let _ = writeln!(output, "? {verdict}: {reasons}");
    }
    if !is_explorable && !is_interrupted {
        for traceback in recording.tracebacks(&info) {
            let _ = writeln!(output, "? {traceback}");
        }
    }
    for line in recording.rejected() {
        let _ = writeln!(output, "? not added, because no run passed with it: {line}");
    }
    if !recording.added().is_empty() {
        output += &save(arguments, path, &recording)?;
    }
    console.print(&output);
    match completed {
        // A round may have failed only because of the stages that it proposed. Those stages are not
        // saved, so the manifest can still be explorable.
        Ok(_) | Err(RecordError::Round(_)) if is_explorable => Ok(Exit::Passed),
        Ok(_) => Ok(Exit::Inconclusive),
        Err(RecordError::Manifest(error)) => Err(CommandError::invalid(error)),
        Err(RecordError::Round(error)) => Err(error),
    }
}

/// Names the entries that a round tries for the first time.
fn describe_additions(lines: &[String]) -> String {
    let mut keys: Vec<&str> = lines
        .iter()
        .filter_map(|line| line.split(": ").next())
        .collect();
    keys.dedup();
    if keys.is_empty() {
        return String::new();
    }
    format!(", with {}", keys.join(", "))
}

/// Saves the manifest unless `--dry-run` was given, and returns a line to print.
fn save(
    arguments: &InitArguments,
    path: &Path,
    recording: &Recording,
) -> Result<String, CommandError> {
    if arguments.dry_run {
        return Ok(
            "run again without `--dry-run` to add these entries to the manifest\n".to_owned(),
        );
    }
    recording.save().map_err(|error| match error {
        SaveError::Changed(_) => CommandError::invalid(miette::miette!("{error}")),
        SaveError::Write { .. } => CommandError::harness_error(miette::miette!("{error}")),
    })?;
    Ok(format!("updated {}\n", path.display()))
}

/// Starts the servers of `manifest`, and records one round.
fn run_round(
    application: &Application,
    manifest: &Manifest,
    run: &Arc<RunInfo>,
    round: Round<'_>,
    console: &mut Console,
) -> Result<Vec<ObservedRun>, CommandError> {
    let suite = application.suite_from_manifest(manifest.clone());
    let runs = with_environment(&Arc::new(suite), run, console, |environment, console| {
        let interrupt = console.interrupt.clone();
        let console = RefCell::new(console);
        let on_wait = |line: &str| console.borrow_mut().print(&format!("{line}\n"));
        record_round(environment, run, round, &interrupt, on_wait)
            .map_err(|error| CommandError::harness_error(miette::miette!("{error}")))
    })?;
    let interrupted = || CommandError::interrupted("interrupted");
    runs.flatten().ok_or_else(interrupted)
}
