//! What an exploration says at its beginning, on its way and at its end.

use std::fmt::Write as _;
use std::time::Duration;

use super::{ExploreArguments, listed, same_deployment};
use crate::cli::{Halt, Surroundings};
use crate::explore::{Accepted, Answer, Course, Outcome, Progress, Request, keep_report};
use crate::gherkin::Exit;
use crate::manifest::Manifest;
use crate::report::command_line;

/// What was found, for the terminal. The report beside the results says more.
pub(super) fn findings(
    answer: &Answer<'_>,
    course: &Course,
    proving: Duration,
    request: &Request,
) -> Result<String, Halt> {
    let mut text = format!("\n{}{}\n", answer.tables(), answer.failures());
    text += &answer.summary(course.tried, course.took);
    let _ = writeln!(
        text,
        "without faults {:.2} s, points {:.2} s, counterexamples {:.2} s",
        course.survey.as_secs_f64(),
        course.took.as_secs_f64(),
        proving.as_secs_f64(),
    );
    text += &answer.limits();
    let report = format!("{text}\n{}", answer.merged());
    let report = keep_report(&request.directory, report.trim_start(), &answer.proven)
        .map_err(|error| Halt::broken(miette::miette!("{error}")))?;
    let _ = writeln!(text, "what was merged, and why: {}", report.display());
    let _ = writeln!(text, "results: {}", request.directory.display());
    Ok(text)
}

pub(super) fn told(progress: &Progress<'_>) -> String {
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
                "two rehearsals without faults: {:.2} s; {} boundaries, {} points",
                took.as_secs_f64(),
                plan.order.len(),
                plan.points.len(),
            );
            if here < &plan.points.len() {
                let _ = write!(text, ", {here} of them here");
            }
            if *done > 0 {
                let _ = write!(
                    text,
                    ", {done} known from an earlier run, whatever has changed since"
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
            "[{done:>3}/{of}] {:<9}  {}: the {}  {:.2} s, some {} s left\n",
            outcome.mark,
            outcome.point.strike,
            place(outcome),
            outcome.took.as_secs_f64(),
            left.as_secs(),
        ),
    }
}

/// The command that goes on with an interrupted run.
pub(super) fn resumption(arguments: &ExploreArguments, request: &Request) -> String {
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
    words.extend(same_deployment(arguments));
    command_line("explore", &words)
}

/// Writes or compares the list of accepted points.
pub(super) fn conclude(
    arguments: &ExploreArguments,
    request: &Request,
    accepted: Option<&Accepted>,
    answer: &Answer<'_>,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let found = Accepted::of(answer.outcomes);
    let mut exit = answer.exit(request.shard);
    if let Some(accepted) = accepted {
        let asked = accepted.only(&request.strikes, &request.processes);
        if asked.points.len() < accepted.points.len() {
            surroundings.say(&format!(
                "compared with {} of {} accepted points: the others are of other effects or processes\n",
                asked.points.len(),
                accepted.points.len()
            ));
        }
        exit = Exit::Passed;
        for (worse, regression) in asked.regressions(&found, answer.plan, request.shard) {
            surroundings.say(&format!("worse than accepted: {regression}\n"));
            exit = exit.max(worse);
        }
    }
    if let Some(file) = arguments.accept.as_deref() {
        let file = listed(arguments, file);
        found
            .write(&file)
            .map_err(|error| Halt::broken(miette::miette!("{error}")))?;
        surroundings.say(&format!("accepted: {}\n", file.display()));
    }
    Ok(exit)
}

/// What holds because nobody said otherwise.
pub(super) fn defaults(request: &Request, manifest: &Manifest) -> String {
    let effects: Vec<&str> = request.strikes.iter().map(|strike| strike.name()).collect();
    let mut text = format!(
        "exploring {}: {} message{}, struck at {}, effect {}, {} at a time, seed {}\n",
        manifest.name,
        request.messages,
        if request.messages == 1 { "" } else { "s" },
        request.of,
        effects.join(", "),
        request.jobs,
        request.seed,
    );
    if manifest.terminal.is_empty() {
        text += "no ends in the manifest (`terminal`): what is durable is compared alone\n";
    }
    text
}

/// Where a point is, with its second fault.
fn place(outcome: &Outcome) -> String {
    let mut place = outcome.point.class.boundary.to_string();
    if let Some(then) = &outcome.point.then {
        let _ = write!(
            place,
            ", and then {}: the {}",
            then.strike, then.class.boundary
        );
    }
    place
}
