//! What happens to processes and calls, and what faults do, in words.

use std::fmt::Write as _;

use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, MessageName};

use super::{Context, Draft, LineKind, Weight};
use crate::history::{DeathCause, Event};

/// What happens to processes.
pub(super) fn of_process(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Notable};
    Some(match event {
        Event::Started { incarnation, pid } => {
            Draft::new(LineKind::Started, Notable, format!("started (pid {pid})"))
                .of_process(incarnation)
        }
        Event::Ready { incarnation } => {
            Draft::new(LineKind::Started, Noise, "ready").of_process(incarnation)
        }
        Event::Signalled {
            incarnation,
            signal,
            fault,
        } => {
            let by =
                fault.map_or_else(String::new, |fault| format!(" by {}", context.fault(fault)));
            let weight = if fault.is_some() { Grave } else { Noise };
            Draft::new(LineKind::Signal, weight, format!("gets {signal}{by}"))
                .of_process(incarnation)
        }
        Event::Exited {
            incarnation,
            code,
            signal,
            cause,
            in_hand,
        } => {
            let how = match (code, signal) {
                (_, Some(signal)) => format!("died of {signal}"),
                (Some(code), None) => format!("ended with exit code {code}"),
                (None, None) => "ended".to_owned(),
            };
            let (weight, why) = match cause {
                // A command that did what it was run for.
                DeathCause::Ordered if *code == Some(0) => (Notable, ", as ordered"),
                DeathCause::Ordered => (Grave, ", as ordered"),
                DeathCause::Announced => (Grave, ", as announced"),
                DeathCause::Shutdown => (Noise, ", at the end"),
                DeathCause::Unexpected => (Grave, ", unasked"),
            };
            let held = if in_hand.is_empty() {
                String::new()
            } else {
                format!(", with {} in hand", joined(in_hand))
            };
            Draft::new(LineKind::Exited, weight, format!("{how}{why}{held}"))
                .of_process(incarnation)
                .about(in_hand)
        }
        Event::LastWords {
            incarnation, lines, ..
        } => {
            let last = lines.last().map_or("nothing", |line| line.trim());
            Draft::new(LineKind::LastWords, Grave, format!("wrote last: {last}"))
                .of_process(incarnation)
        }
        Event::ChildKilled { incarnation, pid } => {
            let text = format!("its child (pid {pid}) died of SIGKILL, as ordered");
            Draft::new(LineKind::Signal, Grave, text).of_process(incarnation)
        }
        Event::Drained { incarnation } => {
            Draft::new(LineKind::Detail, Noise, "its connections have ended")
                .of_process(incarnation)
        }
        _ => return None,
    })
}

/// What processes do with messages.
pub(super) fn of_handling(event: &Event) -> Option<Draft> {
    use Weight::{Noise, Notable};
    Some(match event {
        Event::Stage {
            stage,
            incarnation,
            message,
            captured,
            ..
        } => {
            let mut what = format!("passed `{stage}`");
            for (name, value) in captured.pairs() {
                let _ = write!(what, ", {name} {value}");
            }
            Draft::new(LineKind::Stage, Notable, what)
                .of_process(incarnation)
                .about(message)
        }
        Event::Receiving {
            incarnation,
            at_most,
            ..
        } => Draft::new(
            LineKind::Detail,
            Noise,
            format!("asks for at most {at_most} messages"),
        )
        .of_process(incarnation),
        _ => return None,
    })
}

/// Connections, and what dependencies do or tell by themselves.
pub(super) fn of_dependency(event: &Event) -> Option<Draft> {
    use Weight::{Noise, Notable, Plain};
    Some(match event {
        Event::Connected {
            author, dependency, ..
        } => Draft::new(
            LineKind::Detail,
            Noise,
            format!("connected to {dependency}"),
        )
        .of_author(Some(author)),
        Event::Disconnected { reason, .. } => Draft::new(
            LineKind::Detail,
            Noise,
            format!("a connection ended: {reason}"),
        ),
        Event::Notified {
            author,
            channel,
            payload,
            messages,
            ..
        } => {
            let what = one_line(&format!("is notified on `{channel}` {payload}"));
            Draft::new(LineKind::Detail, Plain, what)
                .of_process(author.incarnation()?)
                .about(messages)
        }
        Event::Performed {
            dependency,
            request,
            write,
            repeated,
            message,
            status,
            ..
        } => {
            let what = match (write, repeated) {
                (true, _) => format!("performed {request}, answers {status}"),
                (false, true) => format!("{request} again by its key, answers {status}"),
                (false, false) => format!("{request}, answers {status}"),
            };
            let weight = if *write || *repeated { Notable } else { Plain };
            Draft::new(LineKind::Performed, weight, what)
                .by(dependency.as_str())
                .about(message)
        }
        _ => return None,
    })
}

/// Calls, and what became of them.
pub(super) fn of_call(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Plain};
    let of = |draft: Draft, call: CallId| {
        let (author, messages) = context.asked(call);
        draft.of_author(author).about(messages)
    };
    // Every poll ends so when its process does.
    let cut = |what: &str, call: CallId| {
        let is_poll = context.asked(call).1.is_empty();
        let weight = if is_poll { Noise } else { Plain };
        of(Draft::new(LineKind::Injected, weight, what), call)
    };
    Some(match event {
        Event::Called {
            call,
            author,
            dependency,
            summary,
            messages,
            ..
        } => {
            let reply = context.reply(*call);
            let reply = reply.map_or_else(String::new, |reply| format!(" → {reply}"));
            // Polls and pings of nobody's message are the noise of every system.
            let weight = if messages.is_empty() { Noise } else { Plain };
            Draft::new(
                LineKind::Call,
                weight,
                format!("{dependency}: {}{reply}", context.bare(&one_line(summary))),
            )
            .of_author(Some(author))
            .about(messages)
        }
        Event::Replied {
            call, summary, ok, ..
        } => {
            let weight = if *ok { Noise } else { Plain };
            of(
                Draft::new(LineKind::Reply, weight, format!("is answered {summary}")),
                *call,
            )
        }
        Event::NotForwarded { call, extent } => {
            let what = match extent {
                Extent::Nothing => "its call reached nobody",
                _ => "its call was cut off on its way",
            };
            cut(what, *call)
        }
        Event::Injected {
            call,
            side,
            what,
            fault,
            ..
        } => {
            let side = match side {
                Side::Before => "before the call arrived",
                Side::After => "after the call took effect",
            };
            let by =
                fault.map_or_else(String::new, |fault| format!(" by {}", context.fault(fault)));
            of(
                Draft::new(LineKind::Injected, Grave, format!("{side}: {what}{by}")),
                *call,
            )
        }
        Event::Abandoned { call, .. } => cut("went away before its reply", *call),
        _ => return None,
    })
}

/// Faults, outages, and what the harness could not tell.
pub(super) fn of_fault(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Notable};
    Some(match event {
        Event::Armed { text, .. } => Draft::new(LineKind::Fault, Notable, format!("arms `{text}`")),
        Event::Triggered {
            fault,
            call,
            message,
        } => {
            let draft = Draft::new(
                LineKind::Fault,
                Grave,
                format!("triggers {}", context.fault(*fault)),
            );
            let author = call.and_then(|call| context.asked(call).0);
            let process = author.and_then(Author::incarnation).cloned();
            Draft { process, ..draft }.about(message)
        }
        Event::Landed { evidence, .. } => {
            Draft::new(LineKind::Fault, Grave, format!("landed: {evidence}"))
        }
        Event::Missed { fault, reason } => Draft::new(
            LineKind::Fault,
            Grave,
            format!("missed {}: {reason}", context.fault(*fault)),
        ),
        Event::Disarmed { fault } => Draft::new(
            LineKind::Fault,
            Noise,
            format!("{} is over", context.fault(*fault)),
        ),
        Event::Doubt { reason } => {
            Draft::new(LineKind::Trouble, Grave, format!("cannot tell: {reason}"))
        }
        Event::Trouble { reason } => Draft::new(LineKind::Trouble, Grave, reason),
        Event::Warned { warning } => Draft::new(LineKind::Trouble, Notable, warning),
        _ => return None,
    })
}

fn joined(messages: &[MessageName]) -> String {
    let names: Vec<&str> = messages.iter().map(MessageName::as_str).collect();
    names.join(", ")
}

/// Statements may be written over several lines.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
