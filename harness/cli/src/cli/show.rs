//! `rehearse show`: prints the timeline of a rehearsal, one line per history entry.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use rehearsal_checker::history;
use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::judge;
use rehearsal_checker::judge::Evidence;
use rehearsal_checker::timeline;
use rehearsal_checker::timeline::{Line, Mark, Weight};
use rehearsal_core::ids::MessageName;
use rehearsal_core::redact::printable;
use rehearsal_gherkin::report::Recorded;
use rehearsal_gherkin::report::terminal::paint::Paint;
use rehearsal_gherkin::{Exit, ScenarioOutcome};
use rehearsal_manifest::{Manifest, nearest};

use super::{Halt, ManifestArgument, Surroundings};

#[derive(Clone, Debug, Args)]
pub(super) struct ShowArguments {
    /// A scenario's directory or `history.jsonl`, or a run's directory to show its failures
    #[arg(value_name = "HISTORY")]
    history: PathBuf,
    /// Show only the steps and the entries for this message
    #[arg(long, value_name = "NAME")]
    message: Option<String>,
    /// Show only the steps and the entries for this process, such as worker, worker-1 or worker-1#2
    #[arg(long, value_name = "NAME")]
    process: Option<String>,
    /// Show all entries near the one with this number
    #[arg(long, value_name = "SEQ")]
    around: Option<u64>,
    /// Include calls, connections, polls and other details
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    manifest: ManifestArgument,
}

/// The number of entries that `--around` shows on each side.
const AROUND: u64 = 20;

pub(super) fn show(
    arguments: &ShowArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let text = match history_in(&arguments.history)? {
        Shown::History(path) => course(&path, arguments, surroundings)?,
        Shown::Run(recorded) => of_run(&recorded, arguments, surroundings)?,
    };
    surroundings
        .out
        .write_all(text.as_bytes())
        .map_err(|error| Halt::output(&error))?;
    Ok(Exit::Passed)
}

enum Shown {
    History(PathBuf),
    Run(Recorded),
}

/// Finds the history file in a scenario's directory.
fn history_of(folder: &Path) -> Option<PathBuf> {
    ["history.jsonl", "history.jsonl.gz"]
        .iter()
        .map(|name| folder.join(name))
        .find(|path| path.is_file())
}

fn history_in(path: &Path) -> Result<Shown, Halt> {
    if !path.is_dir() {
        return Ok(Shown::History(path.to_owned()));
    }
    if let Some(history) = history_of(path) {
        return Ok(Shown::History(history));
    }
    Recorded::read(path).map(Shown::Run).map_err(Halt::invalid)
}

/// Renders the failures of a run: the full timeline if there is one failure, or else an excerpt of
/// each.
fn of_run(
    recorded: &Recorded,
    arguments: &ShowArguments,
    surroundings: &mut Surroundings,
) -> Result<String, Halt> {
    let with_history = |outcome: &ScenarioOutcome| {
        let folder = recorded.folder_of(outcome)?;
        history_of(&folder)
    };
    let scenarios = &recorded.result.scenarios;
    let failed: Vec<_> = scenarios
        .iter()
        .filter(|(_, outcome)| outcome.ran && outcome.verdict != Exit::Passed)
        .collect();
    if let [(_, outcome)] = failed[..]
        && let Some(history) = with_history(outcome)
    {
        return course(&history, arguments, surroundings);
    }
    let mut text = String::new();
    let told = if failed.is_empty() {
        text += "all scenarios in this run passed; choose one to see its timeline:\n";
        scenarios.iter().collect()
    } else {
        failed
    };
    for (scenario, outcome) in told {
        let _ = writeln!(text, "{} {}", outcome.verdict, scenario.name);
        for line in &outcome.excerpt {
            let _ = writeln!(text, "    {line}");
        }
        if let Some(history) = with_history(outcome) {
            let folder = history.parent().unwrap_or(&history).display();
            let _ = writeln!(text, "    full timeline: rehearse show {folder}");
        }
    }
    Ok(printable(&text))
}

fn course(
    path: &Path,
    arguments: &ShowArguments,
    surroundings: &mut Surroundings,
) -> Result<String, Halt> {
    let (entries, broken_off) =
        history::read_as_far(path).map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    let lines = timeline::lines(&entries);
    let cited = cited(path, &entries, &arguments.manifest.path());
    let chosen = choose(&lines, &cited, arguments)?;
    let paint = Paint {
        colour: surroundings.colours_out(),
    };
    let mut text = String::new();
    if let Some(Event::Began {
        scenario,
        place,
        run,
        ..
    }) = entries.first().map(|entry| &entry.event)
    {
        let count = format!("{} of {} entries", chosen.len(), lines.len());
        text += &printable(&format!("{scenario} ({place}), run {run}, {count}\n"));
    }
    let painted = |mark, line: &str| {
        let line = printable(line);
        match mark {
            Mark::Cited => paint.bold(&paint.failure(&line)),
            Mark::Grave => paint.failure(&line),
            Mark::Step => paint.bold(&line),
            Mark::Notable => line,
            Mark::Dim => paint.dim(&line),
        }
    };
    let fits = |line: String| match surroundings.width {
        Some(width) => console::truncate_str(&line, width, "…").into_owned(),
        None => line,
    };
    for line in timeline::printed(&chosen, |seq| cited.contains(&seq), painted) {
        text += &fits(line);
        text.push('\n');
    }
    if let Some(why) = broken_off {
        text += &printable(&format!("the history is truncated here: {why}\n"));
    }
    Ok(text)
}

/// Selects the lines to show. Lines cited as evidence are shown even if they are minor details.
fn choose<'l>(
    lines: &'l [Line],
    cited: &BTreeSet<u64>,
    arguments: &ShowArguments,
) -> Result<Vec<&'l Line>, Halt> {
    if let Some(message) = &arguments.message {
        let known = lines.iter().flat_map(|line| &line.messages);
        let known: BTreeSet<&str> = known.map(MessageName::as_str).collect();
        check_known("message", message, known)?;
    }
    if let Some(process) = &arguments.process {
        let known = lines.iter().filter_map(|line| line.process.as_ref());
        let known: BTreeSet<String> = known
            .flat_map(|of| [of.role.to_string(), of.process(), of.to_string()])
            .collect();
        check_known(
            "process",
            process,
            known.iter().map(String::as_str).collect(),
        )?;
    }
    if let Some(seq) = arguments.around
        && !lines.iter().any(|line| line.seq == seq)
    {
        return Err(Halt::invalid(miette::miette!(
            help = format!("choose an entry from 1 to {}", lines.len()),
            "the history has no entry {seq}"
        )));
    }
    let is_wanted = |line: &&Line| {
        let is_step = line.kind == timeline::LineKind::Step;
        let of_message = arguments.message.as_ref().is_none_or(|message| {
            is_step || line.messages.iter().any(|name| name.as_str() == message)
        });
        let of_process = arguments.process.as_ref().is_none_or(|process| {
            is_step
                || line.process.as_ref().is_some_and(|of| {
                    [of.role.to_string(), of.process(), of.to_string()].contains(process)
                })
        });
        let around = arguments
            .around
            .is_none_or(|seq| line.seq.abs_diff(seq) <= AROUND);
        // When filtering by message or process, individual calls are useful too.
        let least = match (&arguments.message, &arguments.process) {
            (None, None) => Weight::Notable,
            _ => Weight::Plain,
        };
        let matters = arguments.all
            || arguments.around.is_some()
            || line.weight >= least
            || cited.contains(&line.seq);
        of_message && of_process && around && matters
    };
    Ok(lines.iter().filter(is_wanted).collect())
}

fn check_known(what: &str, name: &str, known: BTreeSet<&str>) -> Result<(), Halt> {
    if known.contains(name) {
        return Ok(());
    }
    let names: Vec<&str> = known.iter().copied().collect();
    let known_are = if names.is_empty() {
        format!("the history does not mention any {what}")
    } else {
        format!("available: {}", names.join(", "))
    };
    let help = match nearest(name, known) {
        Some(nearest) => format!("did you mean `{nearest}`? ({known_are})"),
        None => known_are,
    };
    Err(Halt::invalid(miette::miette!(
        help = help,
        "the history has no {what} `{name}`"
    )))
}

/// Returns the entries that show why the scenario did not pass. Uses the run's results if they
/// exist, or else checks the history again.
fn cited(path: &Path, entries: &[Entry], manifest: &Path) -> BTreeSet<u64> {
    if let Some(cited) = cited_by_run(path) {
        return cited;
    }
    let Some(Event::Began { system, .. }) = entries.first().map(|entry| &entry.event) else {
        return BTreeSet::new();
    };
    match Manifest::load(manifest) {
        Ok(manifest) if *system == manifest.name => {
            let judgement = judge::judge(Evidence {
                manifest: &manifest,
                entries,
            });
            let broken = judgement.violations.into_iter().map(|one| one.evidence);
            let errors = judgement.errors.into_iter().map(|one| one.evidence);
            broken.chain(errors).flatten().collect()
        }
        _ => BTreeSet::new(),
    }
}

fn cited_by_run(history: &Path) -> Option<BTreeSet<u64>> {
    let folder = history.parent()?;
    let recorded = Recorded::read(folder.parent()?).ok()?;
    let of_folder = |outcome: &ScenarioOutcome| {
        let written = outcome.history.as_ref();
        written.and_then(|path| path.parent()?.file_name()) == folder.file_name()
    };
    let (_, outcome) = recorded
        .result
        .scenarios
        .iter()
        .find(|(_, outcome)| of_folder(outcome))?;
    let evidence = outcome.evidence.iter();
    Some(evidence.flat_map(|one| one.entries.clone()).collect())
}
