//! `rehearse show`: prints the timeline of a rehearsal, one line per history entry.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use rehearsal_checker::check;
use rehearsal_checker::check::Evidence;
use rehearsal_checker::history;
use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::timeline;
use rehearsal_checker::timeline::{Highlight, Importance, Line};
use rehearsal_core::ids::{Incarnation, MessageName};
use rehearsal_core::redact::printable;
use rehearsal_gherkin::ScenarioOutcome;
use rehearsal_manifest::{Manifest, nearest};
use rehearsal_report::RecordedResults;
use rehearsal_report::terminal::color::Painter;
use rehearsal_run::Exit;

use super::{CommandError, Console, ManifestArgument, VerboseArgument};

#[derive(Clone, Debug, Args)]
pub(super) struct ShowArguments {
    /// Path to a scenario directory, history file or run directory
    ///
    /// For a run directory, the command shows the scenarios that did not pass.
    #[arg(value_name = "HISTORY")]
    history: PathBuf,
    /// Show only timeline entries for this message (steps are always shown)
    #[arg(long, value_name = "NAME")]
    message: Option<String>,
    /// Show only timeline entries for this process (steps are always shown)
    ///
    /// Use `worker` for all instances of that process, `worker-1` for its first instance, or
    /// `worker-1#2` for that instance after its first restart.
    #[arg(long, value_name = "NAME")]
    process: Option<String>,
    /// Show all timeline entries around sequence number SEQ
    #[arg(long, value_name = "SEQ")]
    around: Option<u64>,
    /// Include calls, connections, polls and other details
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    manifest: ManifestArgument,
}

/// The number of entries that `--around` shows before and after the given entry.
const CONTEXT_ENTRIES: u64 = 20;

pub(super) fn show(arguments: &ShowArguments, console: &mut Console) -> Result<Exit, CommandError> {
    let text = match open_source(&arguments.history)? {
        Source::History(path) => render_timeline(&path, arguments, console)?,
        Source::Run(recorded) => render_run(&recorded, arguments, console)?,
    };
    console
        .out
        .write_all(text.as_bytes())
        .map_err(|error| CommandError::from_output_error(&error))?;
    Ok(Exit::Passed)
}

enum Source {
    History(PathBuf),
    Run(RecordedResults),
}

/// Finds the history file in a scenario's directory.
fn find_history(dir: &Path) -> Option<PathBuf> {
    ["history.jsonl", "history.jsonl.gz"]
        .iter()
        .map(|name| dir.join(name))
        .find(|path| path.is_file())
}

fn open_source(path: &Path) -> Result<Source, CommandError> {
    if !path.is_dir() {
        return Ok(Source::History(path.to_owned()));
    }
    if let Some(history) = find_history(path) {
        return Ok(Source::History(history));
    }
    RecordedResults::read(path)
        .map(Source::Run)
        .map_err(CommandError::invalid)
}

/// Renders the failures of a run. If only one scenario failed, shows its full timeline. Otherwise,
/// shows an excerpt from each failed scenario.
fn render_run(
    recorded: &RecordedResults,
    arguments: &ShowArguments,
    console: &mut Console,
) -> Result<String, CommandError> {
    let with_history = |outcome: &ScenarioOutcome| {
        let dir = recorded.scenario_directory(outcome)?;
        find_history(&dir)
    };
    let scenarios = &recorded.result.scenarios;
    let failed: Vec<_> = scenarios
        .iter()
        .filter(|(_, outcome)| outcome.ran && outcome.verdict != Exit::Passed)
        .collect();
    if let [(_, outcome)] = failed[..]
        && let Some(history) = with_history(outcome)
    {
        return render_timeline(&history, arguments, console);
    }
    let mut text = String::new();
    let listed = if failed.is_empty() {
        text += "all scenarios in this run passed; choose one to see its timeline:\n";
        scenarios.iter().collect()
    } else {
        failed
    };
    for (scenario, outcome) in listed {
        let _ = writeln!(text, "{} {}", outcome.verdict, scenario.name);
        for line in &outcome.excerpt {
            let _ = writeln!(text, "    {line}");
        }
        if let Some(history) = with_history(outcome) {
            let dir = history.parent().unwrap_or(&history).display();
            let _ = writeln!(text, "    full timeline: rehearse show {dir}");
        }
    }
    Ok(arguments.verbose.sql().format_text(&printable(&text)))
}

fn render_timeline(
    path: &Path,
    arguments: &ShowArguments,
    console: &mut Console,
) -> Result<String, CommandError> {
    let (entries, truncation) = history::read_partial(path)
        .map_err(|error| CommandError::invalid(miette::miette!("{error}")))?;
    let lines = timeline::lines(&entries);
    let cited = cited(path, &entries, &arguments.manifest.path());
    let chosen = select_lines(&lines, &cited, arguments)?;
    let paint = Painter {
        color: console.use_color_on_out(),
    };
    let mut text = String::new();
    if let Some(Event::Began {
        scenario,
        location,
        run,
        ..
    }) = entries.first().map(|entry| &entry.event)
    {
        let count = format!("{} of {} entries", chosen.len(), lines.len());
        text += &printable(&format!("{scenario} ({location}), run {run}, {count}\n"));
    }
    let painted = |highlight, line: &str| {
        let line = arguments.verbose.sql().format_text(&printable(line));
        match highlight {
            Highlight::Cited => paint.bold(&paint.failure(&line)),
            Highlight::Critical => paint.failure(&line),
            Highlight::Step => paint.bold(&line),
            Highlight::Notable => line,
            Highlight::Dim => paint.dim(&line),
        }
    };
    let truncate = |line: String| match console.width {
        Some(width) => console::truncate_str(&line, width, "…").into_owned(),
        None => line,
    };
    for line in timeline::format_lines(&chosen, |seq| cited.contains(&seq), painted) {
        text += &truncate(line);
        text.push('\n');
    }
    if let Some(reason) = truncation {
        text += &printable(&format!("the history is truncated here: {reason}\n"));
    }
    Ok(text)
}

/// Returns the names that `--process` accepts, such as `worker`, `worker-1` and `worker-1#2`.
fn names_of(incarnation: &Incarnation) -> [String; 3] {
    [
        incarnation.role.to_string(),
        incarnation.process(),
        incarnation.to_string(),
    ]
}

/// Selects the lines to show. `cited` holds the sequence numbers of the lines that explain the
/// failure. Those lines are shown even if their importance is low.
fn select_lines<'l>(
    lines: &'l [Line],
    cited: &BTreeSet<u64>,
    arguments: &ShowArguments,
) -> Result<Vec<&'l Line>, CommandError> {
    if let Some(message) = &arguments.message {
        let known = lines.iter().flat_map(|line| &line.messages);
        let known: BTreeSet<&str> = known.map(MessageName::as_str).collect();
        check_known("message", message, known)?;
    }
    if let Some(process) = &arguments.process {
        let known = lines.iter().filter_map(|line| line.process.as_ref());
        let known: BTreeSet<String> = known.flat_map(names_of).collect();
        check_known(
            "process",
            process,
            known.iter().map(String::as_str).collect(),
        )?;
    }
    if let Some(seq) = arguments.around
        && !lines.iter().any(|line| line.seq == seq)
    {
        return Err(CommandError::invalid(miette::miette!(
            help = format!("choose an entry from 1 to {}", lines.len()),
            "the history has no entry {seq}"
        )));
    }
    let is_wanted = |line: &&Line| {
        // The steps stay under every filter, because they structure the timeline.
        let is_step = line.kind == timeline::LineKind::Step;
        let matches_message = arguments.message.as_ref().is_none_or(|message| {
            is_step || line.messages.iter().any(|name| name.as_str() == message)
        });
        let matches_process = arguments.process.as_ref().is_none_or(|process| {
            is_step
                || line
                    .process
                    .as_ref()
                    .is_some_and(|incarnation| names_of(incarnation).contains(process))
        });
        let around = arguments
            .around
            .is_none_or(|seq| line.seq.abs_diff(seq) <= CONTEXT_ENTRIES);
        // Few lines remain after filtering with `--message` or `--process`, so also show less
        // important lines, such as individual calls.
        let min_importance = match (&arguments.message, &arguments.process) {
            (None, None) => Importance::Notable,
            _ => Importance::Normal,
        };
        let is_relevant = arguments.all
            || arguments.around.is_some()
            || line.importance >= min_importance
            || cited.contains(&line.seq);
        matches_message && matches_process && around && is_relevant
    };
    Ok(lines.iter().filter(is_wanted).collect())
}

fn check_known(kind: &str, name: &str, known: BTreeSet<&str>) -> Result<(), CommandError> {
    if known.contains(name) {
        return Ok(());
    }
    let names: Vec<&str> = known.iter().copied().collect();
    let available = if names.is_empty() {
        format!("the history does not mention any {kind}")
    } else {
        format!("available: {}", names.join(", "))
    };
    let help = match nearest(name, known) {
        Some(nearest) => format!("did you mean `{nearest}`? ({available})"),
        None => available,
    };
    Err(CommandError::invalid(miette::miette!(
        help = help,
        "the history has no {kind} `{name}`"
    )))
}

/// Returns the sequence numbers of the entries that explain why the scenario did not pass. Takes
/// them from the run's saved results if possible, and otherwise runs the checker on `entries`.
fn cited(path: &Path, entries: &[Entry], manifest: &Path) -> BTreeSet<u64> {
    if let Some(cited) = cited_by_run(path) {
        return cited;
    }
    let Some(Event::Began { system, .. }) = entries.first().map(|entry| &entry.event) else {
        return BTreeSet::new();
    };
    match Manifest::load(manifest) {
        Ok(manifest) if *system == manifest.name => {
            let check_result = check::check_history(Evidence {
                manifest: &manifest,
                entries,
            });
            let violations = check_result.violations.into_iter().map(|one| one.evidence);
            let errors = check_result.errors.into_iter().map(|one| one.evidence);
            violations.chain(errors).flatten().collect()
        }
        _ => BTreeSet::new(),
    }
}

fn cited_by_run(history: &Path) -> Option<BTreeSet<u64>> {
    let dir = history.parent()?;
    let recorded = RecordedResults::read(dir.parent()?).ok()?;
    let is_in_dir = |outcome: &ScenarioOutcome| {
        let written = outcome.history.as_ref();
        written.and_then(|path| path.parent()?.file_name()) == dir.file_name()
    };
    let (_, outcome) = recorded
        .result
        .scenarios
        .iter()
        .find(|(_, outcome)| is_in_dir(outcome))?;
    let evidence = outcome.evidence.iter();
    Some(evidence.flat_map(|one| one.entries.clone()).collect())
}
