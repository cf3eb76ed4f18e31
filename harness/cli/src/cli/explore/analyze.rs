//! `rehearse analyze RUN`: judges a saved exploration again.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::text::plural;
use rehearsal_explore::read_journal;
use rehearsal_gherkin::{Evidence, RunInfo};
use rehearsal_manifest::Manifest;
use rehearsal_report::{RecordedResults, TestCommand};
use rehearsal_run::{Exit, Shard, command_line};
use rehearsal_verdict::gate::GatedRun;
use rehearsal_verdict::{Effort, Journal, Missing};

use super::scope::ScopeArguments;
use super::{Conclusion, accept_command, print_findings, summarize, to_gate_error};
use crate::cli::options::{GateArguments, SystemArguments};
use crate::cli::{CommandError, Console, ManifestArgument};

/// A run that was interrupted early lacks hundreds of tests.
const MAX_LISTED: usize = 10;

/// Judges the journal in the file at `path`.
pub(in crate::cli) fn analyze(
    path: &Path,
    manifest: &ManifestArgument,
    gate: &GateArguments,
    sql: SqlDetail,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let started = Instant::now();
    let journal = read_journal(path).map_err(|error| {
        CommandError::invalid(miette::miette!(
            help = "`rehearse explore` saves a recording after its control runs; pass the directory of that run, such as `reports/latest`",
            "{error}"
        ))
    })?;
    let request = &journal.newest.request;
    if request.point.is_some() || journal.shard.is_some() {
        gate.files.reject("a run with `--point` or `--shard`")?;
    }
    let files = gate.files.open(manifest)?;
    let system = Arc::new(restore(&journal, manifest, console)?);
    if let Some(Shard { number, of }) = journal.shard {
        console.print(&format!(
            "this is shard {number}/{of}, so the verdict covers only its tests\n"
        ));
    }
    let analysis = journal
        .analyze(&system)
        .map_err(|error| to_gate_error(&error.into(), sql, files.accepted.is_some()))?;
    let arguments = SystemArguments {
        manifest: manifest.clone(),
        ..SystemArguments::default()
    };
    // A recording may have been copied without the rest of its run.
    let scope = ScopeArguments::read(&request.directory).ok();
    let options = scope.as_ref().map(ScopeArguments::to_args);
    let run = GatedRun {
        denies_warnings: gate.deny.denies_warnings(),
        ..GatedRun::new(&analysis.plan, &analysis.outcomes, request)
    };
    let rerun = [
        options.unwrap_or_default(),
        gate.deny.to_args(),
        arguments.to_args(),
    ];
    let report = summarize(
        &files,
        &run,
        journal.shard,
        TestCommand::Command(rerun.concat()),
    );
    if !analysis.plan.tests.is_empty() {
        print_findings(&report, sql, console);
        let effort = Effort {
            tested: analysis.outcomes.len(),
            duration: started.elapsed(),
            ..Effort::default()
        };
        console.print(&report.ending(&effort, sql));
    }
    let missing = describe_missing(&analysis.missing);
    if let Some(text) = &missing {
        console.print(&sql.format_text(&format!("\n{text}\n")));
    }
    let accept = [arguments.to_args(), gate.to_accept_args()].concat();
    // Only complete results can be accepted.
    let accept_command = match (&missing, &scope) {
        (Some(_), Some(scope)) => accept_command(scope, &arguments, gate),
        _ => command_line(
            "analyze",
            &[vec![path.display().to_string()], accept].concat(),
        ),
    };
    let conclusion = Conclusion {
        is_bounded: false,
        report,
        run,
        accept_command,
        evidence: Vec::from_iter(missing.map(|text| Evidence::new(Exit::Inconclusive, text))),
        duration: started.elapsed(),
    };
    let recorded = RecordedResults::read(&request.directory).ok();
    let info = RunInfo {
        origin: recorded.and_then(|recorded| recorded.run.origin.clone()),
        ..arguments.new_run(&system.name, request.seed)
    };
    conclusion.write(files, &info, &manifest.path(), None, console)
}

pub(in crate::cli) fn recorded_manifest(journal: &Journal) -> Result<Manifest, CommandError> {
    journal.newest.manifest.restore().map_err(|error| {
        CommandError::invalid(miette::Report::new(error).wrap_err(
            "the recorded manifest is not valid for this version; run `rehearse explore` again",
        ))
    })
}

/// Returns the recorded manifest, with the `explore` section of the current one if there is one. The
/// other sections decide how the system runs, which a recording cannot change.
fn restore(
    journal: &Journal,
    argument: &ManifestArgument,
    console: &mut Console,
) -> Result<Manifest, CommandError> {
    let mut manifest = recorded_manifest(journal)?;
    if !argument.is_available() {
        console.print(&format!(
            "analyzing {} with its recorded manifest\n",
            manifest.name
        ));
        return Ok(manifest);
    }
    let path = argument.path();
    let current = Manifest::load(&path).map_err(CommandError::invalid)?;
    if current.name != manifest.name {
        return Err(CommandError::invalid(miette::miette!(
            help = "pass the matching manifest with `--manifest FILE`",
            "the exploration was recorded for `{}`, but {} describes `{}`",
            manifest.name,
            path.display(),
            current.name
        )));
    }
    console.print(&format!(
        "analyzing {} with the `explore` section of {}; any other change needs a new run\n",
        manifest.name,
        path.display()
    ));
    manifest.explore = current.explore;
    Ok(manifest)
}

fn describe_missing(missing: &[Missing]) -> Option<String> {
    if missing.is_empty() {
        return None;
    }
    let mut text = format!("the recording lacks {}:\n", plural(missing.len(), "run"));
    for run in missing.iter().take(MAX_LISTED) {
        let _ = writeln!(text, "  {run}");
    }
    if missing.len() > MAX_LISTED {
        let _ = writeln!(text, "  and {} more", missing.len() - MAX_LISTED);
    }
    Some(text + "help: run `rehearse explore` for a complete verdict")
}
