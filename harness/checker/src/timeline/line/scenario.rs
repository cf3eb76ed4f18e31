//! What the scenario itself does, in words.

use super::{Draft, LineKind, Weight};
use crate::history::{CountSource, Event};

/// What the client does, and what is known of its messages.
pub(super) fn of_client(event: &Event) -> Option<Draft> {
    use Weight::{Noise, Notable};
    Some(match event {
        Event::Declared {
            message,
            kind,
            kills,
            ..
        } => {
            let kills = kills
                .as_ref()
                .map_or_else(String::new, |role| format!(", and kills the {role}"));
            Draft::new(LineKind::Client, Noise, format!("is {kind}{kills}")).about([message])
        }
        Event::Submitting { message, .. } => Draft::new(LineKind::Client, Noise, "submits it")
            .by("client")
            .about([message]),
        Event::Accepted { message, job } => {
            Draft::new(LineKind::Client, Notable, format!("knows it as job {job}"))
                .by("client")
                .about([message])
        }
        Event::Refused { message, reason } => {
            Draft::new(LineKind::Client, Notable, format!("was refused: {reason}"))
                .by("client")
                .about([message])
        }
        Event::Alias { id, message } => {
            Draft::new(LineKind::Detail, Noise, format!("is also known as {id}")).about([message])
        }
        _ => return None,
    })
}

/// What is counted and read once everything is quiet.
pub(super) fn of_count(event: &Event) -> Option<Draft> {
    use Weight::Plain;
    Some(match event {
        Event::Counted {
            total,
            label,
            source,
            value,
        } => {
            let of = label
                .as_ref()
                .map_or_else(String::new, |label| format!(" ({label})"));
            let who = if *source == CountSource::Claim {
                "system"
            } else {
                "harness"
            };
            Draft::new(
                LineKind::Counted,
                Plain,
                format!("counts {total}{of}: {value}"),
            )
            .by(who)
        }
        Event::Observed {
            message,
            observation,
            value,
            ..
        } => Draft::new(
            LineKind::Counted,
            Plain,
            match value {
                Some(value) => format!("its {observation} reads {value:?}"),
                None => format!("there is no {observation} of it"),
            },
        )
        .by("system")
        .about([message]),
        Event::Exhausted { message, limit, .. } => Draft::new(
            LineKind::Counted,
            Plain,
            format!("has a record at the limit of {limit} attempts"),
        )
        .by("system")
        .about([message]),
        _ => return None,
    })
}

/// The scenario's own course.
pub(super) fn of_course(event: &Event) -> Draft {
    use Weight::{Grave, Noise, Notable, Plain};
    match event {
        Event::Began { scenario, seed, .. } => Draft::new(
            LineKind::Course,
            Notable,
            format!("begins: {scenario} (seed {seed})"),
        ),
        Event::Step { text } => Draft::new(LineKind::Step, Notable, text),
        Event::Operator { command, code, .. } => {
            let code = code.map_or_else(String::new, |code| format!(" → {code}"));
            Draft::new(LineKind::Course, Plain, format!("{command}{code}")).by("operator")
        }
        Event::Consumption { mode, .. } => {
            Draft::new(LineKind::Course, Notable, format!("consumption is {mode}")).by("system")
        }
        Event::StopExpected => Draft::new(LineKind::Course, Plain, "consumption may stop now"),
        Event::DeathExpected { role, instance } => {
            let which = instance.map_or(String::new(), |instance| format!("-{instance}"));
            Draft::new(
                LineKind::Course,
                Plain,
                format!("the {role}{which} may die now"),
            )
        }
        Event::LeftStanding { incarnation } => {
            Draft::new(LineKind::Signal, Grave, "stands still for good").of_process(incarnation)
        }
        Event::CutOff { incarnation } => {
            Draft::new(LineKind::Fault, Grave, "is cut off").of_process(incarnation)
        }
        Event::Reached { role, instance } => {
            Draft::new(LineKind::Fault, Grave, "is reached again").by(format!("{role}-{instance}"))
        }
        Event::Redriven { from, to, message } => Draft::new(
            LineKind::Sent,
            Notable,
            format!("sends {from} again as {to}"),
        )
        .by("harness")
        .about(message),
        Event::Concluded { verdict, .. } => {
            Draft::new(LineKind::Course, Notable, format!("its steps: {verdict}"))
        }
        Event::Quiet => Draft::new(LineKind::Course, Notable, "everything is quiet"),
        Event::Lingers => Draft::new(LineKind::Course, Plain, "watches what comes later"),
        Event::Ended { .. } => Draft::new(LineKind::Course, Plain, "ended"),
        _ => Draft::new(LineKind::Detail, Noise, "something else"),
    }
}
