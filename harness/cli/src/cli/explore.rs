//! `rehearse explore`: finds the crash points of a system and tests each one.

mod scope;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::report::command_line;
use rehearsal_gherkin::{
    Exit, Interrupt, Plan, Project as _, RunEvent, RunInfo, RunOptions, Selection, Selector, Shard,
    new_run_id,
};
use rehearsal_manifest::Manifest;

use self::scope::{Scope, request};
use super::options::{Gate, GateArguments, SystemArguments, report_regressions};
use super::{Application, Halt, Surroundings, on_environment};
use crate::explore::gate::{self, PointKind};
use crate::explore::{
    Answer, Course, ExploreError, Outcome, Progress, Proven, Request, explore as run, keep_report,
    proofs, write_counterexamples,
};

#[derive(Clone, Debug, Args)]
pub(super) struct ExploreArguments {
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    scope: Scope,
    /// Number of tests to run in parallel [default: two per CPU core]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Run only shard K of N (combine the results with `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Resume the interrupted run in this directory, using its original options
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    gate: GateArguments,
}

pub(super) fn explore<A: Application>(
    application: &A,
    arguments: &ExploreArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let suite = application
        .suite(&arguments.system.manifest.path())
        .map_err(Halt::invalid)?;
    let system = &arguments.system;
    let gate = arguments.gate.open(&system.manifest)?;
    let scope = match &arguments.resume {
        Some(run) => arguments.scope.resumed(&system.run_directory(run))?,
        None => arguments.scope.clone(),
    };
    let info = Arc::new(system.new_run(&suite.manifest().name, scope.seed));
    let request = request(arguments, &scope, suite.manifest(), &info)?;
    scope.keep(&request.directory)?;
    surroundings.say(&defaults(&request, suite.manifest()));
    let suite = Arc::new(suite);
    let interrupt = surroundings.interrupt.clone();
    let course = on_environment(&suite, &info, &interrupt, |environment| {
        let mut tell = |progress: Progress<'_>| surroundings.say(&told(&progress));
        run(environment, &request, &interrupt, &mut tell).map_err(|error| halt(&error))
    })?;
    let course = course.ok_or_else(|| halt(&ExploreError::Interrupted))?;
    let proving = Instant::now();
    let proven = prove(arguments, &suite, &info, &request, &course, surroundings)?;
    let proving = proving.elapsed();
    let answer = Answer {
        plan: &course.plan,
        outcomes: &course.outcomes,
        proven,
    };
    let mut text = findings(&answer, &course, proving, &request)?;
    if course.interrupted {
        let command = resumption(arguments, &request);
        let _ = writeln!(text, "interrupted; resume with `{command}`");
    }
    surroundings.say(&text);
    if course.interrupted {
        return Ok(Exit::Interrupted);
    }
    conclude(&gate, &scope, &answer, request.shard, surroundings)
}

fn halt(error: &ExploreError) -> Halt {
    let exit = match error {
        ExploreError::Rehearsal(_) | ExploreError::Results(_) => Exit::Broken,
        ExploreError::Unsound { mark, .. } => mark.exit(),
        ExploreError::Ignored { .. } | ExploreError::NoPoints { .. } => Exit::Invalid,
        ExploreError::Blind => Exit::Unproven,
        ExploreError::Interrupted => {
            return Halt::interrupted("interrupted before any test started");
        }
    };
    let help = match error {
        ExploreError::Unsound { .. } => {
            Some("fix this first: `explore` compares every test with a run that has no faults")
        }
        ExploreError::Blind => Some(
            "define a terminal state under `terminal` (`rehearse record` suggests one), or \
             remove entries from `explore.ignore`",
        ),
        _ => None,
    };
    let report = match help {
        Some(help) => miette::miette!(help = help, "{error}"),
        None => miette::miette!("{error}"),
    };
    Halt { exit, report }
}

/// Writes a counterexample for each failure and reruns it to confirm the failure.
fn prove(
    arguments: &ExploreArguments,
    suite: &Arc<Suite>,
    info: &RunInfo,
    request: &Request,
    course: &Course,
    surroundings: &mut Surroundings,
) -> Result<BTreeMap<String, Proven>, Halt> {
    let failed: Vec<&Outcome> = course
        .outcomes
        .iter()
        .filter(|outcome| outcome.mark.is_failure())
        .collect();
    if failed.is_empty() || course.interrupted {
        return Ok(BTreeMap::new());
    }
    let directory = request.directory.join("counterexamples");
    let files = write_counterexamples(&directory, failed.iter().copied())
        .map_err(|error| Halt::broken(miette::miette!("cannot write counterexamples: {error}")))?;
    surroundings.say(&format!(
        "\nrerunning {} counterexample{}\n",
        files.len(),
        if files.len() == 1 { "" } else { "s" }
    ));
    let result = rerun(suite, info, &directory, &surroundings.interrupt.clone())?;
    let proven = proofs(&files, &arguments.system.words(), &result);
    let keys = failed.iter().map(|outcome| outcome.point.key());
    Ok(keys.zip(proven).collect())
}

fn rerun(
    suite: &Arc<Suite>,
    info: &RunInfo,
    directory: &Path,
    interrupt: &Interrupt,
) -> Result<gherkin::RunResult, Halt> {
    let selection = Selection {
        places: vec![Selector::Path(directory.to_owned())],
        ..Selection::default()
    };
    let scenarios = selection.pick().map_err(Halt::invalid)?;
    let vocabulary = suite
        .vocabulary()
        .compile()
        .map_err(|errors| Halt::broken(miette::miette!("{errors}")))?;
    let plan = Plan::new(&scenarios, &vocabulary, info.seed).map_err(Halt::invalid)?;
    let run = Arc::new(RunInfo {
        id: new_run_id(),
        directory: directory.join("runs"),
        ..info.clone()
    });
    let options = RunOptions::new(None, suite.limits());
    let mut nobody = |_: &RunEvent| {};
    Ok(gherkin::rehearse(
        suite,
        &plan,
        &run,
        options,
        interrupt,
        &mut nobody,
    ))
}

/// Writes the full report to the run directory and returns a shorter one for the terminal.
fn findings(
    answer: &Answer<'_>,
    course: &Course,
    proving: Duration,
    request: &Request,
) -> Result<String, Halt> {
    let mut text = format!("\n{}{}\n", answer.tables(), answer.failures());
    text += &answer.summary(course.tried, course.took);
    let _ = writeln!(
        text,
        "time: baseline {:.2} s, tests {:.2} s, counterexamples {:.2} s",
        course.survey.as_secs_f64(),
        course.took.as_secs_f64(),
        proving.as_secs_f64(),
    );
    text += &answer.limits();
    let report = format!("{text}\n{}", answer.merged());
    let report = keep_report(&request.directory, report.trim_start(), &answer.proven)
        .map_err(Halt::broken)?;
    let _ = writeln!(text, "full report: {}", report.display());
    let _ = writeln!(text, "results: {}", request.directory.display());
    Ok(text)
}

fn told(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Planned {
            plan,
            here,
            done,
            took,
            left_out,
        } => {
            let mut text = String::new();
            for line in left_out {
                let _ = writeln!(text, "{line}");
            }
            let _ = write!(
                text,
                "baseline finished in {:.2} s: {} crash points, {} tests",
                took.as_secs_f64(),
                plan.order.len(),
                plan.points.len(),
            );
            if here < &plan.points.len() {
                let _ = write!(text, ", {here} in this shard");
            }
            if *done > 0 {
                let _ = write!(
                    text,
                    ", {done} reused from the earlier run (not rerun, even if the system has changed)"
                );
            }
            text + "\n"
        }
        Progress::Tried {
            outcome,
            done,
            of,
            left,
        } => format!(
            "[{done:>3}/{of}] {:<12}  {}: {}  {:.2} s, about {} s left\n",
            outcome.mark,
            outcome.point.strike,
            place(outcome),
            outcome.took.as_secs_f64(),
            left.as_secs(),
        ),
    }
}

/// Returns the command that resumes an interrupted run.
fn resumption(arguments: &ExploreArguments, request: &Request) -> String {
    let mut words = vec![
        "--resume".to_owned(),
        request.directory.display().to_string(),
    ];
    if let Some(shard) = request.shard {
        words.extend([
            "--shard".to_owned(),
            format!("{}/{}", shard.number, shard.of),
        ]);
    }
    words.extend(arguments.system.words());
    command_line("explore", &words)
}

/// Applies `--check` and `--accept`, and returns the exit status.
fn conclude(
    gate: &Gate<PointKind>,
    scope: &Scope,
    answer: &Answer<'_>,
    shard: Option<Shard>,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let found = gate::found(answer.outcomes);
    let mut exit = answer.exit(shard);
    if let Some(accepted) = &gate.accepted {
        let asked = scope.select(accepted)?;
        if asked.results.len() < accepted.results.len() {
            surroundings.say(&format!(
                "compared with {} of {} accepted results; the rest are for other faults or \
                 processes\n",
                asked.results.len(),
                accepted.results.len()
            ));
        }
        let regressions = gate::regressions(&asked, &found, answer.plan, shard);
        exit = report_regressions(&regressions, surroundings);
    }
    if let Some(file) = &gate.output {
        found.write(file).map_err(Halt::broken)?;
        surroundings.say(&format!("wrote accepted results to {}\n", file.display()));
    }
    Ok(exit)
}

/// Reports the combined results of the shards of an exploration.
pub(super) fn merge(
    runs: &[&Path],
    gate: &Gate<PointKind>,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let merged = crate::explore::merge(runs).map_err(Halt::invalid)?;
    let answer = Answer {
        plan: &merged.plan,
        outcomes: &merged.outcomes,
        proven: merged.proven,
    };
    let took = merged.outcomes.iter().map(|outcome| outcome.took).sum();
    surroundings.say(&format!(
        "{}{}\n{}{}",
        answer.tables(),
        answer.failures(),
        answer.summary(merged.outcomes.len(), took),
        answer.limits()
    ));
    conclude(gate, &Scope::read(runs[0])?, &answer, None, surroundings)
}

/// Describes the effective options at the start of a run.
fn defaults(request: &Request, manifest: &Manifest) -> String {
    let effects: Vec<&str> = request.strikes.iter().map(|strike| strike.name()).collect();
    let mut text = format!(
        "exploring {}: {} message{}, target {}, fault {}, {} in parallel, seed {}\n",
        manifest.name,
        request.messages,
        if request.messages == 1 { "" } else { "s" },
        request.of,
        effects.join(", "),
        request.jobs,
        request.seed,
    );
    if manifest.terminal.is_empty() {
        text += "the manifest has no `terminal` states, so only durable state is compared\n";
    }
    text
}

/// Describes the crash point of an outcome, and the second fault if there is one.
fn place(outcome: &Outcome) -> String {
    let mut place = outcome.point.class.boundary.to_string();
    if let Some(then) = &outcome.point.then {
        let _ = write!(place, ", then {}: {}", then.strike, then.class.boundary);
    }
    place
}
