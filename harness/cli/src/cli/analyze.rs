//! `rehearse analyze`: checks a saved history against the rules, without running the system.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use rehearsal_checker::history;
use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::judge;
use rehearsal_checker::judge::{Evidence, Finding, FindingKind, Judgement, Verdict};
use rehearsal_checker::model::Model;
use rehearsal_core::redact::printable;
use rehearsal_gherkin::Exit;
use rehearsal_manifest::Manifest;

use super::{Halt, ManifestArgument, Surroundings};

#[derive(Clone, Debug, Args)]
pub(super) struct JudgeArguments {
    /// Path to a scenario's `history.jsonl`
    #[arg(value_name = "HISTORY")]
    history: PathBuf,
    #[command(flatten)]
    manifest: ManifestArgument,
}

pub(super) fn judge(
    arguments: &JudgeArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let manifest = Manifest::load(&arguments.manifest.path()).map_err(Halt::invalid)?;
    let entries = history::read(&arguments.history)
        .map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    if let Some(Event::Began { system, .. }) = entries.first().map(|entry| &entry.event)
        && *system != manifest.name
    {
        return Err(Halt::invalid(miette::miette!(
            help = "pass the matching manifest with `--manifest FILE`",
            "the history was recorded for `{system}`, but {} describes `{}`",
            arguments.manifest.path().display(),
            manifest.name
        )));
    }
    let mut judgement = judge::judge_concluded(Evidence {
        manifest: &manifest,
        entries: &entries,
    });
    let mut unfinished = Vec::new();
    if !matches!(
        entries.last().map(|entry| &entry.event),
        Some(Event::Ended { .. })
    ) {
        unfinished = Model::replay(&manifest, &entries).unfinished();
        judgement.unproven.push(Finding::new(
            FindingKind::HistoryTruncated,
            "the history is truncated: it stops before the end of the rehearsal",
            Vec::new(),
        ));
        if judgement.verdict == Verdict::Passed {
            judgement.verdict = Verdict::Unproven;
        }
    }
    surroundings
        .out
        .write_all(printable(&told(&entries, &judgement, &unfinished)).as_bytes())
        .map_err(|error| Halt::output(&error))?;
    Ok(match judgement.verdict {
        Verdict::Passed => Exit::Passed,
        Verdict::Failed => Exit::Failed,
        Verdict::Error => Exit::Broken,
        Verdict::Unproven => Exit::Unproven,
    })
}

fn told(entries: &[Entry], judgement: &Judgement, unfinished: &[String]) -> String {
    let mut text = String::new();
    if let Some(Event::Began {
        scenario,
        place,
        run,
        ..
    }) = entries.first().map(|entry| &entry.event)
    {
        let count = entries.len();
        let _ = writeln!(text, "{scenario} ({place}), run {run}, {count} entries");
    }
    for violation in &judgement.violations {
        let places: Vec<String> = violation.evidence.iter().map(ToString::to_string).collect();
        let _ = writeln!(
            text,
            "  violation: {}: {} (entries {})",
            violation.rule,
            violation.text,
            places.join(", ")
        );
    }
    for error in &judgement.errors {
        let _ = writeln!(text, "  error: {error}");
    }
    for reason in &judgement.unproven {
        let _ = writeln!(text, "  inconclusive: {reason}");
    }
    for line in unfinished {
        let _ = writeln!(text, "    at the last entry, {line}");
    }
    for warning in &judgement.warnings {
        let places: Vec<String> = warning.evidence.iter().map(ToString::to_string).collect();
        let _ = writeln!(
            text,
            "  warning: {}: {} (entries {})",
            warning.rule,
            warning.text,
            places.join(", ")
        );
    }
    let verdict = match judgement.verdict {
        Verdict::Passed => "passed: no rule was violated",
        Verdict::Failed => "failed: the system violated an invariant",
        Verdict::Error => {
            "error: the harness or its environment failed, or an observation was ambiguous"
        }
        Verdict::Unproven => {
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
    text
}
