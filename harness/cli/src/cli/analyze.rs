//! `rehearse analyze`: judges a saved exploration or a saved history, without running the system.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use rehearsal_checker::check;
use rehearsal_checker::check::{CheckResult, Evidence, Finding, FindingKind, Verdict};
use rehearsal_checker::history;
use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::model::Model;
use rehearsal_core::redact::printable;
use rehearsal_core::warning;
use rehearsal_manifest::Manifest;
use rehearsal_run::{Exit, explain_hints};
use rehearsal_verdict::{journal, rollout};

use super::options::GateArguments;
use super::{CommandError, Console, ManifestArgument, VerboseArgument, explore};

#[derive(Clone, Debug, Args)]
pub(super) struct AnalyzeArguments {
    /// The directory of an exploration or a rollout, its `recording.json.gz`, or a scenario's `history.jsonl`
    #[arg(value_name = "PATH")]
    path: PathBuf,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    manifest: ManifestArgument,
    #[command(flatten)]
    gate: GateArguments,
}

pub(super) fn analyze(
    arguments: &AnalyzeArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let path = &arguments.path;
    let in_directory = path.join(rollout::FILE);
    let mut files = [path, &in_directory].into_iter();
    if let Some(file) =
        files.find(|file| file.to_string_lossy().ends_with(rollout::FILE) && file.is_file())
    {
        return super::rollout::analyze(file, &arguments.manifest, &arguments.gate, console);
    }
    let recording = if path.is_dir() {
        path.join(journal::FILE)
    } else if path.to_string_lossy().ends_with(".json.gz") {
        path.clone()
    } else {
        arguments.gate.files.reject("a history")?;
        return analyze_history(arguments, console);
    };
    let sql = arguments.verbose.sql();
    explore::analyze::analyze(
        &recording,
        &arguments.manifest,
        &arguments.gate,
        sql,
        console,
    )
}

fn analyze_history(
    arguments: &AnalyzeArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let manifest = Manifest::load(&arguments.manifest.path()).map_err(CommandError::invalid)?;
    let entries = history::read(&arguments.path)
        .map_err(|error| CommandError::invalid(miette::miette!("{error}")))?;
    if let Some(Event::Began { system, .. }) = entries.first().map(|entry| &entry.event)
        && *system != manifest.name
    {
        return Err(CommandError::invalid(miette::miette!(
            help = "pass the matching manifest with `--manifest FILE`",
            "the history was recorded for `{system}`, but {} describes `{}`",
            arguments.manifest.path().display(),
            manifest.name
        )));
    }
    let mut check_result = check::check_with_conclusion(Evidence {
        manifest: &manifest,
        entries: &entries,
    });
    let mut unfinished = Vec::new();
    if !matches!(
        entries.last().map(|entry| &entry.event),
        Some(Event::Ended { .. })
    ) {
        unfinished = Model::replay(&manifest, &entries).describe_unfinished();
        check_result.inconclusive.push(Finding::new(
            FindingKind::HistoryTruncated,
            "the history is truncated: it stops before the end of the rehearsal",
            Vec::new(),
        ));
        if check_result.verdict == Verdict::Passed {
            check_result.verdict = Verdict::Inconclusive;
        }
    }
    let text = printable(&describe_result(&entries, &check_result, &unfinished));
    console
        .out
        .write_all(arguments.verbose.sql().format_text(&text).as_bytes())
        .map_err(|error| CommandError::from_output_error(&error))?;
    Ok(match check_result.verdict {
        Verdict::Passed => Exit::Passed,
        Verdict::Failed => Exit::Failed,
        Verdict::Error => Exit::HarnessError,
        Verdict::Inconclusive => Exit::Inconclusive,
    })
}

fn describe_result(entries: &[Entry], check_result: &CheckResult, unfinished: &[String]) -> String {
    let mut text = String::new();
    if let Some(Event::Began {
        scenario,
        location,
        run,
        ..
    }) = entries.first().map(|entry| &entry.event)
    {
        let count = entries.len();
        let _ = writeln!(text, "{scenario} ({location}), run {run}, {count} entries");
    }
    for violation in &check_result.violations {
        let seqs: Vec<String> = violation.evidence.iter().map(ToString::to_string).collect();
        let _ = writeln!(
            text,
            "  violation: {}: {} (entries {})",
            violation.rule,
            violation.text,
            seqs.join(", ")
        );
    }
    for error in &check_result.errors {
        let _ = writeln!(text, "  error: {error}");
    }
    for reason in &check_result.inconclusive {
        let _ = writeln!(text, "  inconclusive: {reason}");
    }
    for line in unfinished {
        let _ = writeln!(text, "    at the last entry, {line}");
    }
    for warning in &check_result.warnings {
        let message = format!("{}: {}", warning.rule, warning.text);
        for line in warning::format_with_entries(&message, &warning.evidence).lines() {
            let _ = writeln!(text, "  {line}");
        }
    }
    let rules = check_result
        .violations
        .iter()
        .map(|violation| violation.rule.id());
    let findings = check_result.errors.iter().chain(&check_result.inconclusive);
    for hint in explain_hints(rules.chain(findings.map(|finding| finding.kind.id()))) {
        let _ = writeln!(text, "  {hint}");
    }
    let verdict = match check_result.verdict {
        Verdict::Passed => "passed: no rule was violated",
        Verdict::Failed => "failed: the system violated an invariant",
        Verdict::Error => {
            "error: the harness or its environment failed, or an observation was ambiguous"
        }
        Verdict::Inconclusive => {
            "inconclusive: a fault was not confirmed, no call was observed, or the history is truncated"
        }
    };
    let _ = writeln!(text, "{verdict}");
    let concluded = entries
        .iter()
        .any(|entry| matches!(entry.event, Event::Concluded { .. }));
    let steps = if concluded {
        "(the results of the scenario's steps are taken from the original run)"
    } else {
        "(the expectations in the scenario's steps were not checked)"
    };
    let _ = writeln!(text, "{steps}");
    // A history does not say which command recorded it, so this note must be true for all of them.
    let _ = writeln!(
        text,
        "(a history shows only the rules; to compare durable state with fault-free runs, analyze a whole exploration)"
    );
    text
}
